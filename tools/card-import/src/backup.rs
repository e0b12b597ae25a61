//! Waits until the home node's backup has the cards of an import.

use std::time::{Duration, Instant};
use tally_cli_support::output::{Progress, error_chain};
use tally_client::Client;
use tally_domain::KeyName;

/// A node backs up once a second, so this adds little to the wait.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whether the imported cards would survive the loss of their home node.
pub enum Backup {
    Complete,
    /// The node has no `[recovery]`.
    NotConfigured,
    /// The domain's keys cannot be exported from the HSM, so it will never have a backup.
    Impossible,
    Unconfirmed {
        why: String,
    },
}

impl Backup {
    /// Waits for a backup of everything that the domain has now. `home` calls only its home node.
    pub async fn wait(home: &Client, domain: &KeyName, timeout: Duration) -> Self {
        let _progress = Progress::start("waiting for the backup", None);
        Self::poll(home, domain, timeout).await.unwrap_or_else(|error| Self::Unconfirmed { why: error_chain(&error) })
    }

    /// A failed call ends the wait, because the node might come back from a restore without the cards.
    async fn poll(home: &Client, domain: &KeyName, timeout: Duration) -> anyhow::Result<Self> {
        let started = Instant::now();
        let mut status = home.backups().await?;
        if status.recovery_key.is_none() {
            return Ok(Self::NotConfigured);
        }
        // A domain's backup has every change before its time. Both times come from the node's clock.
        let stored_by = status.time;
        loop {
            let why = match status.items.iter().find(|item| item.kind == "domain" && item.name == domain.as_str()) {
                Some(item) if item.made.is_some_and(|made| made > stored_by) => return Ok(Self::Complete),
                Some(item) if item.state == "cannot-leave" => return Ok(Self::Impossible),
                Some(item) => item.why.as_deref().unwrap_or("the last backup is older than the cards"),
                None => "the backup status does not list the domain",
            };
            if started.elapsed() >= timeout {
                return Ok(Self::Unconfirmed { why: format!("{}: {why}", status.node) });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            status = home.backups().await?;
        }
    }

    /// The name in output.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::NotConfigured => "not-configured",
            Self::Impossible => "cannot-leave",
            Self::Unconfirmed { .. } => "unconfirmed",
        }
    }

    pub fn warning(&self) -> Option<String> {
        match self {
            Self::Complete => None,
            Self::NotConfigured => {
                Some("the home node has no [recovery] in its configuration, so the cards have no backup".into())
            }
            Self::Impossible => Some(
                "this domain can never be backed up, because its keys cannot leave the HSM. Keep the source file, and \
                 import it into a new domain"
                    .into(),
            ),
            Self::Unconfirmed { why } => Some(format!(
                "the cards may not be in the backup ({why}). See `tally recovery status`, and keep the source file \
                 until the same command succeeds"
            )),
        }
    }
}
