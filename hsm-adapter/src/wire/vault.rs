//! The messages for token domains.

use super::{Bytes, Response, WireResult};
use serde::{Deserialize, Serialize};
use tally_domain::SecretBytes;
use tally_domain::ports::hsm::{IndexKeyId, KekId, RowCiphertext, StrictKey, VaultKey};
use tally_domain::token::Fingerprint;

/// A request for a token domain.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum VaultRequest<'a> {
    Create(WireKey),
    Replicate { key: WireKey, transfer: Bytes<'a> },
    Destroy(WireKey),
    Fingerprints { key: [u8; 16], inputs: Vec<Bytes<'a>> },
    CreateStrictKey { kek: [u8; 16] },
    RewrapStrictKey { key: WireStrict<'a>, to: [u8; 16] },
    SealRows { key: WireStrict<'a>, rows: Vec<(Bytes<'a>, Bytes<'a>)> },
    OpenRows { key: WireStrict<'a>, rows: Vec<(Bytes<'a>, WireRowSeal<'a>)> },
    ForgetStrictKeys,
}

/// [`VaultKey`].
#[derive(Serialize, Deserialize)]
pub enum WireKey {
    Wrapping([u8; 16]),
    Index([u8; 16]),
}

/// [`StrictKey`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireStrict<'a> {
    kek: [u8; 16],
    wrapped: Bytes<'a>,
}

/// [`RowCiphertext`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireRowSeal<'a> {
    pub iv: [u8; 12],
    pub ciphertext: Bytes<'a>,
}

impl From<VaultKey> for WireKey {
    fn from(key: VaultKey) -> Self {
        match key {
            VaultKey::Wrapping(id) => Self::Wrapping(id.0),
            VaultKey::Index(id) => Self::Index(id.0),
        }
    }
}

impl From<WireKey> for VaultKey {
    fn from(key: WireKey) -> Self {
        match key {
            WireKey::Wrapping(id) => Self::Wrapping(KekId(id)),
            WireKey::Index(id) => Self::Index(IndexKeyId(id)),
        }
    }
}

impl<'a> From<&'a StrictKey> for WireStrict<'a> {
    fn from(key: &'a StrictKey) -> Self {
        Self { kek: key.kek.0, wrapped: Bytes(&key.wrapped) }
    }
}

impl From<WireStrict<'_>> for StrictKey {
    fn from(key: WireStrict<'_>) -> Self {
        Self { kek: KekId(key.kek), wrapped: key.wrapped.0.to_vec() }
    }
}

impl<'a> From<&'a RowCiphertext> for WireRowSeal<'a> {
    fn from(seal: &'a RowCiphertext) -> Self {
        Self { iv: seal.iv, ciphertext: Bytes(&seal.ciphertext) }
    }
}

impl From<WireRowSeal<'_>> for RowCiphertext {
    fn from(seal: WireRowSeal<'_>) -> Self {
        Self { iv: seal.iv, ciphertext: seal.ciphertext.0.to_vec() }
    }
}

/// A key wrapped under the transfer key, where there is one.
impl WireResult for Option<Vec<u8>> {
    fn pack(&self) -> Response<'_> {
        Response::Transfer(self.as_deref().map(Bytes))
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Transfer(transfer) = response else { return None };
        Some(transfer.map(|transfer| transfer.0.to_vec()))
    }
}

impl WireResult for Vec<Fingerprint> {
    fn pack(&self) -> Response<'_> {
        Response::Fingerprints(self.iter().map(|fingerprint| fingerprint.0).collect())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Fingerprints(all) = response else { return None };
        Some(all.into_iter().map(Fingerprint).collect())
    }
}

impl WireResult for Vec<RowCiphertext> {
    fn pack(&self) -> Response<'_> {
        Response::Sealed(self.iter().map(WireRowSeal::from).collect())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Sealed(rows) = response else { return None };
        Some(rows.into_iter().map(RowCiphertext::from).collect())
    }
}

impl WireResult for Vec<Option<SecretBytes>> {
    fn pack(&self) -> Response<'_> {
        Response::Opened(self.iter().map(|row| row.as_ref().map(|row| Bytes(row.expose()))).collect())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Opened(rows) = response else { return None };
        Some(rows.into_iter().map(|row| row.map(|row| SecretBytes::new(row.0.to_vec()))).collect())
    }
}
