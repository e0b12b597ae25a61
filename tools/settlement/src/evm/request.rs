//! What a signed request should cause on the chain, and whether a transaction has caused it.

use super::books::percent;
use super::receipt::{Execution, Transfer};
use super::tokens::{Grant, GrantKind};
use alloy_primitives::{Address, B256, U256};
use serde::{Deserialize, Serialize};
use tally_domain::facts::{
    Allowance, AllowanceCap, AssetRef, Authorization, Facts, Movement, PERMIT2, TransactionFacts, TypedDataFacts,
};
use tally_domain::{PayloadKind, Scheme};

/// A signed request for an EVM chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The CAIP-2 chain. It is empty for typed data that names none.
    pub chain: String,
    /// How the chain shows its outcome.
    pub kind: RequestKind,
    /// What it lets other transactions do with tokens.
    pub grants: Vec<Grant>,
}

/// How the chain shows the outcome of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestKind {
    Transaction {
        /// The sender's nonce.
        nonce: u64,
        /// The logs that its receipt must have.
        expected: Expected,
    },
    /// The request is a permit or a transfer authorization. The token's logs show the use of its only grant.
    Grant,
    /// The watched addresses and tokens do not show the outcome, for this reason.
    NotCovered(&'static str),
}

/// The token payments of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expected {
    transfers: Vec<Transfer>,
    /// Whether the transaction does nothing else, and calls the token directly.
    is_only_effect: bool,
}

/// The outcome of a transaction that is final.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It did what was signed.
    Paid,
    /// It paid nothing, for this reason.
    Failed(&'static str),
    /// It may have paid a part, or a different amount.
    Unclear(String),
}

impl Request {
    /// Decodes the payload that `signer` has signed. Returns `None` unless it is a transaction or typed data.
    pub fn read(kind: PayloadKind, chain: &str, payload: &[u8], signer: Address) -> Option<Self> {
        let decoded = tally_chains::decode(kind, Scheme::EcdsaSecp256k1, chain, payload).ok()?;
        let calls = match &decoded.facts {
            Facts::Transaction(call) => std::slice::from_ref(call),
            other => other.batch().and_then(|batch| batch.calls.as_deref().ok()).unwrap_or_default(),
        };
        // The signer's own transactions explain themselves, except for allowances that only Permit2 records.
        let payments = calls.iter().flat_map(|call| &call.movements).filter_map(|movement| payment(movement, None));
        let allowances = calls.iter().flat_map(|call| &call.allowances);
        let allowances = allowances.filter(|one| !one.owner.is_empty() || one.registry == PERMIT2);
        let mut grants: Vec<_> = payments.chain(allowances.filter_map(|one| allowance(one, signer))).collect();
        let kind = match (&decoded.facts, decoded.account_nonce) {
            (facts, Some(nonce)) => {
                grants.retain(|grant| grant.owner != signer || grant.kind == GrantKind::Permit2);
                let expected = Expected::of(calls, matches!(facts, Facts::Transaction(_)));
                RequestKind::Transaction { nonce, expected }
            }
            (Facts::TypedData(typed), None) => typed_data(typed, signer, &mut grants),
            _ => return None,
        };
        Some(Self { chain: decoded.facts.chain().into(), kind, grants })
    }
}

fn typed_data(typed: &TypedDataFacts, signer: Address, grants: &mut Vec<Grant>) -> RequestKind {
    grants.extend(typed.allowances.iter().filter_map(|one| allowance(one, signer)));
    if let Some(Authorization::Transfer { movement, before, nonce, .. }) = typed.authorization.as_deref() {
        grants.extend(payment(movement, Some(B256::from(*nonce))).map(|grant| Grant { deadline: *before, ..grant }));
    }
    if typed.batch.is_some() || typed.safe.is_some() {
        return RequestKind::NotCovered("a Safe or an ERC-4337 account executes it, and contracts are not watched");
    }
    match grants.as_slice() {
        [Grant { kind: GrantKind::Permit2, .. }, ..] => {
            RequestKind::NotCovered("the token's logs do not show when a Permit2 message is used")
        }
        [grant] if grant.owner != signer => RequestKind::NotCovered("it is about the tokens of another account"),
        [_] => RequestKind::Grant,
        _ => RequestKind::NotCovered("this typed data is not known to move ERC-20 tokens"),
    }
}

