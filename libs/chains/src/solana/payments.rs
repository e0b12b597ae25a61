//! Derives the payments, rent and fee of a Solana transaction whose instructions are all understood.
//!
//! Approvers sign the texts that this module writes, so their wording can change only with a new bundle edition.

use super::address::{TOKEN_2022, address, is_on_curve};
use super::call::{Call, TokenTransfer};
use super::fault::{BadSolana, Undecoded};
use super::fee::Fee;
use super::message::{Key, Message};
use super::owners::{OwnAddresses, TokenAccounts};
use crate::chain::Context;
use crate::wallet::memo;
use std::collections::BTreeSet;
use tally_domain::EditionRule;
use tally_domain::facts::{
    AssetRef, CLOSE_ACCOUNT, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, DurableNonce, Paths, Payee, Payout, SpendFacts,
    SpendTerms, TRANSFER,
};

/// The rent of a token account under edition 2. Later editions take the price from the bundle.
const TOKEN_ACCOUNT_LAMPORTS: u64 = 2_039_280;

/// The bytes that a token account pays rent for: 128 of overhead, as for every account, and 165 of data.
const TOKEN_ACCOUNT_BYTES: u64 = 128 + 165;

/// The most that a new Token-2022 account adds, since only the chain knows its mint's extensions. These are a type byte,
/// and a 4-byte header for each of five extensions: immutable owner, non-transferable, pausable, the withheld fee
/// (8 bytes) and the transfer hook (1 byte).
const EXTENSIONS_MAX_BYTES: u64 = 1 + 5 * 4 + 8 + 1;

pub(super) struct Payments<'a> {
    pub(super) context: Context<'a>,
    pub(super) message: &'a Message<'a>,
    pub(super) calls: &'a [Call<'a>],
    pub(super) own: &'a OwnAddresses<'a>,
    pub(super) token_accounts: &'a TokenAccounts,
}

/// The effects of the instructions so far.
#[derive(Default)]
struct Effects {
    payouts: Vec<Payout>,
    retained: Vec<Payout>,
    memos: Vec<String>,
    hints: Vec<String>,
    sponsored: Vec<String>,
    rent: u64,
    rent_bytes: u64,
    /// The token accounts whose rent is counted, and that are still open.
    opened: BTreeSet<Key>,
}

