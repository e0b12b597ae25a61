//! Verifies the results that nodes return.

use crate::keys::child_key;
use crate::problem::Problem;
use tally_cli_support::crosscheck;
use tally_client::{ExactBacking, ExactKeyDetails, ExactKeyInfo, Signed};
use tally_domain::{DerivationPath, Intent, KeyName, Scheme, WalletFormat, WrappedKey};

/// The signed bytes of a Taproot input are its digest, followed by the Merkle root of its scripts if it has any.
const DIGEST_BYTES: usize = 32;

/// Checks that the response has valid signatures over the intent's content, and that `key` has made all of them.
pub(crate) fn signature(key: &ExactKeyDetails, intent: &Intent, signed: &Signed) -> Result<(), Problem> {
    signer_and_content(&key.key, intent, signed)?;
    // The response does not name an RSA key's padding, so that check accepts both.
    match key.key.backing.hsm_public_key().filter(|key| key.scheme().algorithm().padding().is_some()) {
        Some(rsa) if rsa.verify(&signed.signed_bytes, &signed.signature).is_err() => {
            Err(Problem::wrong_answer("the signature does not have the key's padding"))
        }
        _ => Ok(()),
    }
}

fn signer_and_content(key: &ExactKeyInfo, intent: &Intent, signed: &Signed) -> Result<(), Problem> {
    let other_key = || Problem::wrong_answer(format_args!("the signature is not by key {}", intent.key));
    let is_threshold = matches!(key.backing, ExactBacking::Threshold { .. });
    if signed.home.is_none() != is_threshold {
        return Err(other_key());
    }
    crosscheck::verify(intent, signed).map_err(|error| Problem::wrong_answer(format_args!("{error:#}")))?;
    let is_psbt = intent.wallet_format() == Some(WalletFormat::Psbt);
    let is_own = |path: &DerivationPath, public_key: &[u8], signed_bytes: &[u8]| {
        let expected = match (&key.backing, signed_bytes.get(DIGEST_BYTES..)) {
            (ExactBacking::Threshold { scheme: Scheme::Taproot, xpub: Some(xpub), .. }, Some(merkle_root))
                if is_psbt =>
            {
                crosscheck::taproot_output(xpub, path.steps(), merkle_root).ok()
            }
            // The root was compared with the xpub when the key was fetched.
            _ if path.is_root() => Some(key.public_key.clone()),
            _ => child_key(key, path).ok(),
        };
        path.steps().starts_with(intent.path.steps()) && expected.is_some_and(|expected| expected == public_key)
    };
    let first_path = signed.signatures.first().map_or(&intent.path, |first| &first.path);
    if !is_own(first_path, &signed.public_key, &signed.signed_bytes)
        || !signed.signatures.iter().skip(1).all(|entry| is_own(&entry.path, &entry.public_key, &entry.signed_bytes))
    {
        return Err(other_key());
    }
    Ok(())
}

/// Checks the header of wrapped data. Only the HSM can check the ciphertext.
pub(crate) fn wrapped(kek: &KeyName, blob: &[u8], plaintext_len: usize) -> Result<(), Problem> {
    let label = WrappedKey::from_bytes(blob).map_err(Problem::wrong_answer)?.label;
    if label.kek == *kek && usize::from(label.bytes) == plaintext_len {
        Ok(())
    } else {
        Err(Problem::wrong_answer("the wrapped data names another KEK or another length"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::dsse::{SigningKey, VerifyingKey};
    use tally_domain::{Action, ContentKind, PublicKey, Purpose, RequestId, UnixMillis};

    fn public_key(seed: u8) -> PublicKey {
        let VerifyingKey::Ed25519(key) = SigningKey::ed25519(&[seed; 32]).verifying_key() else { panic!() };
        PublicKey::Ed25519(key)
    }

    fn intent(content: &[u8]) -> Intent {
        Intent {
            request_id: RequestId([1; 16]),
            tenant: "acme".parse().unwrap(),
            client: "payouts".parse().unwrap(),
            cluster: "dev".parse().unwrap(),
            action: Action::Sign,
            key: "notes".parse().unwrap(),
            path: DerivationPath::default(),
            kind: ContentKind::Message,
            chain: String::new(),
            content: content.into(),
            detached: None,
            purpose: Purpose::Message,
            not_before: UnixMillis(0),
            expires_at: UnixMillis(1),
            min_bundle_version: 0,
            note: String::new(),
            statements: Vec::new(),
        }
    }

    /// A response that is consistent in itself.
    fn signed(seed: u8, content: &[u8]) -> Signed {
        Signed {
            signature: SigningKey::ed25519(&[seed; 32]).sign(content),
            recovery_id: 0,
            signed_payload: Vec::new(),
            public_key: public_key(seed).to_spki(),
            rule: "notes".into(),
            home: "node-1".parse().ok(),
            certificate: Default::default(),
            signed_bytes: content.into(),
            signatures: Vec::new(),
            format: None,
            final_transaction: Vec::new(),
            transaction_id: None,
        }
    }

    #[test]
    fn valid_signature_by_another_key_or_over_other_content_is_refused() {
        let key = ExactKeyInfo {
            name: "notes".parse().unwrap(),
            backing: ExactBacking::Hsm { public_key: Some(public_key(1).into()), home: "node-1".parse().unwrap() },
            purpose: Purpose::Message,
            state: "active".into(),
            public_key: public_key(1).to_spki(),
            evm_address: None,
            not_backed_up_at: None,
            network: None,
        };
        let reason = |signed| signer_and_content(&key, &intent(b"pay 1"), &signed).err().map(|problem| problem.reason);
        assert_eq!(reason(signed(1, b"pay 1")), None);
        for wrong in [signed(2, b"pay 1"), signed(1, b"pay 2"), Signed { home: None, ..signed(1, b"pay 1") }] {
            assert_eq!(reason(wrong).as_deref(), Some("WRONG_ANSWER"));
        }
    }
}
