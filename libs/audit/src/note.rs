//! C2SP signed notes (c2sp.org/signed-note): text, an empty line, one signature line.
//!
//! Read strictly: exactly one signature, by the expected key under the expected name. The specification lets readers
//! skip signatures of keys that they do not know; here such a line makes the note invalid, so that no byte of a note
//! can be changed unseen.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};
use tally_domain::dsse::VerifyingKey;

/// Largest note. The text of a checkpoint is three lines whose longest is the origin, two names of 64 bytes.
pub const NOTE_MAX_BYTES: usize = 1024;

const TYPE_ED25519: &[u8] = &[0x01];

/// Signature type of ECDSA P-256 with SHA-256, encoded as r and s. 0xff marks a type without an assigned number, and is
/// followed by its name.
const TYPE_P256: &[u8] = b"\xfftally/ecdsa-p256-sha256";

/// The reason that a note fails verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadNote {
    /// Larger than [`NOTE_MAX_BYTES`].
    #[error("the checkpoint note is larger than {} bytes", NOTE_MAX_BYTES)]
    Oversized,
    /// Not text, an empty line and exactly one signature line.
    #[error("the checkpoint note is malformed: expected text, an empty line and one signature line `— NAME BASE64`")]
    Form,
    /// Signed under another name or with another key.
    #[error("the checkpoint note is signed with another key instead of the expected one")]
    OtherKey,
    #[error("the checkpoint note's signature does not verify")]
    Signature,
    /// The text is not the canonical form of origin, size and root.
    #[error(
        "the checkpoint note's text is not a valid checkpoint: expected the origin, the size in decimal and the root \
         in base64, one per line"
    )]
    Checkpoint,
    #[error("the checkpoint belongs to another log, not the expected one")]
    OtherLog,
}

/// First four bytes of SHA-256(name || 0x0A || type || public key): tells which key signed.
pub fn key_id(name: &str, key: &VerifyingKey) -> [u8; 4] {
    let hash = Sha256::new_with_prefix(name).chain_update([b'\n']);
    let hash = match key {
        VerifyingKey::Ed25519(k) => hash.chain_update(TYPE_ED25519).chain_update(k.as_bytes()),
        VerifyingKey::P256(k) => hash.chain_update(TYPE_P256).chain_update(k.to_sec1_point(true).as_bytes()),
    };
    let [a, b, c, d, ..] = <[u8; 32]>::from(hash.finalize());
    [a, b, c, d]
}

/// Appends the signature line to `text`. `text` ends with a newline, and the signature covers exactly its bytes.
pub fn assemble(text: &str, name: &str, key: &VerifyingKey, signature: &[u8]) -> String {
    let mut blob = key_id(name, key).to_vec();
    blob.extend_from_slice(signature);
    format!("{text}\n— {name} {}\n", STANDARD.encode(blob))
}

/// Verifies the note's single signature and returns the text, including its final newline.
///
/// # Errors
/// [`BadNote`].
pub fn verify<'a>(note: &'a str, name: &str, key: &VerifyingKey) -> Result<&'a str, BadNote> {
    if note.len() > NOTE_MAX_BYTES {
        return Err(BadNote::Oversized);
    }
    if note.chars().any(|c| c.is_control() && c != '\n') {
        return Err(BadNote::Form);
    }
    let (text, line) = note.rsplit_once("\n\n").ok_or(BadNote::Form)?;
    let text = note.get(..=text.len()).ok_or(BadNote::Form)?;
    let line = line.strip_suffix('\n').and_then(|l| l.strip_prefix("— ")).ok_or(BadNote::Form)?;
    let (signer, blob) = line.split_once(' ').ok_or(BadNote::Form)?;
    // The standard engine rejects missing padding and stray bits, so a signature has only one encoding.
    let blob = STANDARD.decode(blob).map_err(|_| BadNote::Form)?;
    let (id, signature) = blob.split_first_chunk::<4>().ok_or(BadNote::Form)?;
    if signer != name || *id != key_id(name, key) {
        return Err(BadNote::OtherKey);
    }
    key.verify(text.as_bytes(), signature).map_err(|_| BadNote::Signature)?;
    Ok(text)
}
