//! The format of a packed value: literal bytes, and copies of byte ranges that are stored elsewhere.
//!
//! A cell that begins with [`MARKER`] continues with a [`Packed`] message. Any other cell is the value itself.

use crate::sql::damaged;
use prost::Message;
use std::rc::Rc;
use tally_domain::Digest;
use tally_ports::store::StoreError;

/// Earlier releases stored Protocol Buffers messages in these cells. No field has the number zero, so no such message
/// begins like this, whichever one byte differs.
const MARKER: [u8; 8] = *b"\0\0\0pack\x01";

/// Larger values are stored as they are, so that a damaged cell cannot fill the memory. The largest result, for a PSBT,
/// is well below this.
const VALUE_MAX_BYTES: usize = 4 << 20;

/// A smaller saving does not pay for the row in `log_reference`, or for the slower read.
const SAVING_MIN_BYTES: usize = 64;

/// The shortest copy. Describing one takes about ten bytes.
const MATCH_BYTES: usize = 16;

/// Only every eighth position of a source is indexed. That is enough to find a repeated 32-byte digest.
const STRIDE: usize = 8;

/// Stored bytes from which a packed value copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The log entry with this index.
    Entry(u64),
    /// The row of `boot_certificate` with this ID, which is at least 1.
    BootCertificate(u64),
}

/// The source number of a copy from an earlier part of the value itself.
const OWN_BYTES: u64 = 0;

impl Source {
    fn number(self) -> u64 {
        match self {
            Self::Entry(index) => index << 1 | 1,
            Self::BootCertificate(id) => id << 1,
        }
    }

    fn from_number(number: u64) -> Option<Self> {
        match number {
            OWN_BYTES => None,
            _ if number & 1 == 1 => Some(Self::Entry(number >> 1)),
            _ => Some(Self::BootCertificate(number >> 1)),
        }
    }
}

/// A source with its content.
#[derive(Clone)]
pub struct Loaded {
    pub source: Source,
    pub bytes: Rc<[u8]>,
}

#[derive(Clone, PartialEq, Message)]
struct Packed {
    /// The start of the value's SHA-256 hash.
    #[prost(fixed64, tag = "1")]
    checksum: u64,
    /// Four numbers for each copy: how many literal bytes precede it, its source, its offset there, and its length.
    #[prost(uint64, repeated, tag = "2")]
    copies: Vec<u64>,
    /// Those that precede no copy end the value.
    #[prost(bytes, tag = "3")]
    literals: Vec<u8>,
    /// For a result, the index of its `completed` entry. The value does not depend on it. It is not a column, because
    /// SQLite reads a whole strict table to add one.
    #[prost(uint64, optional, tag = "4")]
    result_entry: Option<u64>,
}

/// One wrong byte in the marker still counts, so that such a cell is reported as damaged and not returned as the value.
pub fn is_packed(cell: &[u8]) -> bool {
    cell.len() >= MARKER.len() && cell.iter().zip(&MARKER).filter(|(a, b)| a != b).count() <= 1
}

/// Returns the cell for `value`, in time proportional to the size of the value and the sources.
pub fn pack(value: &[u8], sources: &[Loaded]) -> Vec<u8> {
    if (SAVING_MIN_BYTES..=VALUE_MAX_BYTES).contains(&value.len()) {
        let packed = find_copies(value, sources);
        let load = |source| sources.iter().find(|loaded| loaded.source == source).map(|loaded| loaded.bytes.clone());
        // The cell may be the only copy of a vote, so it is tested before it is used.
        if MARKER.len() + packed.encoded_len() + SAVING_MIN_BYTES <= value.len()
            && packed.expand(|source| load(source).ok_or_else(malformed)).is_ok_and(|expanded| expanded == value)
        {
            return Packed { checksum: checksum(value), ..packed }.to_cell();
        }
    }
    verbatim(value)
}

