//! Derives the policy facts of a transaction.

use super::address::{Account, format_address};
use super::contract::{self, Effect, Loan};
use super::opaque::{self, Opaque};
use super::wire::Parsed;
use super::{BadTron, fee};
use crate::address::address_from_key;
use crate::chain::Context;
use crate::wallet::memo;
use crate::{ChainError, Decoded, Job, Jobs, ToSign};
use tally_domain::facts::{AssetRef, Delegation, Expiry, Facts, OpaqueFacts, Paths, Payout, SpendFacts, SpendTerms};
use tally_domain::{DerivationPath, Digest, EditionRule, UnixMillis};

pub(super) fn decode(context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
    let tx = Parsed::new(content)?;
    let path = context.wallet.account.clone();
    let signer = account_at(context, &path)?;
    if let Some(owner) = tx.owner()?.filter(|owner| *owner != signer) {
        let owner = format_address(&owner);
        let address = format_address(&signer);
        return Err(BadTron::NotOwner { owner, path, address }.into());
    }
    let facts = facts(context, &tx, fee::upper_bound(&tx, content.len()))?;
    let jobs = Jobs::new(vec![Job { path, to_sign: ToSign::Digest(Digest::of(content)) }])?;
    Ok(Decoded { facts, jobs, account_nonce: None })
}

fn facts(context: Context<'_>, tx: &Parsed, fee: u64) -> Result<Facts, ChainError> {
    let opaque = |opaque| Ok(Facts::Opaque(opaque_facts(context, tx, fee, opaque)));
    let mut payouts = Vec::new();
    let mut delegation = None;
    let mut hints = Vec::new();
    match contract::effect(context.edition, tx)? {
        effect if tx.permission_id != 0 => return opaque(opaque::under_permission(tx, effect)),
        Effect::Opaque(other) => return opaque(other),
        Effect::Loan(loan) if context.receiving_paths.is_empty() => return opaque(opaque::foreign_loan(tx, &loan)),
        Effect::Loan(Loan { method, resource, amount, to, lock_blocks }) => {
            let paths = paths(context, &to)?;
            let to = format_address(&to);
            delegation = Some(Delegation { method, resource, amount, to, paths, lock_blocks });
        }
        Effect::Payment { token, to, amount } => {
            if token.is_some() && tx.fee_limit == 0 {
                hints.push("the call has no `fee_limit`, so it will run out of energy".to_owned());
            }
            let asset = token.map_or(AssetRef::Native, |token| AssetRef::Contract(format_address(&token)));
            let payout = Payout::transfer(asset, amount, format_address(&to));
            payouts.push(Payout { paths: paths(context, &to)?, ..payout });
        }
    }
    let expires_at = UnixMillis(tx.expiration);
    let fee_limit = fee::energy_limit(tx);
    Ok(Facts::Spend(SpendFacts {
        network: context.network,
        payouts,
        retained: Vec::new(),
        fee,
        fee_rate: 0,
        memos: memo_text(tx).into_iter().collect(),
        hints,
        terms: SpendTerms::Tron { expires_at, fee_limit, delegation },
    }))
}

fn opaque_facts(context: Context<'_>, tx: &Parsed, fee: u64, opaque: Opaque) -> OpaqueFacts {
    let Opaque { names, to, description } = opaque;
    let memo = memo_text(tx);
    let described_memo = memo.as_ref().filter(|_| context.edition.lacks(EditionRule::CompleteApprovalText));
    let suffix = described_memo.map(|memo| format!(", with the memo: {memo}")).unwrap_or_default();
    let to = to.as_ref().map(format_address).unwrap_or_default();
    OpaqueFacts {
        instructions: names,
        fee_max: u128::from(fee).into(),
        expiry: Expiry::At(UnixMillis(tx.expiration)),
        memo,
        ..OpaqueFacts::new(context.network.chain(), to, description + &suffix)
    }
}

fn memo_text(tx: &Parsed) -> Option<String> {
    (!tx.raw.data.is_empty()).then(|| memo(&tx.raw.data))
}

/// The paths at both ends. A transaction has one receiver, so every receiving path must lead to it.
fn paths(context: Context<'_>, receiver: &Account) -> Result<Paths, ChainError> {
    for path in context.receiving_paths {
        let account = account_at(context, path)?;
        if account != *receiver {
            return Err(ChainError::UnpaidReceiver { path: path.clone(), address: format_address(&account) });
        }
    }
    Ok(Paths { from: Some(context.wallet.account.clone()), to: context.receiving_paths.first().cloned() })
}

fn account_at(context: Context<'_>, path: &DerivationPath) -> Result<Account, ChainError> {
    Ok(address_from_key(&context.wallet.receiver_key(path)?)?.into_array())
}
