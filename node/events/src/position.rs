//! Positions in a node's audit log.

use crate::error::EventsError;
use std::str::FromStr;
use tally_domain::{Digest, NodeName, UnixMillis};

/// The bytes of an entry's hash in a cursor. They only have to tell two histories of one node apart. More digits could
/// be taken for a card number, and be removed from a message.
const CURSOR_HASH_BYTES: usize = 6;

/// A position among the events of one audit log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct Position {
    /// Index of the audit log entry.
    pub entry: u64,
    /// The event's number within its log entry. Each sort of event has a permanently assigned number, so there are
    /// gaps.
    pub slot: u32,
}

impl Position {
    /// The position before all events of a log entry.
    pub fn at(entry: u64) -> Self {
        Self { entry, slot: 0 }
    }

    /// The position immediately after this event.
    #[must_use]
    pub fn after(self) -> Self {
        Self { slot: self.slot.saturating_add(1), ..self }
    }

    /// The last entry that a reader at this position has read, wholly or in part.
    pub fn last_entry(self) -> Option<u64> {
        if self.slot > 0 { Some(self.entry) } else { self.entry.checked_sub(1) }
    }

    /// Formats the position as a plain cursor into `node`'s log, which [`Since`] parses.
    pub fn cursor(self, node: &NodeName) -> String {
        format!("{node}/{}.{}", self.entry, self.slot)
    }
}

/// The form of the cursors that a reader gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CursorForm {
    /// `NODE/ENTRY.SLOT`. Clients of 0.3.0 accept no other.
    Plain,
    /// `NODE/ENTRY.SLOT@HASH`.
    Hashed,
}

/// A position in one history of a log. A restored or replaced node reuses positions for other entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Cursor {
    /// Where reading continues.
    pub position: Position,
    /// The start of the hash of [`Position::last_entry`]. A plain cursor has none.
    pub hash: Option<[u8; CURSOR_HASH_BYTES]>,
}

impl Cursor {
    /// A cursor that fits any history.
    pub fn plain(position: Position) -> Self {
        Self { position, hash: None }
    }

    /// A cursor of the history in which [`Position::last_entry`] has this hash.
    pub fn hashed(position: Position, hash: Digest) -> Self {
        Self { position, hash: hash.0.first_chunk().copied() }
    }

    /// Formats the cursor for `node`'s log. [`Since`] parses the text.
    pub fn text(self, node: &NodeName) -> String {
        let plain = self.position.cursor(node);
        match self.hash {
            Some(hash) => format!("{plain}@{}", hex::encode(hash)),
            None => plain,
        }
    }
}

/// The point from which to read events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Since {
    /// The first log entry at or after this time.
    Time(UnixMillis),
    /// A position in the named node's log.
    Cursor(NodeName, Cursor),
}

impl FromStr for Since {
    type Err = EventsError;

    fn from_str(text: &str) -> Result<Self, EventsError> {
        let cursor = |(node, offset): (&str, &str)| {
            let (offset, hash) = match offset.split_once('@') {
                Some((offset, hash)) => (offset, Some(hex::FromHex::from_hex(hash).ok()?)),
                None => (offset, None),
            };
            let (entry, slot) = offset.split_once('.').unwrap_or((offset, "0"));
            let position = Position { entry: entry.parse().ok()?, slot: slot.parse().ok()? };
            Some(Self::Cursor(NodeName::parse(node).ok()?, Cursor { position, hash }))
        };
        let parsed = match text.split_once('/') {
            Some(parts) => cursor(parts),
            None if text == "beginning" => Some(Self::Time(UnixMillis(0))),
            None => UnixMillis::parse_utc(text).map(Self::Time),
        };
        parsed
            .ok_or_else(|| EventsError::Since { given: text.chars().take(tally_domain::ids::NAME_MAX_BYTES).collect() })
    }
}
