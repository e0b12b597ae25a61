//! Positions in a node's audit log.

use crate::error::EventsError;
use std::str::FromStr;
use tally_domain::{NodeName, UnixMillis};

/// A position among the events of one audit log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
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

    /// Formats the position as a cursor into `node`'s log, which [`Since`] parses.
    pub fn cursor(self, node: &NodeName) -> String {
        format!("{node}/{}.{}", self.entry, self.slot)
    }
}

/// The point from which to read events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Since {
    /// The first log entry at or after this time.
    Time(UnixMillis),
    /// A position in the named node's log.
    Cursor(NodeName, Position),
}

impl FromStr for Since {
    type Err = EventsError;

    fn from_str(text: &str) -> Result<Self, EventsError> {
        let cursor = |(node, offset): (&str, &str)| {
            let (entry, slot) = offset.split_once('.').unwrap_or((offset, "0"));
            let position = Position { entry: entry.parse().ok()?, slot: slot.parse().ok()? };
            Some(Self::Cursor(NodeName::parse(node).ok()?, position))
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