/// Returns a cell for `value` without looking for copies.
pub fn verbatim(value: &[u8]) -> Vec<u8> {
    match is_packed(value) {
        true => Packed::literal(value.to_vec()).to_cell(),
        false => value.to_vec(),
    }
}

/// Returns the value in a cell. If the cell or a source has changed, that is an error and never another value.
pub fn unpack(cell: Vec<u8>, load: impl FnMut(Source) -> Result<Rc<[u8]>, StoreError>) -> Result<Vec<u8>, StoreError> {
    let Some(packed) = Packed::from_cell(&cell)? else { return Ok(cell) };
    let value = packed.expand(load)?;
    if checksum(&value) != packed.checksum {
        return Err(damaged("a packed value does not match its checksum"));
    }
    Ok(value)
}

/// The log entries from which a cell copies, in ascending order.
pub fn referenced_entries(cell: &[u8]) -> Result<Vec<u64>, StoreError> {
    let copies = Packed::from_cell(cell)?.unwrap_or_default().copies;
    let entry = |[_, source, _, _]: &[u64; 4]| match Source::from_number(*source) {
        Some(Source::Entry(index)) => Some(index),
        _ => None,
    };
    let mut entries: Vec<_> = copies.as_chunks().0.iter().filter_map(entry).collect();
    entries.sort_unstable();
    entries.dedup();
    Ok(entries)
}

/// The index of the `completed` entry that a result's cell names.
pub fn result_entry(cell: &[u8]) -> Result<Option<u64>, StoreError> {
    Ok(Packed::from_cell(cell)?.and_then(|packed| packed.result_entry))
}

/// Makes a cell name a `completed` entry, if there is one.
pub fn with_result_entry(cell: Vec<u8>, result_entry: Option<u64>) -> Result<Vec<u8>, StoreError> {
    if result_entry.is_none() {
        return Ok(cell);
    }
    let packed = Packed::from_cell(&cell)?.unwrap_or_else(|| Packed::literal(cell));
    Ok(Packed { result_entry, ..packed }.to_cell())
}

impl Packed {
    fn literal(value: Vec<u8>) -> Self {
        Self { checksum: checksum(&value), literals: value, ..Self::default() }
    }

    fn from_cell(cell: &[u8]) -> Result<Option<Self>, StoreError> {
        let decode = || cell.strip_prefix(&MARKER).and_then(|message| Self::decode(message).ok()).ok_or_else(malformed);
        is_packed(cell).then(decode).transpose()
    }

    fn to_cell(&self) -> Vec<u8> {
        [MARKER.as_slice(), &self.encode_to_vec()].concat()
    }

    fn expand(&self, mut load: impl FnMut(Source) -> Result<Rc<[u8]>, StoreError>) -> Result<Vec<u8>, StoreError> {
        let (copies, []) = self.copies.as_chunks::<4>() else { return Err(malformed()) };
        let copied = copies.iter().fold(0, |sum: u64, &[.., length]| sum.saturating_add(length));
        let mut value = Vec::with_capacity(self.literals.len() + copied.min(VALUE_MAX_BYTES as u64) as usize);
        let mut literals = self.literals.as_slice();
        for &[literal_count, source, offset, length] in copies {
            let [literal_count, offset, length] =
                [literal_count, offset, length].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
            value.extend_from_slice(literals.split_off(..literal_count).ok_or_else(malformed)?);
            let end = value.len().checked_add(length).filter(|end| *end <= VALUE_MAX_BYTES).ok_or_else(malformed)?;
            match Source::from_number(source) {
                Some(source) => {
                    let bytes = load(source)?;
                    value.extend_from_slice(bytes.get(offset..offset.saturating_add(length)).ok_or_else(malformed)?);
                }
                None if offset >= value.len() => return Err(malformed()),
                // A copy that overlaps its own output repeats the bytes from `offset` on.
                None => {
                    while value.len() < end {
                        value.extend_from_within(offset..value.len().min(offset + end - value.len()));
                    }
                }
            }
        }
        value.extend_from_slice(literals);
        Ok(value)
    }
}

