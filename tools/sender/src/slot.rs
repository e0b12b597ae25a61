//! A *slot* is one nonce of one address, with every transaction that the sender has requested for it. These are its
//! *versions*. The chain executes at most one of them.

use crate::fees::Fees;
use crate::payment::{Call, Ending, Notice, Payment, State, Transfer};
use crate::refusal::Refusal;
use crate::text::Text;
use alloy_primitives::{Address, B128, B256, Bytes, U256, keccak256};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Instant;
use tally_chains::{EvmFees, EvmFields, evm_unsigned};
use tally_domain::RequestId;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) path: String,
    pub(crate) from: Text<Address>,
    pub(crate) nonce: u64,
}

/// A transaction, without its place.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub(crate) transfer: Transfer,
    pub(crate) gas: u64,
    pub(crate) fees: Fees,
    /// The wei that the balance must hold for a rollup's data fee. They are not part of the transaction.
    #[serde(default)]
    pub(crate) data_fee: u128,
}

impl Draft {
    pub(crate) fn unsigned(&self, chain_id: u64, nonce: u64) -> Vec<u8> {
        let Call { to, value, input } = self.transfer.call();
        let Fees { max, tip } = self.fees;
        let fees = tip.map_or(EvmFees::Legacy { gas_price: max }, |tip| EvmFees::FeeMarket {
            max_priority_fee_per_gas: tip,
            max_fee_per_gas: max,
            access_list: Vec::new(),
        });
        let to = Some(to.into_array());
        let value = value.into();
        evm_unsigned(&EvmFields { chain_id, nonce, fees, gas_limit: self.gas, to, value, input })
    }

    pub(crate) fn max_fee(&self) -> u128 {
        self.fees.max.saturating_mul(self.gas.into())
    }

    /// Its token, if it has one, and the native coin.
    pub(crate) fn assets(&self) -> impl Iterator<Item = Option<Text<Address>>> {
        self.transfer.token.map(Some).into_iter().chain([None])
    }

