//! A PostgreSQL server for the demo, on a free local port and in a temporary directory.

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tally_cli_support::output::UsageError;
use tempfile::TempDir;

/// The ID of the user and group `nobody`. It is used if the demo runs as root, which PostgreSQL refuses to do.
const NOBODY: u32 = 65_534;

const START_TIMEOUT: Duration = Duration::from_secs(30);

const MISSING: &str = "PostgreSQL is missing: run `apt-get install postgresql`";

/// The server; stopped when it is dropped.
pub struct Postgres {
    process: Child,
    port: String,
    password: String,
    _dir: TempDir,
}

/// Builds the command for a PostgreSQL program. Debian installs these in /usr/lib/postgresql, which is not on the PATH.
fn program(name: &str) -> Command {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let newest = versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").exists()).max();
    let mut command = Command::new(newest.map_or_else(|| PathBuf::from(name), |bin| bin.join(name)));
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    command
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().map_err(|_| UsageError(MISSING.into()))?;
    ensure!(
        output.status.success(),
        "{}: {}",
        command.get_program().display(),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

impl Postgres {
    /// Initializes a server and starts it.
    pub async fn start() -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("tally-postgres-").tempdir().context("cannot create a directory")?;
        let data = dir.path().join("data");
        let file = dir.path().join("password");
        let mut password = [0; 16];
        getrandom::fill(&mut password).ok().context("cannot get random bytes from the operating system")?;
        let password = hex::encode(password);
        tally_cli_support::disk::create(&file, &password, tally_cli_support::disk::Mode::Secret)?;
        if geteuid().is_root() {
            [dir.path(), &file]
                .into_iter()
                .try_for_each(|path| std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)))?;
        }
        let settings = ["-U", "tally", "--auth=scram-sha-256", "--no-sync", "-E", "UTF8", "--locale=C", "--pwfile"];
        run(program("initdb").arg(&data).args(settings).arg(&file))?;
        let port = crate::dev::ports::find_free_port()?.to_string();
        let mut server = program("postgres");
        server.arg("-D").arg(&data).args(["-h", "127.0.0.1", "-p", &port, "-k", ""]).stderr(Stdio::null());
        let this = Self { process: server.spawn().context("cannot run postgres")?, port, password, _dir: dir };
        let end = Instant::now() + START_TIMEOUT;
        while run(&mut this.client("pg_isready")).is_err() {
            ensure!(Instant::now() < end, "PostgreSQL does not start");
            tokio::time::sleep(START_TIMEOUT / 300).await;
        }
        Ok(this)
    }

    fn client(&self, name: &str) -> Command {
        let mut command = program(name);
        command.args(["-h", "127.0.0.1", "-U", "tally", "-p", &self.port]).env("PGPASSWORD", &self.password);
        command
    }

    /// Creates a database and returns its URL.
    pub fn database(&self, name: &str) -> anyhow::Result<String> {
        run(self.client("createdb").arg(name))?;
        Ok(format!("postgresql://tally:{}@127.0.0.1:{}/{name}", self.password, self.port))
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // Requests an immediate shutdown. Both calls fail only if the server has already exited.
        let _ = kill_process(Pid::from_child(&self.process), Signal::QUIT);
        let _ = self.process.wait();
    }
}
