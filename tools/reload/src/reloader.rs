//! Polls a program's files, handles SIGHUP, and reports the results.

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, join_all};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tally_client::Client;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

/// How often files are read, and so how long a replaced token keeps working.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Refused files are read again after this time, and only then reported. A key and its certificate are not written at
/// the same instant.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Files that are replaced together, such as a certificate and its key.
pub struct Part {
    name: String,
    /// Takes up the files, and returns whether they have changed.
    renew: Box<dyn Fn() -> LocalBoxFuture<'static, anyhow::Result<bool>>>,
}

impl Part {
    pub(crate) fn new<F>(name: impl Display, renew: impl Fn() -> F + 'static) -> Self
    where
        F: Future<Output = anyhow::Result<bool>> + 'static,
    {
        Self { name: name.to_string(), renew: Box::new(move || renew().boxed_local()) }
    }

    /// The certificate, key and CA of a client. `owner` tells it apart from the program's other clients.
    pub fn client(owner: impl Display, client: &Client) -> Self {
        let client = client.clone();
        Self::new(format!("certificates of {owner}"), move || {
            let client = client.clone();
            // The SDK's message includes its cause.
            async move { client.reload_certificates().await.map_err(anyhow::Error::msg) }
        })
    }
}

/// The results of a program's reloads, for its metrics.
#[derive(Clone, Default)]
pub struct Status(Arc<Mutex<Results>>);

#[derive(Default)]
struct Results {
    failures: u64,
    /// The parts whose files are now refused, each with the cause that was reported.
    refused_parts: BTreeMap<String, String>,
    is_configuration_refused: bool,
}

impl Status {
    /// How many refusals were reported.
    pub fn failures(&self) -> u64 {
        self.0.lock().failures
    }

    /// False while a file is refused, or the last SIGHUP was.
    pub fn is_current(&self) -> bool {
        let results = self.0.lock();
        results.refused_parts.is_empty() && !results.is_configuration_refused
    }

    /// Returns the line to log, if the outcome is news.
    fn record_part(&self, name: &str, outcome: anyhow::Result<bool>) -> Option<String> {
        let mut results = self.0.lock();
        let reported = results.refused_parts.remove(name);
        match outcome {
            Ok(false) => None,
            Ok(true) => Some(format!("{name}: reloaded")),
            Err(error) => {
                let cause = format!("{error:#}");
                results.refused_parts.insert(name.into(), cause.clone());
                let is_new = reported.as_ref() != Some(&cause);
                results.failures += u64::from(is_new);
                is_new.then(|| format!("{name}: the old files stay in use: {cause}"))
            }
        }
    }

    /// Returns the line to log.
    fn record_configuration(&self, outcome: anyhow::Result<()>) -> String {
        let mut results = self.0.lock();
        results.is_configuration_refused = outcome.is_err();
        if let Err(error) = outcome {
            results.failures += 1;
            return format!("configuration: the old one stays in use until the next SIGHUP: {error:#}");
        }
        results.refused_parts.clear();
        "configuration: reloaded".into()
    }
}

/// Keeps a program's files and configuration current.
pub struct Reloader {
    hangups: Option<Signal>,
}

impl Reloader {
    /// Handles SIGHUP from now on. Call it before any file is read: a signal during startup then causes a reload
    /// afterwards.
    ///
    /// # Errors
    /// If the signal cannot be handled.
    pub fn with_sighup() -> std::io::Result<Self> {
        Ok(Self { hangups: Some(signal(SignalKind::hangup())?) })
    }

    /// For a command that ends by itself, and should also end when its terminal closes.
    pub fn files_only() -> Self {
        Self { hangups: None }
    }

    /// Runs until it is dropped. `parts` lists those of the current configuration. `reconfigure` replaces that
    /// configuration, or fails and changes nothing.
    pub async fn run(
        mut self,
        status: Status,
        parts: impl Fn() -> Vec<Part>,
        reconfigure: impl AsyncFn() -> anyhow::Result<()>,
        log: impl Fn(&str),
    ) -> Infallible {
        let report = |part: &Part, outcome| {
            if let Some(line) = status.record_part(&part.name, outcome) {
                log(&line);
            }
        };
        loop {
            let parts = parts();
            tokio::select! {
                _ = join_all(parts.iter().map(|part| follow(part, &report))), if !parts.is_empty() => (),
                () = self.hangup() => (),
            }
            // Calls in progress keep the old configuration, and they need the newest certificates too.
            join_all(parts.iter().map(|part| async { report(part, (part.renew)().await) })).await;
            log(&status.record_configuration(reconfigure().await));
        }
    }

    async fn hangup(&mut self) {
        if let Some(hangups) = &mut self.hangups
            && hangups.recv().await.is_some()
        {
            return;
        }
        std::future::pending().await
    }
}

/// Each part has its own loop, so that one that waits for a node delays no other.
async fn follow(part: &Part, report: &impl Fn(&Part, anyhow::Result<bool>)) -> Infallible {
    loop {
        sleep(POLL_INTERVAL).await;
        let mut outcome = (part.renew)().await;
        if outcome.is_err() {
            sleep(SETTLE_TIME).await;
            outcome = (part.renew)().await;
        }
        report(part, outcome);
    }
}
