//! Adapter for the FROST libraries: the two ciphersuites, identifiers, randomness, child keys and error classification.

use crate::derive::DerivedKey;
use crate::fault::{Disagreement, FailedCheck, Fault, Misuse};
use crate::share::{FrostShare, Secret};
use crate::signature::Signature;
use frost_core::keys::{KeyPackage, PublicKeyPackage, SigningShare, VerifyingShare};
use frost_core::{Ciphersuite, Error, Field as _, Group, Identifier, Scalar, VerifyingKey};
use frost_secp256k1_tr::keys::Tweak as _;
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use tally_domain::{PartyIndex, Scheme};

pub(crate) use frost_ed25519::Ed25519Sha512 as Ed25519;
pub(crate) use frost_secp256k1_tr::Secp256K1Sha256TR as Taproot;

/// A FROST ciphersuite, with the behaviour that differs between the two beyond group and hash.
pub(crate) trait Suite: Ciphersuite {
    const SCHEME: Scheme;

    fn wrap_secret(package: KeyPackage<Self>) -> Secret;
    fn signature(bytes: [u8; 64]) -> Signature;

    /// Converts the public key and public shares of a child to those of the key that actually signs.
    fn signing_public(child: PublicKeyPackage<Self>, derived: &DerivedKey) -> PublicKeyPackage<Self>;
}

impl Suite for Ed25519 {
    const SCHEME: Scheme = Scheme::Ed25519;

    fn wrap_secret(package: KeyPackage<Self>) -> Secret {
        Secret::Ed25519(Box::new(FrostShare::new(package)))
    }

    fn signature(bytes: [u8; 64]) -> Signature {
        Signature::Ed25519(bytes)
    }

    fn signing_public(child: PublicKeyPackage<Self>, _: &DerivedKey) -> PublicKeyPackage<Self> {
        child
    }
}

// When it signs and combines, the library negates keys and nonces whose y-coordinate is odd, as BIP-340 requires.
impl Suite for Taproot {
    const SCHEME: Scheme = Scheme::Taproot;

    fn wrap_secret(package: KeyPackage<Self>) -> Secret {
        Secret::Taproot(Box::new(FrostShare::new(package)))
    }

    fn signature(bytes: [u8; 64]) -> Signature {
        Signature::Bip340(bytes)
    }

    /// BIP-341: the child is the internal key, and the output key signs.
    fn signing_public(child: PublicKeyPackage<Self>, derived: &DerivedKey) -> PublicKeyPackage<Self> {
        child.tweak(derived.merkle_root.map(|root| root.0))
    }
}

/// Converts a party index to the library's identifier, the x-coordinate of the share.
pub(crate) fn identifier<C: Ciphersuite>(party: PartyIndex) -> Result<Identifier<C>, Fault> {
    Identifier::try_from(u16::from(party.get())).map_err(|_| Fault::Bug { what: "party index zero" })
}

/// Returns this node's share of a Taproot output key, the `x_i` of section 9.3. Adding the tweak to every share adds it
/// to the shared secret.
///
/// The child may be chosen after the nonces are known, which would be unsafe for ECDSA presignatures. It is safe here
/// because FROST hashes the key into its binding factors, and EdDSA and BIP-340 hash it into the challenge.
pub(crate) fn signing_share(root: &KeyPackage<Taproot>, derived: &DerivedKey) -> Result<KeyPackage<Taproot>, Fault> {
    let merkle_root = derived.merkle_root.map(|root| root.0);
    if derived.is_root() {
        return Ok(root.clone().tweak(merkle_root));
    }

    let tweak = tweak_scalar::<Taproot>(derived)?;
    let offset = <Taproot as Ciphersuite>::Group::generator() * tweak;
    let child = KeyPackage::new(
        *root.identifier(),
        SigningShare::new(root.signing_share().to_scalar() + tweak),
        VerifyingShare::new(root.verifying_share().to_element() + offset),
        VerifyingKey::new(root.verifying_key().to_element() + offset),
        *root.min_signers(),
    );

    // The tweak of BIP-341 hashes the child key, so it comes after the path's tweak (section 7.2).
    Ok(child.tweak(merkle_root))
}

