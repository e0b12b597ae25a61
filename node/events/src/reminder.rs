//! Reminders: events about the expiry of the policy bundle.
//!
//! They come from the clock and not from the audit log. An idle node logs nothing, and under editions 1 and 2 it may
//! not log a new kind of entry, because version 0.2.0 could not read it.

use crate::event::{Audience, CloudEvent, EventDraft};
use crate::kind::Kind;
use crate::position::Cursor;
use serde_json::json;
use tally_domain::activation::BundleName;
use tally_domain::health::BUNDLE_WARNING_MS;
use tally_domain::{ClusterId, NodeName, UnixMillis};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// How long before the expiry a reminder is due. They are sparse at first, so that people do not learn to ignore them.
const LEAD_TIMES_MS: [u64; 6] = [HOUR_MS, DAY_MS, 2 * DAY_MS, 3 * DAY_MS, 5 * DAY_MS, BUNDLE_WARNING_MS];

/// A reminder. Each repetition has its own event ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reminder {
    kind: Kind,
    bundle: BundleName,
    /// The expiry of the active bundle.
    valid_until: UnixMillis,
    /// Distinguishes the repetitions for one bundle: hours before the expiry, or days after it.
    step: u64,
}

impl Reminder {
    /// The latest reminder that is due about the expiry of the active bundle, if any.
    pub fn of_expiry(active: BundleName, valid_until: UnixMillis, now: UnixMillis) -> Option<Self> {
        let (kind, step) = match now.0.checked_sub(valid_until.0) {
            Some(overdue) => (Kind::BundleExpired, overdue / DAY_MS),
            None => {
                (Kind::BundleExpiring, LEAD_TIMES_MS.iter().find(|lead| now.plus(**lead) >= valid_until)? / HOUR_MS)
            }
        };
        Some(Self { kind, bundle: active, valid_until, step })
    }

    /// The reminder that a renewal is void. `valid_until` is the expiry of the active bundle.
    pub fn of_void_renewal(renewal: BundleName, valid_until: UnixMillis) -> Self {
        Self { kind: Kind::RenewalVoid, bundle: renewal, valid_until, step: 0 }
    }

    /// The type of its event.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Its event, for a reader who has reached `cursor`. `renewal_start` is the start of a scheduled renewal.
    pub fn event(
        &self,
        source: (&ClusterId, &NodeName),
        renewal_start: Option<UnixMillis>,
        now: UnixMillis,
        cursor: Cursor,
    ) -> CloudEvent {
        let BundleName { version, digest } = self.bundle;
        let data = json!({
            "version": version, "bundle": digest.to_string(), "valid_until": self.valid_until.to_string(),
            "renewal_start": renewal_start.map(|start| start.to_string()),
        });
        let draft =
            EventDraft::new(self.kind, Audience::Everyone, "policy").instance(format!("{digest}/{}", self.step));
        CloudEvent::without_entry(draft.with_fields(data), source, now, cursor)
    }
}
