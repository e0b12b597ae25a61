//! Reads a checkpoint without verifying its signature. Only the audit knows which key to trust.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tally_audit::Frontier;
use tally_audit::note::NOTE_MAX_BYTES;
use tally_domain::Digest;

/// What a signed checkpoint states.
#[derive(Debug, Clone)]
pub struct Claim {
    /// The log's name.
    pub origin: String,
    /// The number of entries.
    pub size: u64,
    /// Their Merkle root.
    pub root: Digest,
    /// Identifies the signer's identity key, and thus the machine.
    pub key_id: [u8; 4],
}

impl Claim {
    /// Reads a signed note that has one signature.
    pub fn parse(note: &str) -> Option<Self> {
        if note.len() > NOTE_MAX_BYTES {
            return None;
        }
        let lines: Vec<_> = note.split('\n').collect();
        let [origin, size, root, "", signature, ""] = lines.as_slice() else { return None };
        Some(Self {
            origin: (*origin).to_owned(),
            size: size.parse().ok()?,
            root: Digest::from_slice(&BASE64_STANDARD.decode(root).ok()?)?,
            key_id: *BASE64_STANDARD.decode(signature.rsplit_once(' ')?.1).ok()?.first_chunk()?,
        })
    }

    /// Whether the log has exactly this size and root.
    pub fn matches(&self, log: &Frontier) -> bool {
        self.size == log.size() && self.root == log.root()
    }
}
