//! Real PostgreSQL servers for tests, each on a private port and in a private folder, and a relay that breaks
//! connections.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::missing_panics_doc, reason = "tests fail loudly")]

mod ports;
mod relay;

pub use relay::Relay;

pub use ports::free_port;
use rustix::process::{Pid, Signal, geteuid, kill_process};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// Longest wait for a server on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(90);

/// A server, killed when it is dropped. `fsync` and `synchronous_commit` are on.
pub struct Postgres {
    dir: TempDir,
    /// Its port on 127.0.0.1.
    pub port: u16,
    process: Option<Child>,
}

/// A client of a server, killed when it is dropped.
pub struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = (self.0.kill(), self.0.wait());
    }
}

fn program(name: &str) -> Command {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let newest = versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").exists()).max();
    unprivileged(newest.map_or_else(|| PathBuf::from(name), |bin| bin.join(name)))
}

fn unprivileged(program: PathBuf) -> Command {
    let mut command = Command::new(program);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command.current_dir("/").env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command
}

fn output(command: &mut Command) -> Output {
    command.output().expect("PostgreSQL is missing: run `make setup`, or `apt-get install postgresql`")
}

fn run(command: &mut Command) -> String {
    let result = output(command);
    assert!(result.status.success(), "{command:?}: {}", String::from_utf8_lossy(&result.stderr));
    String::from_utf8_lossy(&result.stdout).trim().to_owned()
}

fn chown_to_server(path: &Path) {
    if geteuid().is_root() {
        std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)).unwrap();
    }
}

impl Postgres {
    pub fn start(port: u16) -> Self {
        let mut server = Self::in_temp_dir(port);
        run(program("initdb").arg(server.data()).args([
            "-U",
            "tally",
            "--auth=trust",
            "--no-sync",
            "-E",
            "UTF8",
            "--locale=C",
        ]));
        // A killed server leaks its shared memory. The mmap kind is deleted with the directory.
        server.configure(
            "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\ndynamic_shared_memory_type = mmap",
        );
        server.configure("shared_buffers = 32MB\nwal_keep_size = 128MB");
        server.run();
        server
    }

    /// Creates and starts a standby of this server.
    pub fn standby(&self, port: u16) -> Self {
        let mut standby = Self::in_temp_dir(port);
        run(self
            .client("pg_basebackup")
            .args(["-R", "-X", "stream", "-c", "fast", "--no-sync", "-D"])
            .arg(standby.data()));
        standby.run();
        standby
    }

