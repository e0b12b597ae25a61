//! Proofs of a signature (c2sp.org/tlog-proof): a `completed` entry, its Merkle path and a public checkpoint.

use crate::merkle::{leaf_hash, verify_inclusion};
use crate::witness::SignedNote;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::fmt;
use tally_domain::Digest;

/// The first line of a proof.
pub const HEADER: &str = "c2sp.org/tlog-proof@v1";

/// A proof that has not been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proof {
    /// The encoded audit log entry, which is the `extra` line and the Merkle leaf.
    pub entry: Vec<u8>,
    /// The entry's index in the log.
    pub index: u64,
    /// The RFC 6962 inclusion proof, from the leaf's sibling upwards.
    pub path: Vec<Digest>,
    /// The public checkpoint, with any cosignatures.
    pub checkpoint: SignedNote,
}

impl Proof {
    /// Whether the path leads from the entry to the checkpoint's root. This verifies no signature.
    pub fn is_included(&self) -> bool {
        let checkpoint = self.checkpoint.unverified();
        verify_inclusion(&leaf_hash(&self.entry), self.index, checkpoint.size, &self.path, &checkpoint.root).is_ok()
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}\nextra {}\nindex {}", STANDARD.encode(&self.entry), self.index)?;
        self.path.iter().try_for_each(|hash| writeln!(f, "{}", STANDARD.encode(hash.0)))?;
        write!(f, "\n{}", self.checkpoint)
    }
}
