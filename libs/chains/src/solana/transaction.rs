//! Parses a Solana transaction, which is a message with one signature slot per signing account, and fills in
//! signatures.

use super::address::address;
use super::call::{self, Call};
use super::fault::BadSolana;
use super::message::{Key, Message, SIGNATURE_BYTES, version_one};
use crate::{Assembled, ChainError, ProducedSignature};
use std::collections::BTreeSet;
use tally_domain::EditionRule;
use tally_domain::dsse::VerifyingKey;
use tally_domain::solana::SolanaTransaction;

/// The placeholder for a missing signature.
const UNSIGNED: [u8; SIGNATURE_BYTES] = [0; SIGNATURE_BYTES];

/// A transaction whose signatures are valid, or missing.
pub(super) struct Transaction<'a> {
    pub(super) message: Message<'a>,
    /// One for each signer.
    signatures: Vec<[u8; SIGNATURE_BYTES]>,
}

impl<'a> Transaction<'a> {
    /// Reads a whole transaction, or else its message alone.
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, BadSolana> {
        let with_signatures = || {
            let (count, rest) = bytes.split_first()?;
            let (signatures, message) = rest.split_at_checked(usize::from(*count) * SIGNATURE_BYTES)?;
            let message = Message::read(message).filter(|message| message.signers.len() == usize::from(*count))?;
            Some((message, signatures))
        };
        let message_only = || Some((Message::read(bytes)?, [].as_slice()));
        let (message, signatures) = match version_one::split(bytes) {
            Some((message, signatures)) => (message.check().ok_or(BadSolana::InvalidVersionOne)?, signatures),
            None => with_signatures().or_else(message_only).ok_or(BadSolana::Unreadable)?,
        };

        let mut signatures = signatures.as_chunks().0.to_vec();
        signatures.resize(message.signers.len(), UNSIGNED);
        let transaction = Self { message, signatures };
        transaction.check()?;
        Ok(transaction)
    }

    fn check(&self) -> Result<(), BadSolana> {
        let Message { bytes, signers, accounts, .. } = &self.message;
        let mut seen = BTreeSet::new();
        if let Some(duplicate) = accounts.iter().find(|account| !seen.insert(*account)) {
            return Err(BadSolana::DuplicateAccount { account: address(duplicate) });
        }
        let verifies =
            |key: &Key, signature| VerifyingKey::ed25519(key).is_ok_and(|key| key.verify(bytes, signature).is_ok());
        let mut present = signers.iter().zip(&self.signatures).filter(|(_, signature)| **signature != UNSIGNED);
        match present.find(|(key, signature)| !verifies(key, signature.as_slice())) {
            Some((signer, _)) => Err(BadSolana::InvalidSignature { signer: address(signer) }),
            None => Ok(()),
        }
    }
}

/// Whether the bytes have the wire format of a Solana transaction or message, even one that the nodes would refuse to
/// sign.
pub fn has_wire_format(bytes: &[u8]) -> bool {
    !matches!(Transaction::read(bytes), Err(BadSolana::Unreadable))
}

/// Whether the content of a request is a transaction that lasts only as long as its blockhash: its first instruction
/// advances no nonce.
pub fn expires(content: &[u8]) -> bool {
    holds_for_message(content, |message| !message.has_durable_nonce())
}

/// Like [`expires`], but also true if the instruction that advances the nonce is not understood. This selects the reason
/// for refusing an expired request, on which nodes of different releases must agree.
pub(super) fn may_expire(content: &[u8]) -> bool {
    holds_for_message(content, |message| {
        let first = message.instructions.first().and_then(|first| {
            call::read(
                EditionRule::BitcoinAndSolana.since(),
                first,
                &message.accounts_of(first).flatten().collect::<Vec<_>>(),
            )
        });
        !matches!(first, Some(Call::AdvanceNonce { .. }))
    })
}

fn holds_for_message(content: &[u8], predicate: impl FnOnce(&Message<'_>) -> bool) -> bool {
    let Ok(content) = SolanaTransaction::from_bytes(content) else { return false };
    Transaction::read(&content.transaction).is_ok_and(|transaction| predicate(&transaction.message))
}

pub(crate) fn assemble(content: &[u8], produced: &[ProducedSignature<'_>]) -> Result<Assembled, ChainError> {
    let content = SolanaTransaction::from_bytes(content).map_err(BadSolana::Content)?;
    let Transaction { message, mut signatures } = Transaction::read(&content.transaction)?;
    for one in produced {
        let key = one.chain_public_key();
        let slot = message.signers.iter().zip(&mut signatures).find(|(signer, _)| **signer == *key);
        let (_, slot) = slot.filter(|_| one.signed_bytes == message.bytes).ok_or(ChainError::StraySignature)?;
        *slot = one.signature.try_into().map_err(|_| ChainError::Signature)?;
    }
    let count = u8::try_from(signatures.len()).map_err(|_| BadSolana::Unreadable)?;
    let payload = match message.config {
        Some(_) => [message.bytes, signatures.as_flattened()].concat(),
        None => [&[count], signatures.as_flattened(), message.bytes].concat(),
    };
    Ok(match signatures.first().filter(|_| !signatures.contains(&UNSIGNED)) {
        Some(first) => Assembled { transaction: payload.clone(), transaction_id: address(first), payload },
        None => Assembled { payload, ..Assembled::default() },
    })
}
