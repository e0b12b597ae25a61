//! DSSE envelopes. A signature covers the received bytes and their type, and is checked before the bytes are parsed
//! (invariant 2).
//!
//! Pre-authentication encoding: `"DSSEv1" SP len(type) SP type SP len(body) SP body` (DSSE protocol, v1.0.2).

use crate::base::digest::Digest;
use crate::crypto::{ecdsa_p256, ed25519};
use aws_lc_rs::signature::Ed25519KeyPair;
use ed25519_dalek::Signer as _;
pub use tally_formats::{Envelope, Signature};
use zeroize::Zeroizing;

/// The pre-authentication encoding: the bytes that a signature covers.
pub fn pae(payload_type: &str, payload: &[u8]) -> Vec<u8> {
    let type_length = payload_type.len().to_string();
    let length = payload.len().to_string();
    [b"DSSEv1", type_length.as_bytes(), payload_type.as_bytes(), length.as_bytes(), payload].join(&b' ')
}

/// Digest that names an envelope's content. It covers type and payload, not the signatures.
pub fn content_digest(e: &Envelope) -> Digest {
    Digest::of(&pae(&e.payload_type, &e.payload))
}

/// A public key that signs intents, votes or checkpoints.
#[derive(Clone, PartialEq, Eq)]
pub enum VerifyingKey {
    /// Ed25519, checked strictly: neither the key nor a signature's R has small order, and R and s are canonical.
    Ed25519(ed25519_dalek::VerifyingKey),
    /// ECDSA over P-256 with SHA-256.
    P256(p256::ecdsa::VerifyingKey),
}

/// Why a public key's text is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a public key is `ed25519:` and 64 hex digits, or `p256:` and a compressed point in 66 hex digits")]
pub struct BadVerifyingKey;

/// A signature does not verify, is missing, or is not the only one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the signature does not verify")]
pub struct BadSignature;

impl VerifyingKey {
    /// Reads `ed25519:<hex>` or `p256:<hex>`, in the one form in which a key is written: with lower-case digits.
    ///
    /// # Errors
    /// [`BadVerifyingKey`] for anything else, and for points that are off the curve or of small order.
    pub fn parse(s: &str) -> Result<Self, BadVerifyingKey> {
        let (kind, hex_digits) = s.split_once(':').ok_or(BadVerifyingKey)?;
        if hex_digits.bytes().any(|digit| digit.is_ascii_uppercase()) {
            return Err(BadVerifyingKey);
        }
        let bytes = hex::decode(hex_digits).map_err(|_| BadVerifyingKey)?;

        match kind {
            "ed25519" => Self::ed25519(&bytes),
            // Accept only tags 02 and 03. SEC1 has another encoding of the same point (05), and a key's encoding must
            // be unique.
            "p256" if bytes.len() == 33 && matches!(bytes.first(), Some(2 | 3)) => {
                p256::ecdsa::VerifyingKey::from_sec1_bytes(&bytes).map(Self::P256).map_err(|_| BadVerifyingKey)
            }
            _ => Err(BadVerifyingKey),
        }
    }

    /// An Ed25519 key from its 32 bytes.
    ///
    /// # Errors
    /// [`BadVerifyingKey`] if the bytes are not a valid point, or the point has small order.
    pub fn ed25519(bytes: &[u8]) -> Result<Self, BadVerifyingKey> {
        let bytes: [u8; 32] = bytes.try_into().map_err(|_| BadVerifyingKey)?;
        let key = ed25519_dalek::VerifyingKey::from_bytes(&bytes).map_err(|_| BadVerifyingKey)?;
        if key.is_weak() { Err(BadVerifyingKey) } else { Ok(Self::Ed25519(key)) }
    }

