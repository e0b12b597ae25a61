//! A bare share is only the 32-byte secret scalar, without the key's public data and the legacy engine's
//! oblivious transfer secrets. Backups store this form, and a dealer needs it in a reshare.

use crate::fault::{Fault, Misuse};
use crate::frost::{Ed25519, Suite, Taproot};
use crate::share::{KeyPublic, KeyShare, Secret};
use crate::sharing::{lagrange, point_bytes, read_secret, secret, sum, times_generator};
use std::collections::BTreeSet;
use tally_domain::key::KeyRecord;
use tally_domain::{PartyIndex, Scheme, SecretBytes};
use tally_ecdsa::on_wiped_stack;

/// First byte of a stored bare share. A stored [`KeyShare`] starts with its version instead.
const FORMAT_TAG: u8 = 0x81;

/// One party's evaluation of a key's polynomial. It cannot sign until a [`Reshare`](crate::Reshare) has derived new
/// shares from it.
pub struct BareShare {
    me: PartyIndex,
    public: KeyPublic,
    scalar: SecretBytes,
}

impl KeyShare {
    /// The share without the state that signing needs.
    pub fn bare(&self) -> BareShare {
        let scalar = on_wiped_stack(|| match self.secret() {
            Secret::Legacy(share) => share.scalar_bytes().to_vec(),
            Secret::Ecdsa(share) => share.to_bytes().expose().to_vec(),
            Secret::Ed25519(share) => share.package().signing_share().serialize(),
            Secret::Taproot(share) => share.package().signing_share().serialize(),
        });
        BareShare { me: self.party(), public: self.public().clone(), scalar: SecretBytes::new(scalar) }
    }
}

impl BareShare {
    /// Takes 32 bytes as the share of party `me`: big-endian for secp256k1, little-endian for Ed25519.
    ///
    /// # Errors
    /// [`Misuse::BadShare`] unless the scalar times the generator is that party's public share in the record.
    pub fn new(record: &KeyRecord, me: PartyIndex, scalar: &SecretBytes) -> Result<Self, Fault> {
        Self::from_scalar(record, me, scalar.expose())
    }

    fn from_scalar(record: &KeyRecord, me: PartyIndex, scalar: &[u8]) -> Result<Self, Fault> {
        let public = KeyPublic::from_record(record);
        if public.public_share(me) != Some(&public_point(record.scheme, scalar)?) {
            return Err(Fault::caller(Misuse::BadShare));
        }
        Ok(Self { me, public, scalar: SecretBytes::new(scalar.to_vec()) })
    }

    /// Parses the output of [`Self::to_bytes`] or [`KeyShare::to_bytes`].
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn from_bytes(record: &KeyRecord, me: PartyIndex, bytes: &SecretBytes) -> Result<Self, Fault> {
        match bytes.expose() {
            [FORMAT_TAG, scalar @ ..] => Self::from_scalar(record, me, scalar),
            _ => Self::new(record, me, &KeyShare::from_bytes(bytes)?.bare().scalar),
        }
    }

    /// Serializes the share for encryption. [`KeyShare::from_bytes`] rejects this format.
    pub fn to_bytes(&self) -> SecretBytes {
        SecretBytes::new([&[FORMAT_TAG], self.scalar.expose()].concat())
    }

    pub fn party(&self) -> PartyIndex {
        self.me
    }

    /// The 32 bytes, as [`Self::new`] takes them.
    pub fn scalar(&self) -> SecretBytes {
        SecretBytes::new(self.scalar.expose().to_vec())
    }

    pub(crate) fn belongs_to(&self, record: &KeyRecord) -> bool {
        self.public == KeyPublic::from_record(record)
    }
}

/// Reconstructs the private scalar of the record's public key, encoded like a share. Only offline key recovery may call
/// this, because no node ever has two shares.
///
/// # Errors
/// [`Misuse::OtherKey`] for a share of another key or epoch; [`Misuse::Count`] for fewer than t shares, or a duplicate.
pub fn reconstruct_key(record: &KeyRecord, shares: &[BareShare]) -> Result<SecretBytes, Fault> {
    if !shares.iter().all(|share| share.belongs_to(record)) {
        return Err(Fault::caller(Misuse::OtherKey));
    }
    let parties: BTreeSet<_> = shares.iter().map(BareShare::party).collect();
    if parties.len() != shares.len() || parties.len() < usize::from(record.threshold.t()) {
        return Err(Fault::caller(Misuse::Count));
    }

    let key = match record.scheme {
        Scheme::Ed25519 => interpolate::<Ed25519>(shares),
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => interpolate::<Taproot>(shares),
    }?;

    let matches_key = public_point(record.scheme, key.expose())? == record.public_key;
    if matches_key { Ok(key) } else { Err(Fault::caller(Misuse::BadPublicKey)) }
}

fn interpolate<C: Suite>(shares: &[BareShare]) -> Result<SecretBytes, Fault> {
    let mut terms = Vec::with_capacity(shares.len());
    for share in shares {
        let weight = lagrange::<C>(shares.iter().map(BareShare::party), share.me)?;
        terms.push(secret::<C>(read_secret::<C>(share.scalar.expose())?.to_scalar() * weight));
    }
    Ok(SecretBytes::new(sum(&terms).serialize()))
}

fn public_point(scheme: Scheme, scalar: &[u8]) -> Result<Vec<u8>, Fault> {
    fn for_suite<C: Suite>(scalar: &[u8]) -> Result<Vec<u8>, Fault> {
        point_bytes::<C>(times_generator(&*read_secret::<C>(scalar)?)).ok_or(Fault::caller(Misuse::BadShare))
    }

    on_wiped_stack(|| match scheme {
        Scheme::Ed25519 => for_suite::<Ed25519>(scalar),
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => for_suite::<Taproot>(scalar),
    })
}
