//! Finds limits against which no request can ever count. Such a limit bounds nothing, which its author cannot mean.

use super::{Known, Scope};
use crate::bundle::{Listed, any_address};
use tally_domain::Currency;

/// Actions that use a key and move nothing.
const MOVES_NOTHING: [&str; 5] = ["sign_message", "generate_data_key", "wrap", "unwrap", "rewrap"];

/// Actions on cards.
const WITH_CARDS: [&str; 3] = ["tokenize", "reveal", "search_token"];

/// Why no request ever counts against a limit with this scope; `None` if one can.
pub(super) fn why_never(scope: &Scope, known: &Known<'_>) -> Option<&'static str> {
    let action = scope.action.as_deref();
    let with_cards = action.is_some_and(|action| WITH_CARDS.contains(&action));
    let still = scope.domain.is_some() || with_cards || action.is_some_and(|action| MOVES_NOTHING.contains(&action));
    let of_value = scope.asset.is_some() || scope.to.is_some() || scope.list.is_some();
    if with_cards && scope.key.is_some() {
        return Some("card actions use a token domain, not a key; set `domain` instead");
    }
    if action.is_some() && !with_cards && scope.domain.is_some() {
        return Some("this action is for keys, and not for a token domain");
    }
    if still && of_value {
        return Some("this action moves nothing; leave out `asset`, `to` and `list`");
    }
    if of_value && !on_chains(scope, known) && !at_banks(scope, known) {
        return Some(
            "its asset, payee and action do not go together; assets in assets.toml are paid to addresses (`sign` and others), and currencies to bank accounts (`sign_payment`)",
        );
    }
    let entries = scope.list.as_ref().and_then(|list| known.lists.get(list));
    match (&scope.to, entries) {
        (Some(to), Some(entries)) if !entries.iter().any(|entry| entry.as_str() == to) => {
            Some("its `to` is not in its `list`")
        }
        _ => None,
    }
}

fn on_chains(scope: &Scope, known: &Known<'_>) -> bool {
    let asset = scope.asset.as_ref().is_none_or(|asset| known.assets.has_symbol(asset));
    let to = scope.to.as_ref().is_none_or(|to| any_address(to).is_some());
    let listed = lists(scope, known, |entry| matches!(entry, Listed::Address(_)));
    asset && to && listed && scope.action.as_deref() != Some("sign_payment")
}

fn at_banks(scope: &Scope, known: &Known<'_>) -> bool {
    let asset = scope.asset.as_ref().is_none_or(|asset| Currency::parse(asset).is_some());
    let to = scope.to.as_ref().is_none_or(|to| any_address(to).is_none());
    let listed = lists(scope, known, |entry| matches!(entry, Listed::Account(_)));
    asset && to && listed && scope.action.as_deref().is_none_or(|action| action == "sign_payment")
}

/// Whether the limit's list, if any, has a matching entry or is still empty.
fn lists(scope: &Scope, known: &Known<'_>, is: impl Fn(&Listed) -> bool) -> bool {
    let entries = scope.list.as_ref().and_then(|list| known.lists.get(list));
    entries.is_none_or(|entries| entries.is_empty() || entries.iter().any(is))
}
