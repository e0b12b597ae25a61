//! A sink's link to the node, and the reports of its status.

use super::publisher::{Cause, Failure};
use crate::clock::now;
use std::time::Duration;
use tally_channel::Channel;
use tally_channel::sinks::{Assignment, ReportStatus, SinkFailure, SinkStatus};
use tally_domain::UnixMillis;
use tally_event_delivery::retry;
use tokio::sync::watch;
use tokio::time::sleep;

/// The pause after a report, so that a busy sink does not call the node for each event. A crash of this process repeats
/// the events of this interval.
const REPORT_PAUSE: Duration = Duration::from_millis(100);

/// For checkpoints, pauses between retries stop growing after an outage of this length, when they have reached a
/// minute. These sinks never give up, because entries are unprotected until they succeed.
const BACKOFF_GROWS_FOR_MS: u64 = 4 * 60_000;

pub(super) struct Link {
    pub(super) node: Channel,
    pub(super) sink: Assignment,
    /// Its counts are totals, which wrap around.
    pub(super) status: watch::Sender<SinkStatus>,
}

impl Link {
    pub(super) fn new(node: Channel, sink: Assignment) -> Self {
        let status = watch::Sender::new(SinkStatus { failing_since: sink.failing_since, ..SinkStatus::default() });
        Self { node, sink, status }
    }

    /// Reports changes of the status, one call at a time. Ends with a last report once the link is dropped.
    pub(super) fn reporter(&self) -> impl Future<Output = ()> + use<> {
        let node = self.node.clone();
        let id = self.sink.id;
        let mut changes = self.status.subscribe();
        async move {
            let mut reported = SinkStatus::default();
            while changes.changed().await.is_ok() {
                let status = changes.borrow_and_update().clone();
                let delivered = status.delivered.wrapping_sub(reported.delivered);
                let failed = status.failed.wrapping_sub(reported.failed);
                if node.call(ReportStatus(id, SinkStatus { delivered, failed, ..status.clone() })).await.is_ok() {
                    reported = status;
                } else if changes.has_changed().is_ok() {
                    // The link still exists, so try again.
                    changes.mark_changed();
                }
                sleep(REPORT_PAUSE).await;
            }
        }
    }

    /// Changes the status. An idle sink causes no reports.
    pub(super) fn update(&self, change: impl FnOnce(&mut SinkStatus)) {
        self.status.send_if_modified(|status| {
            let before = status.clone();
            change(status);
            *status != before
        });
    }

    pub(super) fn mark_healthy(&self, oldest_event_at: Option<UnixMillis>) {
        self.update(|status| {
            if status.failing_since.take().is_some() {
                tracing::info!(sink = %self.sink.config.name, "the sink has recovered");
            }
            status.failure = None;
            status.oldest_event_at = oldest_event_at;
        });
    }

    pub(super) fn record_delivery(&self, oldest_event_at: Option<UnixMillis>) {
        self.mark_healthy(oldest_event_at);
        self.update(|status| status.delivered = status.delivered.wrapping_add(1));
    }

    pub(super) fn count_failure(&self) {
        self.update(|status| status.failed = status.failed.wrapping_add(1));
    }

    /// Waits until the next attempt, or indefinitely if the sink has failed permanently.
    pub(super) async fn back_off(&self, Failure { fault, wait, cause }: Failure) {
        let at = now();
        let sink = &self.sink.config.name;
        let since = self.status.borrow().failing_since.unwrap_or(at);
        let retry_after_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        let next_try = if self.sink.config.kind.delivers_events() {
            retry::next_try(since, at, retry_after_ms, rand::random()).filter(|_| cause != Cause::Permanent)
        } else {
            retry::next_try(since.max(at.minus(BACKOFF_GROWS_FOR_MS)), at, retry_after_ms, rand::random())
        };
        match next_try {
            Some(again) => tracing::warn!(%sink, fault, %again, "delivery to the sink failed and will be retried"),
            None => tracing::error!(%sink, fault, "the sink is paused; no events are lost; send SIGHUP to resume it"),
        }
        self.count_failure();
        self.update(|status| {
            // If the log cannot be read, no event shows the sink's lag, so use the time of the first failure.
            status.oldest_event_at.get_or_insert(since);
            status.failing_since = Some(since);
            status.failure = Some(SinkFailure { since, fault, next_try });
        });
        match next_try {
            Some(again) => sleep(Duration::from_millis(again.0.saturating_sub(at.0))).await,
            None => std::future::pending().await,
        }
    }
}
