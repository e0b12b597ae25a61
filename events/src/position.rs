//! Places in a node's log.

use crate::error::EventsError;
use std::str::FromStr;
use tally_domain::{NodeName, UnixMillis};

/// A place among the events of one log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Index of the leaf.
    pub leaf: u64,
    /// The number of an event among those of the leaf. Each sort of event has its own for ever, so there are gaps.
    pub slot: u32,
}

impl Position {
    /// Before all events of a leaf.
    pub fn at(leaf: u64) -> Self {
        Self { leaf, slot: 0 }
    }

    /// Just behind the event at this place.
    #[must_use]
    pub fn after(self) -> Self {
        Self { slot: self.slot.saturating_add(1), ..self }
    }

    /// As a cursor of this node's log, which [`Since`] reads.
    pub fn cursor(self, node: &NodeName) -> String {
        format!("{node}/{}.{}", self.leaf, self.slot)
    }
}

/// Where to begin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Since {
    /// At the first leaf that is not before this moment.
    Moment(UnixMillis),
    /// At a place in this node's log.
    Cursor(NodeName, Position),
}

impl FromStr for Since {
    type Err = EventsError;

    fn from_str(text: &str) -> Result<Self, EventsError> {
        let cursor = |(node, place): (&str, &str)| {
            let (leaf, slot) = place.split_once('.').unwrap_or((place, "0"));
            let position = Position { leaf: leaf.parse().ok()?, slot: slot.parse().ok()? };
            Some(Self::Cursor(NodeName::parse(node).ok()?, position))
        };
        let read = match text.split_once('/') {
            Some(parts) => cursor(parts),
            None if text == "beginning" => Some(Self::Moment(UnixMillis(0))),
            None => UnixMillis::parse_utc(text).map(Self::Moment),
        };
        read.ok_or_else(|| EventsError::Since { given: text.chars().take(tally_domain::ids::NAME_MAX_BYTES).collect() })
    }
}
