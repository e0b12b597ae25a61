//! Splits a request into *activities*, which limits count separately.

use crate::bundle::actions::{
    DELEGATE_RESOURCE, EXPORT, FEE, FORWARD, PROVE_RESERVES, SIGN_BIP137, SIGN_JWT, SIGN_TRIAL, UPDATE_CARD,
};
use crate::bundle::{AssetAmount, BatchReading, Bundle, CALLS};
use crate::request::{DecisionRequest, PolicyAction};
use crate::transfers::{Flow, Transfers};
use tally_domain::Action;
use tally_domain::facts::{
    Allowance, Amount, AssetRef, Authorization, CLOSE_ACCOUNT, Facts, OpaqueFacts, PaymentFacts, SpendFacts,
    TransactionFacts, TypedDataFacts,
};
use tally_domain::token::CardAmount;

/// One separately charged part of a request.
pub(super) struct Activity<'a> {
    pub(super) action: &'static str,
    pub(super) outflow: Outflow<'a>,
}

pub(super) enum Outflow<'a> {
    Nothing,
    /// This many cards of a token domain. They move no value.
    Cards(u32),
    /// An amount that a forward charges to a card.
    CardCharge(CardAmount),
    /// Something unknown, which may be of any value.
    Unknown {
        to: &'a str,
    },
    Asset {
        symbol: &'a str,
        decimals: u8,
        amount: Amount,
        to: &'a str,
    },
    /// A fee, which has no payee.
    Fee {
        symbol: &'a str,
        decimals: u8,
        amount: Amount,
    },
    /// A fee in a coin that the bundle does not list. It exceeds a limit on the value of all fees.
    UnlistedFee,
}

