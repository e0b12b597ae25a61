//! Solana: transactions, and off-chain messages. Solana signs transactions without a domain-separation prefix. Any
//! signed bytes that parse as a transaction can therefore move the key's funds, even if they were submitted as a plain
//! message.
//!
//! `message` parses the wire format, and `call` decodes one instruction. `spend` decodes a whole transaction: `payments`
//! derives its facts if every instruction is understood, and `opaque` describes it otherwise.

mod address;
mod call;
mod effect;
mod fault;
mod fee;
mod message;
mod names;
mod opaque;
mod owners;
mod payments;
mod privileges;
mod proof;
mod spend;
mod transaction;

pub use address::{address, parse_address, token_account};
pub use fault::BadSolana;
pub use transaction::{expires, has_wire_format};

pub(crate) use address::child;
pub(crate) use proof::with_preamble;

use crate::chain::{Chain, Context};
use crate::{Assembled, ChainError, Decoded, ProducedSignature, ToSign, Wallet, WalletAddress};
use tally_domain::{ExactNetwork, Scheme};

pub(crate) struct Solana;

impl Chain for Solana {
    fn decode_transaction(&self, context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
        spend::decode(context, content)
    }

    fn decode_message(&self, wallet: &Wallet, network: ExactNetwork, content: &[u8]) -> Result<Decoded, ChainError> {
        if content.is_empty() {
            return Err(ChainError::Empty);
        }
        proof::decode(wallet, network, content)
    }

    fn assemble_transaction(
        &self,
        content: &[u8],
        produced: &[ProducedSignature<'_>],
    ) -> Result<Assembled, ChainError> {
        transaction::assemble(content, produced)
    }

    fn assemble_message(&self, content: &[u8], produced: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
        proof::assemble(content, produced)
    }

    fn addresses(&self, _scheme: Scheme, network: ExactNetwork, public_key: &[u8]) -> Option<Vec<WalletAddress>> {
        Some(vec![WalletAddress { network, kind: "", address: address(public_key) }])
    }

    fn expires(&self, content: &[u8]) -> bool {
        transaction::may_expire(content)
    }
}

/// Rejects a Solana transaction that was submitted as another kind of content. This applies in every edition, because
/// signing one is never safe.
pub(crate) fn reject_disguised_transaction(decoded: Decoded) -> Result<Decoded, ChainError> {
    let is_transaction = |to_sign: &ToSign| matches!(to_sign, ToSign::Message(bytes) if message::is_transaction(bytes));
    if decoded.jobs.iter().any(|job| is_transaction(&job.to_sign)) {
        Err(ChainError::SolanaTransaction)
    } else {
        Ok(decoded)
    }
}
