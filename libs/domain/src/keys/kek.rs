//! Versions of a KEK: their states, and the changes that clients ask for.

use crate::base::ids::NodeName;
use crate::base::time::UnixMillis;
use crate::keys::hsm_object::{KekId, KeyCheckValue};
use crate::request::intent::{BadIntent, decode_canonical};
use prost::Message as _;
use std::fmt;
use tally_formats::KekSpecBody;

/// Minimum delay before a version is destroyed. A day leaves time to notice a mistaken or malicious request. Drills and
/// tests configure less.
pub const DESTROY_DELAY_MIN_MS: u64 = 24 * 3_600 * 1_000;

/// Longest delay, as in cloud key services: a key that nobody misses for a month is not needed.
pub const DESTROY_DELAY_MAX_MS: u64 = 30 * DESTROY_DELAY_MIN_MS;

/// Maximum versions of one KEK, enough for daily rotation over ten years. A node holds all of them in memory.
pub const KEK_VERSIONS_MAX: u32 = 4_096;

/// Number of a KEK's version, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KekNumber(pub u32);

impl KekNumber {
    /// The first version of a KEK.
    pub const FIRST: Self = Self(1);

    /// The number after this.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for KekNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// One version of a KEK. Each version is a separate key in the home node's HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KekVersion {
    pub number: KekNumber,
    /// The key's ID in the HSM.
    pub id: KekId,
    /// The key check value, which shows whether an HSM holds the same key.
    pub check_value: KeyCheckValue,
    pub state: KekState,
    pub created_at: UnixMillis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KekState {
    /// The version can be used. The newest enabled version is the default for wrapping.
    Enabled,
    /// Neither wraps nor unwraps, until it is enabled again.
    Disabled,
    /// Neither wraps nor unwraps, and will be destroyed.
    PendingDestruction {
        /// Earliest time of its destruction.
        at: UnixMillis,
    },
    /// Neither wraps nor unwraps. Its key is being destroyed, and nothing can stop that.
    Destroying,
    /// Its key is gone, and with it everything that it wrapped.
    Destroyed,
}

/// A lifecycle event of a KEK version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KekEvent {
    Disabled,
    Enabled,
    DestructionScheduled {
        /// The earliest time of the destruction.
        at: UnixMillis,
    },
    /// Its destruction was cancelled; it is left disabled.
    DestructionCancelled,
    /// Its delay is over, and its destruction begins.
    Destroying,
    /// Its key was removed from all of the node's HSMs.
    Destroyed,
    /// Its key was copied to the standby HSM, which reports the same check value.
    Replicated,
}

impl KekState {
    /// Rebuilds a state from the values of [`Self::as_str`] and [`Self::destroy_at`].
    pub fn parse(name: &str, destroy_at: Option<UnixMillis>) -> Option<Self> {
        match (name, destroy_at) {
            ("enabled", None) => Some(Self::Enabled),
            ("disabled", None) => Some(Self::Disabled),
            ("pending-destruction", Some(at)) => Some(Self::PendingDestruction { at }),
            ("destroying", None) => Some(Self::Destroying),
            ("destroyed", None) => Some(Self::Destroyed),
            _ => None,
        }
    }

    /// When a pending destruction is due.
    pub fn destroy_at(self) -> Option<UnixMillis> {
        if let Self::PendingDestruction { at } = self { Some(at) } else { None }
    }

    /// The name in answers and commands.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Enabled => "enabled",
            Self::Disabled => "disabled",
            Self::PendingDestruction { .. } => "pending-destruction",
            Self::Destroying => "destroying",
            Self::Destroyed => "destroyed",
        }
    }

    /// The state after an event, if the event can happen in this one.
    pub fn after(self, event: KekEvent) -> Option<Self> {
        match (self, event) {
            (Self::Enabled, KekEvent::Disabled) => Some(Self::Disabled),
            (Self::Disabled, KekEvent::Enabled) => Some(Self::Enabled),
            (Self::Enabled | Self::Disabled, KekEvent::DestructionScheduled { at }) => {
                Some(Self::PendingDestruction { at })
            }
            (Self::PendingDestruction { .. }, KekEvent::DestructionCancelled) => Some(Self::Disabled),
            (Self::PendingDestruction { .. }, KekEvent::Destroying) => Some(Self::Destroying),
            (Self::Destroying, KekEvent::Destroyed) => Some(Self::Destroyed),
            (Self::Enabled | Self::Disabled | Self::PendingDestruction { .. }, KekEvent::Replicated) => Some(self),
            _ => None,
        }
    }
}

