//! Compares the velocity limits of two bundles, and classifies each change as restrictive or permissive.

use super::{Change, Direction, Step};
use crate::bundle::tables::LIMIT;
use crate::bundle::{Asset, Bundle, Cap, GroupBy, LIMITS, Limit, Scope, format_duration};
use tally_domain::facts::Amount;
use tally_domain::{ClientId, Currency, EditionRule, Text, coded};

use Direction::{Permissive, Restrictive};

const RENAMED: Text = coded!("limit.renamed", "the limit gets a new ID, which restarts its count");
const OTHER_GROUPING: Text = coded!("limit.grouping", "the limit counts by other fields, which restarts its count");
const SMALLER_UNIT: Text = coded!("limit.smaller_unit", "the limit counts in a smaller unit, which restarts its count");
const OTHER_CURRENCY: Text = coded!("limit.currency", "the limit's currency has changed, which restarts its count");
const OTHER_SYMBOL: Text =
    coded!("limit.symbol", "an asset has another symbol, which restarts the count for that asset");
const OTHER_ACCOUNT_FORM: Text = coded!(
    "limit.account_form",
    "the new edition identifies some bank accounts differently, which restarts the count for those payees"
);

pub(super) fn changes(old: &Bundle, new: &Bundle) -> Vec<Change> {
    let find = |limits: &'_ [Limit], limit: &Limit| limits.iter().position(|l| l.id == limit.id);
    let removed = old.limits.iter().filter(|limit| find(&new.limits, limit).is_none());
    let deleted = |limit: &Limit| {
        let remains = |client: &String| new.roster().clients.iter().any(|c| c.id.as_str() == client);
        let removed_client = limit.scope.client.as_ref().filter(|client| !remains(client));
        let (direction, description) = match removed_client {
            Some(client) => (
                Restrictive,
                coded!("limit.removed_with_client", "a limit is removed with {client}, the only client it applied to"),
            ),
            None if limit.scope.route.as_ref().is_some_and(|name| new.routes().all(|r| r.name().as_str() != name)) => (
                Restrictive,
                coded!("limit.removed_with_route", "a limit is removed with the only route it applied to"),
            ),
            None if is_renamed(limit, old, new) => (Permissive, RENAMED),
            None => (Permissive, coded!("limit.removed", "a limit is removed")),
        };
        let removed_client = removed_client.and_then(|client| ClientId::parse(client).ok());
        Change::new(direction, LIMITS, limit.id.as_str(), description)
            .made_by(Step::Row(LIMIT))
            .with_before_after(Some(describe(limit)), None)
            .removed_with(removed_client)
    };
    let mut all: Vec<_> = removed.map(deleted).collect();
    for limit in &new.limits {
        let limit = &Limit { cap: new.inherited_cap(limit, old).unwrap_or(limit.cap), ..limit.clone() };
        let previous = find(&old.limits, limit).and_then(|at| old.limits.get(at));
        let (direction, description) = match previous {
            None => (Restrictive, coded!("limit.added", "a limit is added")),
            Some(previous) if previous.by != limit.by => (Permissive, OTHER_GROUPING),
            Some(previous) if previous.scope.currency != limit.scope.currency => (Permissive, OTHER_CURRENCY),
            // A count has no decimals, and so has the largest unit.
            Some(previous) if previous.cap.decimals() < limit.cap.decimals() => (Permissive, SMALLER_UNIT),
            Some(previous) if previous.cap.decimals() > limit.cap.decimals() => (
                Permissive,
                coded!(
                    "limit.larger_unit",
                    "the limit counts in a larger unit; budgets in use are blocked for up to its window, unless the \
                     limit gets a new ID, which restarts its count"
                ),
            ),
            Some(previous) if renames_asset(previous, old, new) => (Permissive, OTHER_SYMBOL),
            Some(_) if renames_accounts(limit, old, new) => (Permissive, OTHER_ACCOUNT_FORM),
            Some(previous) if previous == limit => continue,
            Some(previous) if is_lower(previous, limit) => (Restrictive, coded!("limit.lower", "the limit is lower")),
            Some(previous) if is_lower(limit, previous) => (Permissive, coded!("limit.higher", "the limit is higher")),
            Some(previous) if starts_counting_asked(previous, limit) => {
                (Restrictive, coded!("limit.counts_asked", "the limit also counts requests that ask for approval"))
            }
            Some(previous) if starts_counting_asked(limit, previous) => {
                (Permissive, coded!("limit.skips_asked", "the limit no longer counts requests that ask for approval"))
            }
            Some(previous) if previous.window_ms < limit.window_ms => (
                Permissive,
                coded!(
                    "limit.longer",
                    "the limit's window is longer; budgets in use are blocked for up to the difference, unless the \
                     limit gets a new ID"
                ),
            ),
            Some(_) => (Permissive, coded!("limit.changed", "the limit's scope or window has changed")),
        };
        let change = Change::new(direction, LIMITS, limit.id.as_str(), description).made_by(Step::Row(LIMIT));
        let is_looser = |previous| is_lower(limit, previous) || starts_counting_asked(limit, previous);
        let change = change.may_restrict(previous.is_some_and(|previous| previous != limit && !is_looser(previous)));
        all.push(change.with_before_after(previous.map(describe), Some(describe(limit))));
    }
    all
}

