//! Recognises a request ID that is used again after its tombstone may have expired.
//!
//! Expiry logs nothing, and its period is a setting of each node, so the audit allows what the shortest period allows.

use super::{RequestState, Walk};
use crate::verify::ledger::RequestKey;
use crate::verify::machines::MachineId;
use crate::verify::state::{Field, Tag, codec};
use tally_domain::time::{CLOCK_TOLERANCE_MS, TOMBSTONE_EXPIRY_MIN_MS};
use tally_domain::{Digest, Edition, EditionRule, Intent, UnixMillis};

/// The intents whose ID a later intent has taken in a log. Their permits no longer count there.
pub(super) const SUPERSEDED: Field<Digest, MachineId, ()> = Field::new(Tag::Superseded);

/// The period in which no other intent may have an intent's request ID. The default has neither a start nor an end.
#[derive(Clone, Copy, Default)]
pub(in crate::verify) struct Tenure {
    start: Option<UnixMillis>,
    end: Option<UnixMillis>,
}
codec!(struct Tenure { start, end });

impl Tenure {
    fn precedes(self, other: Self) -> bool {
        self.end.zip(other.start).is_some_and(|(end, start)| end < start)
    }

    pub(in crate::verify) fn overlaps(self, other: Self) -> bool {
        !self.precedes(other) && !other.precedes(self)
    }

    pub(in crate::verify) fn is_endless(self) -> bool {
        self.end.is_none()
    }
}

impl Walk<'_> {
    /// Notes that the current entry permits, rejects or cancels an intent. The request starts anew if its ID was free.
    pub(super) fn bind_id(&self, request: &RequestKey, digest: Digest) {
        let tenure = self.intent(digest).map(|intent| self.new_tenure(&intent)).unwrap_or_default();
        self.update_request(request, |state| match state.intent {
            Some(bound) if bound == digest => {}
            Some(bound) if state.tenure.precedes(tenure) => {
                SUPERSEDED.set(&self.cx.db, &bound, &self.id, &());
                *state = RequestState { intent: Some(digest), tenure, ..RequestState::default() };
            }
            // The state now mixes two intents, and the second may be of a kind that never frees its ID.
            Some(_) => state.tenure = Tenure::default(),
            None => {
                state.intent = Some(digest);
                state.tenure = tenure;
            }
        });
    }

    /// The tenure of an intent. It is endless unless the intent has the ID at this point of the log, or else the permit
    /// of a wrap call could make a vote for a signature expire.
    pub(in crate::verify) fn tenure(&self, request: &RequestKey, intent: Digest) -> Tenure {
        let state = self.request(request);
        if state.intent == Some(intent) { state.tenure } else { Tenure::default() }
    }

    /// If the active bundle was not supplied, the node is trusted on its edition.
    fn new_tenure(&self, intent: &Intent) -> Tenure {
        let rules = self.state.bundles.active.and_then(|bundle| self.cx.rules(&bundle));
        let edition = rules.map_or(Edition::NEWEST, |rules| rules.edition());

        // The node dates its own entries, so the time that the client has signed must be late enough too.
        let start = self.state.time.plus(CLOCK_TOLERANCE_MS).min(intent.expires_at);
        let since = intent.expirable_since(edition);
        let end = since.map(|since| since.plus(TOMBSTONE_EXPIRY_MIN_MS).max(intent.expires_at));
        Tenure { start: edition.has(EditionRule::TombstoneExpiry).then_some(start), end }
    }
}
