//! Verifies a signed Tron transaction as a Tron node does: the signer is recovered from the signature inside it.

use super::verify_ecdsa;
use anyhow::{Context as _, ensure};
use tally_chains::{ProducedSignature, ToSign};
use tally_client::{ListedSignature, Signed};
use tally_domain::{Digest, Intent};

/// Tron's libraries add this to the recovery ID.
const V_OFFSET: u8 = 27;

/// Verifies the signature that ends the signed transaction, and returns the signer's address.
pub(super) fn verify(intent: &Intent, signed: &Signed, produced: &ProducedSignature<'_>) -> anyhow::Result<String> {
    let (id, key) = (Digest::of(intent.payload()), produced.chain_public_key());
    let [signature @ .., v] = signed.tron_signature().context("the node's answer is not a Tron transaction")?;
    ensure!(
        signed.signed_bytes == id.0 && signed.final_transaction.ends_with(&[&signature[..], &[v]].concat()),
        "the node's answer is not the requested Tron transaction with the returned signature"
    );
    let entry = ListedSignature {
        path: intent.path.clone(),
        signature: signature.into(),
        recovery_id: v - V_OFFSET,
        public_key: key.clone(),
        signed_bytes: id.0.into(),
    };
    verify_ecdsa(&key, &ToSign::Digest(id), &entry)?;
    Ok(tally_chains::tron::address(&key)?)
}
