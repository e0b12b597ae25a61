//! Tracks which reminders about the policy bundle one sink or reader has received.

use crate::clock::now;
use crate::features::bundle::{BundleState, renewal};
use crate::features::events::{EventsContext, cursor_at};
use std::collections::BTreeMap;
use tally_domain::Refusal;
use tally_domain::activation::BundleName;
use tally_events::reminder::Reminder;
use tally_events::{CloudEvent, Cursor, CursorForm, Kind, Position};

/// For each selected type, the ID of the last reminder delivered. A restart repeats the current reminders.
pub struct Reminders(BTreeMap<Kind, Option<String>>);

impl Reminders {
    /// Tracks the types of reminder that `selects` accepts.
    pub fn new(selects: impl Fn(Kind) -> bool) -> Self {
        Self(Kind::ALL.iter().filter(|kind| kind.is_reminder() && selects(**kind)).map(|kind| (*kind, None)).collect())
    }

    /// The reminders that are due and not yet delivered, for a reader who has reached `position`. Reads the log only
    /// if there is one.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn due(&self, ctx: &EventsContext, position: Position, form: CursorForm) -> Result<Vec<CloudEvent>, Refusal> {
        let active = ctx.bundle();
        let at = now();
        let Some(expiry) = active.header().validity.map(|validity| validity.not_after) else { return Ok(Vec::new()) };
        let name = BundleName { version: active.version(), digest: active.digest() };
        let void = renewal::current(&ctx.bundles).filter(|renewal| renewal.state == BundleState::Void);
        let start = renewal::scheduled_renewal(&ctx.bundles).map(|(start, _)| start);
        let event = |reminder: &Reminder, cursor| reminder.event((&ctx.boot.cluster, ctx.name()), start, at, cursor);
        let is_new = |reminder: &Reminder| {
            self.0.get(&reminder.kind()).is_some_and(|last| *last != Some(event(reminder, Cursor::plain(position)).id))
        };
        let void = void.map(|void| Reminder::of_void_renewal(void.name, expiry));
        let due = void.into_iter().chain(Reminder::of_expiry(name, expiry, at)).filter(is_new);
        due.map(|reminder| Ok(event(&reminder, cursor_at(ctx, position, form)?))).collect()
    }

    /// Records the delivery of any event.
    pub fn delivered(&mut self, event: &CloudEvent) {
        if let Some(last) = self.0.get_mut(&event.kind) {
            *last = Some(event.id.clone());
        }
    }
}