/// Whether the change lets a limit's budget be spent again.
pub fn restarts(change: &Change) -> bool {
    [RENAMED, OTHER_GROUPING, OTHER_CURRENCY, SMALLER_UNIT, OTHER_SYMBOL, OTHER_ACCOUNT_FORM]
        .contains(&change.description)
}

/// Whether a new limit has the scope of this removed one.
fn is_renamed(removed: &Limit, old: &Bundle, new: &Bundle) -> bool {
    let mut added = new.limits.iter().filter(|limit| old.limits.iter().all(|other| other.id != limit.id));
    added.any(|limit| limit.scope == removed.scope)
}

/// Whether the limit counts by asset, and an asset that it counted gets another symbol.
fn renames_asset(limit: &Limit, old: &Bundle, new: &Bundle) -> bool {
    let is_counted = |asset: &Asset| limit.scope.asset.as_ref().is_none_or(|symbol| *symbol == asset.symbol);
    let mut counted = old.assets.0.iter().filter(|(_, asset)| is_counted(asset));
    limit.by.contains(&GroupBy::Asset)
        && counted.any(|(id, asset)| new.assets.0.get(id).is_some_and(|renamed| renamed.symbol != asset.symbol))
}

/// Whether the limit counts by bank account, and only one of the bundles has edition 1, which takes accounts as written.
fn renames_accounts(limit: &Limit, old: &Bundle, new: &Bundle) -> bool {
    old.edition().lacks(EditionRule::CanonicalBankAccounts) != new.edition().lacks(EditionRule::CanonicalBankAccounts)
        && limit.by.contains(&GroupBy::To)
        && new.full_rules().iter().any(|rule| rule.actions().contains(&"sign_payment"))
        && limit.scope.asset.as_deref().is_none_or(|asset| Currency::parse(asset).is_some())
}

/// Whether `new` differs from `old` only by a smaller budget in the same units.
fn is_lower(old: &Limit, new: &Limit) -> bool {
    let same_units = old.cap.decimals() == new.cap.decimals();
    same_units && new.cap.units() < old.cap.units() && Limit { cap: new.cap, ..old.clone() } == *new
}

/// Whether `new` differs from `old` only by not having `unless_approval_asked`.
fn starts_counting_asked(old: &Limit, new: &Limit) -> bool {
    let scope = Scope { unless_approval_asked: false, ..old.scope.clone() };
    old != new && Limit { scope, ..old.clone() } == *new
}

/// Formats a limit with the field names of its file.
fn describe(limit: &Limit) -> String {
    let cap = match limit.cap {
        Cap::Amount { units, decimals } => format!("max {}", Amount::from(units).format(decimals)),
        Cap::Count(count) => format!("count {count}"),
    };
    let scope = limit.scope.fields().map(|(name, value)| format!(", {name} {value}")).collect::<String>();
    let by: Vec<_> = limit.by.iter().copied().map(GroupBy::as_str).collect();
    let by = if by.is_empty() { String::new() } else { format!(", by {}", by.join(" and ")) };
    format!("{cap} per {}{scope}{by}", format_duration(limit.window_ms))
}
