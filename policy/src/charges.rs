//! Computes the exact amount that a request is charged on each matching velocity limit.
//!
//! A request is first split into *activities*. An activity is a *movement* (one transfer of one asset to one payee), an
//! allowance, a fee, or an operation that moves no value. Each activity is matched against each limit.

mod activities;
pub(crate) mod outflows;

use crate::bundle::actions::{CONSOLIDATE, FEE};
use crate::bundle::{Bundle, Cap, GroupBy, Limit, ListEntry, Scope};
use crate::request::{DecisionRequest, PolicyAction};
use activities::{Activity, Outflow, activities};
use std::collections::BTreeMap;
use tally_domain::facts::{Allowance, Amount, Authorization, Facts, SpendFacts, SpendTerms};
use tally_domain::limit::NamedBucket;
use tally_domain::reservation::{authorized_payment, buckets_max, permit_nonce, spent_coin};
use tally_domain::token::{CardAmount, ForwardFacts};
use tally_domain::{Account, BucketId, Charge, Digest, EditionRule, LimitId, Text, coded};

/// Why a limit can never allow a request, regardless of its remaining budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OverLimit {
    /// The amount exceeds the limit's whole budget.
    #[error("the request takes more than limit `{limit}` ever allows")]
    Amount { limit: LimitId },
    /// The amount that the request moves is not known.
    #[error(
        "limit `{limit}` counts amounts, and what the request moves is not known; a limit for action `sign` alone \
         would not match"
    )]
    Unknown { limit: LimitId },
    /// The limit counts in a currency, and the request moves an asset that has no price.
    #[error("limit `{limit}` counts in a currency, and prices.toml has no price for {asset}")]
    Unpriced {
        limit: LimitId,
        /// The asset's symbol.
        asset: String,
    },
    /// The request counts against too many limit buckets.
    #[error(
        "the request counts against more than {max} limit buckets, the maximum under this bundle's edition; with limit \
         `{limit}` and the others that match, {payees} payees fit into one request, so split it"
    )]
    TooManyBuckets {
        /// The limit at which the maximum number of buckets was exceeded.
        limit: LimitId,
        /// The maximum number of buckets.
        max: usize,
        /// How many of the request's payees fit, whichever they are.
        payees: usize,
    },
}

impl OverLimit {
    pub fn limit(&self) -> &LimitId {
        match self {
            Self::Amount { limit }
            | Self::Unknown { limit }
            | Self::Unpriced { limit, .. }
            | Self::TooManyBuckets { limit, .. } => limit,
        }
    }
}

/// Returns a request's charge on every matching limit, regardless of the rule that permits it. The charges are sorted
/// by limit bucket.
///
/// An allowance is charged the amount that it permits. An unlimited allowance exceeds any amount, and a zero allowance
/// is charged nothing. A limit with `count` counts movements, transfers, raw digests and requests that move nothing. A
/// stream of cards counts as the maximum number of cards that it may contain, and so does an export. A forward is
/// charged its amount, on the limits for its currency.
///
/// On Bitcoin, Solana and Tron the fee of a payment is also charged, on amount limits that are not per payee. A limit
/// for the action `fee` counts the fees of all transactions, on EVM chains too. A consolidation and its fee count only
/// against limits that name `consolidate` or `fee`.
///
/// Content that may move value without showing it (opaque transactions, calls of contracts, raw digests, typed data
/// that is not understood, assets that `assets.toml` does not name) matches every asset, destination and list, and has
/// an infinite amount.
///
/// # Errors
/// [`OverLimit`] when a limit would never allow it.
pub fn charges(bundle: &Bundle, request: &DecisionRequest<'_>) -> Result<Vec<Charge>, OverLimit> {
    charges_or_bucket(bundle, request).map_err(|(over, _)| over)
}

