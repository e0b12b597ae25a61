//! The key-value maps of a PSBT (BIP-174, "Specification"), borrowed from its bytes. No allocation is sized by a number
//! read from the file.

use super::fault::PsbtFault;
use bitcoin::VarInt;
use bitcoin::consensus::{deserialize_partial, serialize};

pub(super) const MAGIC: &[u8] = b"psbt\xff";

/// Maximum number of records in a file. The heaviest transaction that Bitcoin nodes relay uses about half of it,
/// whether its weight is in inputs or in outputs.
const RECORDS_MAX: usize = 32_768;

/// A key with its type in front, and its value.
pub(super) type Record = (Vec<u8>, Vec<u8>);

/// One map, in the order of the file.
pub(super) struct Map<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Map<'a> {
    /// The value of the field that has this type and no key data.
    pub(super) fn get(&self, kind: u8) -> Option<&'a [u8]> {
        self.find(&[kind])
    }

    /// Returns the value whose key, including the type byte, equals `key`.
    pub(super) fn find(&self, key: &[u8]) -> Option<&'a [u8]> {
        self.0.iter().find(|(other, _)| *other == key).map(|(_, value)| *value)
    }

    /// Type, key data and value of each record. Only the first byte of a multi-byte type is returned. It is at least
    /// 0xfd, so it cannot be mistaken for a known type.
    pub(super) fn records(&self) -> impl Iterator<Item = (u8, &'a [u8], &'a [u8])> {
        self.0.iter().filter_map(|(key, value)| key.split_first().map(|(kind, data)| (*kind, data, *value)))
    }

    /// Key data and value of each record of this type.
    pub(super) fn records_of_type(&self, kind: u8) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.records().filter(move |(other, ..)| *other == kind).map(|(_, data, value)| (data, value))
    }

    /// Writes the map in its original order. Each record in `set` replaces the record with the same key, or is
    /// appended.
    pub(super) fn write(&self, set: &[Record], out: &mut Vec<u8>) {
        let newer = |key: &[u8]| set.iter().find(|(other, _)| other == key).map(|(_, value)| value.as_slice());
        let existing = self.0.iter().map(|(key, value)| (*key, newer(key).unwrap_or(value)));
        let added = set.iter().filter(|(key, _)| self.find(key).is_none());
        for (key, value) in existing.chain(added.map(|(key, value)| (key.as_slice(), value.as_slice()))) {
            for part in [key, value] {
                out.extend(serialize(&VarInt::from(part.len())));
                out.extend(part);
            }
        }
        out.push(0);
    }
}

/// Reads maps one after the other.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    records: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(content: &'a [u8]) -> Result<Self, PsbtFault> {
        Ok(Self { rest: content.strip_prefix(MAGIC).ok_or(PsbtFault::Magic)?, records: 0 })
    }

    pub(super) fn map(&mut self) -> Result<Map<'a>, PsbtFault> {
        let mut records = Vec::new();
        while let key @ [_, ..] = self.part()? {
            self.records += 1;
            if self.records > RECORDS_MAX {
                return Err(PsbtFault::TooManyRecords);
            }
            records.push((key, self.part()?));
        }
        let mut keys: Vec<_> = records.iter().map(|(key, _)| *key).collect();
        keys.sort_unstable();
        match keys.windows(2).find(|pair| pair.first() == pair.last()) {
            Some([[kind, ..], _]) => Err(PsbtFault::Duplicate { kind: *kind }),
            _ => Ok(Map(records)),
        }
    }

    pub(super) fn end(self) -> Result<(), PsbtFault> {
        if self.rest.is_empty() { Ok(()) } else { Err(PsbtFault::TrailingBytes { count: self.rest.len() }) }
    }

    fn part(&mut self) -> Result<&'a [u8], PsbtFault> {
        let (length, rest) = compact_size(self.rest).ok_or(PsbtFault::Truncated)?;
        let (part, rest) = rest.split_at_checked(length).ok_or(PsbtFault::Truncated)?;
        self.rest = rest;
        Ok(part)
    }
}

/// A compact size in its shortest form, and what follows it.
pub(super) fn compact_size(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (VarInt(count), read) = deserialize_partial(bytes).ok()?;
    Some((usize::try_from(count).ok()?, bytes.get(read..)?))
}
