//! Starts a helper process. The node starts its own program as a *launcher*, which confines itself, reports how well,
//! and then executes the helper. Neither the confinement nor the report depends on the helper's code.

use super::{Port, Role, Shared, folder};
use anyhow::{Context as _, ensure};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use rustix::process::{Resource, Rlimit};
use std::convert::Infallible;
use std::io::{self, IoSlice, Read as _};
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tally_channel::process::LOG_LEVEL_VARIABLE;
use tally_sandbox::{CA_VARIABLES, Confinement, Landlock, Profile};
use tokio::io::AsyncReadExt as _;

/// The launcher's first argument. The role follows, and then the helper's folder if it has one.
pub const LAUNCH_FLAG: &str = "--launch-helper";

/// The limit on a helper's heap and stacks. It is several times what a draft of the largest bundle needs.
const MEMORY_MAX_BYTES: u64 = 4 << 30;

/// How much of a failed process's standard error is logged. The launcher and the loader write one line.
const LAST_WORDS_MAX_BYTES: u64 = 512;

/// A running helper. Dropping it kills the process, which keeps nothing that a crash could lose.
pub(super) struct Process(Child);

impl Process {
    pub(super) fn id(&self) -> u32 {
        self.0.id()
    }

    /// Kills the process, and describes how it ended.
    pub(super) fn end(&mut self) -> String {
        let status = self.0.kill().and_then(|()| self.0.wait());
        let mut text = status.map_or_else(|error| error.to_string(), |status| format!("it ended with {status}\n"));
        if let Some(pipe) = self.0.stderr.take().filter(|pipe| rustix::io::ioctl_fionbio(pipe, true).is_ok()) {
            let _ = pipe.take(LAST_WORDS_MAX_BYTES).read_to_string(&mut text);
        }
        text.trim_end().into()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// The path of `tally-helper`.
///
/// # Errors
/// When it is not installed.
pub fn helper_path() -> anyhow::Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name("tally-helper");
    ensure!(path.is_file(), "{} is missing: install `tally-helper` beside `tallyd`", path.display());
    rustix::fs::access(&path, rustix::fs::Access::EXEC_OK)
        .with_context(|| format!("cannot execute {}", path.display()))?;
    Ok(path)
}

pub(super) fn profile(role: Role) -> Profile {
    match role {
        Role::Console => Profile::Console,
        Role::Outgoing => Profile::Outgoing,
        Role::Relay => Profile::Relay,
    }
}

pub(super) fn start(shared: &Shared) -> anyhow::Result<(Process, tokio::net::UnixStream)> {
    let (socket, child_socket) = UnixStream::pair()?;
    // This comes first, so that any failure closes the ports instead of leaving their callers waiting.
    for port in Port::ALL {
        pass_listener(shared, port, &socket).with_context(|| format!("cannot listen on the port {port:?}"))?;
    }
    helper_path()?;
    shared.files.check_hidden_from(profile(shared.role))?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("tallyd").args([LAUNCH_FLAG, shared.role.as_str()]);
    command.args(shared.data_dir.as_deref().map(folder::prepare).transpose()?);
    command.env_clear().env(LOG_LEVEL_VARIABLE, shared.log_level.to_string());
    command.envs(std::env::vars_os().filter(|(name, _)| is_inherited(shared.role, &name.to_string_lossy())));
    command.stdin(OwnedFd::from(child_socket)).stdout(Stdio::null()).stderr(Stdio::piped());
    // Ctrl-C at a terminal should reach only the node, which first completes its calls.
    let process = Process(command.process_group(0).spawn().context("cannot start it")?);
    socket.set_nonblocking(true)?;
    Ok((process, socket.try_into()?))
}

fn is_inherited(role: Role, variable: &str) -> bool {
    let is_for_connections = CA_VARIABLES.contains(&variable) || variable.starts_with("OTEL_");
    let is_for_tests = cfg!(debug_assertions) && variable.starts_with("TALLY_TEST_");
    is_for_tests || (is_for_connections && role == Role::Outgoing)
}

/// The listener waits inside the socket until the helper reads it, so the node keeps no copy.
fn pass_listener(shared: &Shared, port: Port, to: &UnixStream) -> io::Result<usize> {
    let bind = |one: &mut super::Listener| one.socket.take().map_or_else(|| TcpListener::bind(one.address), Ok);
    let listener = shared.listeners.lock().get_mut(&port).map(bind).transpose()?;
    let descriptor = listener.as_ref().map(TcpListener::as_fd);
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut attached = SendAncillaryBuffer::new(&mut space);
    attached.push(SendAncillaryMessage::ScmRights(descriptor.as_slice()));
    Ok(rustix::net::sendmsg(to, &[IoSlice::new(&[0])], &mut attached, SendFlags::empty())?)
}

/// The launcher has no log, so its report also has an error number, or 0, for each step that may fail.
pub(super) async fn read_report(from: &mut tokio::net::UnixStream, role: Role) -> io::Result<Confinement> {
    let reported = from.read_u8().await?;
    let landlock = [Landlock::Partial, Landlock::Complete].into_iter().find(|level| *level as u8 == reported);
    let landlock = landlock.unwrap_or(Landlock::Absent);
    let confinement = Confinement { landlock, has_seccomp: from.read_u8().await? == 1 };
    for setting in ["oom_score_adj", "RLIMIT_DATA"] {
        let number = from.read_u8().await?;
        if number != 0 {
            let error = io::Error::from_raw_os_error(number.into());
            tracing::warn!(helper = role.as_str(), setting, %error, "cannot restrict a helper process's use of memory");
        }
    }
    Ok(confinement)
}

fn error_number(result: io::Result<()>) -> u8 {
    let Err(error) = result else { return 0 };
    error.raw_os_error().and_then(|number| number.try_into().ok()).unwrap_or(u8::MAX)
}

/// A stricter limit stays as it is.
fn limit_memory() -> io::Result<()> {
    if rustix::process::getrlimit(Resource::Data).maximum.is_some_and(|bytes| bytes < MEMORY_MAX_BYTES) {
        return Ok(());
    }
    let limit = Some(MEMORY_MAX_BYTES);
    Ok(rustix::process::setrlimit(Resource::Data, Rlimit { current: limit, maximum: limit })?)
}

/// Runs the launcher. Call this while the program has one thread.
///
/// # Errors
/// When the helper cannot be confined or executed.
pub fn launch_helper() -> anyhow::Result<Infallible> {
    let mut arguments = std::env::args_os().skip(2);
    let role = arguments.next().and_then(|name| Role::parse(name.to_str()?)).context("only a node uses this option")?;
    let folder = arguments.next().map(PathBuf::from);
    let program = helper_path()?;
    // When memory runs out, the kernel should kill a helper and not the node.
    let score_error = error_number(std::fs::write("/proc/self/oom_score_adj", "1000"));
    let limit_error = error_number(limit_memory());
    tally_sandbox::harden(c"tally-helper")?;
    folder.iter().try_for_each(std::env::set_current_dir)?;
    let Confinement { landlock, has_seccomp } =
        tally_sandbox::confine(profile(role), Some(&program), folder.as_deref())?;
    rustix::io::write(io::stdin(), &[landlock as u8, has_seccomp.into(), score_error, limit_error])?;
    // SQLite sorts large results in temporary files, and can write nowhere else.
    let error = Command::new(&program).arg(role.as_str()).env("SQLITE_TMPDIR", ".").exec();
    Err(error).with_context(|| format!("cannot execute {}", program.display()))
}