    /// The most that it takes from the balance of a token, or of the native coin.
    pub(crate) fn cost(&self, token: Option<Text<Address>>) -> U256 {
        let amount = if self.transfer.token == token { self.transfer.units } else { 0 };
        U256::from(amount) + U256::from(if token.is_none() { self.max_fee().saturating_add(self.data_fee) } else { 0 })
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Version {
    /// The payment's row. A filler has none.
    pub(crate) payment: Option<i64>,
    pub(crate) draft: Draft,
    pub(crate) request: Text<B128>,
    /// The envelope, which is sent unchanged until its outcome is known.
    pub(crate) intent: Text<Bytes>,
    pub(crate) signature: Signature,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Signature {
    Requested,
    AwaitingApproval,
    Signed {
        raw: Text<Bytes>,
        at_ms: u64,
        is_sent: bool,
    },
    /// The sender no longer asks for it. It may exist all the same.
    Abandoned,
}

impl Version {
    pub(crate) fn request_id(&self) -> RequestId {
        RequestId(self.request.0.0)
    }

    pub(crate) fn raw(&self) -> Option<&Bytes> {
        if let Signature::Signed { raw, .. } = &self.signature { Some(&raw.0) } else { None }
    }

    pub(crate) fn hash(&self) -> Option<B256> {
        self.raw().map(keccak256)
    }

    /// Whether an endpoint has ever taken it.
    pub(crate) fn is_sent(&self) -> bool {
        matches!(self.signature, Signature::Signed { is_sent: true, .. })
    }

    fn is_open(&self) -> bool {
        matches!(self.signature, Signature::Requested | Signature::AwaitingApproval)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inclusion {
    pub(crate) hash: Text<B256>,
    pub(crate) block: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) place: Place,
    /// A final block in which the nonce was not used yet. The search for its transaction starts after it.
    pub(crate) unused_at: u64,
    /// The payment that the sender tries to land here. Without one, it tries a filler.
    pub(crate) owner: Option<i64>,
    /// Only the last one can be open. Each signed one outbids those before it.
    pub(crate) versions: Vec<Version>,
    pub(crate) mined: Option<Inclusion>,
    /// Whether the sender funds the address once a version is signed.
    #[serde(default)]
    pub(crate) gets_funding: bool,
    #[serde(skip)]
    pub(crate) pace: Pace,
}

/// What the driver remembers about a slot between passes. Losing it only repeats a step early.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pace {
    pub(crate) replace_at: Option<Instant>,
    pub(crate) sign_at: Option<Instant>,
    pub(crate) last_broadcast: Option<Instant>,
    pub(crate) last_turn: Option<Instant>,
    /// Why there is no newer signed version.
    pub(crate) notice: Option<Notice>,
    /// Why the last broadcast has brought the newest version into no pool.
    pub(crate) refusal: Option<Refusal>,
    /// The earlier nonce that holds this one up.
    pub(crate) waits_for: Option<u64>,
    /// Whether a slot that gets funding has been seen with all that it needs.
    pub(crate) has_funds: bool,
    /// Whether its payments are stored as mined. `path` may have thousands of those, too many to read in each pass.
    pub(crate) is_described: bool,
}

impl Pace {
    pub(crate) fn is_held_up(&self) -> bool {
        self.notice.is_some() || self.refusal.is_some()
    }
}

/// How a nonce was used in a final block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Usage {
    Transaction(Executed),
    /// The account's count has passed the nonce without a transaction, as it does with an EIP-7702 authorization.
    Untraced,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Executed {
    pub(crate) inclusion: Inclusion,
    /// It is given if the hash is not that of a signed version.
    pub(crate) call: Option<Call>,
    pub(crate) has_succeeded: bool,
    /// The token transfers from the sending address that it has logged.
    pub(crate) transfers: Vec<Transfer>,
    /// The contracts that have logged anything in it.
    pub(crate) emitters: BTreeSet<Address>,
}

/// The request whose signature a transaction has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    /// The payment's row. A filler has none.
    pub(crate) payment: Option<i64>,
    pub(crate) request: RequestId,
}

impl Slot {
    pub(crate) fn new(place: Place, unused_at: u64) -> Self {
        Self {
            place,
            unused_at,
            owner: None,
            versions: Vec::new(),
            mined: None,
            gets_funding: false,
            pace: Pace::default(),
        }
    }

    pub(crate) fn key(&self) -> (Address, u64) {
        (self.place.from.0, self.place.nonce)
    }

    /// The version whose signature is being requested.
    pub(crate) fn open_version(&self) -> Option<&Version> {
        self.versions.last().filter(|version| version.is_open())
    }

    /// How many of the owner's versions directly before the last one were abandoned.
    pub(crate) fn abandoned_in_a_row(&self) -> usize {
        let earlier = self.versions.iter().rev().skip(1);
        earlier.take_while(|version| version.payment == self.owner && version.signature == Signature::Abandoned).count()
    }

    /// Records the outcome of the open version, if there is one.
    pub(crate) fn set_signature(&mut self, signature: Signature) {
        if let Some(version) = self.versions.last_mut().filter(|version| version.is_open()) {
            version.signature = signature;
        }
    }

    /// The signed versions, newest first.
    pub(crate) fn signed(&self) -> impl Iterator<Item = &Version> {
        self.versions.iter().rev().filter(|version| version.raw().is_some())
    }

    /// The signed versions that the sender tries to land, newest first: the owner's, or without one the fillers.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = &Version> {
        self.signed().filter(|version| version.payment == self.owner)
    }

    /// The signed version that must not be broadcast yet, because it could revert for lack of funds.
    pub(crate) fn unfunded(&self) -> Option<&Version> {
        let has_funds = self.pace.has_funds || self.mined.is_some() || self.signed().any(Version::is_sent);
        self.wanted().next().filter(|_| self.gets_funding && !has_funds)
    }

    /// Whether another payment may take the nonce.
    pub(crate) fn is_vacant(&self) -> bool {
        self.owner.is_none() && self.versions.iter().all(|version| version.signature == Signature::Abandoned)
    }

    /// The payments that hold the nonce.
    pub(crate) fn payments(&self) -> BTreeSet<i64> {
        self.versions.iter().filter_map(|version| version.payment).collect()
    }

    /// The most that the slot takes from the balance of a token, or of the native coin.
    pub(crate) fn cost(&self, token: Option<Text<Address>>) -> U256 {
        let wanted = self.versions.iter().filter(|version| version.signature != Signature::Abandoned);
        wanted.map(|version| version.draft.cost(token)).max().unwrap_or_default()
    }

    /// Updates what callers see of a payment that holds the nonce.
    pub(crate) fn describe(&self, payment: &mut Payment) {
        let is_own = |version: &&Version| version.payment == Some(payment.row);
        let mined = self.mined.and_then(|at| self.signed().filter(is_own).find(|v| v.hash() == Some(at.hash.0)));
        let shown = mined.or_else(|| self.signed().find(is_own)).or_else(|| self.versions.iter().rfind(is_own));
        let progress = &mut payment.progress;
        progress.state = match shown.map(|version| &version.signature) {
            _ if mined.is_some() => State::Mined,
            _ if self.owner != Some(payment.row) => State::Stopping,
            Some(Signature::Signed { .. }) if self.unfunded().is_none() => State::Sent,
            Some(Signature::AwaitingApproval) => State::AwaitingApproval,
            _ => State::Signing,
        };
        let earlier = self.pace.waits_for.map(|nonce| {
            let detail =
                format!("Nonce {nonce} of the address must be mined first. `tally send list` shows the nonces.");
            Notice::new("EARLIER_NONCE", detail)
        });
        let refusal = self.pace.refusal.as_ref().map(|refusal| refusal.notice.clone());
        let obstacle = refusal.or_else(|| self.pace.notice.clone()).or(earlier);
        let cause = progress.ending.as_ref().and_then(|ending| ending.notice.clone());
        // A denial may advise a changed request, which is safe only once the nonce is used for good.
        let cause = cause.map(|cause| {
            let warning = "The payment can still be made, so do not pay under a new ID before its state is final.";
            Notice::new(&cause.reason, format!("{} {warning}", cause.detail))
        });
        let is_making_way =
            progress.has_lacked_budget && progress.ending.is_none() && progress.state == State::Stopping;
        let cause = cause.or_else(|| is_making_way.then(Notice::awaits_budget));
        progress.notice = obstacle.filter(|_| self.mined.is_none()).or(cause).filter(|_| mined.is_none());
        progress.place = Some(self.place.clone());
        progress.request_id = shown.map(|version| version.request_id().to_string());
        progress.transaction = shown.and_then(Version::hash).map(Text);
        progress.block = mined.and(self.mined).map(|at| at.block);
    }

    /// The origin of a transaction, if it is one of the signed versions.
    pub(crate) fn origin(&self, hash: B256) -> Option<Origin> {
        let version = self.signed().find(|version| version.hash() == Some(hash))?;
        Some(Origin { payment: version.payment, request: version.request_id() })
    }

    /// Ends a payment, or lets go of it, once its nonce is used for good. Only the transaction's origin can make it
    /// paid, because another payment may have the same payee and amount.
    pub(crate) fn settle(&self, payment: &mut Payment, usage: &Usage, origin: Option<Origin>) {
        let progress = &mut payment.progress;
        let Usage::Transaction(executed) = usage else {
            let detail = "The nonce was used, and no block shows a transaction with it. Run `tally reconcile`, and \
                 check whether the address has been delegated (EIP-7702).";
            return progress.end(Notice::new("NONCE_UNTRACED", detail).ending(State::Unknown));
        };
        let Inclusion { hash, block } = executed.inclusion;
        if let Some(origin) = origin.filter(|origin| origin.payment == Some(payment.row)) {
            progress.request_id = Some(origin.request.to_string());
            progress.transaction = Some(hash);
            progress.block = Some(block);
            return progress.end(executed.ending(&payment.transfer));
        }
        if origin.is_none() && executed.has_succeeded && executed.resembles(&payment.transfer) {
            let detail = format!(
                "Transaction {} has this payment's nonce, payee and amount, but the cluster does not show it as signed \
                 for this payment. A second outbox may be sending from this address. Pay under a new ID only if you \
                 find that the transaction belongs to another payment.",
                hash.0
            );
            progress.transaction = None;
            progress.block = None;
            return progress.end(Notice::new("NONCE_SHARED", detail).ending(State::Unknown));
        }
        if self.owner == Some(payment.row) {
            let detail = format!(
                "Transaction {}, which this outbox did not make, has used the nonce. Find out who else sends from this \
                 address, such as a second outbox. Pay under a new ID once this payment is `failed`.",
                hash.0
            );
            progress.ending = Some(Notice::new("NONCE_TAKEN", detail).ending(State::Failed));
        }
        progress.leave_nonce();
    }
}

impl Executed {
    /// Whether a transaction with an unknown hash has attempted or logged this transfer.
    pub(crate) fn resembles(&self, transfer: &Transfer) -> bool {
        self.call == Some(transfer.call()) || self.transfers.contains(transfer)
    }

