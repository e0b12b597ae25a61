//! A node's share of a key: the secret, and the public data to use it with.

use crate::fault::{Fault, Misuse};
use crate::frost::{self, Ed25519, Suite, Taproot};
use crate::{legacy, wire};
use frost_core::keys::{KeyPackage, PublicKeyPackage, VerifyingShare};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use tally_domain::key::KeyRecord;
use tally_domain::{PartyIndex, Scheme, SecretBytes, Threshold};
use tally_ecdsa::on_wiped_stack;

/// First byte of a stored share.
const VERSION: u8 = 1;

/// First byte of a stored share of the native ECDSA engine, whose secret part is only the scalar.
const VERSION_NATIVE_ECDSA: u8 = 2;

/// A node's share. Borrowed for every use and never copied: it has no `Clone`, `Debug`, `Serialize` or `PartialEq`, and
/// every kind of secret inside is zeroed when dropped.
pub struct KeyShare {
    me: PartyIndex,
    public: KeyPublic,
    secret: Secret,
}

/// The scheme's own secret data. Boxed, so that moving a share leaves no copies of it on the stack.
pub(crate) enum Secret {
    /// An ECDSA share that the legacy engine has made. Both engines can sign with it.
    Legacy(legacy::Share),
    /// Only the value of the key's polynomial, as in the variants below.
    Ecdsa(tally_ecdsa::Share),
    Ed25519(Box<FrostShare<Ed25519>>),
    Taproot(Box<FrostShare<Taproot>>),
}

/// A FROST share, with the key's public data cached. Decoding each point costs a scalar multiplication.
pub(crate) struct FrostShare<C: Suite> {
    package: KeyPackage<C>,
    public: OnceLock<PublicKeyPackage<C>>,
}

impl<C: Suite> FrostShare<C> {
    pub(crate) fn new(package: KeyPackage<C>) -> Self {
        Self { package, public: OnceLock::new() }
    }

    pub(crate) fn package(&self) -> &KeyPackage<C> {
        &self.package
    }

    /// The public key and public shares, decoded on first use.
    pub(crate) fn public(&self, key: &KeyPublic) -> Result<&PublicKeyPackage<C>, Fault> {
        match self.public.get() {
            Some(public) => Ok(public),
            None => frost::public_keys(key).map(|public| self.public.get_or_init(|| public)),
        }
    }
}

/// The public data of a key that signing needs.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct KeyPublic {
    pub(crate) scheme: Scheme,
    pub(crate) threshold: Threshold,
    pub(crate) public_key: Vec<u8>,
    pub(crate) public_shares: Vec<Vec<u8>>,
}

/// The public part of a stored share.
#[derive(Serialize, Deserialize)]
struct StoredPublic {
    me: PartyIndex,
    t: u8,
    n: u8,
    public_key: Vec<u8>,
    public_shares: Vec<Vec<u8>>,
}

impl KeyPublic {
    pub(crate) fn from_record(record: &KeyRecord) -> Self {
        Self {
            scheme: record.scheme,
            threshold: record.threshold,
            public_key: record.public_key.clone(),
            public_shares: record.public_shares.clone(),
        }
    }

    pub(crate) fn public_share(&self, party: PartyIndex) -> Option<&[u8]> {
        self.public_shares.get(usize::from(party.get()) - 1).map(Vec::as_slice)
    }
}

impl KeyShare {
    /// Builds a newly generated or decoded share. Rejects one that is internally inconsistent.
    pub(crate) fn new(me: PartyIndex, public: KeyPublic, secret: Secret) -> Result<Self, Fault> {
        let share = Self { me, public, secret };
        if share.is_consistent() { Ok(share) } else { Err(Fault::caller(Misuse::BadShare)) }
    }

    pub fn party(&self) -> PartyIndex {
        self.me
    }

    pub fn scheme(&self) -> Scheme {
        self.public.scheme
    }

    /// The number of signers (t) and share-holders (n) of the key.
    pub fn threshold(&self) -> Threshold {
        self.public.threshold
    }

    pub fn public_key(&self) -> &[u8] {
        &self.public.public_key
    }

    /// Whether this is the share that the record assigns to party `me`. The secret times the generator must equal that
    /// party's public share, and all other fields must match (S-4.1). Checked whenever a share is decrypted, before
    /// use.
    #[must_use]
    pub fn matches(&self, record: &KeyRecord, me: PartyIndex) -> bool {
        let chain_code = match &self.secret {
            Secret::Legacy(share) => share.chain_code() == record.chain_code,
            // These shares have no chain code. It is stored only in the record, which all holders have signed.
            Secret::Ecdsa(_) | Secret::Ed25519(_) | Secret::Taproot(_) => true,
        };

        self.me == me
            && self.public == KeyPublic::from_record(record)
            && chain_code
            && on_wiped_stack(|| self.is_consistent())
    }

