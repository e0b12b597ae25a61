//! Reads segments. Auditors also hold the archive key, so decryption proves little: every entry is checked against a
//! hash that the caller supplies.

use crate::claim::Claim;
use crate::segment::{PART_MAX_BYTES, RECORD_BYTES, Record, SEAL_MAX_BYTES, StoredSeal, part_name};
use crate::{Archive, ArchiveError, BLOCK_ENTRIES, SEGMENT_ENTRIES_MAX, SegmentId};
use std::ops::Range;
use tally_audit::merkle::{self, leaf_hash};
use tally_domain::Digest;

/// The verified index of one block. It takes 18 KB.
#[derive(Debug, Clone)]
pub struct Block {
    segment_start: u64,
    start: u64,
    records: Vec<Record>,
}

impl Block {
    pub fn leaf_hashes(&self) -> Vec<Digest> {
        leaf_hashes(&self.records)
    }
}

fn leaf_hashes(records: &[Record]) -> Vec<Digest> {
    records.iter().map(|record| record.leaf_hash).collect()
}

impl Archive {
    /// Reads the index of the block that starts at entry `number * 256` of the log, and checks it against the block's
    /// Merkle root.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn block(&self, segment: &SegmentId, number: u64, hash: &Digest) -> Result<Block, ArchiveError> {
        let start = number.saturating_mul(BLOCK_ENTRIES);
        let end = start.saturating_add(BLOCK_ENTRIES);
        if start < segment.entries.start || end > segment.entries.end {
            return Err(ArchiveError::invalid(format!("block {number} is not in the segment {:?}", segment.entries)));
        }
        let name = segment.index_name(&self.key);
        let index = self.read_range(&name, index_offset(segment, start)..index_offset(segment, end))?;
        Ok(Block { segment_start: segment.entries.start, start, records: self.records(&name, &index, hash)? })
    }

    /// Reads the first of the `wanted` entries, and as many of the following ones as fit into `max_bytes` and can be
    /// read with the same request.
    ///
    /// # Errors
    /// [`ArchiveError::Invalid`] if the block has none of them.
    pub fn entries(&self, block: &Block, wanted: Range<u64>, max_bytes: usize) -> Result<Vec<Vec<u8>>, ArchiveError> {
        let numbered = (block.start..).zip(&block.records);
        let mut records = numbered.filter(|(index, _)| wanted.contains(index)).map(|(_, record)| record);
        let first = records.next().ok_or_else(|| ArchiveError::invalid("the block has none of the wanted entries"))?;
        let start = first.bytes.start;
        let fits = |next: &&Record| next.part == first.part && next.bytes.end.saturating_sub(start) <= max_bytes;
        let records: Vec<_> = std::iter::once(first).chain(records.take_while(fits)).collect();
        let end = records.iter().fold(start, |end, record| end.max(record.bytes.end));
        let name = part_name(block.segment_start, &first.part);
        let bytes = self.read_range(&name, start..end)?;
        let entries = records.into_iter().map(|record| checked_entry(record, &bytes, start).map(<[u8]>::to_vec));
        entries.collect::<Option<_>>().ok_or_else(|| self.changed(&name))
    }

    /// Reads every byte of a segment, and checks it against the segment's root.
    ///
    /// # Errors
    /// [`ArchiveError`].
    pub fn verify(&self, segment: &SegmentId) -> Result<(), ArchiveError> {
        let seal = self.seal(&segment.seal_name(&self.key))?;
        self.each_entry(segment, &self.index(&seal)?, |_| Ok(()))
    }

    /// Reads a seal, and checks that it belongs under this name.
    pub fn seal(&self, name: &str) -> Result<StoredSeal, ArchiveError> {
        let seal = StoredSeal::parse(&self.read(name, SEAL_MAX_BYTES)?);
        seal.filter(|seal| seal.id.seal_name(&self.key) == name).ok_or_else(|| self.changed(name))
    }

    /// Reads a whole index, and checks that it leads to the seal's checkpoint.
    pub fn index(&self, stored: &StoredSeal) -> Result<Vec<Record>, ArchiveError> {
        let StoredSeal { id, before, seal } = stored;
        let name = id.index_name(&self.key);
        let records = self.records(&name, &self.read(&name, index_offset(id, id.entries.end))?, &id.root)?;
        let mut log = before.clone();
        records.iter().for_each(|record| log.append(record.leaf_hash));
        if log.size() == id.entries.end && Claim::parse(&seal.checkpoint).is_some_and(|claim| claim.matches(&log)) {
            Ok(records)
        } else {
            Err(self.changed(&id.seal_name(&self.key)))
        }
    }

    /// Passes the entries of some records of a segment to `take`, holding one part in memory at a time.
    pub fn each_entry<E: From<ArchiveError>>(
        &self,
        segment: &SegmentId,
        records: &[Record],
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        for records in records.chunk_by(|a, b| a.part == b.part) {
            let Some(first) = records.first() else { continue };
            let name = part_name(segment.entries.start, &first.part);
            let part = self.read(&name, PART_MAX_BYTES)?;
            for record in records {
                take(checked_entry(record, &part, 0).ok_or_else(|| self.changed(&name))?)?;
            }
        }
        Ok(())
    }

    fn records(&self, name: &str, index: &[u8], root: &Digest) -> Result<Vec<Record>, ArchiveError> {
        let records = Record::parse_all(index).filter(|records| merkle::root(&leaf_hashes(records)) == *root);
        records.ok_or_else(|| self.changed(name))
    }
}

/// The position of an entry's record in its segment's index.
fn index_offset(segment: &SegmentId, entry: u64) -> usize {
    entry.saturating_sub(segment.entries.start).min(SEGMENT_ENTRIES_MAX) as usize * RECORD_BYTES
}

/// Finds a record's entry in the bytes of its part from `offset` on.
fn checked_entry<'a>(record: &Record, bytes: &'a [u8], offset: usize) -> Option<&'a [u8]> {
    let entry = bytes.get(record.bytes.start.checked_sub(offset)?..)?.get(..record.bytes.len())?;
    (leaf_hash(entry) == record.leaf_hash).then_some(entry)
}