    /// Whether the transaction has made the transfer that it was meant to make.
    pub(crate) fn ending(&self, transfer: &Transfer) -> Ending {
        if !self.has_succeeded {
            let detail = "The transaction has reverted, and paid nothing. Find the cause, and then pay under a new ID.";
            Notice::new("REVERTED", detail).ending(State::Failed)
        } else if transfer.token.is_none() || self.transfers.contains(transfer) {
            Ending::PAID
        } else if self.transfers.iter().any(|logged| logged.units > 0) {
            let detail = "The token has logged another transfer than the requested one, perhaps after a fee. Look up \
                 the transaction to see what the payee has received.";
            Notice::new("AMOUNT_DIFFERS", detail).ending(State::Unknown)
        } else if transfer.token.is_some_and(|token| self.emitters.contains(&token.0)) {
            // A failed payment is sent again, so it must be certain that nothing has moved.
            let detail = "The token has logged events, but not the standard one for this transfer. Look up the \
                 transaction to see what the payee has received.";
            Notice::new("TRANSFER_UNCLEAR", detail).ending(State::Unknown)
        } else {
            let detail = "The token has logged nothing, although the transaction did not revert. Check the token \
                 and the balances, and pay under a new ID only if nothing has moved.";
            Notice::new("NO_TRANSFER", detail).ending(State::Failed)
        }
    }
}
