//! Derives the policy facts and the required signatures from a Solana transaction. One unsupported instruction makes
//! the whole transaction opaque, because a program can act with the full authority of any signer passed to it.
//!
//! A *signer* here is a Solana account that signs the transaction, not a node. "Our" signers are the request's key or
//! its children, at the derivation paths that the request names.

use super::address::{COMPUTE_BUDGET, SYSTEM, address, child, is_on_curve, parse_address, token_account};
use super::call::{self, Call};
use super::fault::BadSolana;
use super::message::{Key, Message};
use super::transaction::Transaction;
use crate::wallet::memo;
use crate::{ChainError, Decoded, Job, Jobs, ToSign, Wallet};
use std::collections::BTreeMap;
use tally_domain::facts::{
    AssetRef, CREATE_ACCOUNT, CREATE_NONCE_ACCOUNT, DurableNonce, Facts, OpaqueFacts, Paths, Payee, Payout, SpendFacts,
    SpendTerms, TRANSFER,
};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, ExactNetwork};

/// The fee for each signature.
const SIGNATURE_LAMPORTS: u128 = 5_000;

/// The rent-exempt balance of a 165-byte token account. Its creator pays it, and its owner can reclaim it.
const TOKEN_ACCOUNT_LAMPORTS: u64 = 2_039_280;

/// Default compute units per instruction when the transaction sets no limit, for built-in programs (SIMD-0170) and for
/// others. The last constant is the maximum per transaction.
const BUILT_IN_UNITS: u32 = 3_000;
const INSTRUCTION_UNITS: u32 = 200_000;
const UNITS_MAX: u32 = 1_400_000;

pub(crate) fn decode(wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
    let content = SolanaTransaction::from_bytes(content).map_err(BadSolana::Content)?;
    let message = Transaction::read(&content.transaction)?.message;
    let our_signers = signers(wallet, &content.signers, &message)?;
    let parse = |all: &[String]| all.iter().map(|text| parse_address(text)).collect::<Result<Vec<_>, _>>();
    let (payees, mints) = (parse(&content.payees)?, parse(&content.mints)?);
    let facts = match calls(&message).and_then(|calls| {
        FactsBuilder {
            wallet,
            message: &message,
            our_signers: &our_signers,
            calls: &calls,
            payees: &payees,
            mints: &mints,
        }
        .facts(network)
    }) {
        Ok(facts) => Facts::Spend(facts),
        Err(Undecoded::Refused(bad)) => return Err(bad.into()),
        Err(Undecoded::Opaque { program, why }) => {
            let to = program.map(|program| address(&program)).unwrap_or_default();
            Facts::Opaque(OpaqueFacts::new(network.chain(), to, why))
        }
    };
    let paths = message.signers.iter().filter_map(|signer| our_signers.get(signer).cloned());
    let jobs = paths.map(|path| Job { path, to_sign: ToSign::Message(message.bytes.to_vec()) });
    Ok(Decoded { facts, jobs: Jobs::new(jobs.collect())?, account_nonce: None })
}

/// Maps the address of each of our signers to its derivation path.
fn signers(
    wallet: &Wallet,
    signing_paths: &[DerivationPath],
    message: &Message<'_>,
) -> Result<BTreeMap<Key, DerivationPath>, ChainError> {
    let account = &wallet.account;
    let signer = |path: &DerivationPath| {
        let outside = || ChainError::OutsideAccount { path: path.clone(), account: account.clone() };
        let path = path.within(account).ok_or_else(outside)?.clone();
        let key = child(wallet, &path).ok_or(ChainError::HsmPath)?;
        if message.signers.contains(&key) {
            Ok((key, path))
        } else {
            Err(BadSolana::NotASigner { path, address: address(&key) }.into())
        }
    };
    if signing_paths.is_empty() { std::slice::from_ref(account) } else { signing_paths }.iter().map(signer).collect()
}

/// Why a transaction has no facts.
enum Undecoded {
    /// `program` is set only if the transaction calls just one program, apart from Compute Budget. A rule that names it
    /// thus permits no other.
    Opaque {
        program: Option<Key>,
        why: String,
    },
    Refused(BadSolana),
}

fn opaque(why: impl Into<String>) -> Undecoded {
    Undecoded::Opaque { program: None, why: why.into() }
}

fn calls<'a>(message: &Message<'a>) -> Result<Vec<Call<'a>>, Undecoded> {
    if message.has_tables {
        return Err(opaque(
            "it takes accounts from an address look-up table, which only the chain knows: build it without one",
        ));
    }
    let read = message.instructions.iter().map(|instruction| call::read(message, instruction));
    read.collect::<Result<_, _>>().map_err(|why| {
        // Apart from that program, only Compute Budget instructions are allowed.
        let mut programs =
            message.instructions.iter().map(|one| *one.program).filter(|program| *program != COMPUTE_BUDGET);
        let program = programs.next().filter(|first| programs.all(|program| program == *first));
        Undecoded::Opaque { program, why }
    })
}

