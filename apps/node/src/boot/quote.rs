//! Runs the operator's command for a TPM quote. The node neither parses the quote nor depends on it.

use crate::config::{Config, Tpm};
use anyhow::{Context as _, anyhow, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::fd::{BorrowedFd, RawFd};
use std::process::Stdio;
use std::time::Duration;
use tally_audit::event::BootQuote;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{Digest, Edition, EditionRule};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};

/// Ample for one signature by a slow TPM. A command that hangs delays a start, or a replica's takeover, by this time.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The limit for each output stream. A quote has about 220 bytes, and an error of tpm2-tools a few lines.
const OUTPUT_MAX_BYTES: usize = 8 * 1024;

/// The descriptors below this one are the standard streams, which the command does not inherit.
const FIRST_INHERITED_FD: RawFd = 3;

/// Returns `None` without a command, and under an edition whose auditors may be unable to read the result.
pub async fn take(config: &Config, edition: Edition, boot_cert: &Envelope) -> Option<BootQuote> {
    let tpm = config.tpm.as_ref().filter(|_| edition.has(EditionRule::TpmQuotes))?;
    let mut stderr = Vec::new();
    match run(command(config, tpm, content_digest(boot_cert)), &mut stderr).await {
        Ok(output) => Some(BootQuote::Output(output)),
        Err(error) => {
            let cause = format!("{error:#}");
            // The command's own text is only for the operator, so it stays out of the audit log.
            tracing::warn!(cause, stderr = ?String::from_utf8_lossy(&stderr), "starting without a TPM quote");
            Some(BootQuote::Failure(cause))
        }
    }
}

fn command(config: &Config, tpm: &Tpm, nonce: Digest) -> Command {
    let mut command = Command::new(&tpm.quote_program);
    command.args(&tpm.quote_arguments).arg(nonce.to_string());
    command.env_clear().current_dir("/").process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let pin_fds = [config.hsm.pin_fd, config.hsm.standby.as_ref().and_then(|standby| standby.pin_fd)];
    for descriptor in pin_fds.into_iter().flatten().map(u32::cast_signed).filter(|fd| *fd >= FIRST_INHERITED_FD) {
        withhold(&mut command, descriptor);
    }
    command
}

/// Closes a descriptor only in this child, because a restarted `hsmd` must still inherit it.
#[expect(unsafe_code, reason = "the standard library cannot keep an inherited descriptor from one child")]
fn withhold(command: &mut Command, descriptor: RawFd) {
    // SAFETY: the hook makes one system call, and allocates nothing. The node never closes a PIN's descriptor.
    unsafe {
        command.pre_exec(move || {
            Ok(rustix::io::fcntl_setfd(BorrowedFd::borrow_raw(descriptor), rustix::io::FdFlags::CLOEXEC)?)
        });
    }
}

async fn run(mut command: Command, stderr: &mut Vec<u8>) -> anyhow::Result<Vec<u8>> {
    let mut child = command.spawn().context("the command cannot be started")?;
    let result = tokio::time::timeout(TIMEOUT, output(&mut child, stderr)).await;
    // A child has an ID only until it is reaped, so the group cannot be somebody else's. The node does not wait after
    // the signal, because a process that is stuck in the TPM's driver would not end.
    if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let _already_ended = kill_process_group(group, Signal::KILL);
    }
    result.unwrap_or_else(|_| Err(anyhow!("the command did not end within {TIMEOUT:?}")))
}

async fn output(child: &mut Child, stderr: &mut Vec<u8>) -> anyhow::Result<Vec<u8>> {
    let mut stdout = Vec::new();
    tokio::try_join!(read(child.stdout.take(), &mut stdout), read(child.stderr.take(), stderr))?;
    let status = child.wait().await?;
    ensure!(status.success(), "the command ended with {status}");
    ensure!(!stdout.is_empty(), "the command wrote nothing");
    Ok(stdout)
}

async fn read(pipe: Option<impl AsyncRead + Unpin>, bytes: &mut Vec<u8>) -> anyhow::Result<()> {
    pipe.context("the command has no pipe")?.take(OUTPUT_MAX_BYTES as u64 + 1).read_to_end(bytes).await?;
    ensure!(bytes.len() <= OUTPUT_MAX_BYTES, "the command wrote more than {OUTPUT_MAX_BYTES} bytes");
    Ok(())
}
