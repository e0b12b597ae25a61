//! Tracks which reminders about the policy bundle one sink or reader has received.

use crate::clock::now;
use crate::features::bundle::{BundleState, renewal};
use crate::features::events::EventsContext;
use std::collections::BTreeMap;
use tally_domain::activation::BundleName;
use tally_events::reminder::Reminder;
use tally_events::{CloudEvent, Kind, Position};

/// For each selected type, the ID of the last reminder delivered. A restart repeats the current reminders.
pub struct Reminders(BTreeMap<Kind, Option<String>>);

impl Reminders {
    /// Tracks the types of reminder that `selects` accepts.
    pub fn new(selects: impl Fn(Kind) -> bool) -> Self {
        Self(Kind::ALL.iter().filter(|kind| kind.is_reminder() && selects(**kind)).map(|kind| (*kind, None)).collect())
    }

    /// The reminders that are due and not yet delivered, for a reader who has reached `position`. Reads only memory.
    pub fn due(&self, ctx: &EventsContext, position: Position) -> Vec<CloudEvent> {
        let (active, at) = (ctx.bundle(), now());
        let Some(expiry) = active.header().validity.map(|validity| validity.not_after) else { return Vec::new() };
        let name = BundleName { version: active.version(), digest: active.digest() };
        let void = renewal::current(&ctx.bundles).filter(|renewal| renewal.state == BundleState::Void);
        let start = renewal::scheduled_renewal(&ctx.bundles).map(|(start, _)| start);
        let if_new = |reminder: Reminder| {
            let last = self.0.get(&reminder.kind())?;
            let event = reminder.event((&ctx.boot.cluster, ctx.name()), start, at, position);
            (last.as_ref() != Some(&event.id)).then_some(event)
        };
        let void = void.map(|void| Reminder::of_void_renewal(void.name, expiry));
        void.into_iter().chain(Reminder::of_expiry(name, expiry, at)).filter_map(if_new).collect()
    }

    /// Records the delivery of any event, and returns the log position after it. A reminder does not move the position.
    pub fn delivered(&mut self, event: &CloudEvent) -> Position {
        let Some(last) = self.0.get_mut(&event.kind) else { return event.position.after() };
        *last = Some(event.id.clone());
        event.position
    }
}