struct FactsBuilder<'a> {
    wallet: &'a Wallet,
    message: &'a Message<'a>,
    our_signers: &'a BTreeMap<Key, DerivationPath>,
    calls: &'a [Call<'a>],
    payees: &'a [Key],
    mints: &'a [Key],
}

impl FactsBuilder<'_> {
    fn facts(&self, network: ExactNetwork) -> Result<SpendFacts, Undecoded> {
        let (fee, fee_rate) = self.fee()?;
        let fee_payer = self.message.signers.first().and_then(|payer| self.third_party_address(payer));
        let nonce = match self.calls.first() {
            Some(Call::AdvanceNonce { account, authority }) => {
                Some(DurableNonce { account: address(account), authority: self.third_party_address(authority) })
            }
            _ => None,
        };
        let fee = if fee_payer.is_some() { 0 } else { fee };
        let (payouts, self_payments, memos) = Default::default();
        let terms = SpendTerms::Solana { fee_payer, rent: 0, rent_bytes: 0, sponsored: Vec::new(), nonce };
        let mut facts =
            SpendFacts { network, payouts, retained: self_payments, fee, fee_rate, memos, hints: Vec::new(), terms };
        let owners = self.token_account_owners()?;
        for (index, call) in self.calls.iter().enumerate() {
            self.add_instruction(&mut facts, &owners, index, call)?;
        }
        // A payee that nothing is paid to shows that the transaction is not the one that the client means.
        let is_paid = |payee: &&Key| {
            let sol = |call: &Call<'_>| matches!(call, Call::Transfer { to, .. } if to == *payee);
            owners.values().any(|(owner, _)| owner == *payee) || self.calls.iter().any(sol)
        };
        match self.payees.iter().find(|payee| !is_paid(payee)) {
            Some(payee) => Err(Undecoded::Refused(BadSolana::PayeeMismatch { payee: address(payee) })),
            None => Ok(facts),
        }
    }

    /// The address, unless it is one of our signers.
    fn third_party_address(&self, key: &Key) -> Option<String> {
        (!self.our_signers.contains_key(key)).then(|| address(key))
    }

    /// The most that the fee can be, and the price of a compute unit.
    fn fee(&self) -> Result<(u64, u64), Undecoded> {
        let limits =
            self.calls.iter().filter_map(|call| if let Call::ComputeUnitLimit(n) = call { Some(*n) } else { None });
        let prices =
            self.calls.iter().filter_map(|call| if let Call::ComputeUnitPrice(n) = call { Some(*n) } else { None });
        let (limits, prices): (Vec<_>, Vec<_>) = (limits.collect(), prices.collect());
        if limits.len() > 1 || prices.len() > 1 {
            return Err(opaque("it sets its compute unit limit or price twice"));
        }
        let default_units =
            |program: &Key| if [SYSTEM, COMPUTE_BUDGET].contains(program) { BUILT_IN_UNITS } else { INSTRUCTION_UNITS };
        let default_units =
            || self.message.instructions.iter().map(|instruction| default_units(instruction.program)).sum();
        let (units, price) =
            (limits.first().copied().unwrap_or_else(default_units).min(UNITS_MAX), prices.first().map_or(0, |n| *n));
        let priority = (u128::from(price) * u128::from(units)).div_ceil(1_000_000);
        let fee = priority + SIGNATURE_LAMPORTS * self.message.signers.len() as u128;
        Ok((u64::try_from(fee).unwrap_or(u64::MAX), price))
    }

    /// Maps the transaction's SPL token accounts to their owner and mint. An account is included only if its address
    /// derives from that owner and mint.
    fn token_account_owners(&self) -> Result<BTreeMap<Key, (Key, Key)>, Undecoded> {
        let (mut proven, mut mints) = (BTreeMap::new(), self.mints.to_vec());
        for call in self.calls {
            match *call {
                Call::CreateTokenAccount { account, owner, mint, .. } => {
                    if token_account(&owner, &mint) != Some(account) {
                        return Err(Undecoded::Refused(BadSolana::PayeeMismatch { payee: address(&owner) }));
                    }
                    proven.insert(account, (owner, mint));
                    mints.push(mint);
                }
                Call::TransferTokens { checked: Some((mint, _)), .. } => mints.push(mint),
                _ => {}
            }
        }
        mints.sort_unstable();
        mints.dedup();
        for (owner, mint) in self
            .payees
            .iter()
            .chain(self.our_signers.keys())
            .flat_map(|owner| mints.iter().map(move |mint| (owner, mint)))
        {
            let named = token_account(owner, mint).filter(|account| self.message.accounts.contains(account));
            proven.extend(named.map(|account| (account, (*owner, *mint))));
        }
        Ok(proven)
    }

    fn add_instruction(
        &self,
        facts: &mut SpendFacts,
        owners: &BTreeMap<Key, (Key, Key)>,
        index: usize,
        call: &Call<'_>,
    ) -> Result<(), Undecoded> {
        let sol = |method, amount: u64, to: &Key| Payout {
            method,
            ..Payout::transfer(AssetRef::Native, amount.into(), address(to))
        };
        match *call {
            Call::Transfer { by, .. } | Call::CreateAccount { by, .. } | Call::TransferTokens { by, .. }
                if !self.our_signers.contains_key(&by) =>
            {
                return Err(opaque(format!(
                    "it moves what {} commands, which is none of the paths that sign (--signer)",
                    address(&by)
                )));
            }
            Call::Transfer { to, lamports, .. } => self.record_payment(facts, &to, sol(TRANSFER, lamports, &to)),
            Call::CreateAccount { account, lamports, .. } => {
                let is_nonce = |call: &Call<'_>| matches!(call, Call::InitializeNonce { account: initialized, .. } if *initialized == account);
                let method = if self.calls.iter().any(is_nonce) { CREATE_NONCE_ACCOUNT } else { CREATE_ACCOUNT };
                facts.payouts.push(sol(method, lamports, &account));
            }
            Call::InitializeNonce { authority, .. } if self.own_path(&authority).is_none() => {
                return Err(opaque(format!("it gives a nonce account to the authority {}", address(&authority))));
            }
            Call::AdvanceNonce { .. } if index > 0 => {
                return Err(opaque("it advances a nonce, but not in its first instruction"));
            }
            Call::TransferTokens { source, destination, amount, checked, .. } => {
                let mint = checked.map(|(mint, _)| mint).or_else(|| owners.get(&source).map(|(_, mint)| *mint));
                let missing_mint = "a transfer of tokens that names no mint: use TransferChecked, or name the mint \
                     in the request (--mint)";
                let mint = mint.ok_or_else(|| opaque(missing_mint))?;
                let (to, payee) = match owners.get(&destination) {
                    Some((owner, _)) if is_on_curve(owner) => (*owner, Payee::Wallet),
                    Some((owner, _)) => (*owner, Payee::ProgramAddress),
                    None => (destination, Payee::TokenAccount),
                };
                let (asset, decimals) = (AssetRef::Contract(address(&mint)), checked.map(|(_, decimals)| decimals));
                let payout = Payout { asset, payee, decimals, ..sol(TRANSFER, amount, &to) };
                if payee == Payee::Wallet {
                    self.record_payment(facts, &to, payout)
                } else {
                    facts.payouts.push(payout)
                }
            }
            Call::CreateTokenAccount { by, account, owner, .. } if self.our_signers.contains_key(&by) => {
                let is_paid = |call: &Call<'_>| matches!(call, Call::TransferTokens { destination, .. } if *destination == account);
                match &mut facts.terms {
                    // The rent is a cost of the payment. Without a payment it would be a gift that the owner can
                    // withdraw.
                    SpendTerms::Solana { rent, .. }
                        if self.calls.iter().any(is_paid) || self.own_path(&owner).is_some() =>
                    {
                        *rent += TOKEN_ACCOUNT_LAMPORTS;
                        facts.fee = facts.fee.saturating_add(TOKEN_ACCOUNT_LAMPORTS);
                    }
                    _ => facts.payouts.push(sol(CREATE_ACCOUNT, TOKEN_ACCOUNT_LAMPORTS, &owner)),
                }
            }
            Call::Memo(text) => facts.memos.push(memo(text)),
            Call::InitializeNonce { .. } | Call::AdvanceNonce { .. } | Call::CreateTokenAccount { .. } => {}
            Call::ComputeUnitLimit(_) | Call::ComputeUnitPrice(_) | Call::OtherComputeBudget => {}
        }
        Ok(())
    }

    /// Returns the path of one of our signers, if funds sent there cannot go unnoticed: the path is the root, is
    /// scanned by ordinary wallets, or is our only signer.
    fn own_path(&self, key: &Key) -> Option<&DerivationPath> {
        self.our_signers
            .get(key)
            .filter(|path| path.is_root() || self.wallet.is_scanned_by_wallets(path) || self.is_only_signer(path))
    }

    /// Whether `path` is our only signer. A transfer from that signer to itself moves nothing.
    fn is_only_signer(&self, path: &DerivationPath) -> bool {
        self.our_signers.values().all(|other| other == path)
    }

    /// Records a payout. A transfer to one of our own signers is recorded in `retained` instead, as when deposits are
    /// swept to the fee payer.
    fn record_payment(&self, facts: &mut SpendFacts, to: &Key, payout: Payout) {
        match self.own_path(to) {
            Some(path) => facts.retained.push(Payout { paths: Paths { from: None, to: Some(path.clone()) }, ..payout }),
            None => facts.payouts.push(payout),
        }
    }
}
