//! Log witnesses: outside services that cosign a log's checkpoint after they have checked that the log has only grown.
//!
//! The formats are C2SP's signed-note and tlog-cosignature. Peers exchange notes with one signature, which
//! [`crate::note`] reads more strictly.

pub mod files;
mod kept;
mod key;
mod signed_note;

pub use kept::{COSIGNED_KEPT, TIMESTAMP_MAX_BYTES, keep};
pub use key::{BadVerifierKey, VerifierKey};
pub use signed_note::{BadSignedNote, SIGNED_NOTE_MAX_BYTES, SignedNote};
