//! Gets pages of events from the node, and delivers them in order.
//!
//! The position moves only on acknowledgements and reaches the node later, so a crash repeats events and loses none.

mod chat;

use super::http::HttpConnection;
use super::link::Link;
use super::nats::NatsConnection;
use super::settings::Target;
use std::collections::BTreeMap;
use std::time::Duration;
use tally_channel::sinks::{Events, FindStart, ReadEvents, Wait};
use tally_domain::{Digest, Reason, Refusal};
use tally_event_delivery::webhook::Secrets;
use tally_events::{CloudEvent, Cursor, Kind, Position};
use tokio::time::{Instant, sleep};

/// Timeout for a sink's response: the minimum that Standard Webhooks recommends.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause at the end of the log. The delay is unnoticeable, and lets a busy node send events in batches.
const POLL: Duration = Duration::from_millis(100);

/// An idle connection is closed before a firewall can silently drop it.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(30);

/// Why an event was not delivered.
pub(super) struct Failure {
    /// An error message for the operator.
    pub(super) fault: String,
    /// How long the receiver has asked to wait.
    pub(super) wait: Duration,
    pub(super) cause: Cause,
}

/// Whether another attempt can succeed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The receiver or the network may recover.
    Temporary,
    /// The receiver may object to this message's content, and accept others.
    Rejected,
    /// The sink needs its operator.
    Permanent,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self { fault: format!("{error:#}"), wait: Duration::ZERO, cause: Cause::Temporary }
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        // The sink's settings do not match the node's log or roster.
        match refusal.metadata.get("detail").filter(|_| refusal.reason == Reason::ParameterRange) {
            Some(mismatch) => Self { fault: mismatch.clone(), wait: Duration::ZERO, cause: Cause::Permanent },
            None => anyhow::anyhow!("cannot read the audit log: {refusal}").into(),
        }
    }
}

enum Connection<'a> {
    Webhook(HttpConnection<'a>, &'a Secrets),
    Nats(Box<NatsConnection<'a>>),
}

pub(super) struct Publisher<'a> {
    link: &'a Link,
    /// For each type, the ID of the last reminder delivered. A restart repeats the current reminders.
    reminded: BTreeMap<Kind, String>,
    /// The earliest time for the next chat message.
    next_post_at: Instant,
}

impl<'a> Publisher<'a> {
    pub(super) fn new(link: &'a Link) -> Self {
        Self { link, reminded: BTreeMap::new(), next_post_at: Instant::now() }
    }

    /// Delivers over one connection, until that is idle or lost.
    pub(super) async fn deliver(&mut self, target: &Target) -> Result<(), Failure> {
        let mut connection = None;
        let mut last_used = Instant::now();
        let mut wait = None;
        loop {
            let Events { mut page, is_last, reminders } = self.read(self.position().await?, wait).await?;
            page.events.extend(reminders);
            if let Some(first) = page.events.first() {
                self.link.update(|status| status.oldest_event_at = Some(first.time));
                let open = match (connection.take(), target) {
                    (Some(Connection::Nats(open)), _) if open.is_disconnected() => return Ok(()),
                    (Some(open), _) => open,
                    (None, Target::Chat(sink, chat)) => return self.deliver_to_chat(sink, chat).await,
                    (None, Target::Webhook(sink, secrets)) => Connection::Webhook(sink.connection(), secrets),
                    (None, Target::Nats(sink)) => Connection::Nats(Box::new(sink.connect().await?)),
                };
                self.send(connection.insert(open), &page.events).await?;
                last_used = Instant::now();
            }
            self.move_to(page.next);
            wait = Some(if is_last { Wait::NewEntry } else { Wait::IdleNode });
            if is_last {
                self.link.mark_healthy(None);
                sleep(POLL).await;
            }
            if connection.is_some() && last_used.elapsed() > IDLE_MAX {
                return Ok(());
            }
        }
    }

    /// Reads a page, with only the reminders that are not yet delivered.
    async fn read(&self, from: Position, wait: Option<Wait>) -> Result<Events, Refusal> {
        let mut events = self.link.node.call(ReadEvents { sink: self.link.sink.id, from, wait }).await?;
        events.reminders.retain(|reminder| self.reminded.get(&reminder.kind) != Some(&reminder.id));
        Ok(events)
    }

    async fn send(&mut self, connection: &mut Connection<'_>, events: &[CloudEvent]) -> Result<(), Failure> {
        match connection {
            Connection::Nats(connection) => connection.send(events, |event| self.record_delivery(event)).await,
            Connection::Webhook(connection, secrets) => {
                for event in events {
                    self.link.update(|status| status.oldest_event_at = Some(event.time));
                    connection
                        .send_event(event, secrets)
                        .await
                        .map_err(|failure| self.with_skip_advice(failure, event))?;
                    self.record_delivery(event);
                }
                Ok(())
            }
        }
    }

    /// A webhook's receiver relies on getting every event in order, so only the operator may skip one.
    fn with_skip_advice(&self, failure: Failure, event: &CloudEvent) -> Failure {
        if failure.cause != Cause::Rejected || event.kind.is_reminder() {
            return failure;
        }
        let Some(hash) = entry_hash(event) else { return failure };
        let next = Cursor::hashed(event.resume_at.position, hash).text(&self.link.sink.node);
        let id = &event.id;
        let advice = format!("fix the receiver, or skip event {id}: set `since = \"{next}\"` and send SIGHUP");
        Failure { fault: format!("{}; {advice}", failure.fault), ..failure }
    }

    fn record_delivery(&mut self, event: &CloudEvent) {
        if event.kind.is_reminder() {
            self.reminded.insert(event.kind, event.id.clone());
        }
        self.link.record_delivery(Some(event.time));
        self.move_to(event.resume_at.position);
    }

    async fn position(&self) -> Result<Position, Refusal> {
        if let Some(next) = self.link.status.borrow().next {
            return Ok(next);
        }
        self.link.node.call(FindStart(self.link.sink.id)).await
    }

    fn move_to(&self, next: Position) {
        self.link.update(|status| status.next = Some(next));
    }
}

fn entry_hash(event: &CloudEvent) -> Option<Digest> {
    hex::FromHex::from_hex(event.json().pointer("/data/leaf/hash")?.as_str()?).ok().map(Digest)
}
