//! Responses from the module's process, and the encoding of each port result as a response.

use super::backup::{WireInstalled, WireRecoverable};
use super::error::WireError;
use super::pairing::{WirePartnerInfo, WireProof};
use super::status::WireStatus;
use super::{Bytes, Malformed, WireRowSeal};
use serde::{Deserialize, Serialize};
use tally_domain::dsse::VerifyingKey;
use tally_domain::ports::hsm::{DataKey, GeneratedKek, HsmError, HsmStatus, KeyCheckValue};
use tally_domain::{PublicKey, SecretBytes};

/// An answer. Borrows the result, as [`super::Ask`] borrows the request.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum Response<'a> {
    Failed(WireError),
    Done,
    Bytes(Bytes<'a>),
    Identity(String),
    PublicKey(Vec<u8>),
    Kek { check_value: [u8; 3], transfer: Option<Bytes<'a>> },
    CheckValue([u8; 3]),
    Transfer(Option<Bytes<'a>>),
    DataKey { plaintext: Bytes<'a>, sealed: Bytes<'a> },
    Status(Box<WireStatus>),
    Pulse { hung: u32, stuck: bool },
    Met(Box<WirePartnerInfo>),
    Two(Bytes<'a>, Bytes<'a>),
    Proof(WireProof<'a>),
    Fingerprints(Vec<[u8; 32]>),
    Sealed(Vec<WireRowSeal<'a>>),
    Opened(Vec<Option<Bytes<'a>>>),
    Installed(WireInstalled),
    Recoverable(WireRecoverable),
}

/// The response to a liveness probe, which does not involve the HSM.
pub struct Pulse {
    /// Workers that hang in a call into the module.
    pub hung: u32,
    /// Whether so many hang that the process should be replaced.
    pub stuck: bool,
}

/// A result that an [`Response`] can carry.
pub trait WireResult: Sized + Send + 'static {
    /// Puts the result into an answer.
    fn pack(&self) -> Response<'_>;
    /// Takes the result out of an answer; `None` if the answer is of another kind.
    fn unpack(response: Response<'_>) -> Option<Self>;
}

/// Reads the outcome of an operation from the body of its answer.
pub fn outcome<T: WireResult>(bytes: &[u8]) -> Result<Result<T, HsmError>, Malformed> {
    match super::body(bytes)? {
        Response::Failed(error) => Ok(Err(error.into())),
        response => T::unpack(response).map(Ok).ok_or(Malformed),
    }
}

impl WireResult for () {
    fn pack(&self) -> Response<'_> {
        Response::Done
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        matches!(response, Response::Done).then_some(())
    }
}

impl WireResult for Vec<u8> {
    fn pack(&self) -> Response<'_> {
        Response::Bytes(Bytes(self))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Bytes(bytes) = response { Some(bytes.0.to_vec()) } else { None }
    }
}

impl WireResult for SecretBytes {
    fn pack(&self) -> Response<'_> {
        Response::Bytes(Bytes(self.expose()))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        Vec::unpack(response).map(Self::new)
    }
}

impl WireResult for VerifyingKey {
    fn pack(&self) -> Response<'_> {
        Response::Identity(self.to_string())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Identity(key) = response { Self::parse(&key).ok() } else { None }
    }
}

impl WireResult for PublicKey {
    fn pack(&self) -> Response<'_> {
        Response::PublicKey(self.to_spki())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::PublicKey(spki) = response { Self::from_spki(&spki).ok() } else { None }
    }
}

impl WireResult for GeneratedKek {
    fn pack(&self) -> Response<'_> {
        Response::Kek { check_value: self.check_value.0, transfer: self.transfer.as_deref().map(Bytes) }
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Kek { check_value, transfer } = response else { return None };
        Some(Self { check_value: KeyCheckValue(check_value), transfer: transfer.map(|t| t.0.to_vec()) })
    }
}

impl WireResult for KeyCheckValue {
    fn pack(&self) -> Response<'_> {
        Response::CheckValue(self.0)
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::CheckValue(value) = response { Some(Self(value)) } else { None }
    }
}

impl WireResult for DataKey {
    fn pack(&self) -> Response<'_> {
        Response::DataKey { plaintext: Bytes(self.plaintext.expose()), sealed: Bytes(&self.sealed) }
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::DataKey { plaintext, sealed } = response else { return None };
        Some(Self { plaintext: SecretBytes::new(plaintext.0.to_vec()), sealed: sealed.0.to_vec() })
    }
}

impl WireResult for HsmStatus {
    fn pack(&self) -> Response<'_> {
        Response::Status(Box::new(self.into()))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Status(status) = response { Some((*status).into()) } else { None }
    }
}

impl WireResult for Pulse {
    fn pack(&self) -> Response<'_> {
        Response::Pulse { hung: self.hung, stuck: self.stuck }
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Pulse { hung, stuck } = response { Some(Self { hung, stuck }) } else { None }
    }
}
