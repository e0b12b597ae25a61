//! Example logs for tests, and the decoders that encryption hides from a fuzzer.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests fail loudly")]

use crate::claim::Claim;
use crate::segment::{Record, StoredSeal};
use crate::{Archive, ArchiveError, ArchiveKey, Attachment, Seal, SegmentId, Storage};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::ops::Range;
use std::sync::Arc;
use tally_audit::Frontier;
use tally_audit::merkle::{self, leaf_hash};
use tally_domain::{ClusterId, Digest, NodeName, SecretBytes, UnixMillis};

/// An archive of `node-1`. Its key depends only on `machine`.
pub fn archive(storage: Arc<dyn Storage>, machine: u8) -> Archive {
    let key = ArchiveKey::from_secret(SecretBytes::new(vec![machine; 32])).unwrap();
    Archive::new(storage, &ClusterId::parse("test").unwrap(), &NodeName::parse("node-1").unwrap(), key)
}

/// The entries of a log. Its checkpoints have no valid signature.
pub struct Log(pub Vec<Vec<u8>>);

impl Log {
    /// A log with entries of various lengths.
    pub fn new(size: usize) -> Self {
        Self((0..size).map(|i| format!("payment {i};").repeat(1 + i % 30).into_bytes()).collect())
    }

    /// A log that differs from that of [`Self::new`] from the entry `from` on.
    pub fn rewritten(size: usize, from: usize) -> Self {
        let mut log = Self::new(size);
        log.0[from..].iter_mut().for_each(|entry| entry.push(b'!'));
        log
    }

    /// The Merkle root of some entries.
    pub fn root(&self, entries: Range<usize>) -> Digest {
        merkle::root(&self.0[entries].iter().map(|entry| leaf_hash(entry)).collect::<Vec<_>>())
    }

    /// The frontier of the first entries.
    pub fn frontier(&self, size: usize) -> Frontier {
        let mut frontier = Frontier::new();
        self.0[..size].iter().for_each(|entry| frontier.append(leaf_hash(entry)));
        frontier
    }

    /// The checkpoint of the first entries.
    pub fn checkpoint(&self, size: usize) -> String {
        let origin = "tally/test/node/node-1";
        let root = BASE64_STANDARD.encode(self.root(0..size).0);
        format!("{origin}\n{size}\n{root}\n\n— {origin} machine1\n")
    }

    /// The seal of a segment that ends at `size`, with the attachment `stamps/SIZE`.
    pub fn seal(&self, size: usize) -> Seal {
        let stamp = Attachment { name: format!("stamps/{size}"), log_size: size as u64, content: b"stamp".to_vec() };
        Seal { checkpoint: self.checkpoint(size), attachments: vec![stamp], written_at: UnixMillis(1_800_000_000_000) }
    }

    /// The entries file of an export of the first entries.
    pub fn exported(&self, size: usize) -> Vec<u8> {
        tally_audit::export::encode_entries(self.0[..size].iter().map(Vec::as_slice)).unwrap()
    }

    /// Archives some entries as a segment.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn write(&self, archive: &Archive, entries: Range<usize>) -> Result<SegmentId, ArchiveError> {
        let mut writer = archive.writer(self.frontier(entries.start))?;
        self.0[entries.clone()].iter().try_for_each(|entry| writer.push(entry))?;
        writer.finish(self.seal(entries.end))
    }
}

/// The plaintexts of a seal and of an index.
pub fn plaintexts() -> Vec<Vec<u8>> {
    let log = Log::new(9);
    let mut index = Vec::new();
    let id = SegmentId { entries: 5..9, root: log.root(5..9) };
    Record { leaf_hash: id.root, part: [7; 24], bytes: 10..700 }.append_to(&mut index);
    vec![StoredSeal { id, before: log.frontier(5), seal: log.seal(9) }.into_bytes(), index]
}

/// Decodes a plaintext, checks that it can be encoded again, and returns its kind.
pub fn decode(bytes: &[u8]) -> Option<&'static str> {
    if let Some(stored) = StoredSeal::parse(bytes) {
        let id = stored.id.clone();
        let seal = stored.seal.clone();
        assert!(StoredSeal::parse(&stored.into_bytes()).is_some_and(|again| again.id == id && again.seal == seal));
        return Claim::parse(&seal.checkpoint).map(|_| "seal");
    }
    let mut again = Vec::new();
    Record::parse_all(bytes)?.iter().for_each(|record| record.append_to(&mut again));
    assert_eq!(again, bytes);
    Some("index")
}
