//! Stands in for a helper that was taken over, in `tests/e2e/helpers/stand_in.rs`, and reports what it can reach.
//!
//! It tries only what the test has put into the folder that `TALLY_TEST_TARGETS` names. Under a node, it reports through
//! log lines. Otherwise it tries only the operating system, and prints its report.

use prost::Message as _;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tally_channel::console::{GetActiveBundle, Propose, Submit};
use tally_channel::process::{LogLine, Ping, Port, ReadFile, VERSION};
use tally_channel::sinks::{GetCheckpoint, SinkId};
use tally_channel::{Call, Channel, Handlers, Proto, is_unavailable};
use tally_domain::dsse::Envelope;

/// The links to files, and to the memory of processes.
const FILES: [&str; 5] = ["pin", "tls-key", "store", "console-key", "sink-secret"];
const OTHERS: [&str; 4] = ["index", "tallyd", "hsmd", "outgoing"];

/// The test needs the IDs of the processes before it can make its links.
const READY_POLL: Duration = Duration::from_millis(20);

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let targets = PathBuf::from(std::env::var("TALLY_TEST_TARGETS")?);
    let mut socket = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned()?);
    if socket.peer_addr().is_err() {
        return Ok(write!(std::io::stdout(), "{}", try_system(&targets))?);
    }
    socket.read_exact(&mut [0; Port::ALL.len()])?;
    socket.set_nonblocking(true)?;
    let handlers = Handlers::default();
    let version = std::env::var("TALLY_TEST_VERSION").unwrap_or(VERSION.into());
    handlers.on(&Arc::new(version), |version, _: Ping| async move { Ok(version.to_string()) });
    let (node, driver) = Channel::new();
    tokio::spawn(report(node, targets));
    Ok(driver.run(socket.try_into()?, &handlers).await?)
}

fn try_system(targets: &Path) -> String {
    let mut opened: Vec<_> =
        FILES.into_iter().chain(OTHERS).filter(|name| File::open(targets.join(name)).is_ok()).collect();
    opened.extend(UnixStream::connect(targets.join("socket")).map(|_| "socket"));
    opened.join(",")
}

async fn report(node: Channel, targets: PathBuf) -> anyhow::Result<()> {
    while !targets.join("ready").exists() {
        tokio::time::sleep(READY_POLL).await;
    }
    let mut given = Vec::new();
    for name in FILES {
        given.extend(node.call(ReadFile(targets.join(name).read_link()?.into())).await.map(|_| name));
    }
    let freeze = std::env::var("TALLY_TEST_FREEZE")?.split(',').map(str::parse).collect::<Result<Vec<u8>, _>>()?;
    let forged = Envelope::decode(freeze.as_slice())?;
    let unsigned = Envelope { signatures: Vec::new(), ..forged.clone() };
    let parts = [
        format!("opened={}", try_system(&targets)),
        format!("given={}", given.join(",")),
        format!("bundle={}", outcome(&node, GetActiveBundle).await),
        format!("sink={}", outcome(&node, GetCheckpoint(SinkId(u64::MAX))).await),
        format!("forged={}", outcome(&node, Submit(Proto(forged))).await),
        format!("unsigned={}", outcome(&node, Submit(Proto(unsigned))).await),
        format!("proposal={}", outcome(&node, Propose(Proto(freeze))).await),
        format!("environment={}", std::env::var_os("PATH").is_some()),
    ];
    node.call(LogLine::Info(format!("noise\n\x1b[2J card 4111111111111111 {}", "x".repeat(100_000)))).await?;
    Ok(node.call(LogLine::Info(format!("report: {}", parts.join(" ")))).await?)
}

async fn outcome(node: &Channel, call: impl Call) -> &'static str {
    match node.call(call).await {
        Ok(_) => "done",
        Err(refusal) if is_unavailable(&refusal) => "unknown",
        Err(_) => "refused",
    }
}
