//! Changes of limits.

use super::{Change, Direction};
use crate::bundle::{Bundle, By, LIMITS, Limit, Most, span_words};
use crate::summary::exact;
use tally_domain::ClientId;
use tally_domain::facts::Amount;

use Direction::{Looser, Tighter};

pub(super) fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let find = |limits: &'_ [Limit], limit: &Limit| limits.iter().position(|l| l.id == limit.id);
    let gone = old.limits.iter().filter(|limit| find(&new.limits, limit).is_none());
    let deleted = |limit: &Limit| {
        let left = |client: &String| new.roster().clients.iter().any(|c| c.id.as_str() == client);
        let only = limit.scope.client.as_ref().filter(|client| !left(client));
        let (direction, words) = match only {
            Some(client) => (Tighter, format!("a limit is removed with {client}, the only client it applied to")),
            None => (Looser, "a limit is removed".into()),
        };
        let only = only.and_then(|client| ClientId::parse(client).ok());
        Change::new(direction, LIMITS, limit.id.as_str(), words).with(Some(shown(limit)), None).gone_with(only)
    };
    let mut all: Vec<_> = gone.map(deleted).collect();
    for limit in &new.limits {
        let was = find(&old.limits, limit).and_then(|at| old.limits.get(at));
        let (direction, words) = match was {
            None => (Tighter, "a limit is added"),
            Some(was) if was == limit => continue,
            Some(was) if is_lower(was, limit) => (Tighter, "the limit is lower"),
            Some(was) if is_lower(limit, was) => (Looser, "the limit is higher"),
            Some(_) => (Looser, "the limit's scope or window has changed"),
        };
        let change = Change::new(direction, LIMITS, limit.id.as_str(), words);
        all.push(change.with(was.map(shown), Some(shown(limit))));
    }
    all
}

/// Whether `new` differs from `old` only by a smaller budget in the same units.
fn is_lower(old: &Limit, new: &Limit) -> bool {
    let same_units = match (old.most, new.most) {
        (Most::Amount { decimals: a, .. }, Most::Amount { decimals: b, .. }) => a == b,
        (Most::Count(_), Most::Count(_)) => true,
        (Most::Amount { .. }, Most::Count(_)) | (Most::Count(_), Most::Amount { .. }) => false,
    };
    same_units && new.most.units() < old.most.units() && Limit { most: new.most, ..old.clone() } == *new
}

/// Formats a limit with the field names of its file.
fn shown(limit: &Limit) -> String {
    let most = match limit.most {
        Most::Amount { units, decimals } => format!("max {}", exact(&Amount::from(units), decimals)),
        Most::Count(count) => format!("count {count}"),
    };
    let scope = limit.scope.fields().map(|(name, value)| format!(", {name} {value}")).collect::<String>();
    let by: Vec<_> = limit.by.iter().copied().map(By::as_str).collect();
    let by = if by.is_empty() { String::new() } else { format!(", by {}", by.join(" and ")) };
    format!("{most} per {}{scope}{by}", span_words(limit.window_ms))
}
