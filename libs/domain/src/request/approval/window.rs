//! Signing requests that may wait for approval for more than a day (`docs/adr/0030-approvals-that-last.md`).
//!
//! Approvals of such a request normally expire with its intent. They are never enough by themselves: the request also
//! needs a *final approval*, which expires earlier, and within a day. The request then expires with that approval.

use super::{Approval, Verdict};
use crate::base::time::{APPROVED_INTENT_VALIDITY_MAX_MS, UnixMillis};
use crate::request::intent::Intent;

/// The longest approval window that a rule may set. A week covers a weekend with public holidays on both sides.
pub const APPROVAL_WINDOW_MAX_MS: u64 = 7 * APPROVED_INTENT_VALIDITY_MAX_MS;

/// A final approval is made this much shorter than a day, so that nodes whose clocks are behind accept it.
const CLOCK_MARGIN_MS: u64 = 5 * 60 * 1_000;

/// The validity period of an intent that is valid for more than a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExtendedWindow {
    /// The length of the period.
    pub length_ms: u64,
    /// When the intent expires.
    pub expires_at: UnixMillis,
}

impl ExtendedWindow {
    /// The metadata entry with which a node asks for a final approval. It has the latest expiry, in Unix milliseconds.
    pub const FINAL_EXPIRY_KEY: &str = "final_expires_at_ms";

    /// Returns `None` if the intent is valid for at most a day.
    pub fn of(intent: &Intent) -> Option<Self> {
        let length_ms = intent.expires_at.0.saturating_sub(intent.not_before.0);
        (length_ms > APPROVED_INTENT_VALIDITY_MAX_MS).then_some(Self { length_ms, expires_at: intent.expires_at })
    }

    /// Whether this is a final approval. That depends only on signed values, so no approval becomes final as it ages.
    pub fn is_final(self, approval: &Approval) -> bool {
        approval.verdict == Verdict::Approve && approval.expires_at < self.expires_at
    }

    /// The expiry time for a final approval that is signed now.
    pub fn final_expiry(self, now: UnixMillis) -> UnixMillis {
        now.plus(APPROVED_INTENT_VALIDITY_MAX_MS - CLOCK_MARGIN_MS).min(self.expires_at.minus(1))
    }
}