/// Like [`charges`]. If the request alone exceeds one bucket's budget, the error also has that bucket.
pub(crate) fn charges_or_bucket(
    bundle: &Bundle,
    request: &DecisionRequest<'_>,
) -> Result<Vec<Charge>, (OverLimit, Option<BucketId>)> {
    if bundle.limits.is_empty() {
        return Ok(Vec::new());
    }
    let activities = activities(bundle, request);
    let max = buckets_max(bundle.edition());
    let mut buckets: BTreeMap<BucketId, Charge> = BTreeMap::new();
    for limit in &bundle.limits {
        for activity in activities.iter().filter(|activity| matches(bundle, request, limit, activity)) {
            let amount = charge_amount(bundle, limit, activity).map_err(|over| (over, None))?;
            if amount == 0 {
                continue;
            }
            let charge = buckets.entry(bucket(limit, request, activity)).or_insert_with_key(|id| no_charge(limit, *id));
            let sum = charge.amount.checked_add(amount).filter(|sum| *sum <= charge.max);
            charge.amount = sum.ok_or_else(|| (OverLimit::Amount { limit: limit.id.clone() }, Some(charge.bucket)))?;
            if buckets.len() > max {
                let payees = payees_that_fit(bundle, request, max);
                return Err((OverLimit::TooManyBuckets { limit: limit.id.clone(), max, payees }, None));
            }
        }
    }
    Ok(buckets.into_values().collect())
}

/// The charges that a request avoids by asking for approval. Unlike those of [`charges`], they can exceed a budget.
pub fn avoided_charges(bundle: &Bundle, request: &DecisionRequest<'_>) -> Vec<Charge> {
    if !request.asks_for_approval() {
        return Vec::new();
    }
    let request = &DecisionRequest { ask_approval: false, ..*request };
    let activities = activities(bundle, request);

    let mut buckets: BTreeMap<BucketId, Charge> = BTreeMap::new();
    for limit in bundle.limits.iter().filter(|limit| limit.scope.unless_approval_asked) {
        for activity in activities.iter().filter(|activity| matches(bundle, request, limit, activity)) {
            let Ok(amount) = charge_amount(bundle, limit, activity) else { continue };
            let charge = buckets.entry(bucket(limit, request, activity)).or_insert_with_key(|id| no_charge(limit, *id));
            charge.amount = charge.amount.saturating_add(amount);
        }
    }
    buckets.into_values().collect()
}

fn no_charge(limit: &Limit, bucket: BucketId) -> Charge {
    Charge { limit: limit.id.clone(), bucket, max: limit.cap.units(), window_ms: limit.window_ms, amount: 0 }
}

/// Says which payments count against a bucket of a limit per payee, as `to ADDRESS`, so that a client can take them out
/// of a batch. Returns `None` if that is the request's only bucket of the limit.
pub fn payments_in_bucket(bundle: &Bundle, request: &DecisionRequest<'_>, bucket: BucketId) -> Option<Text> {
    let all = buckets(bundle, request);
    let named = all.iter().find(|named| named.bucket == bucket)?;
    let (_, payee) = named.by.iter().find(|(field, _)| field == GroupBy::To.as_str())?;
    // A bank account without an IBAN may be a card number, which must stay out of errors.
    let is_address = crate::bundle::any_address(payee).is_some();
    let has_others = all.iter().any(|other| other.limit == named.limit && other.bucket != bucket);
    (is_address && has_others).then(|| coded!("denial.payee", "to {payee}"))
}

/// Returns how many of a request's payees fit into `max` limit buckets, if each needs as many as the one that needs most.
fn payees_that_fit(bundle: &Bundle, request: &DecisionRequest<'_>, max: usize) -> usize {
    let mut shared = 0;
    let mut by_payee = BTreeMap::<String, usize>::new();
    for named in buckets(bundle, request) {
        match named.by.into_iter().find(|(field, _)| field == GroupBy::To.as_str()) {
            Some((_, payee)) => *by_payee.entry(payee).or_default() += 1,
            None => shared += 1,
        }
    }
    max.saturating_sub(shared).checked_div(by_payee.into_values().max().unwrap_or(0)).unwrap_or(0)
}

