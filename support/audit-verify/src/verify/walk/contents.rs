//! Detached content, which is sent alongside an intent. Its chunks are hashed as they appear, and are not kept.

use super::Walk;
use crate::verify::machines::MachineId;
use crate::verify::state::{Blob, Table, Tag, codec};
use sha2::digest::common::hazmat::SerializableState;
use sha2::{Digest as _, Sha256};
use tally_domain::detached::{CONTENT_MAX_BYTES, ContentId};
use tally_domain::{Digest, Intent};

/// The length and running hash of the chunks that a log has for a content ID.
const HASHES: Table<(MachineId, Digest), (usize, Sha256)> = Table::new(Tag::ContentHash);

/// The digest of those chunks up to each length. Only the intent says where the content ends, because a node may log
/// the content again, for example after it has missed a write acknowledgement.
const PREFIXES: Table<(MachineId, Digest, usize), Digest> = Table::new(Tag::ContentPrefix);

codec!(Sha256 as Blob, |hash| Blob(hash.serialize().to_vec()), |blob| {
    Self::deserialize(blob.0.as_slice().try_into().ok()?).ok()
});

impl Walk<'_> {
    pub(super) fn add_content(&self, ContentId(id): ContentId, chunk: &[u8]) {
        let (length, hash) = HASHES.get(&self.cx.db, &(self.id, id)).unwrap_or_default();
        if length < CONTENT_MAX_BYTES {
            let length = length + chunk.len();
            let hash = hash.chain_update(chunk);
            PREFIXES.set(&self.cx.db, &(self.id, id, length), &Digest(hash.clone().finalize().into()));
            HASHES.set(&self.cx.db, &(self.id, id), &(length, hash));
        }
    }

    /// Whether the log has the detached content of an intent, if that names any.
    pub(super) fn has_content(&self, intent: &Intent) -> bool {
        intent.detached.zip(intent.content_id()).is_none_or(|(content, ContentId(id))| {
            PREFIXES.get(&self.cx.db, &(self.id, id, content.size())) == Some(content.sha256())
        })
    }
}
