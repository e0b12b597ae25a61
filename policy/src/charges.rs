//! Computes the exact amount that a request is charged on each matching velocity limit.

use crate::bundle::{Bundle, By, CALLS, Counted, Limit, Listed, Most, Scope};
use crate::decide::{DecisionRequest, PolicyAction};
use std::collections::BTreeMap;
use tally_domain::claim::{LINES_MAX, authorized_payment, permit_nonce, spent_coin};
use tally_domain::facts::{
    Allowance, Amount, AssetRef, Authorization, Facts, Movement, OpaqueFacts, PaymentFacts, SpendFacts, SpendTerms,
    TransactionFacts, TypedDataFacts,
};
use tally_domain::ports::store::NamedLine;
use tally_domain::{Account, Action, Charge, Digest, Edition, LimitId, LineId};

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
        "limit `{limit}` counts amounts, and what the request moves is not known; a limit for action `sign` alone would not match"
    )]
    Unknown {
        /// The limit.
        limit: LimitId,
    },
    /// The request counts against too many limit buckets.
    #[error("the request takes of more than {} lines of limits at once; split it (at limit `{limit}`)", LINES_MAX)]
    Lines {
        /// The limit at which the maximum number of buckets was exceeded.
        limit: LimitId,
    },
}

impl OverLimit {
    /// The limit.
    pub fn limit(&self) -> &LimitId {
        match self {
            Self::Amount { limit } | Self::Unknown { limit } | Self::Lines { limit } => limit,
        }
    }
}

/// Returns a request's charge on every matching limit, regardless of the rule that permits it. The charges are sorted
/// by limit bucket.
///
/// An allowance is charged the amount that it permits. An unlimited allowance exceeds any amount, and a zero allowance
/// is charged nothing. A limit with `count` counts movements, transfers, raw digests and requests that move nothing. A
/// stream of cards counts as the maximum number of cards that it may contain.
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
    let moves = moves(bundle, request.action);
    let mut lines: BTreeMap<LineId, Charge> = BTreeMap::new();
    for limit in &bundle.limits {
        for what in moves.iter().filter(|what| matches(bundle, request, limit, what)) {
            let amount = taken(limit, what)?;
            if amount == 0 {
                continue;
            }
            let charge = lines.entry(line(limit, request, what)).or_insert_with_key(|line| Charge {
                limit: limit.id.clone(),
                line: *line,
                max: limit.most.units(),
                window_ms: limit.window_ms,
                amount: 0,
            });
            let sum = charge.amount.checked_add(amount).filter(|sum| *sum <= charge.max);
            charge.amount = sum.ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() })?;
            if lines.len() > LINES_MAX {
                return Err(OverLimit::Lines { limit: limit.id.clone() });
            }
        }
    }
    Ok(lines.into_values().collect())
}

/// One thing that a request does, as limits see it.
struct Moves<'a> {
    action: &'static str,
    what: What<'a>,
}

