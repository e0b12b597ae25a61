//! The objects of a segment: data parts with the entries, an index with their hashes and positions, and a seal.

use crate::ArchiveKey;
use prost::Message as _;
use std::ops::Range;
use tally_audit::Frontier;
use tally_audit::event::ENTRY_MAX_BYTES;
use tally_domain::{Digest, UnixMillis};

/// Entries in a block, the unit for which a node keeps a hash forever.
pub const BLOCK_ENTRIES: u64 = 256;

/// Most entries in a segment. Its index is built in memory, and then takes 16 MiB.
pub const SEGMENT_ENTRIES_MAX: u64 = 1 << 18;

/// A data part ends with the entry that brings it to this size. Parts bound the memory use and the duration of a
/// request, and keep objects far below S3's limit of 5 GB for one upload. Changing this value changes the format: the
/// entries of a segment must determine its index.
pub(crate) const PART_BYTES: usize = 4 << 20;

/// The largest data part.
pub(crate) const PART_MAX_BYTES: usize = PART_BYTES + ENTRY_MAX_BYTES;

/// The largest seal. It is read whole, and has room for several thousand time stamps.
pub(crate) const SEAL_MAX_BYTES: usize = 32 << 20;

pub(crate) const RECORD_BYTES: usize = 64;

/// Entries whose objects share a directory, which keeps directories small enough to list.
const DIRECTORY_ENTRIES: u64 = 100_000;

/// Identifies archived entries: a whole segment, or the latest entries of an unfinished one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentId {
    /// The indexes of the entries in the log.
    pub entries: Range<u64>,
    /// The Merkle root of these entries alone.
    pub root: Digest,
}

impl SegmentId {
    pub(crate) fn index_name(&self, key: &ArchiveKey) -> String {
        self.stem(key) + ".index"
    }

    pub(crate) fn seal_name(&self, key: &ArchiveKey) -> String {
        self.stem(key) + ".seal"
    }

    fn stem(&self, key: &ArchiveKey) -> String {
        let id = hex::encode(key.short::<16>("segment", &self.root.0));
        format!("{}-{:015}-{id}", name_prefix(self.entries.start), self.entries.end)
    }
}

fn name_prefix(segment_start: u64) -> String {
    format!("log/{:010}/{segment_start:015}", segment_start / DIRECTORY_ENTRIES)
}

/// A keyed hash of a data part's plaintext.
pub(crate) type PartId = [u8; 24];

pub(crate) fn part_name(segment_start: u64, part: &PartId) -> String {
    format!("{}-{}.data", name_prefix(segment_start), hex::encode(part))
}

/// An entry's record in the index.
#[derive(Debug, Clone)]
pub struct Record {
    pub leaf_hash: Digest,
    pub part: PartId,
    /// The entry's position in the part's plaintext.
    pub bytes: Range<usize>,
}

impl Record {
    pub(crate) fn append_to(&self, index: &mut Vec<u8>) {
        index.extend_from_slice(&self.leaf_hash.0);
        index.extend_from_slice(&self.part);
        for offset in [self.bytes.start, self.bytes.end] {
            index.extend_from_slice(&u32::try_from(offset).unwrap_or(u32::MAX).to_be_bytes());
        }
    }

    pub(crate) fn parse_all(index: &[u8]) -> Option<Vec<Self>> {
        index.chunks(RECORD_BYTES).map(Self::parse).collect()
    }

    fn parse(record: &[u8]) -> Option<Self> {
        let (leaf_hash, rest) = record.split_first_chunk()?;
        let (part, rest) = rest.split_first_chunk()?;
        let (start, end) = rest.split_first_chunk()?;
        let start = u32::from_be_bytes(*start) as usize;
        let end = u32::from_be_bytes(end.try_into().ok()?) as usize;
        let record = Self { leaf_hash: Digest(*leaf_hash), part: *part, bytes: start..end };
        (start <= end && end <= PART_MAX_BYTES).then_some(record)
    }
}

/// A file that accompanies a log, such as a cosigned checkpoint or a time stamp. The archive does not interpret it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Attachment {
    /// The file's path in the log's export folder: `DIRECTORY/NAME`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The log size to which the file refers.
    #[prost(uint64, tag = "2")]
    pub log_size: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub content: Vec<u8>,
}

/// The evidence that is stored with a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seal {
    /// The node's signed checkpoint for the log that ends exactly with the segment.
    pub checkpoint: String,
    /// Further files for the auditor.
    pub attachments: Vec<Attachment>,
    /// The node's time. It only helps a person to tell histories apart.
    pub written_at: UnixMillis,
}

/// The contents of a `.seal` object.
pub struct StoredSeal {
    pub id: SegmentId,
    /// The log before the segment. Appending the segment's leaf hashes gives the checkpoint's root.
    pub before: Frontier,
    pub seal: Seal,
}

#[derive(prost::Message)]
struct SealMessage {
    #[prost(bytes = "vec", tag = "1")]
    before: Vec<u8>,
    #[prost(uint64, tag = "2")]
    end: u64,
    #[prost(bytes = "vec", tag = "3")]
    root: Vec<u8>,
    #[prost(string, tag = "4")]
    checkpoint: String,
    #[prost(uint64, tag = "5")]
    written_ms: u64,
    #[prost(message, repeated, tag = "6")]
    attachments: Vec<Attachment>,
}

impl StoredSeal {
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        let Seal { checkpoint, attachments, written_at } = self.seal;
        let before = self.before.to_bytes();
        let end = self.id.entries.end;
        let root = self.id.root.0.to_vec();
        SealMessage { before, end, root, checkpoint, written_ms: written_at.0, attachments }.encode_to_vec()
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let SealMessage { before, end, root, checkpoint, written_ms, attachments } = SealMessage::decode(bytes).ok()?;
        let before = Frontier::from_bytes(&before).ok()?;
        let count = end.checked_sub(before.size())?;
        let id = SegmentId { entries: before.size()..end, root: Digest::from_slice(&root)? };
        let seal = Seal { checkpoint, attachments, written_at: UnixMillis(written_ms) };
        (1..=SEGMENT_ENTRIES_MAX).contains(&count).then_some(Self { id, before, seal })
    }
}
