//! Solana: transactions, and off-chain messages. That chain has no prefix for messages: an Ed25519 signature over bytes
//! that are a transaction's message moves what the key's address holds, whatever it was meant for.
//!
//! `message` reads the frame, `call` one instruction, and `spend` what all of them do with the key's accounts.

mod address;
mod call;
mod fault;
mod message;
mod proof;
mod spend;
mod transaction;

pub use address::{address, parse_address, token_account};
pub use fault::BadSolana;
pub use transaction::{expires, is_framed};

pub(crate) use address::child;
pub(crate) use proof::{assemble as assemble_proof, decode as decode_proof};
pub(crate) use spend::decode;
pub(crate) use transaction::assemble;

use crate::{ChainError, Decoded, ToSign};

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
