//! The files in which an exported log keeps cosigned checkpoints and time stamps.
//!
//! A file's name is derived from its content, so a later export never replaces the evidence of an earlier one.

use super::signed_note::SignedNote;
use tally_domain::Digest;

/// The directory of cosigned checkpoints, beside the log's entries.
pub const COSIGNED_DIR: &str = "cosigned";

/// The directory of time stamps.
pub const TIMESTAMPS_DIR: &str = "timestamps";

pub const NOTE_EXTENSION: &str = "txt";

/// The extension of a time stamp. The note with the same stem is the stamped data.
pub const TIMESTAMP_EXTENSION: &str = "tsr";

/// The extension of a file whose stem is the log's size at the start of an export.
pub const EXPECTED_EXTENSION: &str = "expected";

/// A file of an exported log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvidenceFile {
    /// Its path in the log's directory.
    pub name: String,
    /// The size of the log that it refers to.
    pub log_size: u64,
    pub content: Vec<u8>,
}

/// The file of a cosigned checkpoint, or `None` if the note is malformed.
pub fn cosigned(note: &str) -> Option<EvidenceFile> {
    let log_size = SignedNote::parse(note).ok()?.unverified().size;
    let name = format!("{COSIGNED_DIR}/{}.{NOTE_EXTENSION}", stem(log_size, note.as_bytes()));
    Some(EvidenceFile { name, log_size, content: note.into() })
}

/// The files of a checkpoint and of its time stamp, or `None` if the note is malformed.
pub fn timestamp(note: &str, response: &[u8]) -> Option<[EvidenceFile; 2]> {
    let log_size = SignedNote::parse(note).ok()?.unverified().size;
    let stem = stem(log_size, response);
    Some([(NOTE_EXTENSION, note.as_bytes()), (TIMESTAMP_EXTENSION, response)].map(|(extension, content)| {
        EvidenceFile { name: format!("{TIMESTAMPS_DIR}/{stem}.{extension}"), log_size, content: content.into() }
    }))
}

/// The record that an export has asked for cosignatures over this many entries.
pub fn expected(log_size: u64) -> EvidenceFile {
    let content = format!("An export asked for cosignatures over the first {log_size} entries.\n").into();
    EvidenceFile { name: format!("{COSIGNED_DIR}/{log_size:012}.{EXPECTED_EXTENSION}"), log_size, content }
}

/// The size is padded, so that a listing shows the files in the order of the log.
fn stem(log_size: u64, content: &[u8]) -> String {
    let hash = Digest::of(content).to_string();
    format!("{log_size:012}-{hash:.16}")
}
