//! Shamir's sharing with Feldman's commitments, over the group of either FROST suite. ECDSA keys use the Taproot
//! suite's arithmetic: the curve and the encodings are the same.

use crate::fault::{Fault, Misuse};
use crate::frost::{RngCompat, Suite, identifier};
use frost_core::keys::{SigningShare, VerifyingShare};
use frost_core::{Ciphersuite, Element, Field as _, Group, Scalar};
use rand_core::CryptoRng;
use std::collections::BTreeSet;
use tally_domain::PartyIndex;
use zeroize::Zeroizing;

type Field<C> = <<C as Ciphersuite>::Group as Group>::Field;

/// A scalar that is wiped when dropped.
pub(crate) type SecretScalar<C> = Zeroizing<SigningShare<C>>;

pub(crate) fn secret<C: Suite>(scalar: Scalar<C>) -> SecretScalar<C> {
    Zeroizing::new(SigningShare::new(scalar))
}

/// Reads a canonical scalar.
pub(crate) fn read_secret<C: Suite>(bytes: &[u8]) -> Result<SecretScalar<C>, Fault> {
    SigningShare::deserialize(bytes).map(Zeroizing::new).map_err(|_| Fault::caller(Misuse::BadShare))
}

/// Reads a canonical point of prime order.
pub(crate) fn read_point<C: Suite>(bytes: &[u8]) -> Option<Element<C>> {
    VerifyingShare::<C>::deserialize(bytes).ok().map(|point| point.to_element())
}

/// Encodes a point. Returns `None` for the identity point, which the library refuses to serialise.
pub(crate) fn point_bytes<C: Suite>(point: Element<C>) -> Option<Vec<u8>> {
    VerifyingShare::<C>::new(point).serialize().ok()
}

/// The scalar times the generator.
pub(crate) fn times_generator<C: Suite>(scalar: &SigningShare<C>) -> Element<C> {
    C::Group::generator() * scalar.to_scalar()
}

pub(crate) fn sum<C: Suite>(terms: &[SecretScalar<C>]) -> SecretScalar<C> {
    secret(terms.iter().fold(Field::<C>::zero(), |sum, term| sum + term.to_scalar()))
}

/// The Lagrange coefficient of `party` among `parties`, for the value at zero.
pub(crate) fn lagrange<C: Suite>(
    parties: impl Iterator<Item = PartyIndex>,
    party: PartyIndex,
) -> Result<Scalar<C>, Fault> {
    let parties = parties.map(identifier::<C>).collect::<Result<BTreeSet<_>, _>>()?;
    frost_core::compute_lagrange_coefficient(&parties, None, identifier(party)?)
        .map_err(|_| Fault::caller(Misuse::NotASigner))
}

/// A secret polynomial, lowest coefficient first.
pub(crate) struct Polynomial<C: Suite>(Vec<SecretScalar<C>>);

impl<C: Suite> Polynomial<C> {
    /// Generates a random polynomial whose `constant` term can be recovered from `t` evaluations.
    pub(crate) fn random<R: CryptoRng + ?Sized>(constant: SecretScalar<C>, t: u8, rng: &mut R) -> Self {
        let rest = (1..t).map(|_| secret(Field::<C>::random(&mut RngCompat(&mut *rng))));
        Self(std::iter::once(constant).chain(rest).collect())
    }

    pub(crate) fn evaluate_at(&self, party: PartyIndex) -> Result<SecretScalar<C>, Fault> {
        let x = identifier::<C>(party)?.to_scalar();
        Ok(secret(self.0.iter().rev().fold(Field::<C>::zero(), |sum, term| sum * x + term.to_scalar())))
    }

    /// Each coefficient times the generator.
    pub(crate) fn commitment(&self) -> Result<Vec<Vec<u8>>, Fault> {
        let points = self.0.iter().map(|coefficient| point_bytes::<C>(times_generator(coefficient)));
        points.collect::<Option<_>>().ok_or(Fault::Bug { what: "a coefficient is zero" })
    }
}

/// The value of a committed polynomial at a party, times the generator.
pub(crate) fn evaluate_commitment<C: Suite>(commitment: &[Element<C>], party: PartyIndex) -> Result<Element<C>, Fault> {
    let x = identifier::<C>(party)?.to_scalar();
    Ok(commitment.iter().rev().fold(C::Group::identity(), |sum, term| sum * x + *term))
}
