//! Delivers the journal to each webhook, in order and at least once. Each has its own thread, so it delays nothing else.

use super::journal::{self, Entry};
use crate::model::Doubt;
use crate::state;
use crate::tenants::Retry;
use crate::watcher::{Shared, without_panic};
use anyhow::{Context as _, Error};
use rusqlite::Connection;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Instant;
use tally_cli_support::clock::now;
use tally_domain::SinkName;
use tally_monitor::{Gauges, Metric};
use tally_service::webhook::{Webhook, requested_pause};

/// The events that one thread delivers. Reloaded settings apply to the next batch.
const BATCH_EVENTS: u32 = 100;

/// An event that has waited this long is a doubt even if no delivery fails, as is a scan that is this far behind.
const WAIT_MAX_MS: u64 = 5 * 60 * 1000;

const BACKLOG: Metric = Metric("tally_reconcile_webhook_backlog", "Undelivered events");
const OLDEST: Metric = Metric("tally_reconcile_webhook_oldest_seconds", "The age of the oldest undelivered event");

fn deliver(webhook: &Webhook, db: &Connection, mark: &str, batch: Vec<Entry>) -> anyhow::Result<()> {
    for Entry { row, id, body, .. } in batch {
        webhook.send(&id, &body)?;
        state::set_mark(db, mark, row).context("cannot record the delivery")?;
    }
    Ok(())
}

/// What the main thread knows about each webhook. Their positions are in the state file.
#[derive(Default)]
pub(crate) struct Deliveries {
    by_name: BTreeMap<SinkName, Delivery>,
    pub(crate) backlogs: Gauges,
}

#[derive(Default)]
struct Delivery {
    running: Option<Receiver<anyhow::Result<()>>>,
    error: Option<Error>,
    retry: Retry,
    /// The end of the receiver's `Retry-After`.
    not_before: Option<Instant>,
}

impl Deliveries {
    /// Starts the batches that are due, without waiting for them. Returns a doubt for each webhook that is behind.
    pub(crate) fn advance(&mut self, db: &Connection, shared: &Arc<Shared>) -> anyhow::Result<Vec<Doubt>> {
        let mut doubts = Vec::new();
        self.backlogs = Gauges::default();
        for (name, webhook) in &shared.settings.get().webhooks {
            let delivery = self.by_name.entry(name.clone()).or_default();
            delivery.take_result();
            let subject = format!("webhook {name}");
            let delivered = state::mark(db, &subject)?.unwrap_or(0);
            let batch = journal::after(db, delivered, BATCH_EVENTS)?;
            let Some(oldest) = batch.first().map(|entry| entry.time) else { continue };

            let left: i64 = db.query_row("SELECT max(row) - ? FROM deposit_events", [delivered], |r| r.get(0))?;
            let labels = [("webhook", name.as_str())];
            self.backlogs.set(BACKLOG, &labels, left as f64);
            self.backlogs.set(OLDEST, &labels, (now().minus(oldest.0).0 / 1_000) as f64);

            let slow = (oldest.plus(WAIT_MAX_MS) < now()).then(|| "the receiver has not caught up".to_owned());
            if let Some(why) = delivery.error.as_ref().map(|error| format!("{error:#}")).or(slow) {
                let detail = format!("{why}; the undelivered events ({left}, since {oldest}) are kept, and sent later");
                doubts.push(Doubt { subject: subject.clone(), detail });
            }

            let is_due = delivery.retry.is_due() && delivery.not_before.is_none_or(|end| end <= Instant::now());
            // A single run must end, so it leaves a receiver that has failed to the next run.
            if delivery.running.is_none() && is_due && (shared.follows || delivery.error.is_none()) {
                delivery.start(shared.clone(), webhook.get(), subject, batch);
            }
        }
        Ok(doubts)
    }

    pub(crate) fn are_idle(&self) -> bool {
        self.by_name.values().all(|delivery| delivery.running.is_none())
    }
}

impl Delivery {
    fn start(&mut self, shared: Arc<Shared>, webhook: Arc<Webhook>, mark: String, batch: Vec<Entry>) {
        let (done, result) = sync_channel(1);
        self.running = Some(result);
        std::thread::spawn(move || {
            drop(done.send(without_panic(|| deliver(&webhook, &state::connect(&shared.state)?, &mark, batch))));
            shared.wake.try_send(()).unwrap_or_default();
        });
    }

    fn take_result(&mut self) {
        match self.running.as_ref().and_then(|running| running.try_recv().ok()) {
            Some(Ok(())) => *self = Self::default(),
            Some(Err(error)) => {
                self.running = None;
                self.not_before = requested_pause(&error).map(|pause| Instant::now() + pause);
                self.error = Some(error);
                self.retry.record_failure();
            }
            None => {}
        }
    }
}