impl KekEvent {
    /// The name in logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Enabled => "enabled",
            Self::DestructionScheduled { .. } => "destruction-scheduled",
            Self::DestructionCancelled => "destruction-cancelled",
            Self::Destroying => "destroying",
            Self::Destroyed => "destroyed",
            Self::Replicated => "replicated",
        }
    }
}

/// A client's request about a KEK: the content of an intent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KekSpec {
    /// Make a KEK in the HSM of a node.
    Create {
        home: NodeName,
    },
    Change(KekChange),
}

/// A change to a KEK.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KekChange {
    /// Make a new version, which wraps from then on.
    Rotate,
    /// Disable a version.
    Disable(KekNumber),
    /// Enable a disabled version.
    Enable(KekNumber),
    /// Destroy a version after the given number of seconds.
    Destroy(KekNumber, u32),
    /// Cancel a version's destruction.
    Cancel(KekNumber),
    /// Copy a version's key to the standby HSM.
    Replicate(KekNumber),
}

impl KekChange {
    /// The name in policy and commands.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rotate => "rotate",
            Self::Disable(_) => "disable",
            Self::Enable(_) => "enable",
            Self::Destroy(..) => "destroy",
            Self::Cancel(_) => "cancel",
            Self::Replicate(_) => "replicate",
        }
    }

    /// The version that the change is about; none for a rotation, which makes a new one.
    pub fn version(self) -> Option<KekNumber> {
        match self {
            Self::Rotate => None,
            Self::Disable(n) | Self::Enable(n) | Self::Destroy(n, _) | Self::Cancel(n) | Self::Replicate(n) => Some(n),
        }
    }

    /// The delay before a version is destroyed.
    pub fn delay_ms(self) -> Option<u64> {
        match self {
            Self::Destroy(_, seconds) => Some(u64::from(seconds) * 1_000),
            Self::Rotate | Self::Disable(_) | Self::Enable(_) | Self::Cancel(_) | Self::Replicate(_) => None,
        }
    }
}

/// Numbers of `KekSpecBody.change`.
const CREATE: u32 = 1;
const ROTATE: u32 = 2;
const DISABLE: u32 = 3;
const ENABLE: u32 = 4;
const DESTROY: u32 = 5;
const CANCEL: u32 = 6;
const REPLICATE: u32 = 7;

impl KekSpec {
    /// The canonical bytes that go into an intent's content.
    pub fn to_bytes(&self) -> Vec<u8> {
        let defaults = KekSpecBody::default();
        let body = match self {
            Self::Create { home } => KekSpecBody { change: CREATE, home: home.as_str().into(), ..defaults },
            Self::Change(change) => match *change {
                KekChange::Rotate => KekSpecBody { change: ROTATE, ..defaults },
                KekChange::Disable(n) => KekSpecBody { change: DISABLE, version: n.0, ..defaults },
                KekChange::Enable(n) => KekSpecBody { change: ENABLE, version: n.0, ..defaults },
                KekChange::Destroy(n, delay_s) => KekSpecBody { change: DESTROY, version: n.0, delay_s, ..defaults },
                KekChange::Cancel(n) => KekSpecBody { change: CANCEL, version: n.0, ..defaults },
                KekChange::Replicate(n) => KekSpecBody { change: REPLICATE, version: n.0, ..defaults },
            },
        };
        body.encode_to_vec()
    }

    /// Reads an intent's content.
    ///
    /// # Errors
    /// [`BadIntent`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadIntent> {
        let b: KekSpecBody = decode_canonical(bytes)?;
        let field = |field| BadIntent::Field { field };
        let version = || if b.version == 0 { Err(field("version")) } else { Ok(KekNumber(b.version)) };
        let spec = match b.change {
            CREATE => Self::Create { home: NodeName::parse(&b.home).map_err(|_| field("home"))? },
            ROTATE => Self::Change(KekChange::Rotate),
            DISABLE => Self::Change(KekChange::Disable(version()?)),
            ENABLE => Self::Change(KekChange::Enable(version()?)),
            DESTROY => Self::Change(KekChange::Destroy(version()?, b.delay_s)),
            CANCEL => Self::Change(KekChange::Cancel(version()?)),
            REPLICATE => Self::Change(KekChange::Replicate(version()?)),
            _ => return Err(field("change")),
        };
        // Fields that the change does not use must be empty.
        if spec.to_bytes() == bytes { Ok(spec) } else { Err(BadIntent::NotCanonical) }
    }
}
