//! Delivery to Slack and Teams: paces the messages, combines the events that arrive in between, and gets past a notice
//! that the service rejects.

use super::{Cause, Failure, IDLE_MAX, POLL, Publisher};
use crate::sinks::http::{HttpConnection, HttpSink};
use crate::sinks::settings::Chat;
use std::time::Duration;
use tally_channel::sinks::{Events, Wait};
use tally_events::CloudEvent;
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after a rejected message. Nothing was posted, so only the service's limit on requests applies.
const REJECTED_PAUSE: Duration = Duration::from_secs(1);

impl Publisher<'_> {
    /// Delivers over one connection, until that is idle or lost.
    pub(super) async fn deliver_to_chat(&mut self, sink: &HttpSink, chat: &Chat) -> Result<(), Failure> {
        let mut connection = sink.connection();
        let mut last_used = Instant::now();
        let mut wait = None;
        while last_used.elapsed() <= IDLE_MAX {
            let events = self.next_notices(chat.service.events_max(), wait.take()).await?;
            if events.is_empty() {
                self.link.mark_healthy(None);
                wait = Some(Wait::NewEntry);
                sleep(POLL).await;
            } else if Instant::now() < self.next_post_at {
                // Read the events again afterwards: more may arrive, and requests may stop being pending.
                sleep_until(self.next_post_at).await;
            } else {
                let announced = self.announce(&mut connection, chat, &events).await?;
                last_used = Instant::now();
                self.next_post_at = last_used + chat.interval;
                events.iter().take(announced).for_each(|event| self.record_delivery(event));
            }
        }
        Ok(())
    }

    /// Returns up to `count` relevant events, and moves the position to the first. On a busy node they are many pages
    /// apart.
    async fn next_notices(&self, count: usize, mut wait: Option<Wait>) -> Result<Vec<CloudEvent>, Failure> {
        let mut events = Vec::new();
        let mut from = self.position().await?;
        loop {
            let Events { page, is_last, reminders } = self.read(from, wait).await?;
            events.extend(page.events.into_iter().take(count - events.len()));
            if is_last {
                // A reminder's position is after the page, so it is kept only if all events of the page are.
                events.extend(reminders);
                events.truncate(count);
            }
            if let Some(first) = events.first() {
                self.link.update(|status| status.oldest_event_at = Some(first.time));
            }
            self.move_to(events.first().map_or(page.next, |first| first.position));
            if events.len() == count || is_last {
                return Ok(events);
            }
            from = page.next;
            wait = Some(Wait::IdleNode);
        }
    }

    /// Posts one message, and returns how many of the events it announced. A rejected message is halved until it has
    /// one notice, which is then replaced by a substitute.
    ///
    /// The status does not tell whether the message or the channel is at fault: Teams returns 400 for a workflow that
    /// is turned off. The substitute does tell. If it fails too, the sink retries as usual and no event is passed over.
    async fn announce(
        &self,
        connection: &mut HttpConnection<'_>,
        chat: &Chat,
        events: &[CloudEvent],
    ) -> Result<usize, Failure> {
        let Some(first) = events.first() else { return Ok(0) };
        let mut candidates: Vec<_> = events.iter().map(CloudEvent::json).collect();
        let fault = loop {
            let message = chat.service.message(&candidates, chat.details);
            match connection.send_chat(&message.body).await {
                Ok(()) => return Ok(message.event_count),
                Err(failure) if failure.cause != Cause::Rejected => return Err(failure),
                Err(failure) if message.event_count == 1 => break failure.fault,
                Err(_) => candidates.truncate(message.event_count / 2),
            }
            sleep(REJECTED_PAUSE).await;
        };
        sleep(REJECTED_PAUSE).await;
        let sink = &self.link.sink.config.name;
        let cursor = first.position.cursor(&self.link.sink.node);
        connection.send_chat(&chat.service.substitute(&first.json(), &cursor)).await?;
        tracing::warn!(%sink, fault, cursor, "the chat service rejected a notice; a substitute was posted");
        self.link.count_failure();
        Ok(1)
    }
}
