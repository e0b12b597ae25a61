//! The position of the last audit log entry, which accompanies votes, partial signatures and results.

use crate::net::wire;
use parking_lot::Mutex;
use tally_domain::restored::LastLogEntry;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;

/// The last audit log entry written since startup, with its lazily signed form.
#[derive(Default)]
pub struct LastWritten(Mutex<Option<(LastLogEntry, Option<v1::Statement>)>>);

impl LastWritten {
    /// Records an entry that is on disk.
    pub fn record(&self, entry: LastLogEntry) {
        let mut last = self.0.lock();
        if last.as_ref().is_none_or(|(last, _)| entry.index > last.index) {
            *last = Some((entry, None));
        }
    }

    /// Returns the last entry as a signed message. Each entry is signed at most once, when it is first needed.
    pub fn signed(&self, boot: &BootIdentity) -> Option<v1::Statement> {
        let mut last = self.0.lock();
        let (entry, signed) = last.as_mut()?;
        Some(signed.get_or_insert_with(|| wire::signed_message_to_proto(&entry.sign(boot.key(), boot.cert()))).clone())
    }
}