/// Returns a digest that identifies the content's effect, if the content itself guarantees that the effect happens at
/// most once. This holds for spending a Bitcoin output, for an EIP-3009 payment authorization, and for an ERC-2612 or
/// DAI permit message.
///
/// Returns `None` for a contract that the bundle does not list, because it may ignore the nonce. Also returns `None`
/// for Solana (docs/adr/0024).
pub fn single_use_id(bundle: &Bundle, facts: &Facts) -> Option<Digest> {
    if let Facts::Spend(SpendFacts { network, terms: SpendTerms::Bitcoin { exclusion_outpoint: anchor, .. }, .. }) =
        facts
    {
        return Some(spent_coin(network.chain(), anchor));
    }
    let Facts::TypedData(typed) = facts else { return None };
    let chain = typed.chain.as_str();
    let contract = typed.contract.as_str();
    match (typed.authorization.as_deref(), typed.allowances.as_slice()) {
        (Some(Authorization::Transfer { movement, nonce, .. }), _) => {
            bundle.assets.resolve(chain, &movement.asset, movement.amount)?;
            Some(authorized_payment(chain, contract, &movement.from, nonce))
        }
        // Of all typed data, only a token's own permits (ERC-2612, DAI) have an allowance with an owner.
        (None, [Allowance { asset, owner, .. }]) if !owner.is_empty() => {
            bundle.assets.find(chain, asset)?;
            let (_, nonce) = typed.fields.iter().find(|(path, _)| path == "nonce")?;
            Some(permit_nonce(chain, contract, owner, nonce))
        }
        _ => None,
    }
}

fn matches(bundle: &Bundle, request: &DecisionRequest<'_>, limit: &Limit, activity: &Activity<'_>) -> bool {
    let scope = &limit.scope;
    let field_matches = |named: &Option<String>, value: &str| named.as_ref().is_none_or(|name| name == value);
    let is_domain = matches!(activity.outflow, Outflow::Cards(_) | Outflow::CardCharge(_));
    let (named, other) = if is_domain { (&scope.domain, &scope.key) } else { (&scope.key, &scope.domain) };
    let in_scope = other.is_none()
        && !(scope.unless_approval_asked && request.asks_for_approval())
        && field_matches(named, request.resource_name())
        && field_matches(&scope.client, request.client.as_str())
        && scope.action.as_ref().map_or(![CONSOLIDATE, FEE].contains(&activity.action), |name| name == activity.action)
        && field_matches(&scope.route, forward(request).map_or("", |facts| facts.route.as_str()));
    in_scope
        && match &activity.outflow {
            Outflow::Nothing | Outflow::Cards(_) => {
                scope.asset.is_none() && scope.currency.is_none() && scope.to.is_none() && scope.list.is_none()
            }
            Outflow::UnlistedFee => scope.asset.is_none(),
            Outflow::CardCharge(amount) => {
                field_matches(&scope.asset, amount.currency.code()) && scope.to.is_none() && scope.list.is_none()
            }
            Outflow::Unknown { .. } => true,
            Outflow::Asset { symbol, to, .. } => {
                field_matches(&scope.asset, symbol) && scope_covers_payee(bundle, scope, to)
            }
            Outflow::Fee { symbol, .. } => {
                let by_payee = scope.to.is_some() || scope.list.is_some() || limit.by.contains(&GroupBy::To);
                field_matches(&scope.asset, symbol) && !by_payee && matches!(limit.cap, Cap::Amount { .. })
            }
        }
}

fn forward<'a>(request: &DecisionRequest<'a>) -> Option<ForwardFacts<'a>> {
    if let PolicyAction::Forward(facts) = request.action { Some(facts) } else { None }
}

/// Whether a limit is for payments to this address or account.
pub(crate) fn scope_covers_payee(bundle: &Bundle, scope: &Scope, to: &str) -> bool {
    let is_same_account = |named: &str| Account::parse(named).is_some_and(|account| account.canonical().as_str() == to);
    let field_matches = |named: &String| {
        named == to || bundle.edition().has(EditionRule::CanonicalBankAccounts) && is_same_account(named)
    };
    let listed =
        |list: &String| is_listed(bundle, list, to) || bundle.vocabulary.has_account(&bundle.entities, list, to);
    scope.to.as_ref().is_none_or(field_matches) && scope.list.as_ref().is_none_or(listed)
}

fn is_listed(bundle: &Bundle, list: &str, to: &str) -> bool {
    let entry = ListEntry::parse(to);
    // Loading the bundle has checked that the list exists. If it is missing anyway, every payee counts as listed, so
    // that the limit still holds.
    bundle.lists.get(list).is_none_or(|entries| entry.is_some_and(|entry| entries.contains(&entry)))
}

