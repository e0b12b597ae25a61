//! What can be learned about an entry without decoding it: its time, whether it is about a bundle, and how much memory
//! decoding would take.

use tally_domain::UnixMillis;

/// The number of bytes at the start of an entry that contain its time and kind, even with the longest node name.
pub const ENTRY_HEAD_BYTES: usize = 128;

/// The numbers of `time_ms` and `bundle` in the message `Entry`.
const TIME_FIELD: u64 = 4;
const BUNDLE_FIELD: u64 = 60;

/// The most strings and messages that an entry may contain. A node's largest entry has a few thousand. An empty message
/// takes two bytes in the log and [`PART_BYTES`] in memory, so a forged entry could otherwise decode to a gigabyte.
pub(super) const PARTS_MAX: usize = 200_000;

/// The memory of the largest decoded message that can be repeated.
const PART_BYTES: usize = 160;

/// Messages nest less deeply than this, including those in signed payloads.
const DEPTH_MAX: usize = 10;

/// The start of an entry. It is unverified, and serves only to schedule work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryHead {
    /// The time of the entry, or zero if it has none.
    pub time: UnixMillis,
    /// Whether it is a [`tally_audit::event::BundleEvent`].
    pub is_bundle_event: bool,
}

impl EntryHead {
    /// Reads an entry, or its first [`ENTRY_HEAD_BYTES`].
    pub fn of(mut bytes: &[u8]) -> Self {
        let mut head = Self { time: UnixMillis(0), is_bundle_event: false };
        while let Some(key) = varint(&mut bytes) {
            head.is_bundle_event |= key >> 3 == BUNDLE_FIELD;
            match value(key, &mut bytes) {
                Some(Value::Number(time)) if key >> 3 == TIME_FIELD => head.time = UnixMillis(time),
                Some(_) => {}
                None => break,
            }
        }
        head
    }
}

/// Estimates the memory that an entry takes while it is decoded and verified.
pub fn decoded_bytes(entry: &[u8]) -> usize {
    3 * entry.len() + (parts(entry, DEPTH_MAX) + 8) * PART_BYTES
}

pub(super) fn has_too_many_parts(entry: &[u8]) -> bool {
    entry.len() > 2 * PARTS_MAX && parts(entry, DEPTH_MAX) > PARTS_MAX
}

/// Counts everything that a decoder could take for a string or a message.
fn parts(mut bytes: &[u8], depth: usize) -> usize {
    let mut count = 0;
    while let Some(value) = varint(&mut bytes).and_then(|key| value(key, &mut bytes)) {
        if let Value::Bytes(inner) = value {
            count += 1 + depth.checked_sub(1).map_or(0, |depth| parts(inner, depth));
        }
    }
    count
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    Other,
}

/// Reads a protobuf value, whose wire type is in the low bits of `key`.
fn value<'a>(key: u64, bytes: &mut &'a [u8]) -> Option<Value<'a>> {
    match key & 7 {
        0 => varint(bytes).map(Value::Number),
        1 => bytes.split_off(..8).map(|_| Value::Other),
        2 => {
            let length = usize::try_from(varint(bytes)?).ok()?;
            bytes.split_off(..length).map(Value::Bytes)
        }
        3 | 4 => Some(Value::Other),
        5 => bytes.split_off(..4).map(|_| Value::Other),
        _ => None,
    }
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
