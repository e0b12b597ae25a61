//! Computes the exact amount that a request is charged on each matching velocity limit.
//!
//! A request is first split into *activities*. An activity is a *movement* (one transfer of one asset to one payee), an
//! allowance, a fee, or an operation that moves no value. Each activity is matched against each limit.

use crate::bundle::actions::{EXPORT, FORWARD, PROVE_RESERVES, SIGN_BIP137, SIGN_JWT, SIGN_TRIAL, UPDATE_CARD};
use crate::bundle::{AssetAmount, Bundle, CALLS, Cap, GroupBy, Limit, ListEntry, Scope};
use crate::request::{DecisionRequest, PolicyAction};
use std::collections::BTreeMap;
use tally_domain::facts::{
    Allowance, Amount, AssetRef, Authorization, Facts, Movement, OpaqueFacts, PaymentFacts, SpendFacts, SpendTerms,
    TransactionFacts, TypedDataFacts,
};
use tally_domain::limit::NamedBucket;
use tally_domain::reservation::{BUCKETS_MAX, authorized_payment, permit_nonce, spent_coin};
use tally_domain::token::{CardAmount, ForwardFacts};
use tally_domain::{Account, Action, BucketId, Charge, Digest, Edition, LimitId};

/// Why a limit can never allow a request, regardless of its remaining budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OverLimit {
    /// The amount exceeds the limit's whole budget.
    #[error("the request takes more than limit `{limit}` ever allows")]
    Amount {
        /// The limit.
        limit: LimitId,
    },
    /// The amount that the request moves is not known.
    #[error(
        "limit `{limit}` counts amounts, and what the request moves is not known; a limit for action `sign` alone \
         would not match"
    )]
    Unknown {
        /// The limit.
        limit: LimitId,
    },
    /// The request counts against too many limit buckets.
    #[error("the request takes of more than {} lines of limits at once; split it (at limit `{limit}`)", BUCKETS_MAX)]
    TooManyBuckets {
        /// The limit at which the maximum number of buckets was exceeded.
        limit: LimitId,
    },
}

impl OverLimit {
    /// The limit.
    pub fn limit(&self) -> &LimitId {
        match self {
            Self::Amount { limit } | Self::Unknown { limit } | Self::TooManyBuckets { limit } => limit,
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
/// On Bitcoin and Solana the fee is also charged, on amount limits that are not per payee. On EVM chains the fee is not
/// charged, and rules bound it instead.
///
/// Content that may move value without showing it (opaque transactions, calls of contracts, raw digests, typed data
/// that is not understood, assets that `assets.toml` does not name) matches every asset, destination and list, and has
/// an infinite amount.
///
/// # Errors
/// [`OverLimit`] when a limit would never allow it.
pub fn charges(bundle: &Bundle, request: &DecisionRequest<'_>) -> Result<Vec<Charge>, OverLimit> {
    if bundle.limits.is_empty() {
        return Ok(Vec::new());
    }
    let activities = activities(bundle, request.action);
    let mut buckets: BTreeMap<BucketId, Charge> = BTreeMap::new();
    for limit in &bundle.limits {
        for activity in activities.iter().filter(|activity| matches(bundle, request, limit, activity)) {
            let amount = charge_amount(limit, activity)?;
            if amount == 0 {
                continue;
            }
            let charge = buckets.entry(bucket(limit, request, activity)).or_insert_with_key(|bucket| Charge {
                limit: limit.id.clone(),
                bucket: *bucket,
                max: limit.cap.units(),
                window_ms: limit.window_ms,
                amount: 0,
            });
            let sum = charge.amount.checked_add(amount).filter(|sum| *sum <= charge.max);
            charge.amount = sum.ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() })?;
            if buckets.len() > BUCKETS_MAX {
                return Err(OverLimit::TooManyBuckets { limit: limit.id.clone() });
            }
        }
    }
    Ok(buckets.into_values().collect())
}

/// One separately charged part of a request.
struct Activity<'a> {
    action: &'static str,
    outflow: Outflow<'a>,
}

