//! Events of KEKs. They hold digests of wrapped data, never the data.
//!
//! A "permit" here is a logged policy decision that allows a request.

use tally_domain::hsm_object::{KekId, KeyCheckValue};
use tally_domain::{Digest, KekEvent, KekNumber, KekVersion, KeyName, RequestId, Tenant, WrapKind};

/// The request that caused an event. Its intent and its permit appear earlier in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CausingRequest {
    pub tenant: Tenant,
    pub request_id: RequestId,
    pub intent_digest: Digest,
}

/// A new KEK version exists in this node's HSM. For the first version, this does not yet mean that the KEK's name has
/// been agreed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KekCreated {
    pub cause: CausingRequest,
    pub kek: KeyName,
    pub number: KekNumber,
    /// ID of the version's key in the HSM.
    pub id: KekId,
    /// The key check value, which shows whether two HSMs hold the same key.
    pub check_value: KeyCheckValue,
}

/// A KEK version changed state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KekChanged {
    /// The request; `None` for a destruction that has become due.
    pub cause: Option<CausingRequest>,
    pub kek: KeyName,
    pub number: KekNumber,
    pub event: KekEvent,
}

/// A KEK, token domain or signing key was restored to this machine from a former machine's backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HsmKeyRestored {
    pub key: KeyName,
    pub file_digest: Digest,
    /// The versions of a KEK, as the former machine left them.
    pub versions: Vec<KekVersion>,
}

/// A KEK has wrapped or unwrapped data, and the result is about to be returned to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KekUsed {
    pub cause: CausingRequest,
    pub kind: WrapKind,
    pub kek: KeyName,
    /// The version that wrapped the data or, for an unwrap, the version that unwrapped it.
    pub number: KekNumber,
    /// For a rewrap, the version that unwrapped the input.
    pub source_version: Option<KekNumber>,
    /// SHA-256 of the wrapped data: the output, or for an unwrap the input.
    pub blob_digest: Digest,
}