enum What<'a> {
    /// Nothing of value.
    Nothing,
    /// This many cards of a token domain. They move no value.
    Cards(u32),
    /// Something unknown, which may be of any value.
    Anything { to: &'a str },
    /// An amount of an asset.
    Asset { symbol: &'a str, decimals: u8, amount: Amount, to: &'a str },
    /// A fee, which has no payee.
    Fee { symbol: &'a str, decimals: u8, amount: Amount },
}

fn moves<'a>(bundle: &'a Bundle, action: PolicyAction<'a>) -> Vec<Moves<'a>> {
    let one = |action, what| vec![Moves { action, what }];
    match action {
        PolicyAction::Sign(Facts::Transaction(tx)) => transaction(bundle, tx),
        PolicyAction::Sign(Facts::Payment(payment)) => transfers(payment),
        PolicyAction::Sign(Facts::TypedData(typed)) => typed_data(bundle, typed),
        PolicyAction::Sign(Facts::Spend(spend)) => spent(bundle, spend),
        PolicyAction::Sign(Facts::Message(_) | Facts::AddressProof(_)) => one("sign_message", What::Nothing),
        PolicyAction::Sign(Facts::Opaque(opaque)) => unread(bundle, opaque),
        PolicyAction::Sign(Facts::Raw(_)) => one("sign_raw", What::Anything { to: "" }),
        PolicyAction::Sign(Facts::RawList(list)) => {
            list.iter().flat_map(|_| one("sign_raw", What::Anything { to: "" })).collect()
        }
        PolicyAction::Wrap(facts) => one(facts.kind.as_str(), What::Nothing),
        PolicyAction::Token(facts) => match facts.action {
            // These disclose no card number, and no limit may prevent a card token from being suspended or deleted.
            Action::ShowToken | Action::SuspendToken | Action::ResumeToken | Action::DeleteToken => Vec::new(),
            _ => one(facts.rule_action(), What::Cards(facts.rows)),
        },
        // Limits bound the use of keys. Only rules govern creating, retiring, destroying or freezing a key, and a
        // freeze must not have to wait for a window to pass.
        PolicyAction::CreateKey(_)
        | PolicyAction::CreateHsmKey(_)
        | PolicyAction::EndKey(..)
        | PolicyAction::ChangeShares(_)
        | PolicyAction::CreateKek
        | PolicyAction::ChangeKek(..)
        | PolicyAction::ManageDomain(_)
        | PolicyAction::Freeze(_)
        | PolicyAction::Unfreeze(_)
        | PolicyAction::VetoPolicy(_) => Vec::new(),
    }
}

/// Returns the movements of an opaque transaction. The value that a contract call moves is unknown even if its
/// arguments are decoded. The native coin sent with the call is known.
fn unread<'a>(bundle: &'a Bundle, opaque: &'a OpaqueFacts) -> Vec<Moves<'a>> {
    let (to, anything) = (&opaque.to, What::Anything { to: &opaque.to });
    let Some(Ok(call)) = bundle.contracts.read(opaque) else {
        return vec![Moves { action: "sign_opaque", what: anything }];
    };
    let mut moves = vec![Moves { action: CALLS, what: anything }];
    if call.value != Amount::from(0) {
        moves.push(part("sign", bundle.assets.counted(&opaque.chain, &AssetRef::Native, call.value), to, to));
    }
    moves
}

/// Returns the outflows of a Bitcoin or Solana transaction. A transaction that pays nobody counts as one request.
fn spent<'a>(bundle: &'a Bundle, spend: &'a SpendFacts) -> Vec<Moves<'a>> {
    let counted = |asset, units: u64| bundle.assets.counted(spend.network.chain(), asset, u128::from(units).into());
    let paid = spend
        .payouts
        .iter()
        .map(|one| part("sign", counted(&one.asset, one.amount), &one.to, one.asset.contract().unwrap_or(&one.to)));
    let fee = match counted(&AssetRef::Native, spend.fee) {
        Some(Counted { asset, amount, .. }) => {
            Moves { action: "sign", what: What::Fee { symbol: &asset.symbol, decimals: asset.decimals, amount } }
        }
        None => part("sign", None, "", ""),
    };
    paid.chain(spend.payouts.is_empty().then_some(Moves { action: "sign", what: What::Nothing })).chain([fee]).collect()
}

/// Returns a digest that identifies the content's effect, if the content itself guarantees that the effect happens at
/// most once. This holds for spending a Bitcoin output, for an EIP-3009 payment authorization, and for an ERC-20
/// permit.
///
/// Returns `None` for a contract that the bundle does not list, because it may ignore the nonce. Also returns `None`
/// for Solana (docs/adr/0024).
pub fn happens_once(bundle: &Bundle, facts: &Facts) -> Option<Digest> {
    if let Facts::Spend(SpendFacts { network, terms: SpendTerms::Bitcoin { anchor, .. }, .. }) = facts {
        return Some(spent_coin(network.chain(), anchor));
    }
    let Facts::TypedData(typed) = facts else { return None };
    let (chain, contract) = (typed.chain.as_str(), typed.contract.as_str());
    match (typed.authorization.as_deref(), typed.allowances.as_slice()) {
        (Some(Authorization::Transfer { movement, nonce, .. }), _) => {
            bundle.assets.counted(chain, &movement.asset, movement.amount)?;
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

fn typed_data<'a>(bundle: &'a Bundle, typed: &'a TypedDataFacts) -> Vec<Moves<'a>> {
    let (action, contract) = ("sign_typed_data", typed.contract.as_str());
    let is_token = || bundle.assets.find(&typed.chain, &AssetRef::Contract(contract.into())).is_some();
    match typed.authorization.as_deref() {
        Some(Authorization::Transfer { movement, .. }) => vec![moved(bundle, &typed.chain, movement)],
        // Only a known ERC-20 token is certain to treat this message as a cancellation.
        Some(Authorization::Cancelled) if is_token() => vec![Moves { action, what: What::Nothing }],
        _ if typed.allowances.is_empty() => vec![Moves { action, what: What::Anything { to: contract } }],
        _ => typed.allowances.iter().map(|allowance| allowed(bundle, &typed.chain, allowance)).collect(),
    }
}

fn moved<'a>(bundle: &'a Bundle, chain: &str, m: &'a Movement) -> Moves<'a> {
    let counted = bundle.assets.counted(chain, &m.asset, m.amount);
    part("sign", counted, &m.to, m.asset.contract().unwrap_or(&m.to))
}

fn transaction<'a>(bundle: &'a Bundle, tx: &'a TransactionFacts) -> Vec<Moves<'a>> {
    let moved = tx.movements.iter().map(|movement| moved(bundle, &tx.chain, movement));
    moved.chain(tx.allowances.iter().map(|allowance| allowed(bundle, &tx.chain, allowance))).collect()
}

/// Returns the movement for an allowance, which counts as a payment to the spender.
fn allowed<'a>(bundle: &'a Bundle, chain: &str, allowance: &'a Allowance) -> Moves<'a> {
    let spender = &allowance.spender;
    let contract = allowance.asset.contract().unwrap_or(spender);
    part("sign_allowance", bundle.allowed(chain, allowance), spender, contract)
}

/// A movement of an asset to `to`. If the bundle does not know the asset, the movement is opaque, and goes to the
/// asset's contract.
fn part<'a>(action: &'static str, counted: Option<Counted<'a>>, to: &'a str, contract: &'a str) -> Moves<'a> {
    match counted {
        Some(Counted { asset, amount, .. }) => {
            let what = What::Asset { symbol: &asset.symbol, decimals: asset.decimals, amount, to };
            Moves { action, what }
        }
        None => Moves { action: "sign_opaque", what: What::Anything { to: contract } },
    }
}

fn transfers(payment: &PaymentFacts) -> Vec<Moves<'_>> {
    let (symbol, decimals) = (payment.currency.code(), payment.currency.decimals());
    let transfers = payment.blocks.iter().flat_map(|block| &block.transfers);
    let what = transfers.map(|t| What::Asset { symbol, decimals, amount: t.amount, to: t.creditor.as_str() });
    what.map(|what| Moves { action: "sign_payment", what }).collect()
}

fn matches(bundle: &Bundle, request: &DecisionRequest<'_>, limit: &Limit, moves: &Moves<'_>) -> bool {
    let scope = &limit.scope;
    let is = |named: &Option<String>, value: &str| named.as_ref().is_none_or(|name| name == value);
    let of_domain = matches!(request.action, PolicyAction::Token(_));
    let (named, other) = if of_domain { (&scope.domain, &scope.key) } else { (&scope.key, &scope.domain) };
    let asked = other.is_none()
        && is(named, request.subject())
        && is(&scope.client, request.client.as_str())
        && is(&scope.action, moves.action);
    asked
        && match &moves.what {
            What::Nothing | What::Cards(_) => scope.asset.is_none() && scope.to.is_none() && scope.list.is_none(),
            What::Anything { .. } => true,
            What::Asset { symbol, to, .. } => is(&scope.asset, symbol) && is_payee_of(bundle, scope, to),
            What::Fee { symbol, .. } => {
                let by_payee = scope.to.is_some() || scope.list.is_some() || limit.by.contains(&By::To);
                is(&scope.asset, symbol) && !by_payee && matches!(limit.most, Most::Amount { .. })
            }
        }
}

/// Whether a limit is for payments to this address or account.
pub(crate) fn is_payee_of(bundle: &Bundle, scope: &Scope, to: &str) -> bool {
    let one_name = |named: &str| Account::parse(named).is_some_and(|account| account.by_one_name().as_str() == to);
    let is = |named: &String| named == to || bundle.edition() >= Edition::Two && one_name(named);
    let listed =
        |list: &String| is_listed(bundle, list, to) || bundle.vocabulary.has_account(&bundle.entities, list, to);
    scope.to.as_ref().is_none_or(is) && scope.list.as_ref().is_none_or(listed)
}

fn is_listed(bundle: &Bundle, list: &str, to: &str) -> bool {
    let entry = Listed::parse(to);
    // A missing list would be our bug. Then everything counts as listed, so that the limit still holds.
    bundle.lists.get(list).is_none_or(|entries| entry.is_some_and(|entry| entries.contains(&entry)))
}

/// Returns one movement's charge on a matching limit.
fn taken(limit: &Limit, moves: &Moves<'_>) -> Result<u128, OverLimit> {
    match (limit.most, &moves.what) {
        (Most::Count(_), What::Cards(cards)) => Ok((*cards).into()),
        (Most::Count(_), _) => Ok(1),
        (Most::Amount { .. }, What::Nothing | What::Cards(_)) => Ok(0),
        (Most::Amount { .. }, What::Anything { .. }) => Err(OverLimit::Unknown { limit: limit.id.clone() }),
        (
            Most::Amount { decimals: counted, .. },
            What::Asset { decimals, amount, .. } | What::Fee { decimals, amount, .. },
        ) => in_units(*amount, *decimals, counted).ok_or_else(|| OverLimit::Amount { limit: limit.id.clone() }),
    }
}

/// Converts an amount to a limit's units, which have at least as many decimals. Returns `None` on overflow.
fn in_units(amount: Amount, decimals: u8, counted: u8) -> Option<u128> {
    let (high, low) = amount.0.split_last_chunk::<16>()?;
    let units = high.iter().all(|b| *b == 0).then(|| u128::from_be_bytes(*low))?;
    if units == 0 {
        return Some(0);
    }
    10u128.checked_pow(u32::from(counted.checked_sub(decimals)?))?.checked_mul(units)
}

/// Returns the names of the limit buckets that a request counts against.
pub fn lines(bundle: &Bundle, request: &DecisionRequest<'_>) -> Vec<NamedLine> {
    let moves = moves(bundle, request.action);
    let mut lines = BTreeMap::new();
    for limit in &bundle.limits {
        for what in moves.iter().filter(|what| matches(bundle, request, limit, what)) {
            let by = counted_by(limit, request, what);
            let by = by.into_iter().map(|(field, value)| (field.to_owned(), value.to_owned())).collect();
            let line = line(limit, request, what);
            lines.insert(line, NamedLine { line, limit: limit.id.clone(), by });
        }
    }
    lines.into_values().collect()
}

fn line(limit: &Limit, request: &DecisionRequest<'_>, moves: &Moves<'_>) -> LineId {
    LineId::of(&limit.id, &counted_by(limit, request, moves))
}

/// The fields that a limit counts separately by, with their values for one movement.
fn counted_by<'a>(limit: &Limit, request: &DecisionRequest<'a>, moves: &Moves<'a>) -> Vec<(&'static str, &'a str)> {
    let value = |by: &By| match (by, &moves.what) {
        (By::Key, What::Cards(_)) => "",
        (By::Key, _) => request.subject(),
        (By::Domain, What::Cards(_)) => request.subject(),
        (By::Client, _) => request.client.as_str(),
        (By::Action, _) => moves.action,
        (By::Asset, What::Asset { symbol, .. } | What::Fee { symbol, .. }) => symbol,
        (By::To, What::Asset { to, .. } | What::Anything { to }) => to,
        (By::Domain, _) => "",
        (By::Asset | By::To, What::Nothing | What::Cards(_) | What::Anything { .. } | What::Fee { .. }) => "",
    };
    limit.by.iter().map(|by| (by.as_str(), value(by))).collect()
}