impl Payments<'_> {
    pub(super) fn facts(&self) -> Result<SpendFacts, Undecoded> {
        let mut effects = Effects::default();
        for (index, call) in self.calls.iter().enumerate() {
            match call.actor() {
                Some(by) if !self.own.is_signer(by) => self.add_third_party_call(&mut effects, by, call)?,
                _ => self.add_call(&mut effects, index, call)?,
            }
            // Creating the account again costs its rent again.
            if let Call::CloseTokenAccount { account, .. } = call {
                effects.opened.remove(account);
            }
        }
        let third_party = |key: &Key| (!self.own.is_signer(key)).then(|| address(key));
        let nonce = match self.calls.first() {
            Some(Call::AdvanceNonce { account, authority }) => {
                Some(DurableNonce { account: address(account), authority: third_party(authority) })
            }
            _ => None,
        };
        let Effects { payouts, retained, memos, hints, sponsored, rent, rent_bytes, .. } = effects;
        let Fee { lamports, rate } = Fee::of(self.message);
        let fee_payer = self.message.signers.first().and_then(third_party);
        let fee = rent.saturating_add(if fee_payer.is_some() { 0 } else { lamports });
        let terms = SpendTerms::Solana { fee_payer, rent, rent_bytes, sponsored, nonce };
        Ok(SpendFacts { network: self.context.network, payouts, retained, fee, fee_rate: rate, memos, hints, terms })
    }

    /// A payee or receiving path that is paid nothing shows that the transaction is not the one that the client means.
    pub(super) fn check_all_are_paid(&self, payees: &[Key]) -> Result<(), Undecoded> {
        let gets_sol = |key: &Key| self.calls.iter().any(|call| matches!(call, Call::Transfer { to, .. } if to == key));
        if let Some(payee) = payees.iter().find(|payee| !self.token_accounts.has_owner(payee) && !gets_sol(payee)) {
            return Err(Undecoded::Refused(BadSolana::PayeeMismatch { payee: address(payee) }.into()));
        }
        let credited = self.calls.iter().filter_map(|call| match *call {
            Call::Transfer { to, .. } => Some(self.sol_payee(&to).0),
            Call::TransferTokens(transfer) => Some(self.token_payee(&transfer.destination).0),
            Call::CreateTokenAccount { owner: to, .. } | Call::CloseTokenAccount { to, .. } => Some(to),
            _ => None,
        });
        let credited: BTreeSet<_> = credited.collect();
        self.own.check_receivers(|receiver| credited.contains(receiver))
    }

    fn has_more_instructions(&self) -> bool {
        self.context.edition.has(EditionRule::MoreSolanaInstructions)
    }

    /// Adds an instruction of another party. From edition 3, `privileges` has checked that it cannot act for us.
    fn add_third_party_call(&self, effects: &mut Effects, by: &Key, call: &Call<'_>) -> Result<(), Undecoded> {
        let party = address(by);
        match call {
            Call::CreateTokenAccount { account, .. }
                if !self.has_more_instructions() || !self.own.pays_fee(self.message) || self.is_paid_by_us(account) => {
            }
            _ if !self.has_more_instructions() => {
                let why = format!("it moves what {party} commands, which is none of the paths that sign (--signer)");
                return Err(Undecoded::opaque(why));
            }
            _ if effects.sponsored.contains(&party) => {}
            _ => {
                effects.hints.push(format!(
                    "{party} counts as another party, whose fee this key pays (method `sponsor`): if the address is \
                     this key's own, name its path (--signer)"
                ));
                effects.sponsored.push(party);
            }
        }
        Ok(())
    }

    fn add_call(&self, effects: &mut Effects, index: usize, call: &Call<'_>) -> Result<(), Undecoded> {
        match *call {
            Call::Transfer { by, to, lamports, .. } => {
                let (owner, payee) = self.sol_payee(&to);
                if owner != to {
                    effects.hints.push(format!("the SOL for {} arrives as wrapped SOL", address(&owner)));
                }
                self.record(effects, &by, &owner, Payout { payee, ..sol(TRANSFER, lamports, &owner) });
            }
            Call::CreateAccount { by, account, lamports } => self.add_account(effects, &by, &account, lamports)?,
            Call::InitializeNonce { authority, .. } if !self.own.retains(&authority) => {
                let why = format!("it gives a nonce account to the authority {}", address(&authority));
                return Err(Undecoded::opaque(why));
            }
            Call::AdvanceNonce { .. } if index > 0 => {
                return Err(Undecoded::opaque("it advances a nonce, but not in its first instruction"));
            }
            Call::TransferTokens(transfer) => self.add_token_transfer(effects, &transfer)?,
            Call::CreateTokenAccount { account, owner, .. } if !self.has_more_instructions() => {
                if self.is_paid_by_us(&account) || self.own.retains(&owner) {
                    effects.rent += TOKEN_ACCOUNT_LAMPORTS;
                } else {
                    effects.payouts.push(sol(CREATE_ACCOUNT, TOKEN_ACCOUNT_LAMPORTS, &owner));
                }
            }
            Call::CreateTokenAccount { by, account, owner, program, .. } => {
                let rent_bytes = TOKEN_ACCOUNT_BYTES + if program == TOKEN_2022 { EXTENSIONS_MAX_BYTES } else { 0 };
                match effects.opened.insert(account) {
                    false => {}
                    // The rent is a cost of our payment. Without one, it is a gift that the owner can withdraw.
                    true if owner == by || self.is_paid_by_us(&account) => effects.rent_bytes += rent_bytes,
                    true => {
                        let gift = Payout { rent_bytes, payee: kind_of(&owner), ..sol(CREATE_ACCOUNT, 0, &owner) };
                        self.record(effects, &by, &owner, gift);
                    }
                }
            }
            Call::CloseTokenAccount { to, .. } if self.own.path(&to).is_none() => {
                return Err(Undecoded::opaque(format!(
                    "closing a token account sends all of its SOL to {}, and the amount is unknown: send it to the \
                     account's owner, or name the path of the recipient (--to-path)",
                    address(&to)
                )));
            }
            Call::CloseTokenAccount { by, to, .. } => self.record(effects, &by, &to, sol(CLOSE_ACCOUNT, 0, &to)),
            Call::Memo(text) => effects.memos.push(memo(text)),
            Call::InitializeNonce { .. } | Call::AdvanceNonce { .. } | Call::SyncNative { .. } => {}
            Call::ComputeUnitLimit | Call::ComputeUnitPrice | Call::OtherComputeBudget => {}
        }
        Ok(())
    }

    /// Adds the funding of a new System account. This is always a payout, because the address does not decide who
    /// controls such an account: if it has room for a nonce, anybody can initialize it and become its authority.
    fn add_account(&self, effects: &mut Effects, by: &Key, account: &Key, lamports: u64) -> Result<(), Undecoded> {
        let initializes =
            |call: &Call<'_>| matches!(call, Call::InitializeNonce { account: one, .. } if one == account);
        let is_nonce = self.calls.iter().any(initializes);
        if let Some(path) = self.own.path(account).filter(|_| self.has_more_instructions() && !is_nonce) {
            return Err(Undecoded::opaque(format!(
                "it creates an account at this key's address {path}, which others could take over as a nonce account: \
                 fund the address with a transfer"
            )));
        }
        let method = if is_nonce { CREATE_NONCE_ACCOUNT } else { CREATE_ACCOUNT };
        let from = self.own.signing_path(by).filter(|_| self.has_more_instructions()).cloned();
        effects.payouts.push(Payout { paths: Paths { from, to: None }, ..sol(method, lamports, account) });
        Ok(())
    }

    fn add_token_transfer(&self, effects: &mut Effects, transfer: &TokenTransfer) -> Result<(), Undecoded> {
        let TokenTransfer { by, source, destination, amount, checked, withheld, .. } = *transfer;
        let mint = checked.map(|(mint, _)| mint).or_else(|| self.token_accounts.get(&source).map(|one| one.mint));
        let missing_mint =
            "a transfer of tokens that names no mint: use TransferChecked, or name the mint in the request (--mint)";
        let asset = AssetRef::Contract(address(&mint.ok_or_else(|| Undecoded::opaque(missing_mint))?));
        let (to, payee) = self.token_payee(&destination);
        let decimals = checked.map(|(_, decimals)| decimals);
        if withheld > 0 {
            let to = address(&to);
            effects.hints.push(format!("the mint keeps {withheld} of the {amount} units for {to} as its transfer fee"));
        }
        self.record(effects, &by, &to, Payout { asset, payee, decimals, ..sol(TRANSFER, amount, &to) });
        Ok(())
    }

    /// Who gets the tokens that go to a token account.
    fn token_payee(&self, account: &Key) -> (Key, Payee) {
        self.token_accounts.get(account).map_or((*account, Payee::TokenAccount), |one| (one.owner, kind_of(&one.owner)))
    }

    /// Who gets the SOL that goes to an address. SOL in a wrapped SOL account belongs to the account's owner.
    fn sol_payee(&self, to: &Key) -> (Key, Payee) {
        if !self.has_more_instructions() {
            return (*to, Payee::Wallet);
        }
        match self.token_accounts.get(to) {
            Some(account) if account.wraps_sol(self.context.edition) => (account.owner, kind_of(&account.owner)),
            _ if self.calls.contains(&Call::SyncNative { account: *to }) => (*to, Payee::TokenAccount),
            _ => (*to, kind_of(to)),
        }
    }

    /// Whether one of our signers pays the owner of a token account through it.
    fn is_paid_by_us(&self, account: &Key) -> bool {
        let mut ours = self.calls.iter().filter(|call| call.actor().is_some_and(|by| self.own.is_signer(by)));
        ours.any(|call| match call {
            Call::TransferTokens(transfer) => transfer.destination == *account,
            Call::Transfer { to, .. } => to == account && self.sol_payee(to).0 != *to,
            _ => false,
        })
    }

    /// Records a payout. A payment to one of our own signers is recorded in `retained` instead, as when deposits are
    /// swept to the fee payer.
    fn record(&self, effects: &mut Effects, by: &Key, to: &Key, payout: Payout) {
        let is_wallet = payout.payee == Payee::Wallet;
        let is_retained = is_wallet && self.own.retains(to);
        let paths = Paths {
            from: self.own.signing_path(by).filter(|_| self.has_more_instructions()).cloned(),
            to: self.own.path(to).filter(|_| is_retained || (is_wallet && self.has_more_instructions())).cloned(),
        };
        if is_retained { &mut effects.retained } else { &mut effects.payouts }.push(Payout { paths, ..payout });
    }
}

fn sol(method: &'static str, lamports: u64, to: &Key) -> Payout {
    Payout { method, ..Payout::transfer(AssetRef::Native, lamports.into(), address(to)) }
}

fn kind_of(payee: &Key) -> Payee {
    if is_on_curve(payee) { Payee::Wallet } else { Payee::ProgramAddress }
}
