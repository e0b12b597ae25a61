//! A PostgreSQL server as its administrator sees it. The node's role has a password, and is no superuser.

use crate::harness::ports;
use std::path::Path;
use std::process::Command;
use tally_store_replica::testing::Postgres;

/// The node's database.
pub const RIGHT: &str = "store";

/// An empty database on the same server.
pub const WRONG: &str = "spare";

pub struct Server {
    pub postgres: Postgres,
    password: String,
}

impl Server {
    pub fn start() -> Self {
        let postgres = Postgres::start(ports::free());
        let rules = "host all node 127.0.0.1/32 scram-sha-256\nhost all,replication tally 127.0.0.1/32 trust\n";
        postgres.put("pg_hba.conf", rules);
        postgres.sql("postgres", "SELECT pg_reload_conf()");
        postgres.sql("postgres", "CREATE ROLE node LOGIN PASSWORD 'first'");
        for database in [RIGHT, WRONG] {
            postgres.sql("postgres", &format!("CREATE DATABASE {database} OWNER node"));
        }
        Self { postgres, password: "first".into() }
    }

    /// Another primary with the same files, as a managed service restores it.
    pub fn base_backup(&self) -> Self {
        let postgres = self.postgres.standby(ports::free());
        postgres.promote();
        Self { postgres, password: self.password.clone() }
    }

    pub fn url(&self, database: &str) -> String {
        format!("postgresql://node:{}@127.0.0.1:{}/{database}", self.password, self.postgres.port)
    }

    pub fn change_password(&mut self) {
        self.password += "-next";
        self.postgres.sql(RIGHT, &format!("ALTER ROLE node PASSWORD '{}'", self.password));
    }

    pub fn dump(&self, file: &Path) {
        self.run("pg_dump", &["--format=custom", "--file"], file);
    }

    pub fn restore(&self, file: &Path) {
        self.run("pg_restore", &["--clean", "--if-exists"], file);
    }

    fn run(&self, program: &str, options: &[&str], file: &Path) {
        let mut command = Command::new(program);
        command.args(["-h", "127.0.0.1", "-U", "tally", "-d", RIGHT, "-p", &self.postgres.port.to_string()]);
        let done = command.args(options).arg(file).output().unwrap();
        assert!(done.status.success(), "{program}: {done:?}");
    }

    /// The addresses of the replicas that hold a lease in either database.
    pub fn holders(&self) -> Vec<String> {
        let query = "SELECT holder FROM tally_owner WHERE term IS NOT NULL AND until > now()";
        [RIGHT, WRONG]
            .into_iter()
            .filter(|database| self.postgres.sql(database, "SELECT to_regclass('tally_owner') IS NOT NULL") == "t")
            .map(|database| self.postgres.sql(database, query))
            .filter(|holder| !holder.is_empty())
            .collect()
    }
}
