//! Tron.

use crate::chain::{Chain, Context};
use crate::{Assembled, ChainError, Decoded, ProducedSignature, Wallet, WalletAddress};
use tally_domain::{ExactNetwork, Scheme};

pub(crate) struct Tron;

impl Chain for Tron {
    fn decode_transaction(&self, _: Context<'_>, _: &[u8]) -> Result<Decoded, ChainError> {
        Err(ChainError::Empty)
    }

    fn decode_message(&self, _: &Wallet, _: ExactNetwork, _: &[u8]) -> Result<Decoded, ChainError> {
        Err(ChainError::Empty)
    }

    fn assemble_transaction(&self, _: &[u8], _: &[ProducedSignature<'_>]) -> Result<Assembled, ChainError> {
        Err(ChainError::Empty)
    }

    fn assemble_message(&self, _: &[u8], _: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
        Err(ChainError::Empty)
    }

    fn addresses(&self, _: Scheme, _: ExactNetwork, _: &[u8]) -> Option<Vec<WalletAddress>> {
        None
    }

    fn expires(&self, _: &[u8]) -> bool {
        true
    }
}
