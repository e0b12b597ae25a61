//! Reads an exported log without holding it in memory.

use crate::{AuditError, Observer, Phase};
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use tally_audit::Frontier;
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_audit::export::BadEntries;
use tally_audit_verify::verify::{ENTRY_HEAD_BYTES, EntryHead};
use tally_domain::{Digest, NodeName};

/// The size of one read. Larger ones are no faster.
const BUFFER_BYTES: usize = 128 * 1024;

/// The number of remembered places in a log. A seek then reads less than one percent of its entries.
const MARKS_MAX: usize = 256;

/// The length that precedes each entry.
pub(crate) const LENGTH_BYTES: usize = 4;

/// One node's exported log.
pub struct LogFile {
    /// The node that the log is claimed to belong to.
    pub node: NodeName,
    pub file: File,
    /// Its path, for messages.
    pub path: PathBuf,
    /// The signed checkpoint.
    pub checkpoint: String,
}

/// Logs that have been hashed.
pub struct ScannedLogs {
    pub(crate) logs: Vec<Log>,
    /// The files that are not a sequence of entries.
    pub(crate) unreadable: Vec<(NodeName, BadEntries)>,
}

/// A well-formed file of entries.
pub(crate) struct Log {
    pub(crate) source: LogFile,
    pub(crate) end: Mark,
    /// Evenly spaced places, starting with the first entry.
    marks: Vec<Mark>,
}

/// A place between two entries.
#[derive(Clone, Default)]
pub(crate) struct Mark {
    /// The tree of the entries before it.
    pub(crate) tree: Frontier,
    pub(crate) offset: u64,
}

/// Hashes all logs, in parallel.
///
/// # Errors
/// [`AuditError::Read`].
pub fn scan(files: Vec<LogFile>, observer: &dyn Observer) -> Result<ScannedLogs, AuditError> {
    observer.begin(Phase::Hashing, files.iter().map(LogFile::bytes).sum::<Result<_, _>>()?);
    let queue = Mutex::new(files.into_iter().enumerate());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || -> Vec<_> {
        std::iter::from_fn(next).map(|(index, file)| (index, file.node.clone(), Log::scan(file, observer))).collect()
    };
    let results = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..crate::thread_count()).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| AuditError::Thread)).collect::<Result<Vec<_>, _>>()
    })?;
    let mut results: Vec<_> = results.into_iter().flatten().collect();
    results.sort_by_key(|(index, ..)| *index);
    let mut scanned = ScannedLogs { logs: Vec::new(), unreadable: Vec::new() };
    for (_, node, result) in results {
        match result? {
            Ok(log) => scanned.logs.push(log),
            Err(error) => scanned.unreadable.push((node, error)),
        }
    }
    Ok(scanned)
}

impl ScannedLogs {
    /// Returns the root of the first `size` entries of the log at `path`, if it has that many.
    ///
    /// # Errors
    /// [`AuditError`].
    pub fn root_at(&self, path: &std::path::Path, size: u64) -> Result<Option<Digest>, AuditError> {
        self.logs.iter().find(|log| log.source.path == path).map_or(Ok(None), |log| log.root_at(size))
    }
}

impl LogFile {
    fn bytes(&self) -> Result<u64, AuditError> {
        self.file.metadata().map(|metadata| metadata.len()).map_err(|source| self.read_error(source))
    }

    fn read_error(&self, source: std::io::Error) -> AuditError {
        AuditError::Read { path: self.path.clone(), source }
    }

    pub(crate) fn changed(&self) -> AuditError {
        AuditError::Changed(self.path.clone())
    }
}

impl Log {
    fn scan(source: LogFile, observer: &dyn Observer) -> Result<Result<Self, BadEntries>, AuditError> {
        let mut reader = Reader::new(&source, 0, source.bytes()?);
        let mut tree = Frontier::new();
        let mut marks = Vec::<Mark>::new();
        let mut stride = 1;
        let mut reported = 0;
        while reader.remaining() > 0 {
            if marks.len() == MARKS_MAX {
                stride *= 2;
                marks.retain(|mark| mark.tree.size().is_multiple_of(stride));
            }
            if tree.size().is_multiple_of(stride) {
                marks.push(Mark { tree: tree.clone(), offset: reader.offset });
            }
            if let Err(error) = reader.length()? {
                return Ok(Err(error));
            }
            tree.append(reader.hash()?);
            if reader.offset - reported >= BUFFER_BYTES as u64 || reader.remaining() == 0 {
                observer.advance(reader.offset - std::mem::replace(&mut reported, reader.offset));
            }
        }
        let end = Mark { tree, offset: reader.offset };
        Ok(Ok(Self { source, end, marks }))
    }

    /// Returns the place after the first `size` entries, if there are that many.
    pub(crate) fn seek(&self, size: u64) -> Result<Option<Mark>, AuditError> {
        if size >= self.end.tree.size() {
            return Ok((size == self.end.tree.size()).then(|| self.end.clone()));
        }
        let Mark { mut tree, offset } =
            self.marks.iter().rfind(|mark| mark.tree.size() <= size).cloned().unwrap_or_default();
        let mut reader = self.reader(offset);
        while tree.size() < size {
            tree.append(reader.hash()?);
        }
        Ok(Some(Mark { tree, offset: reader.offset }))
    }

    pub(crate) fn root_at(&self, size: u64) -> Result<Option<Digest>, AuditError> {
        Ok(self.seek(size)?.map(|mark| mark.tree.root()))
    }

    pub(crate) fn reader(&self, offset: u64) -> Reader<'_> {
        Reader::new(&self.source, offset, self.end.offset)
    }
}

