//! Checks that logged signatures are those that an intent asks for. The bytes to sign are computed from its content.

use crate::crosscheck::recover;
use anyhow::{Context as _, ensure};
use tally_audit::event::LoggedSignature;
use tally_audit_verify::proof::SignedRequest;
use tally_chains::{ProducedSignature, assemble, decode_as, decode_hsm_as, evm_transaction_hash, signed_transaction};
use tally_domain::facts::Facts;
use tally_domain::{Edition, HsmPublicKey, Intent, PayloadKind};

const MISMATCH: &str = "the signatures in the entry do not cover the intent's content and path";

pub struct SignedContent {
    /// The decoded content. `None` for Bitcoin, Solana and Tron, which can be decoded only with the key's root.
    pub facts: Option<Facts>,
    /// The ID of a complete transaction, as the chain's explorers show it.
    pub transaction_id: Option<String>,
}

/// Fails unless every signature covers the intent's content, which must be attached.
pub fn check(intent: &Intent, request: &SignedRequest) -> anyhow::Result<SignedContent> {
    let kind = intent.payload_kind()?;
    let signatures = &request.signatures;
    if let PayloadKind::Wallet(format) = kind {
        ensure!(signatures.iter().all(|logged| logged.path.steps().starts_with(intent.path.steps())), MISMATCH);
        let produced: Vec<_> = signatures.iter().map(produced).collect();
        let id = assemble(format, intent.payload(), &produced).context(MISMATCH)?.transaction_id;
        return Ok(SignedContent { facts: None, transaction_id: Some(id).filter(|id| !id.is_empty()) });
    }
    let first = signatures.first().context(MISMATCH)?;
    let decode = |edition| match request.threshold_scheme {
        Some(scheme) => decode_as(edition, kind, scheme, &intent.chain, intent.payload()).ok(),
        None => {
            // Only the signature shows the padding of an RSA key.
            let candidates = HsmPublicKey::candidates_from_spki(&first.public_key).ok()?;
            let key = candidates.iter().find(|key| key.verify(&first.to_sign, &first.signature).is_ok())?;
            decode_hsm_as(edition, kind, key.scheme(), &intent.chain, intent.payload()).ok()
        }
    };
    // The entry does not name its edition, and a later one may refuse content that an earlier one has signed.
    let mut editions = (1..=Edition::NEWEST.number()).rev().filter_map(Edition::from_number);
    let decoded = editions.find_map(decode).context(MISMATCH)?;
    let jobs = decoded.jobs.within(&intent.path)?;
    let requested = jobs.iter().map(|job| (&job.path, job.to_sign.to_bytes()));
    ensure!(requested.eq(signatures.iter().map(|logged| (&logged.path, logged.to_sign.clone()))), MISMATCH);
    let transaction_id = (kind == PayloadKind::EvmTransaction).then(|| evm_hash(intent.payload(), first)).flatten();
    let facts = Some(decoded.facts).filter(|_| kind != PayloadKind::Bip137Message);
    Ok(SignedContent { facts, transaction_id })
}

fn produced(logged: &LoggedSignature) -> ProducedSignature<'_> {
    ProducedSignature { public_key: &logged.public_key, signed_bytes: &logged.to_sign, signature: &logged.signature }
}

/// The recovery ID of a secp256k1 ECDSA signature, which the log omits.
fn recovery_id(logged: &LoggedSignature) -> Option<u8> {
    let digest = logged.to_sign.as_slice().try_into().ok()?;
    let key = produced(logged).chain_public_key();
    [0, 1].into_iter().find(|id| recover(digest, &logged.signature, *id).is_ok_and(|signer| signer == key))
}

fn evm_hash(content: &[u8], logged: &LoggedSignature) -> Option<String> {
    let (r, s) = logged.signature.split_first_chunk::<32>()?;
    Some(evm_transaction_hash(&signed_transaction(content, *r, s.try_into().ok()?, recovery_id(logged)?).ok()?))
}

/// Whether `given` is this signature, either as logged or in Ethereum's form, which ends with `v`.
pub fn is_signature(logged: &LoggedSignature, given: &[u8]) -> bool {
    match given.strip_prefix(logged.signature.as_slice()) {
        Some([]) => true,
        Some([v]) => recovery_id(logged).is_some_and(|id| [id, id + 27].contains(v)),
        _ => false,
    }
}

/// Whether `given` is the signature's public key, either as logged or without its SubjectPublicKeyInfo.
pub fn is_public_key(logged: &LoggedSignature, given: &[u8]) -> bool {
    given == logged.public_key || given == produced(logged).chain_public_key()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_audit::origin::PublicOrigin;
    use tally_domain::*;

    #[test]
    fn entry_that_names_the_intent_but_signs_something_else_is_refused() {
        let intent = Intent {
            request_id: RequestId([1; 16]),
            tenant: Tenant::parse("acme").unwrap(),
            client: ClientId::parse("payouts").unwrap(),
            action: Action::Sign,
            key: KeyName::parse("fast").unwrap(),
            path: DerivationPath::default(),
            kind: ContentKind::Message,
            chain: String::new(),
            content: b"hello".to_vec(),
            detached: None,
            purpose: Purpose::Message,
            not_before: UnixMillis(1),
            expires_at: UnixMillis(2),
            min_bundle_version: 0,
            note: String::new(),
            cluster: ClusterId::parse("test").unwrap(),
            statements: Vec::new(),
        };
        let covers = |scheme, signed: &[(&str, &str)]| {
            let signatures = signed.iter().map(|(path, message)| LoggedSignature {
                path: DerivationPath::parse(path).unwrap(),
                signature: Vec::new(),
                public_key: Vec::new(),
                to_sign: message.as_bytes().to_vec(),
            });
            let request = SignedRequest {
                origin: PublicOrigin::parse(&format!("tally/test/node/node-1/{:032}/0", 0)).unwrap(),
                logged_at: UnixMillis(1),
                tenant: intent.tenant.clone(),
                request_id: intent.request_id,
                intent_digest: intent.digest(),
                key: intent.key.clone(),
                threshold_scheme: Some(scheme),
                signatures: signatures.collect(),
            };
            check(&intent, &request).is_ok()
        };
        assert!(covers(Scheme::Ed25519, &[("m", "hello")]));
        assert!(!covers(Scheme::Ed25519, &[("m", "other")]));
        assert!(!covers(Scheme::Ed25519, &[("m/1", "hello")]));
        assert!(!covers(Scheme::Ed25519, &[("m", "hello"), ("m", "other")]));
        assert!(!covers(Scheme::EcdsaSecp256k1, &[("m", "hello")]));
    }
}