    /// Checks a signature over plain bytes.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> Result<(), BadSignature> {
        match self {
            Self::Ed25519(key) => ed25519::verify_decoded(key, message, signature).then_some(()).ok_or(BadSignature),
            Self::P256(key) => ecdsa_p256::verify(key, &Digest::of(message).0, signature),
        }
    }

    /// Checks that `e` has type `payload_type` and exactly one signature, by this key.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn verify_envelope(&self, e: &Envelope, payload_type: &str) -> Result<(), BadSignature> {
        let [sole_signature] = e.signatures.as_slice() else { return Err(BadSignature) };
        if e.payload_type != payload_type {
            return Err(BadSignature);
        }

        // The signature covers the type, so a message of one type never passes as another. The envelope's own key ID is
        // not signed, and plays no part.
        self.verify(&pae(&e.payload_type, &e.payload), &sole_signature.signature)
    }

    /// Whether `key_id` is this key's text form. Equivalent to comparing it with `to_string`, but does not allocate.
    pub fn has_key_id(&self, key_id: &str) -> bool {
        self.with_text(|prefix, digits| key_id.strip_prefix(prefix) == Some(digits)).unwrap_or(false)
    }

    /// Calls `read` with the two parts of the key's text form: the prefix and the hex digits.
    fn with_text<T>(&self, read: impl FnOnce(&str, &str) -> T) -> Option<T> {
        let mut buffer = [0; 66];
        let point;
        let (prefix, bytes) = match self {
            Self::Ed25519(key) => ("ed25519:", key.as_bytes().as_slice()),
            Self::P256(key) => {
                point = key.to_sec1_point(true);
                ("p256:", point.as_bytes())
            }
        };

        let digits = buffer.get_mut(..2 * bytes.len())?;
        hex::encode_to_slice(bytes, digits).ok()?;
        Some(read(prefix, std::str::from_utf8(digits).ok()?))
    }
}

impl std::fmt::Display for VerifyingKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.with_text(|prefix, digits| write!(f, "{prefix}{digits}")).unwrap_or(Err(std::fmt::Error))
    }
}

impl std::fmt::Debug for VerifyingKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// A private key that signs envelopes: a client's intent key, an approver's key, a node's boot key.
pub enum SigningKey {
    Ed25519(ed25519_dalek::SigningKey),
    /// ECDSA over P-256 with SHA-256, deterministic nonce (RFC 6979), low s.
    P256(p256::ecdsa::SigningKey),
}

impl SigningKey {
    /// An Ed25519 key from 32 secret bytes.
    pub fn ed25519(seed: &[u8; 32]) -> Self {
        Self::Ed25519(ed25519_dalek::SigningKey::from_bytes(seed))
    }

    /// A P-256 key from 32 secret bytes, if they are a non-zero scalar.
    pub fn p256(scalar: &[u8; 32]) -> Option<Self> {
        p256::ecdsa::SigningKey::from_slice(scalar).ok().map(Self::P256)
    }

    /// Reads a key from the line in its file: `ed25519:` or `p256:` and 64 hex digits.
    pub fn from_line(line: &[u8]) -> Option<Self> {
        let (kind, digits) = std::str::from_utf8(line).ok()?.trim_end_matches(['\n', '\r']).split_once(':')?;
        let mut secret = Zeroizing::new([0_u8; 32]);
        hex::decode_to_slice(digits, secret.as_mut_slice()).ok()?;

        match kind {
            "ed25519" => Some(Self::ed25519(&secret)),
            "p256" => Self::p256(&secret),
            _ => None,
        }
    }

    /// The public half.
    pub fn verifying_key(&self) -> VerifyingKey {
        match self {
            Self::Ed25519(k) => VerifyingKey::Ed25519(k.verifying_key()),
            Self::P256(k) => VerifyingKey::P256(*k.verifying_key()),
        }
    }

    /// Signs plain bytes.
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Ed25519(k) => k.sign(message).to_bytes().to_vec(),
            Self::P256(k) => {
                let sig: p256::ecdsa::Signature = p256::ecdsa::signature::Signer::sign(k, message);
                sig.normalize_s().to_bytes().to_vec()
            }
        }
    }

    /// Wraps `payload` in an envelope with one signature.
    pub fn seal(&self, payload_type: &str, payload: Vec<u8>) -> Envelope {
        let signature = self.sign(&pae(payload_type, &payload));
        let key_id = self.verifying_key().to_string();
        Envelope { payload, payload_type: payload_type.into(), signatures: vec![Signature { key_id, signature }] }
    }
}

/// An Ed25519 key that signs many envelopes. AWS-LC gives the same bytes as [`SigningKey`], and is faster once it has
/// loaded the key.
pub struct LoadedKey {
    plain: SigningKey,
    loaded: Option<Ed25519KeyPair>,
    key_id: String,
}