/// Returns one activity's charge on a matching limit. An inherited unit may be larger than the asset's smallest, and
/// the charge is then rounded up.
fn charge_amount(bundle: &Bundle, limit: &Limit, activity: &Activity<'_>) -> Result<u128, OverLimit> {
    let Cap::Amount { decimals: limit_decimals, .. } = limit.cap else {
        return Ok(if let Outflow::Cards(cards) = activity.outflow { cards.into() } else { 1 });
    };
    let (symbol, amount, decimals) = match activity.outflow {
        Outflow::Nothing | Outflow::Cards(_) => return Ok(0),
        Outflow::Unknown { .. } | Outflow::UnlistedFee => return Err(OverLimit::Unknown { limit: limit.id.clone() }),
        Outflow::CardCharge(CardAmount { currency, minor_units, .. }) => {
            (currency.code(), u128::from(minor_units).into(), currency.decimals())
        }
        Outflow::Asset { symbol, decimals, amount, .. } | Outflow::Fee { symbol, decimals, amount } => {
            (symbol, amount, decimals)
        }
    };
    // Zero needs no price, so that an allowance can always be revoked.
    let units = if limit.scope.currency.is_some() && amount != Amount::from(0) {
        let value = bundle.prices().and_then(|prices| prices.value(symbol, amount, decimals));
        value.ok_or_else(|| OverLimit::Unpriced { limit: limit.id.clone(), asset: symbol.to_owned() })?.to_u128()
    } else {
        amount.rescale(decimals, limit_decimals)
    };
    units.ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() })
}

/// Returns the names of the limit buckets that a request counts against.
pub fn buckets(bundle: &Bundle, request: &DecisionRequest<'_>) -> Vec<NamedBucket> {
    let activities = activities(bundle, request);
    let mut buckets = BTreeMap::new();
    for limit in &bundle.limits {
        for activity in activities.iter().filter(|activity| matches(bundle, request, limit, activity)) {
            let by = bucket_key(limit, request, activity);
            let by = by.into_iter().map(|(field, value)| (field.to_owned(), value.to_owned())).collect();
            let bucket = bucket(limit, request, activity);
            buckets.insert(bucket, NamedBucket { bucket, limit: limit.id.clone(), by });
        }
    }
    buckets.into_values().collect()
}

fn bucket(limit: &Limit, request: &DecisionRequest<'_>, activity: &Activity<'_>) -> BucketId {
    BucketId::of(&limit.id, &bucket_key(limit, request, activity))
}

/// The fields that a limit counts separately by, with their values for one activity.
fn bucket_key<'a>(
    limit: &Limit,
    request: &DecisionRequest<'a>,
    activity: &Activity<'a>,
) -> Vec<(&'static str, &'a str)> {
    let value = |by: &GroupBy| match (by, &activity.outflow) {
        (GroupBy::Key, Outflow::Cards(_) | Outflow::CardCharge(_)) => "",
        (GroupBy::Key, _) => request.resource_name(),
        (GroupBy::Domain, Outflow::Cards(_) | Outflow::CardCharge(_)) => request.resource_name(),
        (GroupBy::Client, _) => request.client.as_str(),
        (GroupBy::Action, _) => activity.action,
        (GroupBy::Asset, Outflow::Asset { symbol, .. } | Outflow::Fee { symbol, .. }) => symbol,
        (GroupBy::To, Outflow::Asset { to, .. } | Outflow::Unknown { to }) => to,
        (GroupBy::Asset, Outflow::CardCharge(amount)) => amount.currency.code(),
        (GroupBy::Route, _) => forward(request).map_or("", |facts| facts.route.as_str()),
        (GroupBy::Token, _) => forward(request).map_or("", |facts| facts.token.as_str()),
        (GroupBy::Domain, _) | (GroupBy::To, Outflow::CardCharge(_)) => "",
        (
            GroupBy::Asset | GroupBy::To,
            Outflow::Nothing | Outflow::Cards(_) | Outflow::Unknown { .. } | Outflow::Fee { .. } | Outflow::UnlistedFee,
        ) => "",
    };
    // Reservations are plain numbers, so each currency has buckets of its own, apart from those of amounts and counts.
    limit.by.iter().map(|by| (by.as_str(), value(by))).chain(limit.scope.currency_field()).collect()
}