/// Reads consecutive entries.
pub(crate) struct Reader<'a> {
    source: &'a LogFile,
    offset: u64,
    end: u64,
    buffer: Vec<u8>,
    buffer_offset: u64,
}

impl<'a> Reader<'a> {
    fn new(source: &'a LogFile, offset: u64, end: u64) -> Self {
        Self { source, offset, end, buffer: Vec::new(), buffer_offset: offset }
    }

    /// The number of unread bytes.
    pub(crate) fn remaining(&self) -> u64 {
        self.end - self.offset
    }

    /// Returns the start of the next entry, or `None` at the end of the log.
    pub(crate) fn head(&mut self) -> Result<Option<EntryHead>, AuditError> {
        if self.remaining() == 0 {
            return Ok(None);
        }
        let length = self.scanned_length()?.min(ENTRY_HEAD_BYTES);
        Ok(self.peek(LENGTH_BYTES + length)?.get(LENGTH_BYTES..).map(EntryHead::of))
    }

    pub(crate) fn entry(&mut self) -> Result<Vec<u8>, AuditError> {
        let mut entry = Vec::with_capacity(self.scanned_length()?);
        self.read(|part| entry.extend_from_slice(part))?;
        Ok(entry)
    }

    pub(crate) fn skip(&mut self) -> Result<(), AuditError> {
        self.offset += (LENGTH_BYTES + self.scanned_length()?) as u64;
        Ok(())
    }

    /// Computes [`tally_audit::merkle::leaf_hash`] in parts, so that no thread needs memory for a large entry.
    fn hash(&mut self) -> Result<Digest, AuditError> {
        let mut hash = Sha256::new_with_prefix([0]);
        self.read(|part| hash.update(part))?;
        Ok(Digest(hash.finalize().into()))
    }

    fn read(&mut self, mut consume: impl FnMut(&[u8])) -> Result<(), AuditError> {
        let mut unread = self.scanned_length()?;
        self.offset += LENGTH_BYTES as u64;
        while unread > 0 {
            let count = unread.min(BUFFER_BYTES);
            consume(self.peek(count)?);
            self.offset += count as u64;
            unread -= count;
        }
        Ok(())
    }

    /// The length of the next entry of a file that was well-formed before.
    fn scanned_length(&mut self) -> Result<usize, AuditError> {
        self.length()?.map_err(|_| self.source.changed())
    }

    fn length(&mut self) -> Result<Result<usize, BadEntries>, AuditError> {
        let offset = usize::try_from(self.offset).unwrap_or(usize::MAX);
        let Some(available) = self.remaining().checked_sub(LENGTH_BYTES as u64) else {
            return Ok(Err(BadEntries::Truncated { offset }));
        };
        let length = u32::from_be_bytes(self.peek(LENGTH_BYTES)?.first_chunk().copied().unwrap_or_default());
        Ok(match length as usize {
            bytes if bytes > ENTRY_MAX_BYTES => Err(BadEntries::Oversized { offset, length }),
            _ if u64::from(length) > available => Err(BadEntries::Truncated { offset }),
            bytes => Ok(bytes),
        })
    }

    /// Returns the next `count` bytes, which must fit in the buffer.
    fn peek(&mut self, count: usize) -> Result<&[u8], AuditError> {
        if self.offset + count as u64 > self.buffer_offset + self.buffer.len() as u64 {
            self.buffer.resize(self.remaining().min(BUFFER_BYTES as u64) as usize, 0);
            self.buffer_offset = self.offset;
            self.source.file.read_exact_at(&mut self.buffer, self.offset).map_err(|e| self.source.read_error(e))?;
        }
        let start = (self.offset - self.buffer_offset) as usize;
        self.buffer.get(start..start + count).ok_or_else(|| self.source.changed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tally_audit::export::{encode_entries, parse_entries};
    use tally_audit::merkle::{leaf_hash, root};

    fn scanned(bytes: &[u8]) -> Result<Log, BadEntries> {
        let node = NodeName::parse("node-1").unwrap();
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(bytes, 0).unwrap();
        Log::scan(LogFile { node, file, path: PathBuf::new(), checkpoint: String::new() }, &()).unwrap()
    }

    #[test]
    fn a_seek_finds_any_entry_and_the_root_before_it() {
        let entry = |n: usize| vec![n as u8; if n % 500 == 3 { 2 * BUFFER_BYTES + n } else { n % 300 }];
        let entries: Vec<_> = (0..1_100).map(entry).collect();
        let hashes: Vec<_> = entries.iter().map(|entry| leaf_hash(entry)).collect();
        let log = scanned(&encode_entries(entries.iter().map(Vec::as_slice)).unwrap()).unwrap();
        assert!(log.marks.len() <= MARKS_MAX);
        for size in [0, 3, 4, 255, 256, 503, 1_024, 1_099] {
            let mark = log.seek(size as u64).unwrap().unwrap();
            assert_eq!(mark.tree.root(), root(&hashes[..size]));
            assert_eq!(log.reader(mark.offset).entry().unwrap(), entries[size]);
        }
        assert_eq!((log.root_at(1_100).unwrap(), log.root_at(1_101).unwrap()), (Some(root(&hashes)), None));
    }

    #[test]
    fn a_malformed_file_gets_the_same_error_as_in_memory() {
        let bytes = [0, 0, 0, 2, 7, 7, 0, 0, 0, 0, 0xff, 0, 0, 0, 1];
        for length in 0..=bytes.len() {
            assert_eq!(scanned(&bytes[..length]).err(), parse_entries(&bytes[..length]).err());
        }
    }
}
