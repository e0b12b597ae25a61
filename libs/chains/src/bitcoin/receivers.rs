//! The Bitcoin addresses of a request's receiving paths. An output that pays one needs no derivation path in the PSBT.

use super::account::{AddressType, address};
use super::fault::BadPsbt;
use super::keys::KeyDeriver;
use crate::ChainError;
use crate::chain::Context;
use bitcoin::{Script, ScriptBuf};
use std::collections::{BTreeMap, HashSet};
use tally_domain::facts::SpendFacts;
use tally_domain::{DerivationPath, EditionRule};

/// The key's own scripts that are known without reading the PSBT.
pub(super) struct Receivers<'a> {
    context: Context<'a>,
    scripts: BTreeMap<ScriptBuf, (&'a DerivationPath, AddressType)>,
}

impl<'a> Receivers<'a> {
    /// Derives every address type of the key's scheme at each receiving path.
    pub(super) fn derive(context: Context<'a>, keys: &mut KeyDeriver<'_>) -> Result<Self, ChainError> {
        let wallet = context.wallet;
        let is_hsm = context.wallet.chain_code.is_none();
        // The addresses of an HSM key have no path that a wallet could state.
        let only_key = (is_hsm && context.edition.has(EditionRule::OwnAddresses)).then_some(&wallet.account);
        let mut scripts = BTreeMap::new();
        for path in context.receiving_paths.iter().chain(only_key) {
            let key = keys.derive_own(path.steps()).map_err(BadPsbt::from)?;
            let key = key.ok_or(if is_hsm { ChainError::HsmPath } else { ChainError::PublicKey })?.public_key;
            scripts
                .extend(AddressType::for_scheme(wallet.scheme).iter().map(|kind| (kind.script(&key), (path, *kind))));
        }
        Ok(Self { context, scripts })
    }

    pub(super) fn find(&self, script: &Script) -> Option<(&'a DerivationPath, AddressType)> {
        self.scripts.get(script).copied()
    }

    /// Refuses a receiving path that no output pays. The transaction is then not the one that the client means.
    pub(super) fn check_paid(&self, facts: &SpendFacts) -> Result<(), ChainError> {
        let Context { wallet, network, receiving_paths, .. } = self.context;
        let outputs = facts.payouts.iter().chain(&facts.retained);
        let paid: HashSet<_> = outputs.filter_map(|output| output.paths.to.as_ref()).collect();
        let Some(path) = receiving_paths.iter().find(|path| !paid.contains(path)) else { return Ok(()) };
        let address = address(&wallet.receiver_key(path)?, AddressType::default_for(wallet.scheme), network)?;
        Err(ChainError::UnpaidReceiver { path: path.clone(), address })
    }
}
