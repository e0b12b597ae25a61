//! Keeps one helper running. It has a thread of its own, because the kernel kills the process when the thread that
//! started it exits, and a runtime's threads may exit at any time.

use super::{STOP_ALL, Shared, State, files, launch, log};
use crate::timings::timings;
use anyhow::{Context as _, ensure};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally_channel::Channel;
use tally_channel::process::{Ping, VERSION};
use tally_domain::Reason;
use tally_domain::backoff::ExponentialBackoff;
use tally_sandbox::Inodes;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Users hardly notice the first pause. An operator who has installed the program is watching during the longest.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff { initial: Duration::from_millis(200), max: Duration::from_secs(10) };

/// Starts the thread, and returns the helper's new state.
pub(super) fn spawn(shared: Arc<Shared>, mut stop: watch::Receiver<bool>) -> State {
    let mut stop_all = STOP_ALL.subscribe();
    let work = move || {
        let supervised = async {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                _ = stop_all.wait_for(|stop| *stop) => {}
                () = keep_running(&shared) => {}
            }
        };
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(supervised),
            Err(error) => tracing::error!(%error, "cannot supervise a helper process"),
        }
        shared.state.send_replace(State::Down);
        shared.handlers.clear();
    };
    // After a failure, the next call tries again.
    std::thread::Builder::new().name("tally-helpers".into()).spawn(work).map_or(State::Unused, |_| State::Starting)
}

async fn keep_running(shared: &Shared) {
    shared.handlers.on_blocking(&shared.files, files::serve);
    log::register(&shared.handlers, shared.role);
    let mut pause = BACKOFF.initial;
    loop {
        let started_at = Instant::now();
        let Err(error) = run_once(shared).await else { continue };
        shared.state.send_replace(State::Down);
        let error = super::printable(&format!("{error:#}"));
        tracing::error!(helper = shared.role.as_str(), error, "a helper process has failed, and will be restarted");
        if started_at.elapsed() > BACKOFF.max {
            pause = BACKOFF.initial;
        }
        sleep(pause).await;
        pause = BACKOFF.after(pause);
    }
}

/// Runs one process until it fails, or needs a restart because system files were replaced.
async fn run_once(shared: &Shared) -> anyhow::Result<()> {
    let inodes = launch::profile(shared.role).inodes();
    let (mut process, socket) = launch::start(shared)?;
    let result = talk(shared, socket, process.id(), inodes).await;
    shared.state.send_replace(if result.is_ok() { State::Starting } else { State::Down });
    result.with_context(|| process.end())
}

async fn talk(shared: &Shared, mut socket: UnixStream, pid: u32, inodes: Inodes) -> anyhow::Result<()> {
    let report = timeout(timings().helper_silence, launch::read_report(&mut socket, shared.role));
    let confinement = report.await.context("it did not start in time")??;
    let (channel, driver) = Channel::new();
    let watch = async {
        ping(&channel).await?;
        let not_confined_by = confinement.missing();
        let landlock = confinement.landlock;
        tracing::info!(helper = shared.role.as_str(), pid, not_confined_by, ?landlock, "a helper process has started");
        shared.state.send_replace(State::Running(channel.clone(), confinement));
        while inodes == launch::profile(shared.role).inodes() {
            sleep(timings().housekeeping).await;
            ping(&channel).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = driver.run(socket, &shared.handlers) => result.context("its channel has closed"),
        result = watch => result,
    }
}

async fn ping(channel: &Channel) -> anyhow::Result<()> {
    let call = async {
        // A process that reads nothing fills the queue, which must not pass for its own answer `OVERLOADED`.
        channel.wait_for_room().await;
        channel.call(Ping).await
    };
    match timeout(timings().helper_silence, call).await.context("it did not answer in time")? {
        Ok(version) => ensure!(version == VERSION, "tallyd has version {VERSION}, but tally-helper has {version}"),
        Err(refusal) => ensure!(refusal.reason == Reason::Overloaded, "it answered a ping with {refusal}"),
    }
    Ok(())
}
