//! Responses from the module's process, and the encoding of each port result as a response.
//!
//! Each operation is documented at its method in the HSM traits of `tally_ports`, or in `pairing::Partner`. The
//! transfer key is an AES key that a node's primary and standby HSMs share. Other keys are wrapped under it to be
//! copied from the primary to the standby. A key's backup is wrapped under a single-use AES key, the carrier key. The
//! carrier key is in turn encrypted to the RSA recovery key.

use super::error::WireError;
use super::status::WireStatus;
use super::values::{WireInstalledKey, WirePublicKey, WireRowCiphertext};
use super::{Bytes, Malformed};
pub use crate::health::Liveness;
use crate::pairing::PairedHsmInfo;
use crate::worker_session::Proof;
use serde::{Deserialize, Serialize};
use tally_domain::dsse::VerifyingKey;
use tally_domain::token::Fingerprint;
use tally_domain::{HsmPublicKey, SecretBytes};
use tally_ports::hsm::{
    DataKey, GeneratedKek, HsmError, HsmStatus, InstalledKey, KeyCheckValue, OneTimeKeyId, OneTimePublicKey,
    RecoverableKey, RowCiphertext,
};

/// A response. It borrows secrets from the result, so that they are not copied.
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub enum Response<'a> {
    Failed(WireError),
    Done,
    Bytes(Bytes<'a>),
    Identity(String),
    PublicKey(WirePublicKey),
    Kek {
        check_value: [u8; 3],
        transfer: Option<Vec<u8>>,
    },
    CheckValue([u8; 3]),
    KeyForStandby(Option<Vec<u8>>),
    DataKey {
        plaintext: Bytes<'a>,
        sealed: Bytes<'a>,
    },
    Status(Box<WireStatus>),
    Liveness(Liveness),
    PairedHsmInfo {
        label: String,
        serial: String,
        manufacturer: String,
        identity: String,
        is_paired: bool,
    },
    WrappedTransferKeys([Vec<u8>; 2]),
    Proof(Proof),
    Fingerprints(Vec<[u8; 32]>),
    SealedRows(Vec<WireRowCiphertext<'a>>),
    UnsealedRows(Vec<Option<Bytes<'a>>>),
    InstalledKey(WireInstalledKey),
    RecoverableKey {
        installed: WireInstalledKey,
        public_key: Option<WirePublicKey>,
        carrier: Vec<u8>,
        wrapped: Vec<u8>,
    },
    OneTimeKeys(Vec<([u8; 32], Vec<u8>)>),
}

impl Response<'_> {
    /// The ID of a frame that reports progress with the first request. Requests have IDs from 1.
    pub const PROGRESS_ID: u64 = 0;
}

/// A result that a [`Response`] can carry.
pub trait WireResult: Sized + Send + 'static {
    /// Puts the result into a response.
    fn pack(&self) -> Response<'_>;
    /// Takes the result out of a response. Returns `None` if the response is invalid or of another kind.
    fn unpack(response: Response<'_>) -> Option<Self>;
}

/// Reads the outcome of an operation from the body of its response.
pub fn outcome<T: WireResult>(bytes: &[u8]) -> Result<Result<T, HsmError>, Malformed> {
    match super::body(bytes)? {
        Response::Failed(error) => Ok(Err(error.into())),
        response => T::unpack(response).map(Ok).ok_or(Malformed),
    }
}

/// Implements [`WireResult`] for each type, from the response that encodes it and the only pattern that decodes to it.
macro_rules! wire_results {
    ($($type:ty: |$value:pat_param| $pack:expr, $response:pat => $unpack:expr;)*) => {$(
        impl WireResult for $type {
            fn pack(&self) -> Response<'_> {
                let $value = self;
                $pack
            }
            fn unpack(response: Response<'_>) -> Option<Self> {
                let $response = response else { return None };
                Some($unpack)
            }
        }
    )*};
}