impl LoadedKey {
    /// Loads a key from 32 secret bytes.
    pub fn new(seed: &[u8; 32]) -> Self {
        let plain = SigningKey::ed25519(seed);
        let key_id = plain.verifying_key().to_string();
        Self { plain, loaded: Ed25519KeyPair::from_seed_unchecked(seed).ok(), key_id }
    }

    /// The same key, outside AWS-LC.
    pub fn plain(&self) -> &SigningKey {
        &self.plain
    }

    /// As [`SigningKey::seal`], which it uses if AWS-LC cannot allocate memory.
    pub fn seal(&self, payload_type: &str, payload: Vec<u8>) -> Envelope {
        let Some(Ok(signature)) = self.loaded.as_ref().map(|key| key.try_sign(&pae(payload_type, &payload))) else {
            return self.plain.seal(payload_type, payload);
        };
        let signature = Signature { key_id: self.key_id.clone(), signature: signature.as_ref().to_vec() };
        Envelope { payload, payload_type: payload_type.into(), signatures: vec![signature] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loaded_key_seals_the_same_bytes_as_the_plain_one() {
        for case in 0..=u8::MAX {
            let seed = Digest::of(&[case]).0;
            let key = LoadedKey::new(&seed);
            let payload = vec![case; 3 * usize::from(case)];
            assert!(key.loaded.as_ref().unwrap().try_sign(&payload).is_ok());
            assert_eq!(key.seal("t", payload.clone()), SigningKey::ed25519(&seed).seal("t", payload));
        }
    }

    /// The example of the DSSE specification.
    #[test]
    fn pae_matches_the_dsse_specification() {
        assert_eq!(
            pae("http://example.com/HelloWorld", b"hello world"),
            b"DSSEv1 29 http://example.com/HelloWorld 11 hello world"
        );
    }

    #[test]
    fn every_flipped_byte_is_refused_for_both_kinds_of_key() {
        for key in [SigningKey::ed25519(&[7; 32]), SigningKey::p256(&[9; 32]).unwrap()] {
            let e = key.seal("t", b"body".to_vec());
            let vk = key.verifying_key();
            assert!(vk.verify_envelope(&e, "t").is_ok());
            assert!(vk.verify_envelope(&e, "u").is_err());
            for i in 0..e.payload.len() {
                let mut bad = e.clone();
                bad.payload[i] ^= 1;
                assert!(vk.verify_envelope(&bad, "t").is_err());
            }
            for i in 0..e.signatures[0].signature.len() {
                let mut bad = e.clone();
                bad.signatures[0].signature[i] ^= 1;
                assert!(vk.verify_envelope(&bad, "t").is_err());
            }
            let mut twice = e.clone();
            twice.signatures.push(e.signatures[0].clone());
            assert!(vk.verify_envelope(&twice, "t").is_err());
        }
    }

    #[test]
    fn key_id_matches_only_in_its_exact_text_form() {
        for key in [SigningKey::ed25519(&[7; 32]), SigningKey::p256(&[9; 32]).unwrap()].map(|key| key.verifying_key()) {
            let text = key.to_string();
            assert!(key.has_key_id(&text));
            let (kind, digits) = text.split_once(':').unwrap();
            let other_key = SigningKey::ed25519(&[8; 32]).verifying_key().to_string();
            let upper_case = format!("{kind}:{}", digits.to_uppercase());
            for wrong in ["", digits, &format!("{kind}:"), &format!("{text}0"), &upper_case, &other_key] {
                assert!(!key.has_key_id(wrong), "{wrong}");
            }
        }
    }

    #[test]
    fn keys_round_trip_as_text_and_weak_keys_are_rejected() {
        let k = SigningKey::p256(&[9; 32]).unwrap().verifying_key();
        assert_eq!(VerifyingKey::parse(&k.to_string()).unwrap(), k);
        let k = SigningKey::ed25519(&[7; 32]).verifying_key();
        assert_eq!(VerifyingKey::parse(&k.to_string()).unwrap(), k);
        let identity = format!("ed25519:01{}", "00".repeat(31));
        assert!(VerifyingKey::parse(&identity).is_err());
        assert!(VerifyingKey::parse("ed25519:zz").is_err());
    }
}
