//! Tron transactions. The content is the protobuf message `raw_data`. Its SHA-256 is both the transaction ID and the
//! digest that is signed.
//!
//! `wire` parses the protobuf messages, `contract` and `opaque` interpret the transaction's one operation, `fee` bounds
//! its cost, and `spend` derives the policy facts. `file` and `json` read the forms in which clients hold transactions.

pub(crate) mod address;
mod contract;
mod fault;
mod fee;
mod opaque;
mod spend;
pub(crate) mod types;
pub(crate) mod wire;

pub use address::{address, format_address, parse_address};
pub use fault::BadTron;
pub use wire::{MEMO_MAX_BYTES, RAW_DATA_MAX_BYTES};

use crate::address::address_from_key;
use crate::bitcoin::bip137::recover;
use crate::chain::{Chain, Context};
use crate::{Assembled, ChainError, Decoded, ProducedSignature, Wallet, WalletAddress};
use alloy_primitives::hex;
use prost::Message as _;
use tally_domain::{Digest, ExactNetwork, Scheme};

/// The last byte of a signature is this plus the recovery ID. TronWeb writes it so, and java-tron reads it.
const V_OFFSET: u8 = 27;

pub(crate) struct Tron;

impl Chain for Tron {
    fn decode_transaction(&self, context: Context<'_>, content: &[u8]) -> Result<Decoded, ChainError> {
        spend::decode(context, content)
    }

    fn decode_message(&self, _: &Wallet, _: ExactNetwork, _: &[u8]) -> Result<Decoded, ChainError> {
        Err(BadTron::Message.into())
    }

    fn assemble_transaction(
        &self,
        content: &[u8],
        produced: &[ProducedSignature<'_>],
    ) -> Result<Assembled, ChainError> {
        let id = Digest::of(content);
        let signature = match produced {
            [one] if one.signed_bytes == id.0 => with_recovery_id(&id, one),
            _ => None,
        };
        let signature = vec![signature.ok_or(ChainError::StraySignature)?];
        let transaction = wire::Transaction { raw_data: content.to_vec(), signature }.encode_to_vec();
        Ok(Assembled { payload: transaction.clone(), transaction, transaction_id: hex::encode(id.0) })
    }

    fn assemble_message(&self, _: &[u8], _: &ProducedSignature<'_>) -> Result<Assembled, ChainError> {
        Err(BadTron::Message.into())
    }

    fn addresses(&self, _: Scheme, network: ExactNetwork, public_key: &[u8]) -> Option<Vec<WalletAddress>> {
        Some(vec![WalletAddress { network, kind: "", address: address(public_key).ok()? }])
    }

    /// A transaction can outlive its intent by a day, and the policy checks its stated expiry. Resubmitting it is safe,
    /// because the chain executes each ID once. A rebuilt transaction has another ID, and could pay twice.
    fn expires(&self, _: &[u8]) -> bool {
        false
    }
}

/// Appends `v` to r and s. Tron finds the signer by recovering the public key, and an HSM returns no recovery ID.
fn with_recovery_id(id: &Digest, produced: &ProducedSignature<'_>) -> Option<Vec<u8>> {
    let signer = address_from_key(&produced.chain_public_key()).ok()?;
    let recovers_signer = |recovery_id: &u8| {
        recover(id, produced.signature, *recovery_id).is_some_and(|key| address_from_key(&key) == Ok(signer))
    };
    Some([produced.signature, &[V_OFFSET + (0..2).find(recovers_signer)?]].concat())
}

/// Whether a Tron node might accept a signature of the SHA-256 of these bytes for a transaction.
///
/// This parses nothing, so it cannot disagree with java-tron's parser. A node hashes its own encoding of `raw_data`,
/// which begins with the reference block and contains the contract's type URL.
pub(crate) fn may_be_transaction(bytes: &[u8]) -> bool {
    const PACKAGE: &[u8] = b"/protocol.";
    bytes.starts_with(&wire::RAW_DATA_START) && bytes.windows(PACKAGE.len()).any(|window| window == PACKAGE)
}
