//! `hsmd`: a PKCS#11 module in a process of its own.
//!
//! It serves one HSM to the node that started it, over the socket on its standard input, and exits with the node. It
//! also examines an HSM for `tally hsm doctor`. It never listens for connections, and never takes secrets from
//! arguments or the environment.

mod doctor;
mod serve;

use rustix::process::{DumpableBehavior, Resource, Rlimit, Signal, getpid, kill_process};
use std::io::IsTerminal as _;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use tally_hsm_adapter::log_queue::{self, QueuedStderr};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["serve"] => harden().and_then(|()| serve()),
        ["doctor"] => doctor(),
        ["--version" | "-V"] => {
            let line = concat!("hsmd ", env!("CARGO_PKG_VERSION"), "\n");
            std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes())
        }
        ["checks"] => harden().and_then(|()| run_doctor_checks()),
        _ => Err(usage_error()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            print_error(&e);
            ExitCode::FAILURE
        }
    }
}

/// Protects this process's memory from other programs, and makes the process exit with its node.
fn harden() -> std::io::Result<()> {
    // A core dump would contain the PIN and the plaintext of shares and other encrypted data, and a debugger run by the
    // same user could read them (S-3.1).
    rustix::process::setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    // If the system forbids locking memory, the node has already reported that, or has refused to start.
    let _ = tally_hsm_adapter::memory::lock_all();
    // The socket closes when the node exits, but a hung module would keep this process from noticing. The signal works
    // regardless. A node that exited before this call has already closed its end of the socket.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // Log only where a panic happened: its text may hold secrets of the computation.
    std::panic::set_hook(Box::new(|info| {
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        tracing::error!(place, "panic");
        log_queue::flush();
        // The node replaces a process that has ended.
        if !std::thread::current().name().is_some_and(|name| tally_hsm_adapter::REPLACED_THREADS.contains(&name)) {
            let _ = kill_process(getpid(), Signal::KILL);
        }
    }));
    Ok(())
}

fn serve() -> std::io::Result<()> {
    let input = std::io::stdin();
    if input.is_terminal() {
        return Err(usage_error());
    }
    let socket = UnixStream::from(input.as_fd().try_clone_to_owned()?);
    let result = serve::serve(socket, start_log);
    if let Err(e) = &result {
        print_error(e);
    }
    log_queue::flush();
    // Do not return from `main`: SoftHSM crashes in its cleanup if the process exits while a call is hung inside it.
    kill_process(getpid(), Signal::KILL)?;
    result
}

/// Reads the parameters from standard input, examines the HSM, and writes the report to standard output.
fn doctor() -> std::io::Result<()> {
    let params = serde_json::from_reader(std::io::stdin())?;
    let report = doctor::examine(&params, &std::env::current_exe()?)?;
    Ok(serde_json::to_writer(std::io::stdout(), &report)?)
}

/// Runs the checks for [`doctor`], in a process of their own: a crash of the module does not end the doctor.
fn run_doctor_checks() -> std::io::Result<()> {
    let result = doctor::run_checks(std::io::stdin(), std::io::stdout());
    kill_process(getpid(), Signal::KILL)?;
    result
}

fn usage_error() -> std::io::Error {
    std::io::Error::other("this program is started by tallyd and `tally hsm doctor`; do not run it directly")
}

/// Logs in the node's format, because the lines go into the node's log.
fn start_log(level: &str, json: bool) -> Result<(), String> {
    use tracing_subscriber::EnvFilter;
    // cryptoki logs an error for each mechanism that it has no name for.
    let filter = EnvFilter::try_new(format!("{level},cryptoki=off")).map_err(|e| format!("invalid log filter: {e}"))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| QueuedStderr);
    if json {
        builder.json().init()
    } else {
        builder.with_ansi(false).init()
    }
    Ok(())
}

fn print_error(e: &std::io::Error) {
    let line = format!("hsmd: {e}\n");
    let _unread = std::io::Write::write_all(&mut QueuedStderr, line.as_bytes());
    log_queue::flush();
}