fn token(asset: &AssetRef) -> Option<Address> {
    if let AssetRef::Contract(contract) = asset { contract.parse().ok() } else { None }
}

fn transfer(movement: &Movement) -> Option<Transfer> {
    let amount = U256::from_be_bytes(movement.amount.0);
    Some(Transfer { token: token(&movement.asset)?, to: movement.to.parse().ok()?, amount })
}

/// The grant for a movement that names its payer.
fn payment(movement: &Movement, nonce: Option<B256>) -> Option<Grant> {
    let Transfer { token, to, amount } = transfer(movement)?;
    let kind = nonce.map_or(GrantKind::Payment, |nonce| GrantKind::Authorization { nonce });
    Some(Grant { kind, token, owner: movement.from.parse().ok()?, party: to, amount, deadline: None })
}

fn allowance(allowance: &Allowance, signer: Address) -> Option<Grant> {
    let (kind, deadline) = match allowance.registry == PERMIT2 {
        true => (GrantKind::Permit2, allowance.expires_at),
        false => (GrantKind::Permit, allowance.submit_by),
    };
    let amount = match allowance.cap {
        AllowanceCap::UpTo(amount) => U256::from_be_bytes(amount.0),
        AllowanceCap::Unlimited => U256::MAX,
    };
    let owner = if allowance.owner.is_empty() { signer } else { allowance.owner.parse().ok()? };
    Some(Grant {
        kind,
        token: token(&allowance.asset)?,
        owner,
        party: allowance.spender.parse().ok()?,
        amount,
        deadline,
    })
}

impl Expected {
    fn of(calls: &[TransactionFacts], is_direct: bool) -> Self {
        let movements = || calls.iter().flat_map(|call| &call.movements);
        let transfers: Vec<_> = movements().filter_map(transfer).filter(|one| !one.amount.is_zero()).collect();
        let has_allowances = calls.iter().any(|call| !call.allowances.is_empty());
        Self { is_only_effect: is_direct && !has_allowances && transfers.len() == movements().count(), transfers }
    }

    /// Each payee that has received too little of a token, as that token and the missing percentage.
    pub fn shortfalls(&self, execution: &Execution) -> Vec<(Address, f64)> {
        let logged = if let Execution::Succeeded(logged) = execution { logged.as_slice() } else { &[] };
        let shortfall = |payment: &Transfer| {
            let total = |all: &[Transfer]| {
                let to_payee = all.iter().filter(|one| one.token == payment.token && one.to == payment.to);
                to_payee.map(|one| one.amount).fold(U256::ZERO, U256::saturating_add)
            };
            let signed = total(&self.transfers);
            let missing = signed.saturating_sub(total(logged));
            (!missing.is_zero()).then(|| (payment.token, percent(missing, signed)))
        };
        self.transfers.iter().filter_map(shortfall).collect()
    }

    /// Compares the payments of listed tokens with what the transaction did.
    pub fn outcome(&self, execution: &Execution, is_listed: impl Fn(&Address) -> bool) -> Outcome {
        let mut unmatched = match execution {
            Execution::Reverted => return Outcome::Failed("the transaction reverted"),
            Execution::SafeCallFailed => return Outcome::Failed("the Safe reported that its call failed"),
            Execution::Silent => Vec::new(),
            Execution::Succeeded(logged) => logged.clone(),
        };
        let mut is_missing = |expected: &&Transfer| {
            let position = unmatched.iter().position(|one| one == *expected);
            position.map(|position| unmatched.swap_remove(position)).is_none()
        };
        match self.transfers.iter().filter(|one| is_listed(&one.token)).find(&mut is_missing) {
            None => Outcome::Paid,
            // A failed payment may be sent again, so it must be certain that nothing has moved.
            Some(_) if self.is_only_effect && *execution == Execution::Silent => {
                Outcome::Failed("the transaction succeeded, but the token transferred nothing")
            }
            Some(Transfer { token, to, amount }) => Outcome::Unclear(format!(
                "the transaction succeeded, but token {token} logged no transfer of exactly {amount} units to {to}; \
                 examine the receipt before you pay again"
            )),
        }
    }
}
