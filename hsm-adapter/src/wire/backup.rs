//! The messages for backups.

use super::vault::WireKey;
use super::{Malformed, Response, WireResult};
use serde::{Deserialize, Serialize};
use tally_domain::ports::hsm::{HomeKey, InstalledKey, KekId, KeyCheckValue, ObjectId, RecoverableKey};
use tally_domain::{HsmScheme, PublicKey};

/// [`HomeKey`].
#[derive(Serialize, Deserialize)]
pub enum WireHomeKey {
    Kek([u8; 16]),
    Vault(WireKey),
    Signing([u8; 16], u32),
}

/// [`Installed`].
#[derive(Serialize, Deserialize)]
pub struct WireInstalled {
    check_value: Option<[u8; 3]>,
    transfer: Option<Vec<u8>>,
}

/// [`Recoverable`].
#[derive(Serialize, Deserialize)]
pub struct WireRecoverable {
    installed: WireInstalled,
    public_key: Option<Vec<u8>>,
    carrier: Vec<u8>,
    wrapped: Vec<u8>,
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
                Self::Signing(ObjectId(id), HsmScheme::from_number(scheme).ok_or(Malformed)?)
            }
        })
    }
}

impl From<&InstalledKey> for WireInstalled {
    fn from(key: &InstalledKey) -> Self {
        Self { check_value: key.check_value.map(|value| value.0), transfer: key.transfer.clone() }
    }
}

impl From<WireInstalled> for InstalledKey {
    fn from(key: WireInstalled) -> Self {
        Self { check_value: key.check_value.map(KeyCheckValue), transfer: key.transfer }
    }
}

impl WireResult for InstalledKey {
    fn pack(&self) -> Response<'_> {
        Response::Installed(self.into())
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        if let Response::Installed(key) = response { Some(key.into()) } else { None }
    }
}

impl WireResult for RecoverableKey {
    fn pack(&self) -> Response<'_> {
        Response::Recoverable(WireRecoverable {
            installed: (&self.installed).into(),
            public_key: self.public_key.as_ref().map(PublicKey::to_spki),
            carrier: self.carrier.clone(),
            wrapped: self.wrapped.clone(),
        })
    }
    fn unpack(response: Response<'_>) -> Option<Self> {
        let Response::Recoverable(WireRecoverable { installed, public_key, carrier, wrapped }) = response else {
            return None;
        };
        let public_key = public_key.as_deref().map(PublicKey::from_spki).transpose().ok()?;
        Some(Self { installed: installed.into(), public_key, carrier, wrapped })
    }
}
