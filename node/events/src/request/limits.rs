//! Events for velocity limits that are exhausted or nearly so, based on this node's view when it decided a request.
//!
//! An event draft is an event that has no ID or log position yet. Its subject is the CloudEvents `subject`, and its
//! instance distinguishes it from other events of the same type and subject. One audit log entry can produce several
//! events, and an event's slot is its number within that entry.

use crate::event::{Audience, EventDraft};
use crate::kind::Kind;
use serde_json::json;
use tally_audit::event::BucketSnapshot;
use tally_policy::Bundle;

/// The usage at which a limit counts as nearly exhausted. Each further percent is also reported, because a single
/// warning would be missed if two requests crossed the threshold concurrently.
const NEAR_PERCENT: u128 = 80;

/// A limit bucket that warrants an event.
pub(super) struct LimitAlert<'a> {
    pub(super) kind: Kind,
    bucket_index: u32,
    bucket: &'a BucketSnapshot,
    used: u128,
}

/// Returns the limit buckets that have too little budget for a request, or that a permitted request raises to a new
/// percentage at or above `NEAR_PERCENT`.
pub(super) fn alerts(buckets: &[BucketSnapshot], is_permitted: bool) -> Vec<LimitAlert<'_>> {
    (0..).zip(buckets).filter_map(|(bucket_index, bucket)| alert(bucket_index, bucket, is_permitted)).collect()
}

fn alert(bucket_index: u32, bucket: &BucketSnapshot, is_permitted: bool) -> Option<LimitAlert<'_>> {
    let BucketSnapshot { used: used_before, amount, max, available_at, .. } = *bucket;
    let used = used_before.saturating_add(amount);
    // The decision to permit a request is logged before budget is reserved. If there is not enough, a denial follows.
    let is_nearly_exhausted =
        used <= max && percent(used, max) >= NEAR_PERCENT && percent(used, max) > percent(used_before, max);
    match available_at {
        Some(_) if !is_permitted => {
            Some(LimitAlert { kind: Kind::LimitReached, bucket_index, bucket, used: used_before })
        }
        None if is_permitted && is_nearly_exhausted => {
            Some(LimitAlert { kind: Kind::LimitNearlyUsed, bucket_index, bucket, used })
        }
        _ => None,
    }
}

/// Returns `part` as a percentage of `whole`, rounded down and capped at 100.
fn percent(part: u128, whole: u128) -> u128 {
    let exact = part.checked_mul(100).and_then(|part| part.checked_div(whole));
    exact.or_else(|| part.checked_div(whole / 100)).unwrap_or(100).min(100)
}

impl LimitAlert<'_> {
    /// Adds the limit's fields to a request event. A decision's limit buckets use consecutive slots from `first_slot`.
    pub(super) fn draft(&self, mut draft: EventDraft, first_slot: u32, bundle: Option<&Bundle>) -> EventDraft {
        let BucketSnapshot { limit, bucket, max, window_ms, available_at, .. } = self.bucket;
        let info = bundle.and_then(|bundle| bundle.limit_summaries().into_iter().find(|info| info.id == *limit));
        if bundle.is_none_or(|bundle| bundle.is_shared_limit(limit.as_str())) {
            // The use may include the requests of any tenant.
            draft.audience = Audience::Unknown;
        }
        draft.slot(first_slot.saturating_add(self.bucket_index)).instance(bucket.0).with_fields(json!({
            "limit": limit, "line": bucket.0.to_string(), "used": self.used.to_string(), "max": max.to_string(),
            "decimals": info.and_then(|info| info.decimals), "used_percent": percent(self.used, *max),
            "window_seconds": window_ms / 1_000, "room_at": available_at.map(|at| at.to_string()),
        }))
    }
}
