//! Locates, starts and stops the `hsmd` process.

use crate::environment;
use crate::fault::config_error;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tally_ports::hsm::HsmError;

const PROGRAM: &str = "hsmd";

/// Time allowed for a process to exit after its socket has closed. Its own exit status shows why it ended.
const EXIT_TIMEOUT: Duration = Duration::from_millis(200);

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns the path of the `hsmd` installed next to the running program.
///
/// # Errors
/// [`HsmError::Configuration`] that says where it should be.
pub fn hsmd_path() -> Result<PathBuf, HsmError> {
    let current_exe =
        std::env::current_exe().map_err(|e| config_error(format!("cannot determine the path of this program: {e}")))?;
    let program = current_exe.with_file_name(PROGRAM);
    if program.is_file() {
        return Ok(program);
    }
    let path_text = program.display();
    Err(config_error(format!(
        "cannot find `{path_text}`, the program that hosts the PKCS#11 module: install `{PROGRAM}` (Cargo package \
         hsmd) in the same directory as `{}`, or set `isolation = \"thread\"` under [hsm]",
        current_exe.display()
    )))
}

/// A running process. Killed when dropped.
pub struct Process(Child);

impl Process {
    /// Starts a process, and returns it with the socket that it serves. The calling thread must outlive the process,
    /// which is killed when that thread exits.
    pub fn start(config: &super::RemoteConfig) -> Result<(Self, UnixStream), HsmError> {
        let start_error = |e: std::io::Error| config_error(format!("cannot start `{}`: {e}", config.program.display()));
        let (parent_socket, child_socket) = UnixStream::pair().map_err(start_error)?;
        let child = Command::new(&config.program)
            .arg("serve")
            .env_clear()
            .envs(environment::for_module(std::env::vars_os(), &config.env))
            .stdin(Stdio::from(OwnedFd::from(child_socket)))
            .stdout(Stdio::null())
            // Ctrl-C at a terminal should reach only the node, which then shuts this process down cleanly.
            .process_group(0)
            .spawn()
            .map_err(start_error)?;
        Ok((Self(child), parent_socket))
    }

    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Waits briefly for the process to exit, and otherwise kills it. Returns its exit status as text.
    pub fn wait_or_kill(mut self) -> String {
        match self.wait(EXIT_TIMEOUT) {
            Some(status) => status.to_string(),
            None => self.kill(),
        }
    }

    /// Kills the process immediately.
    pub fn kill(&mut self) -> String {
        // SIGKILL also works on a stopped process and cannot be ignored, so the wait is short.
        match self.0.kill().and_then(|()| self.0.wait()) {
            Ok(status) => status.to_string(),
            Err(e) => format!("cannot be killed: {e}"),
        }
    }

    /// Waits up to `timeout` for the process to exit.
    pub fn wait(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            match self.0.try_wait() {
                Ok(Some(status)) => return Some(status),
                Ok(None) if Instant::now() < deadline => std::thread::sleep(EXIT_POLL_INTERVAL),
                _ => return None,
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
