//! Events of limits that a request finds near their end, by what this node knew of them when it decided.

use crate::event::Told;
use crate::kind::Kind;
use serde_json::json;
use tally_audit::event::LineStood;
use tally_policy::Bundle;

/// From here on a limit is near its end. Each further percent is told too: a warning that came only once would be lost
/// when two requests cross the mark together.
const NEAR_PERCENT: u128 = 80;

/// A line of a limit that is worth an event.
pub(super) struct Near<'a> {
    pub(super) kind: Kind,
    number: u32,
    line: &'a LineStood,
    used: u128,
}

/// The lines that have no room for a request, or that a permitted one takes to the next percent near their end.
pub(super) fn near(lines: &[LineStood], is_permitted: bool) -> Vec<Near<'_>> {
    (0..).zip(lines).filter_map(|(number, line)| one(number, line, is_permitted)).collect()
}

fn one(number: u32, line: &LineStood, is_permitted: bool) -> Option<Near<'_>> {
    let LineStood { taken, amount, max, room_at, .. } = *line;
    let used = taken.saturating_add(amount);
    // A permit is logged before room is looked for; if there is none, a refusal follows.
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
    /// Adds the limit to an event of the request. The lines of a decision have the slots from `first_slot` on.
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
