//! Copies of an audit log outside its node. `docs/reference/archive-format.md` describes the archive for a reader who
//! does not have this code.
//!
//! Does: encrypts ranges of log entries into objects that are written once, reads them back, and checks them against
//! the caller's hashes ([`Archive`]); and stores objects in a [`Folder`]. Every call blocks.
//!
//! Does not: decide what to archive or drop, delete an object, or verify a checkpoint's signature.

mod archive;
mod claim;
mod error;
mod folder;
mod key;
mod object;
mod reader;
mod recipient;
mod segment;
mod storage;
#[cfg(feature = "testing")]
pub mod testing;
mod writer;

pub use archive::{Archive, MARKER};
pub use error::ArchiveError;
pub use folder::Folder;
pub use key::ArchiveKey;
pub use reader::Block;
pub use segment::{Attachment, BLOCK_ENTRIES, SEGMENT_ENTRIES_MAX, Seal, SegmentId};
pub use storage::Storage;
pub use writer::SegmentWriter;

/// The parts of the stored format that `tally-archive-tools` reads. No other crate should use them.
pub mod internals {
    pub use crate::archive::MARKER_MAX_BYTES;
    pub use crate::claim::Claim;
    pub use crate::folder::unavailable;
    pub use crate::recipient::{KEYS_DIR, decrypt as decrypt_key_file, field};
}
