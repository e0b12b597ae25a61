//! What a restore has done with one key, and how the operator is told.

use std::fmt;
use tally_domain::UnixMillis;

pub(super) const UNFINISHED: &str = "the creation of this key had not finished. If `tally key list` shows it as \
     active, start this node once and restore again; otherwise, nothing depends on the key";

const REENCRYPTED: &str = "its copies are under the present recovery key";

/// The outcome for a key whose restore has not failed.
pub enum Outcome {
    Restored(Restored),
    RestoredBefore,
    /// The backup is no newer than the store.
    Unchanged,
    OnlyInEarlierBackup,
    Retired,
    CreationUnfinished,
}

/// A key that is now in the state of its backup.
pub struct Restored {
    pub as_of: UnixMillis,
    pub is_destroyed: bool,
    pub has_pending_destructions: bool,
    /// Whether this machine wrote the backup.
    pub is_own: bool,
    /// The key's objects in the HSM of which the backup has no copy.
    pub without_copy: Vec<String>,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restored(restored) => restored.fmt(f),
            Self::RestoredBefore => write!(f, "restored before; {REENCRYPTED}"),
            Self::Unchanged => write!(f, "unchanged, because this backup is no newer than the store; {REENCRYPTED}"),
            Self::OnlyInEarlierBackup => {
                f.write_str("not restored: only an earlier backup of this machine has it, which needs --restore-older")
            }
            Self::Retired => f.write_str("not restored: it is retired"),
            Self::CreationUnfinished => write!(f, "not restored: {UNFINISHED}"),
        }
    }
}

impl fmt::Display for Restored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_destroyed { "stays destroyed" } else { "restored" };
        write!(f, "{state} as of {}; any later cards, versions and deletions are lost", self.as_of)?;
        if self.has_pending_destructions {
            f.write_str("; its pending destructions are held")?;
        }
        if !self.without_copy.is_empty() {
            let verdict = if self.is_own { "usable only if this HSM has created it" } else { "LOST" };
            write!(f, "; {verdict}, without a copy: {}", self.without_copy.join(", "))?;
        }
        Ok(())
    }
}
