//! A follower's record of whether its copy of the store matches the owner's digests.
//!
//! A difference does not show which copy is wrong. The follower therefore keeps applying the journal, so that an
//! operator can still choose its copy, but it does not take over. A marker file keeps that so across restarts.

use crate::snapshot::file_error;
use crate::{Replica, ReplicaError};
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use tally_ports::store::StoreError;
use tally_store::replica::RangeCheck;

/// How a follower's copy compares with the owner's.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CopyState {
    /// The follower has seen no complete comparison since it started.
    #[default]
    Unchecked,
    /// Every range of the last complete comparison matched.
    Matches,
    /// A range differed, and no complete comparison has matched since.
    Differs,
}

impl CopyState {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Unchecked => "unchecked",
            Self::Matches => "matches",
            Self::Differs => "differs",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Unchecked, Self::Matches, Self::Differs].into_iter().find(|state| state.as_str() == text)
    }
}

impl Replica {
    /// The marker file, which exists while this replica's copy is known to differ.
    pub(crate) fn marker(&self) -> PathBuf {
        self.settings.dir.join("copy-differs")
    }

    pub(crate) fn copy_differs(&self) -> Result<bool, ReplicaError> {
        let marker = self.marker();
        marker.try_exists().map_err(file_error(&marker))
    }
}

/// Follows the owner's comparisons, range by range.
#[derive(Default)]
pub struct CopyCheck {
    /// This follower has seen every range of the current comparison so far, and all have matched.
    is_matching: bool,
    /// A whole comparison has matched, and no range has differed since.
    has_matched: bool,
}

impl CopyCheck {
    pub fn state(&self, replica: &Replica) -> Result<CopyState, ReplicaError> {
        Ok(match (replica.copy_differs()?, self.has_matched) {
            (true, _) => CopyState::Differs,
            (false, true) => CopyState::Matches,
            (false, false) => CopyState::Unchecked,
        })
    }

    pub fn record(&mut self, replica: &Replica, range: &RangeCheck) -> Result<(), StoreError> {
        self.update_marker(replica, range)
            .map_err(|error| StoreError::Unavailable { detail: format!("{}: {error}", replica.marker().display()) })
    }

    fn update_marker(&mut self, replica: &Replica, range: &RangeCheck) -> std::io::Result<()> {
        let marker = replica.marker();
        self.is_matching = range.matches && (self.is_matching || range.is_first);
        self.has_matched &= range.matches;
        if !range.matches && !marker.try_exists()? {
            tracing::error!(table = range.table, "{}", ReplicaError::CopyDiffers);
            let mut file = File::create(&marker)?;
            writeln!(file, "table {}: {}", range.table, ReplicaError::CopyDiffers)?;
            file.sync_all()?;
            File::open(&replica.settings.dir)?.sync_all()?;
        }
        if range.is_last && self.is_matching {
            if marker.try_exists()? {
                std::fs::remove_file(&marker)?;
            }
            self.has_matched = true;
            tracing::info!("this replica's copy of the store matches the owner's");
        }
        Ok(())
    }
}
