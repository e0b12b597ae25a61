//! Serializable forms of the port's types that requests and responses contain.
//!
//! A vault key is a token domain's key in the HSM. It is either an index key, which computes fingerprints (HMACs of
//! card numbers), or a KEK-W, which wraps data keys with AES-KW. A strict key is the data key of a strict token domain,
//! and is unwrapped only inside the HSM.

use super::{Bytes, Malformed};
use serde::{Deserialize, Serialize};
use tally_domain::{ExactHsmScheme, HsmPublicKey};
use tally_ports::hsm::{
    HomeKey, IndexKeyId, InstalledKey, KekId, KeyCheckValue, ObjectId, OneTimeKeyId, RowCiphertext, SealParams,
    StrictKey, VaultKey, WrappedSigningKey,
};

/// [`SealParams`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireSealParams<'a> {
    kek: [u8; 16],
    aad: Bytes<'a>,
}

impl<'a> From<&'a SealParams> for WireSealParams<'a> {
    fn from(params: &'a SealParams) -> Self {
        Self { kek: params.kek.0, aad: Bytes(&params.aad) }
    }
}

impl From<WireSealParams<'_>> for SealParams {
    fn from(params: WireSealParams<'_>) -> Self {
        Self { kek: KekId(params.kek), aad: params.aad.to_vec() }
    }
}

/// [`VaultKey`].
#[derive(Serialize, Deserialize)]
pub enum WireVaultKey {
    Wrapping([u8; 16]),
    Index([u8; 16]),
}

/// [`StrictKey`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireStrictKey<'a> {
    kek: [u8; 16],
    wrapped: Bytes<'a>,
}

/// [`RowCiphertext`], borrowed.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub struct WireRowCiphertext<'a> {
    pub iv: [u8; 12],
    pub ciphertext: Bytes<'a>,
}

impl From<VaultKey> for WireVaultKey {
    fn from(key: VaultKey) -> Self {
        match key {
            VaultKey::Wrapping(id) => Self::Wrapping(id.0),
            VaultKey::Index(id) => Self::Index(id.0),
        }
    }
}

impl From<WireVaultKey> for VaultKey {
    fn from(key: WireVaultKey) -> Self {
        match key {
            WireVaultKey::Wrapping(id) => Self::Wrapping(KekId(id)),
            WireVaultKey::Index(id) => Self::Index(IndexKeyId(id)),
        }
    }
}

impl<'a> From<&'a StrictKey> for WireStrictKey<'a> {
    fn from(key: &'a StrictKey) -> Self {
        Self { kek: key.kek.0, wrapped: Bytes(&key.wrapped) }
    }
}

impl From<WireStrictKey<'_>> for StrictKey {
    fn from(key: WireStrictKey<'_>) -> Self {
        Self { kek: KekId(key.kek), wrapped: key.wrapped.to_vec() }
    }
}

impl<'a> From<&'a RowCiphertext> for WireRowCiphertext<'a> {
    fn from(seal: &'a RowCiphertext) -> Self {
        Self { iv: seal.iv, ciphertext: Bytes(&seal.ciphertext) }
    }
}

impl From<WireRowCiphertext<'_>> for RowCiphertext {
    fn from(seal: WireRowCiphertext<'_>) -> Self {
        Self { iv: seal.iv, ciphertext: seal.ciphertext.to_vec() }
    }
}

/// [`HomeKey`].
#[derive(Serialize, Deserialize)]
pub enum WireHomeKey {
    Kek([u8; 16]),
    Vault(WireVaultKey),
    Signing([u8; 16], u32),
}

/// [`InstalledKey`].
#[derive(Serialize, Deserialize)]
pub struct WireInstalledKey {
    check_value: Option<[u8; 3]>,
    transfer: Option<Vec<u8>>,
}

impl From<HomeKey> for WireHomeKey {
    fn from(key: HomeKey) -> Self {
        match key {
            HomeKey::Kek(id) => Self::Kek(id.0),
            HomeKey::Vault(key) => Self::Vault(key.into()),
            HomeKey::Signing(id, scheme) => Self::Signing(id.0, scheme.number()),
        }
    }
}

impl TryFrom<WireHomeKey> for HomeKey {
    type Error = Malformed;

    fn try_from(key: WireHomeKey) -> Result<Self, Malformed> {
        Ok(match key {
            WireHomeKey::Kek(id) => Self::Kek(KekId(id)),
            WireHomeKey::Vault(key) => Self::Vault(key.into()),
            WireHomeKey::Signing(id, scheme) => {
                Self::Signing(ObjectId(id), ExactHsmScheme::from_number(scheme).ok_or(Malformed)?)
            }
        })
    }
}

impl From<&InstalledKey> for WireInstalledKey {
    fn from(key: &InstalledKey) -> Self {
        Self { check_value: key.check_value.map(|value| value.0), transfer: key.wrapped_for_standby.clone() }
    }
}

impl From<WireInstalledKey> for InstalledKey {
    fn from(key: WireInstalledKey) -> Self {
        Self { check_value: key.check_value.map(KeyCheckValue), wrapped_for_standby: key.transfer }
    }
}

/// [`HsmPublicKey`].
#[derive(Serialize, Deserialize)]
pub struct WirePublicKey {
    scheme: u32,
    spki: Vec<u8>,
}

impl From<&HsmPublicKey> for WirePublicKey {
    fn from(key: &HsmPublicKey) -> Self {
        Self { scheme: key.scheme().number(), spki: key.to_spki() }
    }
}

impl TryFrom<WirePublicKey> for HsmPublicKey {
    type Error = Malformed;

    fn try_from(key: WirePublicKey) -> Result<Self, Malformed> {
        let scheme = ExactHsmScheme::from_number(key.scheme).ok_or(Malformed)?;
        Self::from_spki(scheme, &key.spki).map_err(|_| Malformed)
    }
}

/// [`WrappedSigningKey`].
#[derive(Serialize, Deserialize)]
pub struct WireWrappedSigningKey {
    one_time_key: [u8; 32],
    public_key: WirePublicKey,
    carrier: Vec<u8>,
    wrapped: Vec<u8>,
}

impl From<WrappedSigningKey> for WireWrappedSigningKey {
    fn from(WrappedSigningKey { one_time_key, public_key, carrier, wrapped }: WrappedSigningKey) -> Self {
        Self { one_time_key: one_time_key.0, public_key: (&public_key).into(), carrier, wrapped }
    }
}

impl TryFrom<WireWrappedSigningKey> for WrappedSigningKey {
    type Error = Malformed;

    fn try_from(key: WireWrappedSigningKey) -> Result<Self, Malformed> {
        let WireWrappedSigningKey { one_time_key, public_key, carrier, wrapped } = key;
        Ok(Self { one_time_key: OneTimeKeyId(one_time_key), public_key: public_key.try_into()?, carrier, wrapped })
    }
}