enum Outflow<'a> {
    /// Nothing of value.
    Nothing,
    /// This many cards of a token domain. They move no value.
    Cards(u32),
    /// An amount that a forward charges to a card.
    CardCharge(CardAmount),
    /// Something unknown, which may be of any value.
    Unknown { to: &'a str },
    /// An amount of an asset.
    Asset { symbol: &'a str, decimals: u8, amount: Amount, to: &'a str },
    /// A fee, which has no payee.
    Fee { symbol: &'a str, decimals: u8, amount: Amount },
}

fn activities<'a>(bundle: &'a Bundle, action: PolicyAction<'a>) -> Vec<Activity<'a>> {
    let one = |action, outflow| vec![Activity { action, outflow }];
    match action {
        PolicyAction::Sign(Facts::Transaction(tx)) => transaction(bundle, tx),
        PolicyAction::Sign(Facts::Payment(payment)) => transfers(payment),
        PolicyAction::Sign(Facts::TypedData(typed)) => typed_data(bundle, typed),
        PolicyAction::Sign(Facts::Spend(spend)) => from_spend(bundle, spend),
        PolicyAction::Sign(Facts::AddressProof(proof)) if proof.is_bip137 => one(SIGN_BIP137, Outflow::Nothing),
        PolicyAction::Sign(Facts::Message(_) | Facts::AddressProof(_)) => one("sign_message", Outflow::Nothing),
        PolicyAction::Sign(Facts::Reserves(_)) => one(PROVE_RESERVES, Outflow::Nothing),
        PolicyAction::Sign(Facts::Trial(_)) => one(SIGN_TRIAL, Outflow::Nothing),
        PolicyAction::Sign(Facts::Jwt(_)) => one(SIGN_JWT, Outflow::Nothing),
        PolicyAction::Sign(Facts::Opaque(opaque)) => from_opaque(bundle, opaque),
        PolicyAction::Sign(Facts::Raw(_)) => one("sign_raw", Outflow::Unknown { to: "" }),
        PolicyAction::Sign(Facts::RawList(list)) => {
            list.iter().flat_map(|_| one("sign_raw", Outflow::Unknown { to: "" })).collect()
        }
        PolicyAction::Wrap(facts) => one(facts.kind.as_str(), Outflow::Nothing),
        PolicyAction::Token(facts) => match facts.action {
            // These disclose no card number, and no limit may prevent a card token from being suspended or deleted.
            Action::ShowToken | Action::SuspendToken | Action::ResumeToken | Action::DeleteToken => Vec::new(),
            _ => one(facts.rule_action(), Outflow::Cards(facts.rows)),
        },
        PolicyAction::UpdateCard(_) => one(UPDATE_CARD, Outflow::Cards(1)),
        PolicyAction::Forward(facts) => one(FORWARD, facts.amount.map_or(Outflow::Cards(1), Outflow::CardCharge)),
        PolicyAction::Export(facts) => one(EXPORT, Outflow::Cards(facts.rows)),
        // Limits bound the use of keys. Only rules govern creating, retiring, destroying or freezing a key, and a
        // freeze must not have to wait for a window to pass.
        PolicyAction::CreateKey(_)
        | PolicyAction::ImportKey(..)
        | PolicyAction::CreateHsmKey(_)
        | PolicyAction::RetireKey(..)
        | PolicyAction::ChangeShares(_)
        | PolicyAction::CreateKek(_)
        | PolicyAction::ChangeKek(..)
        | PolicyAction::ManageDomain(..)
        | PolicyAction::Freeze(_)
        | PolicyAction::Unfreeze(..)
        | PolicyAction::VetoPolicy(_) => Vec::new(),
    }
}

/// Returns the activities of an opaque transaction. The value that a contract call moves is unknown even if its
/// arguments are decoded. The native coin sent with the call is known.
fn from_opaque<'a>(bundle: &'a Bundle, opaque: &'a OpaqueFacts) -> Vec<Activity<'a>> {
    let (to, unknown) = (&opaque.to, Outflow::Unknown { to: &opaque.to });
    let Some(Ok(call)) = bundle.contracts.decode_call(opaque) else {
        return vec![Activity { action: "sign_opaque", outflow: unknown }];
    };
    let mut activities = vec![Activity { action: CALLS, outflow: unknown }];
    if call.value != Amount::from(0) {
        activities.push(asset_activity(
            "sign",
            bundle.assets.resolve(&opaque.chain, &AssetRef::Native, call.value),
            to,
            to,
        ));
    }
    activities
}

/// Returns the outflows of a Bitcoin or Solana transaction. A transaction that pays nobody counts as one request.
fn from_spend<'a>(bundle: &'a Bundle, spend: &'a SpendFacts) -> Vec<Activity<'a>> {
    let resolve = |asset, units: u64| bundle.assets.resolve(spend.network.chain(), asset, u128::from(units).into());
    let paid = spend.payouts.iter().map(|one| {
        asset_activity("sign", resolve(&one.asset, one.amount), &one.to, one.asset.contract().unwrap_or(&one.to))
    });
    let fee = match resolve(&AssetRef::Native, spend.fee) {
        Some(AssetAmount { asset, amount, .. }) => Activity {
            action: "sign",
            outflow: Outflow::Fee { symbol: &asset.symbol, decimals: asset.decimals, amount },
        },
        None => asset_activity("sign", None, "", ""),
    };
    paid.chain(spend.payouts.is_empty().then_some(Activity { action: "sign", outflow: Outflow::Nothing }))
        .chain([fee])
        .collect()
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
    let (chain, contract) = (typed.chain.as_str(), typed.contract.as_str());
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

fn typed_data<'a>(bundle: &'a Bundle, typed: &'a TypedDataFacts) -> Vec<Activity<'a>> {
    let (action, contract) = ("sign_typed_data", typed.contract.as_str());
    let is_token = || bundle.assets.find(&typed.chain, &AssetRef::Contract(contract.into())).is_some();
    match typed.authorization.as_deref() {
        Some(Authorization::Transfer { movement, .. }) => vec![from_movement(bundle, &typed.chain, movement)],
        // Only a known ERC-20 token is certain to treat this message as a cancellation.
        Some(Authorization::Cancelled) if is_token() => vec![Activity { action, outflow: Outflow::Nothing }],
        _ if typed.allowances.is_empty() => vec![Activity { action, outflow: Outflow::Unknown { to: contract } }],
        _ => typed.allowances.iter().map(|allowance| from_allowance(bundle, &typed.chain, allowance)).collect(),
    }
}

fn from_movement<'a>(bundle: &'a Bundle, chain: &str, m: &'a Movement) -> Activity<'a> {
    let resolved = bundle.assets.resolve(chain, &m.asset, m.amount);
    asset_activity("sign", resolved, &m.to, m.asset.contract().unwrap_or(&m.to))
}

fn transaction<'a>(bundle: &'a Bundle, tx: &'a TransactionFacts) -> Vec<Activity<'a>> {
    let movements = tx.movements.iter().map(|movement| from_movement(bundle, &tx.chain, movement));
    movements.chain(tx.allowances.iter().map(|allowance| from_allowance(bundle, &tx.chain, allowance))).collect()
}

/// Returns the activity for an allowance, which counts as a payment to the spender.
fn from_allowance<'a>(bundle: &'a Bundle, chain: &str, allowance: &'a Allowance) -> Activity<'a> {
    let spender = &allowance.spender;
    let contract = allowance.asset.contract().unwrap_or(spender);
    asset_activity("sign_allowance", bundle.allowance_amount(chain, allowance), spender, contract)
}

/// A movement of an asset to `to`. If the bundle does not know the asset, the movement is opaque, and goes to the
/// asset's contract.
fn asset_activity<'a>(
    action: &'static str,
    resolved: Option<AssetAmount<'a>>,
    to: &'a str,
    contract: &'a str,
) -> Activity<'a> {
    match resolved {
        Some(AssetAmount { asset, amount, .. }) => {
            let outflow = Outflow::Asset { symbol: &asset.symbol, decimals: asset.decimals, amount, to };
            Activity { action, outflow }
        }
        None => Activity { action: "sign_opaque", outflow: Outflow::Unknown { to: contract } },
    }
}