/// The public side of [`signing_share`], for all parties and for either suite.
pub(crate) fn signing_public<C: Suite>(
    root: PublicKeyPackage<C>,
    derived: &DerivedKey,
) -> Result<PublicKeyPackage<C>, Fault> {
    if derived.is_root() {
        return Ok(C::signing_public(root, derived));
    }

    let offset = C::Group::generator() * tweak_scalar::<C>(derived)?;
    let shares = root.verifying_shares().iter();
    let shares: BTreeMap<_, _> =
        shares.map(|(id, share)| (*id, VerifyingShare::new(share.to_element() + offset))).collect();
    let key = VerifyingKey::new(root.verifying_key().to_element() + offset);

    Ok(C::signing_public(PublicKeyPackage::new(shares, key, root.min_signers()), derived))
}

fn tweak_scalar<C: Ciphersuite>(derived: &DerivedKey) -> Result<Scalar<C>, Fault> {
    let bytes = derived.tweak.as_slice().try_into().map_err(|_| Fault::Bug { what: "length of a scalar" })?;
    <<C::Group as Group>::Field>::deserialize(&bytes).map_err(|_| Fault::Bug { what: "tweak not below the order" })
}

/// Converts the public key and public shares to the library's type.
pub(crate) fn public_keys<C: Suite>(key: &crate::share::KeyPublic) -> Result<PublicKeyPackage<C>, Fault> {
    let bad_public_key = |_| Fault::caller(Misuse::BadPublicKey);
    let mut shares = BTreeMap::new();
    for party in key.threshold.parties() {
        let bytes = key.public_share(party).ok_or(Fault::caller(Misuse::BadPublicKey))?;
        shares.insert(identifier(party)?, VerifyingShare::deserialize(bytes).map_err(bad_public_key)?);
    }

    let verifying_key = VerifyingKey::deserialize(&key.public_key).map_err(bad_public_key)?;
    Ok(PublicKeyPackage::new(shares, verifying_key, Some(u16::from(key.threshold.t()))))
}

/// Attributes an error to a party. Only checks that cannot fail by accident name a culprit.
pub(crate) fn classify_error<C: Ciphersuite>(error: &Error<C>, round: u8, fallback: Disagreement) -> Fault {
    let check = match error {
        Error::InvalidProofOfKnowledge { .. } => FailedCheck::Proof,
        Error::InvalidSecretShare { .. } => FailedCheck::SecretShare,
        Error::InvalidSignatureShare { .. } => FailedCheck::Partial,
        _ => return Fault::Mismatch { round, what: fallback },
    };

    let culprits = error.culprits();
    let is_culprit = |p: &PartyIndex| identifier(*p).is_ok_and(|id| culprits.contains(&id));
    let culprit = (1..=PartyIndex::MAX).filter_map(|i| PartyIndex::new(i).ok()).find(is_culprit);
    match culprit {
        Some(culprit) => Fault::Malicious { culprit, round, what: check },
        None => Fault::Mismatch { round, what: fallback },
    }
}

/// Adapts the caller's random generator to the older `rand_core` that the library uses.
pub(crate) struct RngCompat<'a, R: ?Sized>(pub(crate) &'a mut R);

impl<R: CryptoRng + ?Sized> rand_core_06::RngCore for RngCompat<'_, R> {
    fn next_u32(&mut self) -> u32 {
        self.0.next_u32()
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_core_06::Error> {
        self.0.fill_bytes(bytes);
        Ok(())
    }
}

impl<R: CryptoRng + ?Sized> rand_core_06::CryptoRng for RngCompat<'_, R> {}