wire_results! {
    (): |()| Response::Done,
        Response::Done => ();
    Vec<u8>: |bytes| Response::Bytes(Bytes(bytes)),
        Response::Bytes(bytes) => bytes.to_vec();
    SecretBytes: |secret| Response::Bytes(Bytes(secret.expose())),
        Response::Bytes(bytes) => bytes.to_secret();
    VerifyingKey: |key| Response::Identity(key.to_string()),
        Response::Identity(key) => Self::parse(&key).ok()?;
    HsmPublicKey: |key| Response::PublicKey(key.into()),
        Response::PublicKey(key) => Self::try_from(key).ok()?;
    GeneratedKek: |kek| Response::Kek { check_value: kek.check_value.0, transfer: kek.wrapped_for_standby.clone() },
        Response::Kek { check_value, transfer } => Self { check_value: KeyCheckValue(check_value), wrapped_for_standby: transfer };
    KeyCheckValue: |value| Response::CheckValue(value.0),
        Response::CheckValue(value) => Self(value);
    Option<Vec<u8>>: |wrapped| Response::KeyForStandby(wrapped.clone()),
        Response::KeyForStandby(wrapped) => wrapped;
    DataKey: |key| Response::DataKey { plaintext: Bytes(key.plaintext.expose()), sealed: Bytes(&key.sealed) },
        Response::DataKey { plaintext, sealed } => Self { plaintext: plaintext.to_secret(), sealed: sealed.to_vec() };
    HsmStatus: |status| Response::Status(Box::new(status.into())),
        Response::Status(status) => (*status).into();
    Liveness: |liveness| Response::Liveness(*liveness),
        Response::Liveness(liveness) => liveness;
    PairedHsmInfo:
        |info| Response::PairedHsmInfo {
            label: info.label.clone(),
            serial: info.serial.clone(),
            manufacturer: info.manufacturer.clone(),
            identity: info.identity.to_string(),
            is_paired: info.is_paired,
        },
        Response::PairedHsmInfo { label, serial, manufacturer, identity, is_paired } =>
            Self { label, serial, manufacturer, identity: VerifyingKey::parse(&identity).ok()?, is_paired };
    [Vec<u8>; 2]: |wrapped| Response::WrappedTransferKeys(wrapped.clone()),
        Response::WrappedTransferKeys(wrapped) => wrapped;
    Proof: |proof| Response::Proof(proof.clone()),
        Response::Proof(proof) => proof;
    Vec<Fingerprint>: |all| Response::Fingerprints(all.iter().map(|fingerprint| fingerprint.0).collect()),
        Response::Fingerprints(all) => all.into_iter().map(Fingerprint).collect();
    Vec<RowCiphertext>: |rows| Response::SealedRows(rows.iter().map(Into::into).collect()),
        Response::SealedRows(rows) => rows.into_iter().map(Into::into).collect();
    Vec<Option<SecretBytes>>:
        |rows| Response::UnsealedRows(rows.iter().map(|row| row.as_ref().map(|row| Bytes(row.expose()))).collect()),
        Response::UnsealedRows(rows) => rows.into_iter().map(|row| row.map(Bytes::to_secret)).collect();
    InstalledKey: |key| Response::InstalledKey(key.into()),
        Response::InstalledKey(key) => key.into();
    RecoverableKey:
        |key| Response::RecoverableKey {
            installed: (&key.installed).into(),
            public_key: key.public_key.as_ref().map(Into::into),
            carrier: key.carrier.clone(),
            wrapped: key.wrapped.clone(),
        },
        Response::RecoverableKey { installed, public_key, carrier, wrapped } => {
            let public_key = public_key.map(HsmPublicKey::try_from).transpose().ok()?;
            Self { installed: installed.into(), public_key, carrier, wrapped }
        };
    Vec<OneTimePublicKey>: |keys| Response::OneTimeKeys(keys.iter().map(|key| (key.id.0, key.modulus.clone())).collect()),
        Response::OneTimeKeys(keys) =>
            keys.into_iter().map(|(id, modulus)| OneTimePublicKey { id: OneTimeKeyId(id), modulus }).collect();
}
