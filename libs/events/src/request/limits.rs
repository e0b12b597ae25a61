//! Events for velocity limits that are exhausted or nearly so, based on this node's view when it decided a request.

use crate::event::Told;
use crate::kind::Kind;
use serde_json::json;
use tally_audit::event::LineStood;
use tally_policy::Bundle;

/// The usage at which a limit counts as nearly exhausted. Each further percent is also reported, because a single
/// warning would be missed if two requests crossed the threshold concurrently.
const NEAR_PERCENT: u128 = 80;

/// A limit bucket that warrants an event.
pub(super) struct Near<'a> {
    pub(super) kind: Kind,
    number: u32,
    line: &'a LineStood,
    used: u128,
}

/// Returns the limit buckets that have too little budget for a request, or that a permitted request raises to a new
/// percentage at or above `NEAR_PERCENT`.
pub(super) fn near(lines: &[LineStood], is_permitted: bool) -> Vec<Near<'_>> {
    (0..).zip(lines).filter_map(|(number, line)| one(number, line, is_permitted)).collect()
}

fn one(number: u32, line: &LineStood, is_permitted: bool) -> Option<Near<'_>> {
    let LineStood { taken, amount, max, room_at, .. } = *line;
    let used = taken.saturating_add(amount);
    // A permit is logged before budget is reserved. If there is not enough, a denial follows.
    let is_near = used <= max && percent(used, max) >= NEAR_PERCENT && percent(used, max) > percent(taken, max);
    match room_at {
        Some(_) if !is_permitted => Some(Near { kind: Kind::LimitReached, number, line, used: taken }),
        None if is_permitted && is_near => Some(Near { kind: Kind::LimitNearlyUsed, number, line, used }),
        _ => None,
    }
}

/// Rounded down, and at most 100.
fn percent(part: u128, whole: u128) -> u128 {
    let exact = part.checked_mul(100).and_then(|part| part.checked_div(whole));
    exact.or_else(|| part.checked_div(whole / 100)).unwrap_or(100).min(100)
}

impl Near<'_> {
    /// Adds the limit's fields to a request event. A decision's limit buckets use consecutive slots from `first_slot`.
    pub(super) fn told(&self, told: Told, first_slot: u32, bundle: Option<&Bundle>) -> Told {
        let LineStood { limit, line, max, window_ms, room_at, .. } = self.line;
        let shown = bundle.and_then(|bundle| bundle.limits_shown().into_iter().find(|shown| shown.id == *limit));
        told.slot(first_slot.saturating_add(self.number)).instance(line.0).with(json!({
            "limit": limit, "line": line.0.to_string(), "used": self.used.to_string(), "max": max.to_string(),
            "decimals": shown.and_then(|shown| shown.decimals), "used_percent": percent(self.used, *max),
            "window_seconds": window_ms / 1_000, "room_at": room_at.map(|at| at.to_string()),
        }))
    }
}
