//! KEKs of token domains, and keys that await destruction in the HSM.

use crate::hsm::{IndexKeyId, KekId};
use tally_domain::kek::KekNumber;
use tally_domain::time::UnixMillis;
use tally_domain::token::VersionState;

/// How a KEK protects data keys. That decides where they can be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KekKind {
    /// The KEK of a hybrid domain (KEK-E). The node can decrypt its data keys and hold them briefly in memory.
    Sealing,
    /// The KEK of a strict domain (KEK-W). Its data keys are unwrapped only inside the HSM.
    Wrapping,
}

/// A token domain's KEK in the HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DomainKek {
    /// Its HSM object ID.
    pub object: KekId,
    /// How it protects data keys.
    pub kind: KekKind,
}

/// A version of a domain's KEK as stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainKekRow {
    pub number: KekNumber,
    pub kek: DomainKek,
    pub state: VersionState,
    /// How many data keys are under it.
    pub data_keys: u64,
    pub created_at: UnixMillis,
}

/// A key that awaits destruction in the HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyToDestroy {
    Kek(DomainKek),
    /// A blind-index key.
    Index(IndexKeyId),
}
