//! The position of the last audit log entry, which accompanies votes, partial signatures and results.

use crate::wire;
use std::sync::{Mutex, PoisonError};
use tally_domain::restored::LastLeaf;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;

/// The last audit log entry written since startup, with its lazily signed form.
#[derive(Default)]
pub struct LastWritten(Mutex<Option<(LastLeaf, Option<v1::Statement>)>>);

impl LastWritten {
    /// Records an entry that is on disk.
    pub fn note(&self, leaf: LastLeaf) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().is_none_or(|(last, _)| leaf.index > last.index) {
            *last = Some((leaf, None));
        }
    }

    /// Returns the last entry as a signed message. Each entry is signed at most once, when it is first needed.
    pub fn signed(&self, boot: &BootIdentity) -> Option<v1::Statement> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (leaf, signed) = last.as_mut()?;
        Some(signed.get_or_insert_with(|| wire::statement_out(&leaf.sign(boot.key(), boot.cert()))).clone())
    }
}
