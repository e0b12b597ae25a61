//! Verifier keys (c2sp.org/signed-note): a name, a signature type and a public key, written `NAME+ID+BASE64`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use p256::ecdsa::Signature;
use tally_domain::dsse::VerifyingKey;
use tally_domain::{Digest, UnixMillis};

/// The signature types that the specification assigns.
const TYPE_ED25519: u8 = 0x01;
const TYPE_ECDSA: u8 = 0x02;
const TYPE_COSIGNATURE: u8 = 0x04;

/// The DER of a P-256 `SubjectPublicKeyInfo`, up to its uncompressed point (RFC 5480).
const P256_SPKI_PREFIX: &[u8] =
    b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";

/// The longest key name. A name is a URL without a scheme; this leaves room for the longest domain name and a path.
const NAME_MAX_BYTES: usize = 512;

/// The key of a log or of a log witness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifierKey {
    name: String,
    key: VerifyingKey,
    role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Log,
    Witness,
}

/// Why the text of a verifier key is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadVerifierKey {
    /// Not three parts, or not a valid public key.
    #[error("expected a verifier key of the form NAME+ID+BASE64")]
    Form,
    /// The ID is not the hash of the other parts.
    #[error("the verifier key's ID does not match its name and public key; copy the key again")]
    Id,
    /// Another signature type than a log's.
    #[error("a log's key must have signature type 0x01 (Ed25519) or 0x02 (P-256), but this key has type {0:#04x}")]
    NotLog(u8),
    /// Another signature type than an Ed25519 cosignature.
    #[error(
        "a log witness's key must have signature type 0x04, but this key has type {0:#04x}; ask its operator for the \
         Ed25519 key for cosignature/v1"
    )]
    NotWitness(u8),
}

pub(super) fn is_key_name(name: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&name.len()) && !name.chars().any(|c| c.is_whitespace() || c.is_control() || c == '+')
}

impl VerifierKey {
    /// The key of the log with this origin, which is a node's identity key.
    pub fn for_log(origin: &str, key: &VerifyingKey) -> Self {
        Self { name: origin.to_owned(), key: key.clone(), role: Role::Log }
    }

    /// Reads the key of a log.
    ///
    /// # Errors
    /// [`BadVerifierKey`].
    pub fn parse_log(text: &str) -> Result<Self, BadVerifierKey> {
        Self::parse(text, Role::Log)
    }

    /// Reads the key of a log witness.
    ///
    /// # Errors
    /// [`BadVerifierKey`].
    pub fn parse_witness(text: &str) -> Result<Self, BadVerifierKey> {
        Self::parse(text, Role::Witness)
    }

    fn parse(text: &str, role: Role) -> Result<Self, BadVerifierKey> {
        let (name, rest) = text.split_once('+').filter(|(name, _)| is_key_name(name)).ok_or(BadVerifierKey::Form)?;
        let (id, encoded) = rest.split_once('+').ok_or(BadVerifierKey::Form)?;
        let bytes = STANDARD.decode(encoded).map_err(|_| BadVerifierKey::Form)?;
        let (&signature_type, public) = bytes.split_first().ok_or(BadVerifierKey::Form)?;
        let key = match (role, signature_type) {
            (Role::Log, TYPE_ED25519) | (Role::Witness, TYPE_COSIGNATURE) => VerifyingKey::ed25519(public).ok(),
            (Role::Log, TYPE_ECDSA) => public
                .strip_prefix(P256_SPKI_PREFIX)
                .and_then(|point| p256::ecdsa::VerifyingKey::from_sec1_bytes(point).ok())
                .map(VerifyingKey::P256),
            (Role::Log, other) => return Err(BadVerifierKey::NotLog(other)),
            (Role::Witness, other) => return Err(BadVerifierKey::NotWitness(other)),
        };
        let parsed = key.map(|key| Self { name: name.to_owned(), key, role });
        let parsed = parsed.filter(|parsed| parsed.encoded() == bytes).ok_or(BadVerifierKey::Form)?;
        if id.eq_ignore_ascii_case(&format!("{:08x}", parsed.id())) { Ok(parsed) } else { Err(BadVerifierKey::Id) }
    }

    /// The key's name. For a log, this is its origin.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn public_key(&self) -> &VerifyingKey {
        &self.key
    }

    /// A note's signature line, with its newline, from a signature in the form that [`VerifyingKey::verify`] accepts.
    pub fn signature_line(&self, signature: &[u8]) -> String {
        let mut blob = self.id().to_be_bytes().to_vec();
        match (&self.key, Signature::from_slice(signature)) {
            (VerifyingKey::P256(_), Ok(signature)) => blob.extend_from_slice(signature.to_der().as_bytes()),
            _ => blob.extend_from_slice(signature),
        }
        format!("— {} {}\n", self.name, STANDARD.encode(blob))
    }

    /// The signature type, followed by the public key.
    fn encoded(&self) -> Vec<u8> {
        match (&self.key, self.role) {
            (VerifyingKey::Ed25519(key), Role::Log) => [[TYPE_ED25519].as_slice(), key.as_bytes()].concat(),
            (VerifyingKey::Ed25519(key), Role::Witness) => [[TYPE_COSIGNATURE].as_slice(), key.as_bytes()].concat(),
            (VerifyingKey::P256(key), _) => {
                [[TYPE_ECDSA].as_slice(), P256_SPKI_PREFIX, key.to_sec1_point(false).as_bytes()].concat()
            }
        }
    }

    pub(super) fn id(&self) -> u32 {
        let Digest([a, b, c, d, ..]) = match self.encoded().as_slice() {
            // This type predates the rule that the ID covers the name.
            [TYPE_ECDSA, spki @ ..] => Digest::of(spki),
            encoded => Digest::of(&[self.name.as_bytes(), b"\n", encoded].concat()),
        };
        u32::from_be_bytes([a, b, c, d])
    }

    pub(super) fn has_signed(&self, text: &str, signature: &[u8]) -> bool {
        let verifies = |signature: &[u8]| self.role == Role::Log && self.key.verify(text.as_bytes(), signature).is_ok();
        match self.key {
            VerifyingKey::Ed25519(_) => verifies(signature),
            // Log witnesses accept either s. A checkpoint that they have cosigned must count as evidence here too.
            VerifyingKey::P256(_) => {
                Signature::from_der(signature).is_ok_and(|s| verifies(&s.normalize_s().to_bytes()))
            }
        }
    }

    /// Verifies a cosignature (c2sp.org/tlog-cosignature), and returns its time.
    pub(super) fn cosigned_at(&self, text: &str, cosignature: &[u8]) -> Option<UnixMillis> {
        let (seconds, signature) = cosignature.split_first_chunk::<8>().filter(|_| self.role == Role::Witness)?;
        let seconds = u64::from_be_bytes(*seconds);
        self.key.verify(format!("cosignature/v1\ntime {seconds}\n{text}").as_bytes(), signature).ok()?;
        seconds.checked_mul(1_000).map(UnixMillis)
    }
}

impl std::fmt::Display for VerifierKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}+{:08x}+{}", self.name, self.id(), STANDARD.encode(self.encoded()))
    }
}
