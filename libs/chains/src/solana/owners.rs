//! Who owns the accounts of a Solana transaction. Ownership counts only if the node has derived the address itself.
//!
//! A *signer* here is a Solana account that signs the transaction, not a node. "Our" signers are the request's key or
//! its children, at the derivation paths that the request names.

use super::address::{TOKEN, TOKEN_2022, WRAPPED_SOL, WRAPPED_SOL_2022, address, associated_account, child};
use super::call::{Call, TokenTransfer};
use super::fault::{BadSolana, Undecoded};
use super::message::{Key, Message};
use crate::chain::Context;
use crate::{ChainError, Wallet};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{DerivationPath, Edition, EditionRule};

/// The key's own addresses that a request names: our signers, and those at its receiving paths.
pub(super) struct OwnAddresses<'a> {
    wallet: &'a Wallet,
    signers: BTreeMap<Key, DerivationPath>,
    receivers: Vec<(Key, &'a DerivationPath)>,
}

impl<'a> OwnAddresses<'a> {
    pub(super) fn derive(
        context: Context<'a>,
        signing_paths: &[DerivationPath],
        message: &Message<'_>,
    ) -> Result<Self, ChainError> {
        let wallet = context.wallet;
        let account = &context.wallet.account;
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
        let signing_paths = if signing_paths.is_empty() { std::slice::from_ref(account) } else { signing_paths };
        let signers = signing_paths.iter().map(signer).collect::<Result<_, ChainError>>()?;
        let receiver = |path: &'a DerivationPath| {
            Ok((Key::try_from(wallet.receiver_key(path)?).map_err(|_| ChainError::PublicKey)?, path))
        };
        let receivers = context.receiving_paths.iter().map(receiver).collect::<Result<_, ChainError>>()?;
        Ok(Self { wallet, signers, receivers })
    }

    pub(super) fn signing_path(&self, key: &Key) -> Option<&DerivationPath> {
        self.signers.get(key)
    }

    pub(super) fn is_signer(&self, key: &Key) -> bool {
        self.signers.contains_key(key)
    }

    /// The path of one of our signers, or a receiving path.
    pub(super) fn path(&self, key: &Key) -> Option<&DerivationPath> {
        let receiving_path = || self.receivers.iter().find(|(receiver, _)| receiver == key).map(|(_, path)| *path);
        self.signers.get(key).or_else(receiving_path)
    }

    /// Whether the address is one of our signers, and funds sent there cannot go unnoticed: its path is the root, is
    /// scanned by ordinary wallets, or is our only signer.
    pub(super) fn retains(&self, key: &Key) -> bool {
        let is_noticed = |path: &DerivationPath| path.is_root() || self.wallet.is_scanned_by_wallets(path);
        self.signers.get(key).is_some_and(|path| is_noticed(path) || self.signers.len() == 1)
    }

    /// Whether the address is our only signer, or the signer at the request's own path. Any other path may be the
    /// deposit address of a customer.
    pub(super) fn is_main_signer(&self, key: &Key) -> bool {
        self.signers.get(key).is_some_and(|path| *path == self.wallet.account || self.signers.len() == 1)
    }

    pub(super) fn pays_fee(&self, message: &Message<'_>) -> bool {
        message.signers.first().is_some_and(|payer| self.is_signer(payer))
    }

    /// Refuses the transaction if a receiving path is not paid.
    pub(super) fn check_receivers(&self, mut is_paid: impl FnMut(&Key) -> bool) -> Result<(), Undecoded> {
        self.receivers.iter().find(|(key, _)| !is_paid(key)).map_or(Ok(()), |(key, path)| {
            Err(Undecoded::Refused(ChainError::UnpaidReceiver { path: (*path).clone(), address: address(key) }))
        })
    }
}

/// What the address of an associated token account derives from.
#[derive(Clone, Copy)]
pub(super) struct TokenAccount {
    pub(super) owner: Key,
    pub(super) mint: Key,
    program: Key,
}

impl TokenAccount {
    /// Whether SOL at this address is wrapped. An account can exist only under the program that owns its mint, so SOL
    /// at the address for the other program is lost.
    pub(super) fn wraps_sol(&self, edition: Edition) -> bool {
        if edition.has(EditionRule::SolanaAccountControl) {
            matches!((self.mint, self.program), (WRAPPED_SOL, TOKEN) | (WRAPPED_SOL_2022, TOKEN_2022))
        } else {
            self.mint == WRAPPED_SOL
        }
    }
}

/// The token accounts of a transaction whose address derives from a known owner and mint.
pub(super) struct TokenAccounts(BTreeMap<Key, TokenAccount>);

impl TokenAccounts {
    /// Tries the key's own addresses and the request's payees as owners, with each mint that the transaction or the
    /// request names.
    pub(super) fn prove(
        edition: Edition,
        message: &Message<'_>,
        calls: &[Call<'_>],
        own: &OwnAddresses<'_>,
        payees: &[Key],
        named_mints: &[Key],
    ) -> Result<Self, Undecoded> {
        let mut mints: BTreeSet<_> = named_mints.iter().map(|mint| (*mint, TOKEN)).collect();
        if edition.has(EditionRule::MoreSolanaInstructions) {
            mints.insert((WRAPPED_SOL, TOKEN));
            if message.accounts.contains(&TOKEN_2022) {
                mints.extend(named_mints.iter().map(|mint| (*mint, TOKEN_2022)));
            }
        }
        let mut proven = BTreeMap::new();
        for call in calls {
            match *call {
                Call::CreateTokenAccount { account, owner, mint, program, .. } => {
                    if associated_account(&owner, &mint, &program) != Some(account) {
                        return Err(Undecoded::Refused(BadSolana::PayeeMismatch { payee: address(&owner) }.into()));
                    }
                    proven.insert(account, TokenAccount { owner, mint, program });
                    mints.insert((mint, program));
                }
                Call::TransferTokens(TokenTransfer { checked: Some((mint, _)), program, .. }) => {
                    mints.insert((mint, program));
                }
                _ => {}
            }
        }
        let mut add_accounts_of = |owner: &Key| {
            let derived = mints.iter().filter_map(|&(mint, program)| {
                Some((associated_account(owner, &mint, &program)?, TokenAccount { owner: *owner, mint, program }))
            });
            let found: Vec<_> = derived.filter(|(account, _)| message.accounts.contains(account)).collect();
            let has_any = !found.is_empty();
            proven.extend(found);
            has_any
        };
        for owner in payees.iter().chain(own.signers.keys()) {
            add_accounts_of(owner);
        }
        // Stopping at the first receiver that is absent bounds the work by the size of the transaction.
        own.check_receivers(|receiver| add_accounts_of(receiver) || message.accounts.contains(receiver))?;
        Ok(Self(proven))
    }

    pub(super) fn get(&self, account: &Key) -> Option<TokenAccount> {
        self.0.get(account).copied()
    }

    pub(super) fn has_owner(&self, owner: &Key) -> bool {
        self.0.values().any(|account| account.owner == *owner)
    }
}