    fn in_temp_dir(port: u16) -> Self {
        let dir = TempDir::new().unwrap();
        chown_to_server(dir.path());
        Self { dir, port, process: None }
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn client(&self, name: &str) -> Command {
        let mut command = program(name);
        command.args(["-h", "127.0.0.1", "-U", "tally", "-p", &self.port.to_string()]);
        command
    }

    /// Adds lines to its configuration, for the next start.
    pub fn configure(&self, lines: &str) {
        writeln!(std::fs::File::options().append(true).open(self.data().join("postgresql.conf")).unwrap(), "{lines}")
            .unwrap();
    }

    /// Writes a file to the data directory, readable only by the server.
    pub fn put(&self, name: &str, content: &str) {
        let path = self.data().join(name);
        std::fs::write(&path, content).unwrap();
        std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
        chown_to_server(&path);
    }

    /// Starts it, and waits until it takes connections.
    pub fn run(&mut self) {
        let log = self.dir.path().join("log");
        let end = Instant::now() + WAIT_MAX;
        while !output(&mut self.client("pg_isready")).status.success() {
            // It does not start while a process of its last run is still ending.
            if self.process.as_mut().is_none_or(|process| process.try_wait().unwrap().is_some()) {
                let log = std::fs::File::options().create(true).append(true).open(&log).unwrap();
                let mut server = program("postgres");
                self.process = Some(
                    server.arg("-D").arg(self.data()).args(["-p", &self.port.to_string()]).stderr(log).spawn().unwrap(),
                );
            }
            assert!(Instant::now() < end, "PostgreSQL does not start: {}", std::fs::read_to_string(&log).unwrap());
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Sends a signal to the server and to each of its processes, which have process groups of their own.
    pub fn signal(&self, signal: Signal) {
        let Some(server) = self.process.as_ref().map(Child::id) else { return };
        let send = |pid: u32, signal| Pid::from_raw(pid.cast_signed()).map(|pid| kill_process(pid, signal));
        // Stop the server first, so that it starts no more processes.
        send(server, Signal::STOP);
        let is_child = |pid: &u32| {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.contains(&format!("\nPPid:\t{server}\n"))
        };
        let all =
            std::fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        for pid in all.filter(is_child).chain([server]) {
            send(pid, signal);
        }
    }

    /// `kill -9` of all its processes.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.process.take().map(|mut process| process.wait());
    }

    /// Makes a standby the primary.
    pub fn promote(&self) {
        assert_eq!(self.sql("postgres", "SELECT pg_promote()"), "t");
    }

    /// Runs a statement and returns its rows.
    pub fn sql(&self, database: &str, sql: &str) -> String {
        run(self.client("psql").args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", database, "-c", sql]))
    }

    /// Waits until a query returns true.
    pub fn wait_until(&self, database: &str, sql: &str) {
        let end = Instant::now() + WAIT_MAX;
        while self.sql(database, sql) != "t" {
            assert!(Instant::now() < end, "timed out waiting for: {sql}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Opens a snapshot and locks a table for reading, as `pg_dump` does, until the result is dropped.
    pub fn hold_snapshot(&self, database: &str, table: &str) -> Process {
        let mut psql = self.client("psql");
        psql.args(["-Xq", "-d", database]).stdin(Stdio::piped()).stdout(Stdio::null());
        let mut psql = Process(psql.spawn().unwrap());
        let input = psql.0.stdin.as_mut().unwrap();
        writeln!(input, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM {table};").unwrap();
        let holders = "FROM pg_stat_activity WHERE state = 'idle in transaction' AND backend_xmin IS NOT NULL";
        self.wait_until(database, &format!("SELECT count(*) > 0 {holders}"));
        psql
    }

    /// Starts PgBouncer in front of this server, with additional lines of configuration.
    pub fn pooler(&self, port: u16, lines: &str) -> Process {
        let name = format!("pgbouncer-{port}.ini");
        let config = format!(
            "[databases]\n* = host=127.0.0.1 port={} user=tally\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\nunix_socket_dir =\nauth_type = any\n{lines}\n",
            self.port
        );
        self.put(&name, &config);
        let mut command = unprivileged("pgbouncer".into());
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap())).arg(self.data().join(name));
        let pooler = Process(command.spawn().expect("PgBouncer is missing: run `make setup`"));
        let end = Instant::now() + WAIT_MAX;
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(Instant::now() < end, "PgBouncer does not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        pooler
    }

    /// Changes a setting while it runs.
    pub fn set(&self, setting: &str, value: &str) {
        self.sql("postgres", &format!("ALTER SYSTEM SET {setting} = '{value}'"));
        self.sql("postgres", "SELECT pg_reload_conf()");
        self.wait_until("postgres", &format!("SELECT current_setting('{setting}') = '{value}'"));
    }
}

impl Drop for Postgres {
    /// Uses an immediate shutdown, which frees the shared memory. A kill does not.
    fn drop(&mut self) {
        self.signal(Signal::CONT);
        if let Some(mut process) = self.process.take() {
            let _ended = kill_process(Pid::from_child(&process), Signal::QUIT);
            let _ended = process.wait();
        }
    }
}

/// The URL of a database on any of these ports.
pub fn url(ports: &[u16], database: &str) -> String {
    let hosts: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    format!("postgresql://tally@{}/{database}", hosts.join(","))
}
