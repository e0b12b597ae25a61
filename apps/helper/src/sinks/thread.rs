//! One sink's low-priority thread, which makes one attempt after another until it is stopped.

use super::Sinks;
use super::link::Link;
use super::publisher::{Failure, Publisher};
use super::settings::Settings;
use anyhow::anyhow;
use futures_util::FutureExt as _;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Added to the thread's niceness. Competing with a signing thread, it gets a tenth of a core (sched(7)).
const NICE_INCREMENT: i32 = 10;

/// The pause after a lack of file descriptors, in which other connections may close.
const RUNTIME_RETRY: Duration = Duration::from_secs(1);

pub(super) fn spawn(sinks: Arc<Sinks>, link: Link, stopped: watch::Receiver<bool>) -> std::io::Result<()> {
    std::thread::Builder::new().name("sink".into()).spawn(move || run(&sinks, &link, stopped)).map(drop)
}

/// Each connection has its own runtime, so that none of its tasks keeps sending after it is abandoned.
fn run(sinks: &Sinks, link: &Link, mut stopped: watch::Receiver<bool>) {
    // If this is not permitted, the sink runs at normal priority.
    let _ = rustix::process::nice(NICE_INCREMENT);
    let mut publisher = Publisher::new(link);
    let mut settings = None;
    let mut failure = None;
    while !*stopped.borrow() && stopped.has_changed().is_ok() {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
            let sink = &link.sink.config.name;
            tracing::error!(%sink, "cannot create the sink's runtime; check the file descriptor limit");
            std::thread::sleep(RUNTIME_RETRY);
            continue;
        };
        let step = async {
            match (failure.take(), &settings) {
                (Some(failure), _) => link.back_off(failure).await,
                // The files may have changed since they were checked. Then only this sink fails, until they are valid.
                (None, None) => settings = Some(Settings::read(&sinks.process, &link.sink.config)?),
                (None, Some(Settings::Events(target))) => publisher.deliver(target).await?,
                (None, Some(Settings::Evidence(sink))) => match sink.run(link, &sinks.witnessing).await? {},
            }
            Ok::<(), Failure>(())
        };
        // A panic restarts only this sink, because a receiver's response must not be able to stop the others.
        let crashed = |_| Err(anyhow!("the sink crashed and restarts; report this bug").into());
        failure = runtime.block_on(async {
            tokio::select! {
                _ = stopped.changed() => None,
                outcome = AssertUnwindSafe(step).catch_unwind() => outcome.unwrap_or_else(crashed).err(),
            }
        });
        runtime.shutdown_background();
    }
}
