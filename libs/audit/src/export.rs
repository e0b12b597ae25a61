//! The export format of one node's log: two files in a directory. The caller does the file I/O.

use crate::event::ENTRY_MAX_BYTES;

/// All audit log entries, oldest first, each prefixed with its length as four big-endian bytes.
pub const ENTRIES_FILE: &str = "entries.bin";

/// The signed checkpoint over exactly these entries.
pub const CHECKPOINT_FILE: &str = "checkpoint.txt";

/// The reason that an entries file cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadEntries {
    #[error("the file is truncated: it ends inside the entry that starts at byte {offset}")]
    Truncated {
        /// Where the entry starts.
        offset: usize,
    },
    /// An entry says that it is larger than [`ENTRY_MAX_BYTES`].
    #[error(
        "the entry at byte {offset} declares that it has {length} bytes; the maximum for an audit log entry is {}",
        ENTRY_MAX_BYTES
    )]
    Oversized {
        /// Where the entry starts.
        offset: usize,
        length: u32,
    },
}

/// An entry is larger than [`ENTRY_MAX_BYTES`] and cannot be exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an audit log entry of {length} bytes exceeds the limit of {} bytes", ENTRY_MAX_BYTES)]
pub struct EntryTooLarge {
    pub length: usize,
}

/// Appends one entry to the bytes of [`ENTRIES_FILE`].
///
/// # Errors
/// [`EntryTooLarge`]; nothing was added.
pub fn append_entry(out: &mut Vec<u8>, entry: &[u8]) -> Result<(), EntryTooLarge> {
    let too_large = EntryTooLarge { length: entry.len() };
    if entry.len() > ENTRY_MAX_BYTES {
        return Err(too_large);
    }
    let length = u32::try_from(entry.len()).map_err(|_| too_large)?;
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(entry);
    Ok(())
}

/// Encodes all entries as the contents of [`ENTRIES_FILE`].
///
/// # Errors
/// [`EntryTooLarge`].
pub fn encode_entries<'a>(entries: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<u8>, EntryTooLarge> {
    let mut out = Vec::new();
    entries.into_iter().try_for_each(|entry| append_entry(&mut out, entry))?;
    Ok(out)
}

/// Reads the bytes of [`ENTRIES_FILE`].
///
/// # Errors
/// [`BadEntries`], with the place in the file.
pub fn parse_entries(bytes: &[u8]) -> Result<Vec<Vec<u8>>, BadEntries> {
    let mut entries = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let offset = bytes.len() - rest.len();
        let (length, tail) = rest.split_first_chunk::<4>().ok_or(BadEntries::Truncated { offset })?;
        let length = u32::from_be_bytes(*length);
        let entry_len = usize::try_from(length).ok().filter(|n| *n <= ENTRY_MAX_BYTES);
        let entry_len = entry_len.ok_or(BadEntries::Oversized { offset, length })?;
        let (entry, tail) = tail.split_at_checked(entry_len).ok_or(BadEntries::Truncated { offset })?;
        entries.push(entry.to_vec());
        rest = tail;
    }
    Ok(entries)
}
