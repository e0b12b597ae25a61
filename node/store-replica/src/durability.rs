//! The server settings that are required so that a confirmed commit is never lost ("Write Ahead Log" and "Synchronous
//! Replication" in PostgreSQL's manual).

use std::fmt;

/// The values of `synchronous_commit`, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SynchronousCommit {
    /// Confirmed before it is on any disk.
    Off,
    /// On the primary's disk.
    Local,
    /// Also in the memory of the synchronous standbys.
    RemoteWrite,
    /// Also on the disks of the synchronous standbys.
    On,
    /// Also visible to queries on the synchronous standbys.
    RemoteApply,
}

impl SynchronousCommit {
    const ALL: [Self; 5] = [Self::Off, Self::Local, Self::RemoteWrite, Self::On, Self::RemoteApply];

    /// The value as PostgreSQL spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Local => "local",
            Self::RemoteWrite => "remote_write",
            Self::On => "on",
            Self::RemoteApply => "remote_apply",
        }
    }

    /// Parses PostgreSQL's spelling of the value.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|value| value.as_str() == text)
    }
}

/// The configured durability requirements, in addition to `fsync`.
#[derive(Debug, Clone, Copy)]
pub struct Durability {
    /// The weakest acceptable `synchronous_commit`.
    pub commit: SynchronousCommit,
    /// Whether `synchronous_standby_names` must name a standby.
    pub standby: bool,
    /// Whether `full_page_writes` must be on. Storage that never writes a part of a page does not need it.
    pub full_page_writes: bool,
}

/// A setting by which the server may lose a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DurabilityRisk {
    /// `fsync` or `full_page_writes` is off.
    Off(&'static str),
    /// `synchronous_commit` is weaker than configured.
    Commit {
        /// The server's value.
        actual: SynchronousCommit,
        required: SynchronousCommit,
    },
    /// No standby is synchronous.
    NoStandby,
}

impl fmt::Display for DurabilityRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off("full_page_writes") => f.write_str(
                "`full_page_writes` is off; set it to on. If the database's storage prevents partial page writes, \
                 as ZFS does, set `full_page_writes = false` under [store]",
            ),
            Self::Off(setting) => write!(f, "`{setting}` is off; set it to on"),
            Self::Commit { actual, required } => {
                write!(
                    f,
                    "`synchronous_commit` is {}; set it to {}, as [store] requires",
                    actual.as_str(),
                    required.as_str()
                )
            }
            Self::NoStandby => f.write_str(
                "`synchronous_standby_names` is empty; name a standby there. If the database has none that could \
                 take over, or mirrors its disk by other means, set `synchronous_standby = false` under [store]",
            ),
        }
    }
}

/// Queries the fields of [`ServerSettings`].
pub(crate) const SETTINGS_QUERY: &str = "SELECT current_setting('fsync') = 'on', current_setting('full_page_writes') = 'on',
    current_setting('synchronous_commit'), current_setting('synchronous_standby_names'), current_setting('server_version')";

pub(crate) struct ServerSettings {
    pub fsync: bool,
    pub full_page_writes: bool,
    pub commit: SynchronousCommit,
    pub standbys: String,
    pub version: String,
}

impl ServerSettings {
    pub fn from_row(row: &tokio_postgres::Row) -> Result<Self, tokio_postgres::Error> {
        Ok(Self {
            fsync: row.try_get(0)?,
            full_page_writes: row.try_get(1)?,
            commit: SynchronousCommit::parse(row.try_get(2)?).unwrap_or(SynchronousCommit::Off),
            standbys: row.try_get(3)?,
            version: row.try_get(4)?,
        })
    }

    pub fn durability_risk(&self, required: Durability) -> Option<DurabilityRisk> {
        if !self.fsync {
            Some(DurabilityRisk::Off("fsync"))
        } else if required.full_page_writes && !self.full_page_writes {
            Some(DurabilityRisk::Off("full_page_writes"))
        } else if self.commit < required.commit.max(SynchronousCommit::Local) {
            Some(DurabilityRisk::Commit { actual: self.commit, required: required.commit })
        } else {
            (required.standby && self.standbys.trim().is_empty()).then_some(DurabilityRisk::NoStandby)
        }
    }
}