    /// Serializes the share for encryption: version, scheme, public part, secret part (section 12.3).
    ///
    /// # Errors
    /// [`Fault::Bug`] when the library cannot encode its own data.
    pub fn to_bytes(&self) -> Result<SecretBytes, Fault> {
        let stored = StoredPublic {
            me: self.me,
            t: self.public.threshold.t(),
            n: self.public.threshold.n(),
            public_key: self.public.public_key.clone(),
            public_shares: self.public.public_shares.clone(),
        };

        let scheme = self.public.scheme.number();
        let mut bytes = match &self.secret {
            Secret::Legacy(share) => wire::encode(&(VERSION, scheme, &stored, share.stored())),
            Secret::Ecdsa(share) => wire::encode(&(VERSION_NATIVE_ECDSA, scheme, &stored, share.to_bytes().expose())),
            Secret::Ed25519(share) => wire::encode(&(VERSION, scheme, &stored, share.package())),
            Secret::Taproot(share) => wire::encode(&(VERSION, scheme, &stored, share.package())),
        }?;

        Ok(SecretBytes::new(std::mem::take(&mut *bytes)))
    }

    /// Deserializes a share. The HSM has decrypted these bytes, so an invalid share means tampering or a bug.
    ///
    /// # Errors
    /// [`Misuse::BadShare`].
    pub fn from_bytes(bytes: &SecretBytes) -> Result<Self, Fault> {
        on_wiped_stack(|| Self::decode(bytes))
    }

    fn decode(bytes: &SecretBytes) -> Result<Self, Fault> {
        let bad_share = Fault::caller(Misuse::BadShare);
        let [version, scheme, ..] = bytes.expose() else { return Err(bad_share) };
        let scheme = Scheme::from_number(u32::from(*scheme)).ok_or(bad_share)?;

        let (stored, secret) = match (*version, scheme) {
            (VERSION, Scheme::EcdsaSecp256k1) => read(bytes, |party| Some(Secret::Legacy(legacy::Share::new(party)))),
            (VERSION, Scheme::Ed25519) => read(bytes, |package| Some(Ed25519::wrap_secret(package))),
            (VERSION, Scheme::Taproot) => read(bytes, |package| Some(Taproot::wrap_secret(package))),
            (VERSION_NATIVE_ECDSA, Scheme::EcdsaSecp256k1) => {
                read(bytes, |scalar: &[u8]| tally_ecdsa::Share::from_bytes(scalar).map(Secret::Ecdsa))
            }
            _ => None,
        }
        .ok_or(bad_share)?;

        let threshold = Threshold::new(u32::from(stored.t), u32::from(stored.n)).map_err(|_| bad_share)?;
        let StoredPublic { me, public_key, public_shares, .. } = stored;
        Self::new(me, KeyPublic { scheme, threshold, public_key, public_shares }, secret)
    }

    pub(crate) fn public(&self) -> &KeyPublic {
        &self.public
    }

    pub(crate) fn secret(&self) -> &Secret {
        &self.secret
    }

    fn is_consistent(&self) -> bool {
        let KeyPublic { threshold, public_key, public_shares, .. } = &self.public;
        if self.me.get() > threshold.n() || public_shares.len() != usize::from(threshold.n()) {
            return false;
        }

        let secret_matches = match &self.secret {
            Secret::Legacy(share) => share.is_complete(self.me, *threshold, public_key),
            Secret::Ecdsa(_) => true,
            Secret::Ed25519(share) => package_matches(share.package(), self.me, *threshold, public_key),
            Secret::Taproot(share) => package_matches(share.package(), self.me, *threshold, public_key),
        };

        secret_matches && self.own_public_share().as_deref() == self.public.public_share(self.me)
    }

    /// The secret share times the generator.
    fn own_public_share(&self) -> Option<Vec<u8>> {
        match &self.secret {
            Secret::Legacy(share) => share.scalar().map(|share| share.public_share().to_vec()),
            Secret::Ecdsa(share) => Some(share.public_share().to_vec()),
            Secret::Ed25519(share) => VerifyingShare::from(*share.package().signing_share()).serialize().ok(),
            Secret::Taproot(share) => VerifyingShare::from(*share.package().signing_share()).serialize().ok(),
        }
    }
}

fn read<'a, S: Serialize + Deserialize<'a>>(
    bytes: &'a SecretBytes,
    secret: impl Fn(S) -> Option<Secret>,
) -> Option<(StoredPublic, Secret)> {
    let (_, _, stored, inner) = wire::decode::<(u8, u32, StoredPublic, S)>(bytes.expose())?;
    Some((stored, secret(inner)?))
}

/// Whether the library's package belongs to this party and key.
fn package_matches<C: Suite>(package: &KeyPackage<C>, me: PartyIndex, threshold: Threshold, public_key: &[u8]) -> bool {
    let same_key = package.verifying_key().serialize().is_ok_and(|key| key == *public_key);
    let same_party = frost::identifier(me).is_ok_and(|id| id == *package.identifier());
    same_key && same_party && *package.min_signers() == u16::from(threshold.t())
}