fn transfers(payment: &PaymentFacts) -> Vec<Activity<'_>> {
    let (symbol, decimals) = (payment.currency.code(), payment.currency.decimals());
    let transfers = payment.blocks.iter().flat_map(|block| &block.transfers);
    let outflow = transfers.map(|t| Outflow::Asset { symbol, decimals, amount: t.amount, to: t.creditor.as_str() });
    outflow.map(|outflow| Activity { action: "sign_payment", outflow }).collect()
}

fn matches(bundle: &Bundle, request: &DecisionRequest<'_>, limit: &Limit, activity: &Activity<'_>) -> bool {
    let scope = &limit.scope;
    let field_matches = |named: &Option<String>, value: &str| named.as_ref().is_none_or(|name| name == value);
    let is_domain = matches!(activity.outflow, Outflow::Cards(_) | Outflow::CardCharge(_));
    let (named, other) = if is_domain { (&scope.domain, &scope.key) } else { (&scope.key, &scope.domain) };
    let in_scope = other.is_none()
        && field_matches(named, request.resource_name())
        && field_matches(&scope.client, request.client.as_str())
        && field_matches(&scope.action, activity.action)
        && field_matches(&scope.route, forward(request).map_or("", |facts| facts.route.as_str()));
    in_scope
        && match &activity.outflow {
            Outflow::Nothing | Outflow::Cards(_) => scope.asset.is_none() && scope.to.is_none() && scope.list.is_none(),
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
    let field_matches = |named: &String| named == to || bundle.edition() >= Edition::Two && is_same_account(named);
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

/// Returns one activity's charge on a matching limit.
fn charge_amount(limit: &Limit, activity: &Activity<'_>) -> Result<u128, OverLimit> {
    match (limit.cap, &activity.outflow) {
        (Cap::Count(_), Outflow::Cards(cards)) => Ok((*cards).into()),
        (Cap::Count(_), _) => Ok(1),
        (Cap::Amount { .. }, Outflow::Nothing | Outflow::Cards(_)) => Ok(0),
        (Cap::Amount { decimals, .. }, Outflow::CardCharge(amount)) => {
            to_limit_units(u128::from(amount.minor_units).into(), amount.currency.decimals(), decimals)
                .ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() })
        }
        (Cap::Amount { .. }, Outflow::Unknown { .. }) => Err(OverLimit::Unknown { limit: limit.id.clone() }),
        (
            Cap::Amount { decimals: limit_decimals, .. },
            Outflow::Asset { decimals, amount, .. } | Outflow::Fee { decimals, amount, .. },
        ) => to_limit_units(*amount, *decimals, limit_decimals)
            .ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() }),
    }
}

/// Converts an amount to a limit's units, which have at least as many decimals. Returns `None` on overflow.
fn to_limit_units(amount: Amount, decimals: u8, limit_decimals: u8) -> Option<u128> {
    amount.rescale(decimals, limit_decimals).filter(|units| *units == 0 || limit_decimals >= decimals)
}

/// Returns the names of the limit buckets that a request counts against.
pub fn buckets(bundle: &Bundle, request: &DecisionRequest<'_>) -> Vec<NamedBucket> {
    let activities = activities(bundle, request.action);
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
            Outflow::Nothing | Outflow::Cards(_) | Outflow::Unknown { .. } | Outflow::Fee { .. },
        ) => "",
    };
    limit.by.iter().map(|by| (by.as_str(), value(by))).collect()
}
