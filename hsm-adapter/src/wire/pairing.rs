//! The messages that pair or compare two HSMs. Keys are wrapped, so nothing here is secret.

use super::{Bytes, Response, WireResult};
use crate::iv::IV_BYTES;
use crate::pairing::PartnerInfo;
use crate::worker_session::Proof;
use serde::{Deserialize, Serialize};
use tally_domain::dsse::VerifyingKey;

/// A request to one of the two HSMs, for a method of [`crate::pairing::Partner`].
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum PairingRequest<'a> {
    Transport,
    Bear { one: Bytes<'a>, other: Bytes<'a> },
    Take { wrapped: Bytes<'a> },
    Forget,
    Prove,
    MustOpen(WireProof<'a>),
}

/// [`Proof`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireProof<'a> {
    wrapped: Bytes<'a>,
    iv: [u8; IV_BYTES],
    sealed: Bytes<'a>,
}

/// [`Met`].
#[derive(Serialize, Deserialize)]
pub struct WirePartnerInfo {
    label: String,
    serial: String,
    manufacturer: String,
    identity: String,
    is_paired: bool,
}

impl<'a> From<&'a Proof> for WireProof<'a> {
    fn from(proof: &'a Proof) -> Self {
        Self { wrapped: Bytes(&proof.wrapped), iv: proof.iv, sealed: Bytes(&proof.sealed) }
    }
}

impl From<WireProof<'_>> for Proof {
    fn from(proof: WireProof<'_>) -> Self {
        Self { wrapped: proof.wrapped.0.to_vec(), iv: proof.iv, sealed: proof.sealed.0.to_vec() }
    }
}

impl WireResult for Proof {
    fn pack(&self) -> Response<'_> {
        Response::Proof(self.into())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Proof(proof) = response { Some(proof.into()) } else { None }
    }
}

impl WireResult for [Vec<u8>; 2] {
    fn pack(&self) -> Response<'_> {
        let [one, other] = self;
        Response::Two(Bytes(one), Bytes(other))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Two(one, other) = response { Some([one, other].map(|bytes| bytes.0.to_vec())) } else { None }
    }
}

impl WireResult for PartnerInfo {
    fn pack(&self) -> Response<'_> {
        Response::Met(Box::new(WirePartnerInfo {
            label: self.label.clone(),
            serial: self.serial.clone(),
            manufacturer: self.manufacturer.clone(),
            identity: self.identity.to_string(),
            is_paired: self.is_paired,
        }))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Met(info) = response else { return None };
        let WirePartnerInfo { label, serial, manufacturer, identity, is_paired } = *info;
        Some(Self { label, serial, manufacturer, identity: VerifyingKey::parse(&identity).ok()?, is_paired })
    }
}
