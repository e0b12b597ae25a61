//! Verifies a signed Tron transaction as a Tron node does: the signer is recovered from the signature inside it.

use super::verify_ecdsa;
use anyhow::{Context as _, ensure};
use tally_chains::{ProducedSignature, ToSign};
use tally_client::{ListedSignature, Signed};
use tally_domain::{DerivationPath, Digest};

/// Tron's libraries add this to the recovery ID.
const V_OFFSET: u8 = 27;

/// Verifies the signature that ends the signed transaction, and returns the signer's address.
pub(super) fn verify(raw_data: &[u8], signed: &Signed, produced: &ProducedSignature<'_>) -> anyhow::Result<String> {
    let id = Digest::of(raw_data);
    let key = produced.chain_public_key();
    let [signature @ .., v] = signed.tron_signature().context("the node's answer is not a Tron transaction")?;
    ensure!(
        signed.signed_bytes == id.0 && signed.final_transaction.ends_with(&[&signature[..], &[v]].concat()),
        "the node's answer is not the requested Tron transaction with the returned signature"
    );
    let entry = ListedSignature {
        path: DerivationPath::default(),
        signature: signature.into(),
        recovery_id: v - V_OFFSET,
        public_key: key.clone(),
        signed_bytes: id.0.into(),
    };
    verify_ecdsa(&key, &ToSign::Digest(id), &entry)?;
    Ok(tally_chains::tron::address(&key)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crosscheck::all_signatures;
    use secp256k1::{Message, SECP256K1, SecretKey};

    /// A response that is consistent in itself.
    fn signed(seed: u8, raw_data: &[u8]) -> Signed {
        let id = Digest::of(raw_data).0;
        let secret = SecretKey::from_byte_array([seed; 32]).unwrap();
        let (recovery, signature) =
            SECP256K1.sign_ecdsa_recoverable(Message::from_digest(id), &secret).serialize_compact();
        let recovery_id = u8::try_from(i32::from(recovery)).unwrap();
        Signed {
            signature: signature.into(),
            recovery_id,
            signed_payload: Vec::new(),
            public_key: secret.public_key(SECP256K1).serialize().into(),
            rule: "sweeps".into(),
            home: None,
            certificate: Default::default(),
            signed_bytes: id.into(),
            signatures: Vec::new(),
            format: None,
            final_transaction: [raw_data, &signature, &[V_OFFSET + recovery_id]].concat(),
            transaction_id: Some(hex::encode(id)),
        }
    }

    #[test]
    fn signature_over_other_content_by_another_key_or_missing_from_the_transaction_is_refused() {
        let check = |signed: Signed| verify(b"pay 1", &signed, &all_signatures(&signed)[0]);
        let honest = signed(1, b"pay 1");
        assert_eq!(check(honest.clone()).unwrap(), tally_chains::tron::address(&honest.public_key).unwrap());
        let other = signed(2, b"pay 1");
        for wrong in [
            signed(1, b"pay 2"),
            Signed { public_key: other.public_key, ..honest.clone() },
            Signed { final_transaction: other.final_transaction, ..honest },
        ] {
            assert!(check(wrong).is_err());
        }
    }
}