pub(super) fn activities<'a>(bundle: &'a Bundle, request: &DecisionRequest<'a>) -> Vec<Activity<'a>> {
    let key = request.key.as_str();
    let one = |action, outflow| vec![Activity { action, outflow }];
    if let PolicyAction::Sign(facts) = request.action
        && let Some(batch) = from_batch(bundle, key, facts)
    {
        return batch;
    }
    match request.action {
        PolicyAction::Sign(Facts::Transaction(tx)) => from_calls(bundle, key, std::slice::from_ref(tx)),
        PolicyAction::Sign(Facts::Payment(payment)) => transfers(payment),
        PolicyAction::Sign(Facts::TypedData(typed)) => typed_data(bundle, key, typed),
        PolicyAction::Sign(Facts::Spend(spend)) => from_spend(bundle, key, spend),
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
        PolicyAction::ListTokens => Vec::new(),
        PolicyAction::UpdateCard(_) => one(UPDATE_CARD, Outflow::Cards(1)),
        PolicyAction::Forward(facts) => one(FORWARD, facts.amount.map_or(Outflow::Cards(1), Outflow::CardCharge)),
        PolicyAction::Export(facts) => one(EXPORT, Outflow::Cards(facts.rows)),
        // Limits bound the use of keys. Only rules govern creating, retiring, destroying or freezing a key, and a
        // freeze must not have to wait for a window to pass.
        PolicyAction::CreateKey(_)
        | PolicyAction::ImportKey(..)
        | PolicyAction::CreateHsmKey(_)
        | PolicyAction::ImportHsmKey(..)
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
    let to = &opaque.to;
    let unknown = Outflow::Unknown { to: &opaque.to };
    let fee = fee_activity(bundle, FEE, &opaque.chain, opaque.fee_max);
    let Some(Ok(call)) = bundle.contracts.decode_call(opaque) else {
        return vec![Activity { action: "sign_opaque", outflow: unknown }, fee];
    };
    let mut activities = vec![Activity { action: CALLS, outflow: unknown }, fee];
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

/// Returns the activities of content whose outermost contract the bundle lists for batches.
fn from_batch<'a>(bundle: &'a Bundle, key: &str, facts: &'a Facts) -> Option<Vec<Activity<'a>>> {
    Some(match bundle.contracts.batches.read(facts)? {
        BatchReading::Decoded { calls, .. } => from_calls(bundle, key, calls),
        BatchReading::Opaque(opaque) => {
            let unknown = Outflow::Unknown { to: &facts.batch()?.contracts.first()?.address };
            let fee = fee_activity(bundle, FEE, facts.chain(), opaque.fee_max);
            vec![Activity { action: "sign_opaque", outflow: unknown }, fee]
        }
    })
}

/// Returns the outflows of a Bitcoin, Solana or Tron transaction. A transaction that pays nobody counts as one request.
fn from_spend<'a>(bundle: &'a Bundle, key: &str, spend: &'a SpendFacts) -> Vec<Activity<'a>> {
    let transfers = Transfers::of_spend(bundle, key, spend);
    let no_payee = transfers.without_payee(spend).map(|_| "sign");
    let moves_nothing = no_payee.or(spend.delegation().map(|_| DELEGATE_RESOURCE));
    let paying_flow = [Flow::Payout, Flow::Funding].into_iter().find(|flow| transfers.has(*flow));
    let fee_actions = no_payee.or(paying_flow.and_then(Flow::action)).into_iter().chain([FEE]);
    let mut all = from_transfers(bundle, &transfers);
    all.extend(moves_nothing.map(|action| Activity { action, outflow: Outflow::Nothing }));
    all.extend(fee_actions.map(|action| fee_activity(bundle, action, transfers.chain, transfers.fee)));
    all
}

fn fee_activity<'a>(bundle: &'a Bundle, action: &'static str, chain: &str, fee: Amount) -> Activity<'a> {
    match bundle.assets.resolve(chain, &AssetRef::Native, fee) {
        Some(AssetAmount { asset, amount, .. }) => {
            Activity { action, outflow: Outflow::Fee { symbol: &asset.symbol, decimals: asset.decimals, amount } }
        }
        None if action == FEE => Activity { action, outflow: Outflow::UnlistedFee },
        None => asset_activity(action, None, "", ""),
    }
}

fn typed_data<'a>(bundle: &'a Bundle, key: &str, typed: &'a TypedDataFacts) -> Vec<Activity<'a>> {
    let action = "sign_typed_data";
    let contract = typed.contract.as_str();
    let is_token = || bundle.assets.find(&typed.chain, &AssetRef::Contract(contract.into())).is_some();
    match typed.authorization.as_deref() {
        Some(Authorization::Transfer { movement, .. }) => {
            from_transfers(bundle, &Transfers::of_authorization(bundle, key, &typed.chain, movement))
        }
        // Only a known ERC-20 token is certain to treat this message as a cancellation.
        Some(Authorization::Cancelled) if is_token() => vec![Activity { action, outflow: Outflow::Nothing }],
        _ if typed.allowances.is_empty() => {
            let fee = typed.batch.as_ref().map(|batch| fee_activity(bundle, FEE, &typed.chain, batch.fee_max));
            [Activity { action, outflow: Outflow::Unknown { to: contract } }].into_iter().chain(fee).collect()
        }
        _ => typed.allowances.iter().map(|allowance| from_allowance(bundle, &typed.chain, allowance)).collect(),
    }
}

fn from_transfers<'a>(bundle: &'a Bundle, transfers: &Transfers<'a>) -> Vec<Activity<'a>> {
    let each = transfers.decided().map(|(action, one)| {
        // A closed account may hold any amount of SOL.
        let amount = if one.method == CLOSE_ACCOUNT { Amount::MAX } else { one.amount };
        let resolved =
            bundle.assets.resolve(transfers.chain, one.asset, amount).filter(|_| !one.moves_unknown_amount());
        asset_activity(action, resolved, one.to, one.asset.contract().unwrap_or(one.to))
    });
    each.collect()
}

fn from_calls<'a>(bundle: &'a Bundle, key: &str, calls: &'a [TransactionFacts]) -> Vec<Activity<'a>> {
    let transfers = Transfers::of_calls(bundle, key, calls);
    let mut all = from_transfers(bundle, &transfers);
    all.extend(calls.iter().flat_map(|call| &call.allowances).map(|one| from_allowance(bundle, transfers.chain, one)));
    all.push(fee_activity(bundle, FEE, transfers.chain, transfers.fee));
    all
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
    let symbol = payment.currency.code();
    let decimals = payment.currency.decimals();
    let transfers = payment.blocks.iter().flat_map(|block| &block.transfers);
    let outflow = transfers.map(|t| Outflow::Asset { symbol, decimals, amount: t.amount, to: t.creditor.as_str() });
    outflow.map(|outflow| Activity { action: "sign_payment", outflow }).collect()
}
