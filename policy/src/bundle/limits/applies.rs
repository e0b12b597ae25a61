//! Finds limits against which no request can ever count. Such a limit bounds nothing, which its author cannot mean.

use super::{Definitions, LimitToml, Scope};
use crate::bundle::actions::{self, Class, FEE, FORWARD};
use crate::bundle::{ListEntry, any_address};
use tally_domain::{Currency, EditionRule, Phrase, phrase};

/// Why no request ever counts against a limit with this scope; `None` if one can.
pub(super) fn why_never_applies(scope: &Scope, definitions: &Definitions<'_>) -> Option<Phrase> {
    let action = scope.action.as_deref();
    let may_forward =
        action.is_none() && scope.domain.is_some() && definitions.warnings.edition().has(EditionRule::CardForwards);
    if action == Some(FORWARD) || scope.route.is_some() || may_forward {
        return why_no_forward_counts(scope, definitions);
    }
    let class = action.and_then(actions::built_in).map(|action| action.class);
    let is_card_action = class == Some(Class::UsesCards);
    let moves_no_value = scope.domain.is_some() || is_card_action || class == Some(Class::UsesKey);
    let filters_on_value = scope.asset.is_some() || scope.to.is_some() || scope.list.is_some();
    if is_card_action && scope.key.is_some() {
        return Some(phrase!("unused.card_key", "card actions use a token domain, not a key; set `domain` instead"));
    }
    if action.is_some() && !is_card_action && scope.domain.is_some() {
        return Some(phrase!(
            "unused.key_domain",
            "this action is for keys, and not for a token domain; set `key` instead of `domain`"
        ));
    }
    if moves_no_value && scope.currency.is_some() {
        return Some(phrase!("unused.no_currency", "this action moves nothing; set `count` instead of `currency`"));
    }
    if moves_no_value && filters_on_value {
        return Some(phrase!("unused.no_value", "this action moves nothing; leave out `asset`, `to` and `list`"));
    }
    if filters_on_value && !can_match_on_chain(scope, definitions) && !can_match_bank_payment(scope, definitions) {
        return Some(phrase!(
            "unused.mixed",
            "its asset, payee and action do not go together; assets in assets.toml are paid to addresses (`sign` and \
             others), and currencies to bank accounts (`sign_payment`)"
        ));
    }
    let entries = scope.list.as_ref().and_then(|list| definitions.lists.get(list));
    match (&scope.to, entries) {
        (Some(to), Some(entries)) if !entries.iter().any(|entry| entry.as_str() == to) => {
            Some(phrase!("unused.unlisted", "its `to` is not in its `list`"))
        }
        _ => None,
    }
}

/// Why no fee ever counts against a limit for `action = "fee"`; `None` if one can, or if the limit is for another action.
pub(super) fn why_no_fee_counts(row: &LimitToml, definitions: &Definitions<'_>) -> Option<Phrase> {
    row.action.as_ref().filter(|action| action.get_ref() == FEE)?;
    let has_payee = row.to.is_some() || row.list.is_some() || row.by.iter().any(|by| by.get_ref() == "to");
    let is_coin =
        row.asset.as_ref().map_or(row.currency.is_some(), |asset| definitions.assets.is_native_coin(asset.get_ref()));
    let reasons = [
        (
            row.count.is_some(),
            phrase!("unused.fee_count", "fees are counted as an amount; set `asset` and `max` instead of `count`"),
        ),
        (
            has_payee,
            phrase!("unused.fee_payee", "a fee has no payee; leave out `to` and `list`, and do not count by `to`"),
        ),
        (!is_coin, phrase!("unused.fee_asset", "fees are paid in a chain's own coin; set `asset` to one, such as ETH")),
    ];
    reasons.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
}

fn why_no_forward_counts(scope: &Scope, definitions: &Definitions<'_>) -> Option<Phrase> {
    let route = definitions.routes.values().find(|route| scope.route.as_deref() == Some(route.name().as_str()));
    let is_charged = |asset: &String| {
        Currency::parse(asset).is_some_and(|currency| route.is_none_or(|route| route.currencies().contains(&currency)))
    };
    let reasons = [
        (
            scope.key.is_some(),
            phrase!("unused.card_key", "card actions use a token domain, not a key; set `domain` instead"),
        ),
        (
            scope.action.as_ref().is_some_and(|action| action != FORWARD),
            phrase!("unused.route", "only the action `forward` has a `route`"),
        ),
        (
            scope.to.is_some() || scope.list.is_some(),
            phrase!("unused.card_payee", "card actions have no payee; leave out `to` and `list`"),
        ),
        (
            !scope.asset.iter().all(is_charged),
            phrase!("unused.currency", "its `asset` is not a currency in which a route charges; see routes.toml"),
        ),
        (
            route.zip(scope.domain.as_ref()).is_some_and(|(route, domain)| route.domain() != domain),
            phrase!("unused.route_domain", "its `route` is for another token domain"),
        ),
    ];
    reasons.into_iter().find(|(applies, _)| *applies).map(|(_, why)| why)
}

fn can_match_on_chain(scope: &Scope, definitions: &Definitions<'_>) -> bool {
    let asset = scope.asset.as_ref().is_none_or(|asset| definitions.assets.has_symbol(asset));
    let to = scope.to.as_ref().is_none_or(|to| any_address(to).is_some());
    let listed = list_can_match(scope, definitions, |entry| matches!(entry, ListEntry::Address(_)));
    asset && to && listed && scope.action.as_deref() != Some("sign_payment")
}

fn can_match_bank_payment(scope: &Scope, definitions: &Definitions<'_>) -> bool {
    let asset = scope.asset.as_ref().is_none_or(|asset| Currency::parse(asset).is_some());
    let to = scope.to.as_ref().is_none_or(|to| any_address(to).is_none());
    let listed = list_can_match(scope, definitions, |entry| matches!(entry, ListEntry::Account(_)));
    asset && to && listed && scope.action.as_deref().is_none_or(|action| action == "sign_payment")
}

/// Whether the limit's list, if any, has a matching entry or is still empty.
fn list_can_match(scope: &Scope, definitions: &Definitions<'_>, predicate: impl Fn(&ListEntry) -> bool) -> bool {
    let entries = scope.list.as_ref().and_then(|list| definitions.lists.get(list));
    entries.is_none_or(|entries| entries.is_empty() || entries.iter().any(predicate))
}
