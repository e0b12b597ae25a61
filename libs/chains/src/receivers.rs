//! Receiving paths: the key's own addresses that a request says it pays. Each node derives them itself.

use crate::address::address_from_key;
use crate::evm::lower_hex;
use crate::{ChainError, Decoded, Wallet};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::facts::{Authorization, Batch, CANCEL_NONCE, Facts, Movement, Paths};
use tally_domain::{DerivationPath, Edition, EditionRule};

impl Wallet {
    /// Returns the public key at a receiving path.
    pub(crate) fn receiver_key(&self, path: &DerivationPath) -> Result<Vec<u8>, ChainError> {
        self.key_at(path).ok_or(if self.chain_code.is_none() { ChainError::HsmPath } else { ChainError::PublicKey })
    }

    fn evm_address_at(&self, path: &DerivationPath) -> Result<String, ChainError> {
        address_from_key(&self.receiver_key(path)?).map(lower_hex).map_err(|_| ChainError::PublicKey)
    }
}

impl Decoded {
    /// Marks the key's own addresses in the movements of EVM content. The wallet's account is the signing address.
    ///
    /// # Errors
    /// [`ChainError::UnpaidReceiver`] if the content is understood and pays nothing to one of the paths. The transaction
    /// is then not the one that the client means.
    pub fn with_receivers(
        mut self,
        edition: Edition,
        wallet: &Wallet,
        receiving_paths: &[DerivationPath],
    ) -> Result<Self, ChainError> {
        if edition.lacks(EditionRule::OwnAddresses) {
            return if receiving_paths.is_empty() { Ok(self) } else { Err(ChainError::NeedsEditionThree) };
        }
        let Some(movements) = movements(&mut self.facts) else { return Ok(self) };
        let receivers = receiving_paths.iter().map(|path| Ok((wallet.evm_address_at(path)?, path)));
        let receivers = receivers.collect::<Result<BTreeMap<_, _>, ChainError>>()?;
        // Most transactions name no payer, and then need no derivation.
        let names_payer = movements.iter().any(|movement| !movement.from.is_empty());
        let sender = names_payer.then(|| wallet.evm_address_at(&wallet.account)).transpose()?;
        let mut paid = BTreeSet::new();
        for movement in movements {
            let is_from_sender = movement.from.is_empty() || sender.as_ref() == Some(&movement.from);
            let to = receivers.get_key_value(&movement.to);
            paid.extend(to.map(|(address, _)| address));
            let from = is_from_sender.then(|| wallet.account.clone());
            let to = to.map(|(_, path)| (*path).clone());
            movement.paths = Paths { from, to };
        }
        match receivers.iter().find(|(address, _)| !paid.contains(address)) {
            Some((address, path)) => {
                Err(ChainError::UnpaidReceiver { path: (*path).clone(), address: address.clone() })
            }
            None => Ok(self),
        }
    }
}

/// The movements of EVM content, or `None` if they are unknown. A cancellation moves nothing, and keeps no paths.
fn movements(facts: &mut Facts) -> Option<Vec<&mut Movement>> {
    fn in_batch(batch: &mut Batch) -> Option<Vec<&mut Movement>> {
        Some(batch.calls.as_mut().ok()?.iter_mut().flat_map(|call| &mut call.movements).collect())
    }
    match facts {
        Facts::Transaction(tx) if tx.method != CANCEL_NONCE => Some(tx.movements.iter_mut().collect()),
        Facts::Opaque(opaque) => in_batch(opaque.batch.as_mut()?),
        Facts::TypedData(typed) => match typed.authorization.as_deref_mut() {
            Some(Authorization::Transfer { movement, .. }) => Some(vec![movement]),
            Some(Authorization::Cancelled) | None => in_batch(typed.batch.as_mut()?),
        },
        _ => None,
    }
}
