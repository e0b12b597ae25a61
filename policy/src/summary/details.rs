//! The facts that the complete layout adds after the description of a request to sign.

use super::{Layout, amount_text, has_instruction_lines, wording::wording};
use crate::bundle::{BatchReading, Bundle};
use crate::outlay::Outlay;
use crate::transfers::Transfers;
use alloy_primitives::hex;
use tally_domain::facts::{Allowance, Amount, AssetRef, Authorization, EvmCall, Facts, OpaqueFacts, TransactionFacts};
use tally_domain::signatures::RawDigest;
use tally_domain::{ChainFamily, DerivationPath, Digest, ExactNetwork, KeyName};

const MAY_MOVE_MORE: &str = "MAY MOVE OTHER ASSETS";

/// The parts that follow from the facts.
pub(super) fn of_facts(bundle: &Bundle, key: &KeyName, facts: &Facts) -> Vec<String> {
    let mut parts = if is_opaque(bundle, facts) { opaque(bundle, key, facts) } else { Vec::new() };
    match facts {
        Facts::Transaction(tx) => parts.push(format!("nonce {}", tx.nonce)),
        Facts::Opaque(OpaqueFacts { evm: Some(call), .. }) => parts.push(format!("nonce {}", call.nonce)),
        Facts::Spend(spend) => {
            let transfers = Transfers::of_spend(bundle, key.as_str(), spend);
            let mut paths: Vec<_> = transfers.list.iter().map(|one| one.from_path.as_str()).collect();
            paths.retain(|path| !path.is_empty());
            paths.dedup();
            parts.extend((!paths.is_empty()).then(|| format!("paid from {}", paths.join(", "))));
        }
        _ => {}
    }
    parts
}

/// The parts that only the intent has: its derivation path, and its content where the facts do not describe that.
pub(super) fn of_intent(bundle: &Bundle, facts: &Facts, path: &DerivationPath, content: &[u8]) -> Vec<String> {
    let digest = |bytes: &[u8], path: &DerivationPath| format!("digest {} at path {path}", hex::encode(bytes));
    // Most keys that sign for no chain have no children, so the root goes without saying there.
    let has_path = !path.is_root() || !facts.chain().is_empty();
    let signing_path = has_path.then(|| format!("signing path {path}"));
    match facts {
        Facts::Raw(_) => vec![digest(content, path)],
        Facts::RawList(_) => {
            // The facts come from this list, so it decodes, and its paths are within the intent's.
            let list = RawDigest::decode_list(content).unwrap_or_default();
            list.iter().map(|raw| digest(&raw.to_bytes(), raw.path.within(path).unwrap_or(&raw.path))).collect()
        }
        // The hash of the call data identifies it.
        Facts::Opaque(OpaqueFacts { evm: Some(_), .. }) => Vec::from_iter(signing_path),
        _ => {
            let hash = is_opaque(bundle, facts).then(|| format!("SHA-256 {}", Digest::of(content)));
            hash.into_iter().chain(signing_path).collect()
        }
    }
}

/// The parts for an opaque call that a Safe makes. It has no fee and no nonce of its own.
pub(super) fn of_inner_call(bundle: &Bundle, call: &OpaqueFacts) -> Vec<String> {
    let value = call.value.map(|value| sent(bundle, &call.chain, value));
    value.into_iter().chain([MAY_MOVE_MORE.into()]).chain(call.evm.as_deref().map(call_data)).collect()
}

fn opaque(bundle: &Bundle, key: &KeyName, facts: &Facts) -> Vec<String> {
    let chain = facts.chain();
    let Outlay { value, fee } = Outlay::of(bundle, key.as_str(), facts);
    let mut parts = Vec::from_iter(value.map(|value| sent(bundle, chain, value)));
    parts.push(MAY_MOVE_MORE.into());
    let fee = fee.filter(|_| !is_fee_described(bundle, facts));
    parts.extend(fee.map(|fee| format!("fee at most {}", amount_text(bundle, chain, &AssetRef::Native, fee))));
    if let Facts::Opaque(opaque) = facts {
        parts.extend(opaque.evm.as_deref().map(call_data));
        parts.extend(opaque.memo.iter().map(|memo| format!("memo: {}", Layout::Complete.client_words(memo))));
    }
    parts
}

fn sent(bundle: &Bundle, chain: &str, value: Amount) -> String {
    let amount = amount_text(bundle, chain, &AssetRef::Native, value);
    match ExactNetwork::of_chain(chain).map(|network| network.family()) {
        Some(ChainFamily::Bitcoin) => format!("{amount} in all outputs, including any change"),
        _ => format!("{amount} {}", wording(bundle).attached_value),
    }
}

fn call_data(call: &EvmCall) -> String {
    format!("call data of {} bytes with Keccak-256 {}", call.data_bytes, hex::encode_prefixed(call.data_hash))
}

/// Whether the description of the content already states its fee.
fn is_fee_described(bundle: &Bundle, facts: &Facts) -> bool {
    match (bundle.contracts.batches.read(facts), facts) {
        (Some(BatchReading::Decoded { .. }), _) => true,
        (_, Facts::Opaque(opaque)) => has_instruction_lines(bundle, opaque),
        (_, Facts::TypedData(_)) => false,
        _ => true,
    }
}

/// Whether the content is not decoded, or involves an asset that `assets.toml` does not list.
fn is_opaque(bundle: &Bundle, facts: &Facts) -> bool {
    let chain = facts.chain();
    let is_unlisted = |asset: &AssetRef, amount: Amount| bundle.assets.resolve(chain, asset, amount).is_none();
    let is_coin_unlisted = is_unlisted(&AssetRef::Native, Amount::default());
    let grants_unlisted = |all: &[Allowance]| all.iter().any(|one| bundle.allowance_amount(chain, one).is_none());
    let has_unlisted = |tx: &TransactionFacts| {
        let moves_unlisted = tx.movements.iter().any(|one| is_unlisted(&one.asset, one.amount));
        is_coin_unlisted || moves_unlisted || grants_unlisted(&tx.allowances)
    };
    match (bundle.contracts.batches.read(facts), facts) {
        (Some(BatchReading::Opaque(_)), _) => true,
        (Some(BatchReading::Decoded { calls, .. }), _) => calls.iter().any(has_unlisted),
        (None, Facts::Opaque(opaque)) => !matches!(bundle.contracts.decode_call(opaque), Some(Ok(_))),
        (None, Facts::Transaction(tx)) => has_unlisted(tx),
        (None, Facts::Spend(spend)) => {
            is_coin_unlisted || spend.payouts.iter().any(|one| is_unlisted(&one.asset, one.amount.into()))
        }
        (None, Facts::TypedData(typed)) => match typed.authorization.as_deref() {
            Some(Authorization::Transfer { movement, .. }) => is_unlisted(&movement.asset, movement.amount),
            Some(Authorization::Cancelled) | None => grants_unlisted(&typed.allowances),
        },
        (None, _) => false,
    }
}