fn malformed() -> StoreError {
    damaged("a packed value is malformed")
}

fn checksum(value: &[u8]) -> u64 {
    Digest::of(value).0.iter().take(size_of::<u64>()).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// A position in one of the sources. The value itself counts as the source after the last.
#[derive(Clone, Copy, Default)]
struct Place {
    /// More bits of the hash, which reject nearly every false candidate without reading it. Zero in an empty slot.
    tag: u32,
    source: u32,
    offset: u32,
}

/// A hash table with one candidate for each slot. A collision costs at most a copy, and never a longer search.
struct Places(Vec<Place>);

impl Places {
    /// The slot and the tag for the bytes at `offset`, or `None` if too few are left for a copy.
    fn slot(&mut self, bytes: &[u8], offset: usize) -> Option<(&mut Place, u32)> {
        /// 2^64 divided by the golden ratio (Fibonacci hashing).
        const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
        let key = u128::from_le_bytes(*bytes.get(offset..)?.first_chunk::<MATCH_BYTES>()?);
        let hash = ((key as u64).wrapping_mul(MULTIPLIER) ^ (key >> 64) as u64).wrapping_mul(MULTIPLIER);
        let slot = ((hash >> 32) * self.0.len() as u64) >> 32;
        Some((self.0.get_mut(slot as usize)?, (hash >> 16) as u32 | 1))
    }

    fn from_sources(sources: &[Loaded], value: &[u8]) -> Self {
        let bytes = value.len() + sources.iter().map(|loaded| loaded.bytes.len()).sum::<usize>();
        let mut places = Self(vec![Place::default(); 2 * bytes / STRIDE]);
        // The first position wins its slot. Overwriting in reverse order achieves that without a branch.
        for (source, loaded) in sources.iter().enumerate().rev() {
            for offset in (0..loaded.bytes.len().div_ceil(STRIDE)).rev().map(|step| step * STRIDE) {
                if let Some((slot, tag)) = places.slot(&loaded.bytes, offset) {
                    *slot = Place { tag, source: source as u32, offset: offset as u32 };
                }
            }
        }
        places
    }
}

/// Greedy matching, as in LZ77: takes the first match at each position, and extends it in both directions.
fn find_copies(value: &[u8], sources: &[Loaded]) -> Packed {
    let mut places = Places::from_sources(sources, value);
    let mut packed = Packed::default();
    let mut done = 0;
    let mut at = 0;
    while let Some((slot, tag)) = places.slot(value, at) {
        let place = *slot;
        if place.tag != tag {
            if at.is_multiple_of(STRIDE) && place.tag == 0 {
                *slot = Place { tag, source: sources.len() as u32, offset: at as u32 };
            }
            at += 1;
            continue;
        }
        let loaded = sources.get(place.source as usize);
        let (source, bytes) = loaded.map_or((OWN_BYTES, value), |loaded| (loaded.source.number(), &*loaded.bytes));
        let (before, after) = bytes.split_at(place.offset as usize);
        let ahead = common_prefix(after, value.split_at(at).1);
        if ahead < MATCH_BYTES {
            at += 1;
            continue;
        }
        let pending = value.get(done..at).unwrap_or_default();
        let back = pending.iter().rev().zip(before.iter().rev()).take_while(|(a, b)| a == b).count();
        let literals = pending.split_at(pending.len() - back).0;
        packed.literals.extend_from_slice(literals);
        packed.copies.extend([literals.len() as u64, source, (before.len() - back) as u64, (back + ahead) as u64]);
        at += ahead;
        done = at;
    }
    packed.literals.extend_from_slice(value.split_at(done).1);
    packed
}

fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let chunks = a.as_chunks::<MATCH_BYTES>().0.iter().zip(b.as_chunks::<MATCH_BYTES>().0);
    let whole = MATCH_BYTES * chunks.take_while(|(a, b)| a == b).count();
    whole + a.split_at(whole).1.iter().zip(b.split_at(whole).1).take_while(|(a, b)| a == b).count()
}
