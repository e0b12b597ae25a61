//! The position of the last audit log entry, which accompanies votes, partial signatures and results.

use crate::net::wire;
use parking_lot::Mutex;
use tally_audit::merkle::leaf_hash;
use tally_domain::restored::{LAST_ENTRY_TYPE, LastLogEntry};
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_store::SqliteStore;

/// The index and the signed position of the last audit log entry that was asked for.
#[derive(Default)]
pub struct LastWritten(Mutex<Option<(u64, v1::Statement)>>);

impl LastWritten {
    /// Returns the last entry written since startup as a signed message. It is signed when it is first needed, so all
    /// requests of a group commit share one signature.
    pub fn signed(&self, store: &SqliteStore, boot: &BootIdentity) -> Option<v1::Statement> {
        let mut signed = self.0.lock();
        let (index, entry) = store.last_written_entry()?;
        if signed.as_ref().is_none_or(|(signed_index, _)| *signed_index != index) {
            let position = LastLogEntry { index, hash: leaf_hash(&entry) };
            *signed = Some((index, wire::signed_message_to_proto(&boot.sign(LAST_ENTRY_TYPE, position.to_bytes()))));
        }
        signed.as_ref().map(|(_, message)| message.clone())
    }
}
