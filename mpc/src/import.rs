//! The import of an existing private key (section 6, and `docs/adr/0041-importing-keys.md`).
//!
//! An offline program splits the key with Shamir's scheme. The holders do not trust it: each checks the public shares
//! and its own share. All holders then deal their shares in a [`Reshare`], which is the only use of a [`DealtShare`].

use crate::bare::BareShare;
use crate::fault::{Fault, Misuse};
use crate::frost::{Ed25519, Suite, Taproot};
use crate::machine::Outgoing;
use crate::reshare::{Reshare, ResharePlan};
use crate::session::SessionId;
use crate::sharing::{Polynomial, lagrange, point_bytes, read_point, read_secret, times_generator};
use frost_core::{Element, Group as _};
use rand_core::CryptoRng;
use tally_domain::key::KeyRecord;
use tally_domain::key::import::{Dealt, ImportParams, ImportTarget};
use tally_domain::{Digest, Epoch, NodeName, PartyIndex, RequestId, Scheme, SecretBytes, Threshold};

/// Why a node refuses a dealt key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadDealing {
    /// A point is not canonical, is the identity, or is not of prime order.
    #[error("the public key or a public share is not a valid point of the key's scheme")]
    Point,
    /// Different sets of signers would sign with different keys.
    #[error("the public shares do not lie on one polynomial of degree t-1 through the public key")]
    Polynomial,
    /// The polynomial's degree is below t-1.
    #[error("fewer than t shares would give the key")]
    Degree,
    /// The node's share is not the one that its public share commits to.
    #[error("the share does not match its public share")]
    Share,
}

/// Splits a private key. `secret` is a canonical scalar: big-endian for secp256k1, little-endian for Ed25519. For
/// Taproot it is the internal key, which keeps its parity because BIP-32 derivation depends on it.
///
/// # Errors
/// [`Misuse::BadShare`] if the scalar is zero or not canonical.
pub fn deal<R: CryptoRng + ?Sized>(
    scheme: Scheme,
    threshold: Threshold,
    secret: &SecretBytes,
    rng: &mut R,
) -> Result<Dealt, Fault> {
    match scheme {
        Scheme::Ed25519 => deal_in::<Ed25519, R>(threshold, secret, rng),
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => deal_in::<Taproot, R>(threshold, secret, rng),
    }
}

fn deal_in<C: Suite, R: CryptoRng + ?Sized>(
    threshold: Threshold,
    secret: &SecretBytes,
    rng: &mut R,
) -> Result<Dealt, Fault> {
    let encode = |point| point_bytes::<C>(point).ok_or(Fault::caller(Misuse::BadShare));
    let key = read_secret::<C>(secret.expose())?;
    let public_key = encode(times_generator::<C>(&key))?;

    let polynomial = Polynomial::<C>::random(key, threshold.t(), rng);
    let mut dealt = Dealt { public_key, public_shares: Vec::new(), shares: Vec::new() };
    for party in threshold.parties() {
        let share = polynomial.evaluate_at(party)?;
        dealt.public_shares.push(encode(times_generator::<C>(&share))?);
        dealt.shares.push(SecretBytes::new(share.serialize()));
    }

    Ok(dealt)
}

/// Checks that the public shares lie on one polynomial of degree exactly t-1, whose value at zero is the public key.
///
/// # Errors
/// [`BadDealing`].
pub fn check_public_shares(params: &ImportParams) -> Result<(), BadDealing> {
    match params.target.spec.scheme {
        Scheme::Ed25519 => check_in::<Ed25519>(params),
        Scheme::EcdsaSecp256k1 | Scheme::Taproot => check_in::<Taproot>(params),
    }
}

/// The public key and the first t-1 shares fix the polynomial. Another share lies on it exactly if, together with those
/// shares, it interpolates to the public key. The degree is lower exactly if the t-1 shares do so alone.
fn check_in<C: Suite>(params: &ImportParams) -> Result<(), BadDealing> {
    let threshold = params.target.spec.threshold;
    let key = read_point::<C>(&params.public_key).ok_or(BadDealing::Point)?;
    let read = |(party, bytes): (PartyIndex, &Vec<u8>)| Some((party, read_point::<C>(bytes)?));
    let shares: Option<Vec<_>> = threshold.parties().zip(&params.public_shares).map(read).collect();
    let shares = shares.filter(|shares| shares.len() == usize::from(threshold.n())).ok_or(BadDealing::Point)?;

    let (first, others) = shares.split_at_checked(usize::from(threshold.t()) - 1).ok_or(BadDealing::Point)?;
    for other in others {
        if value_at_zero::<C>(&[first, &[*other]].concat())? != key {
            return Err(BadDealing::Polynomial);
        }
    }

    if value_at_zero::<C>(first)? == key { Err(BadDealing::Degree) } else { Ok(()) }
}

fn value_at_zero<C: Suite>(points: &[(PartyIndex, Element<C>)]) -> Result<Element<C>, BadDealing> {
    points.iter().try_fold(C::Group::identity(), |sum, (party, point)| {
        let weight = lagrange::<C>(points.iter().map(|(party, _)| *party), *party);
        Ok(sum + *point * weight.map_err(|_| BadDealing::Polynomial)?)
    })
}

/// A node's share from the offline program, after all checks. It can neither sign nor be stored.
pub struct DealtShare {
    /// The dealt shares as an epoch before the first, which no node signs or stores.
    from: Box<KeyRecord>,
    share: BareShare,
}

impl DealtShare {
    /// Checks the public shares, and that `scalar` is the share of `node`.
    ///
    /// # Errors
    /// [`BadDealing`].
    pub fn new(params: &ImportParams, node: &NodeName, scalar: &SecretBytes) -> Result<Self, BadDealing> {
        check_public_shares(params)?;

        let ImportTarget { cluster, tenant, name, spec, holders, .. } = params.target.clone();
        let from = Box::new(KeyRecord {
            cluster,
            name,
            tenant,
            request_id: RequestId([0; 16]),
            scheme: spec.scheme,
            purpose: spec.purpose,
            threshold: spec.threshold,
            epoch: Epoch(0),
            participants: holders,
            public_key: params.public_key.clone(),
            public_shares: params.public_shares.clone(),
            chain_code: params.chain_code,
            transcript: Digest([0; 32]),
            imported: true,
        });

        let party = from.party(node).ok_or(BadDealing::Share)?;
        let share = BareShare::new(&from, party, scalar).map_err(|_| BadDealing::Share)?;
        Ok(Self { from, share })
    }

    /// Starts the reshare that creates the key's first shares, and erases this one. Every holder deals, so the new
    /// shares are unknown to the offline program as long as one holder is honest.
    ///
    /// # Errors
    /// As [`Reshare::start`].
    pub fn reshare<R: CryptoRng + ?Sized>(
        self,
        session: SessionId,
        rng: &mut R,
    ) -> Result<(Reshare, Vec<Outgoing>), Fault> {
        let to = self.from.threshold;
        let plan = ResharePlan { from: *self.from, to, dealers: to.parties().map(|party| (party, party)).collect() };
        let (machine, messages) = Reshare::start(plan, self.share.party(), Some(&self.share), session, rng)?;
        Ok((machine.ok_or(Fault::Bug { what: "a holder without a reshare" })?, messages))
    }
}
