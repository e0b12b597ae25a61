//! Key generation (section 5), after Protocol 7.1 of DKLs23. Every party commits to its polynomial before it sees
//! another's, so the last party cannot choose the key. It can still abort if it dislikes the key (U7 in section 13.2).
//!
//! ```text
//! start -> AwaitingCommitments -> AwaitingOpenings -> NewKey
//! ```

use crate::check::{Abort, Check};
use crate::curve::{POINT_BYTES, encode_point, encode_scalar, random_bytes, random_scalar, times_generator};
use crate::secrets::{declassify, on_wiped_stack};
use crate::share::{Share, abscissa};
use crate::wire::{Reader, Received, Sent, body};
use k256::elliptic_curve::Group as _;
use k256::{ProjectivePoint, Scalar};
use rand_core::CryptoRng;
use std::collections::BTreeMap;
use subtle::ConstantTimeEq as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex, Threshold};
use zeroize::Zeroizing;

/// A party that has sent round 1.
pub struct AwaitingCommitments(pub(crate) Dealer);

/// A party that has sent round 2.
pub struct AwaitingOpenings {
    pub(crate) dealer: Dealer,
    /// Each peer's commitments to its polynomial, and to its share for this party.
    pub(crate) commitments: BTreeMap<PartyIndex, [Digest; 2]>,
    pub(crate) echo: Digest,
}

/// One party's result.
pub struct NewKey {
    pub share: Share,
    /// The public key, as a compressed point.
    pub public_key: [u8; POINT_BYTES],
    /// Each party's share times the generator, in the order of their indices.
    pub public_shares: Vec<[u8; POINT_BYTES]>,
    /// The BIP-32 chain code.
    pub chain_code: Digest,
    /// The hash of all parties' commitments.
    pub echo: Digest,
}

/// A party's contribution to the key.
pub(crate) struct Dealer {
    pub(crate) session: Digest,
    pub(crate) threshold: Threshold,
    pub(crate) me: PartyIndex,
    /// The polynomial, lowest coefficient first.
    pub(crate) coefficients: Zeroizing<Vec<Scalar>>,
    /// Each coefficient times the generator. These and the next two fields are public from round 2 on.
    pub(crate) points: Vec<ProjectivePoint>,
    pub(crate) chain_part: [u8; 32],
    pub(crate) salt: [u8; 32],
    /// The salt of the commitment to each peer's share.
    pub(crate) share_salts: BTreeMap<PartyIndex, Box<Zeroizing<[u8; 32]>>>,
}

/// A peer's message of round 2.
struct Dealing<'a> {
    echo: &'a [u8; 32],
    points: Vec<ProjectivePoint>,
    points_bytes: &'a [u8],
    chain_part: &'a [u8; 32],
    salt: &'a [u8; 32],
    share: Share,
    share_salt: &'a [u8; 32],
}

/// Draws the polynomial of party `me`, and returns the bodies of round 1.
pub fn start<R: CryptoRng + ?Sized>(
    session: Digest,
    threshold: Threshold,
    me: PartyIndex,
    rng: &mut R,
) -> (AwaitingCommitments, Sent) {
    on_wiped_stack(|| {
        // The polynomial f_i has t coefficients, and their points are the Feldman commitment A_i.
        let coefficients = Zeroizing::new(Vec::from_iter((0..threshold.t()).map(|_| random_scalar(rng))));
        let points = coefficients.iter().map(times_generator).collect();

        // The order of all draws is part of the specification (section 3).
        let chain_part = random_bytes(rng);
        let salt = random_bytes(rng);
        let peers = threshold.parties().filter(|party| *party != me);
        let share_salts = peers.map(|party| (party, Box::new(Zeroizing::new(random_bytes(rng))))).collect();

        let dealer = Dealer { session, threshold, me, coefficients, points, chain_part, salt, share_salts };
        let sent = dealer.round_1();
        (AwaitingCommitments(dealer), sent)
    })
}

impl AwaitingCommitments {
    /// Takes every peer's commitments, and returns the bodies of round 2.
    ///
    /// # Errors
    /// [`Check::Encoding`].
    pub fn open(self, received: &Received<'_>) -> Result<(AwaitingOpenings, Sent), Abort> {
        on_wiped_stack(|| {
            let Self(dealer) = self;

            // This party opens nothing until it has C_j and C_ji from every peer j.
            let read = |reader: &mut Reader<'_>| Ok([Digest(*reader.bytes()?), Digest(*reader.bytes()?)]);
            let commitments =
                dealer.share_salts.keys().map(|party| Ok((*party, Reader::sent_by(*party, received, read)?)));
            let commitments: BTreeMap<_, _> = commitments.collect::<Result<_, _>>()?;

            // There is no broadcast channel, so the parties compare a hash of C_1 to C_n (deviation D12).
            let polynomial = |party| commitments.get(&party).map_or_else(|| dealer.commitment(), |[first, _]| *first);
            let echo = TaggedHash::new("tally/v1/ecdsa/keygen/echo").field(&dealer.session.0);
            let echo = dealer.threshold.parties().fold(echo, |hash, party| hash.field(&polynomial(party).0)).finish();
            let echo = Digest(echo.0.map(declassify));

            // The body for j is: echo ‖ A_i ‖ chain_i ‖ salt_i ‖ f_i(j) ‖ salt_ij. Only j may see it.
            let points = dealer.points_bytes();
            let dealing = |(party, share_salt): (&PartyIndex, &[u8; 32])| {
                let share = encode_scalar(&dealer.share_for(*party));
                (*party, body(&[&echo.0, &points, &dealer.chain_part, &dealer.salt, &share, share_salt]))
            };
            let sent = dealer.share_salts().map(dealing).collect();

            Ok((AwaitingOpenings { dealer, commitments, echo }, sent))
        })
    }
}

impl AwaitingOpenings {
    /// Checks every peer's polynomial and share, and adds them up.
    ///
    /// # Errors
    /// [`Check::Encoding`], [`Check::Echo`], [`Check::PolynomialCommitment`], [`Check::ShareCommitment`],
    /// [`Check::ShareOnPolynomial`], [`Check::DegenerateKey`].
    pub fn finish(self, received: &Received<'_>) -> Result<NewKey, Abort> {
        on_wiped_stack(|| {
            let Dealer { session, threshold, me, .. } = self.dealer;
            let read = |party: &PartyIndex| Ok((*party, Dealing::read(*party, received, threshold)?));
            let dealings: BTreeMap<_, _> = self.commitments.keys().map(read).collect::<Result<_, _>>()?;

            // The echoes are compared before any commitment is checked. If they differ, some party has sent two
            // commitments, and it need not be the sender of the echo.
            dealings.values().try_for_each(|dealing| Check::Echo.require_public(None, *dealing.echo == self.echo.0))?;

            // The joint commitment is the sum of all A_j, and share_i is the sum of all f_j(i).
            let mut joint = self.dealer.points.clone();
            let mut share = self.dealer.share_for(me);
            for ((party, dealing), commitments) in dealings.iter().zip(self.commitments.values()) {
                dealing.check(&session, (*party, me), commitments)?;
                joint.iter_mut().zip(&dealing.points).for_each(|(sum, point)| *sum += point);
                share += **dealing.share.0;
            }

            // The first point is the public key. If the last one were the identity, fewer than t shares would determine
            // the key.
            let public_shares = Vec::from_iter(threshold.parties().map(|party| evaluate(&joint, party)));
            let (public_key, highest) = joint.first().zip(joint.last()).ok_or(Abort::Misuse)?;
            for point in [public_key, highest].into_iter().chain(&public_shares) {
                Check::DegenerateKey.require(None, !point.is_identity())?;
            }

            // C_j covers chain_j, so no party can choose the chain code either.
            let chain_part = |party| dealings.get(&party).map_or(&self.dealer.chain_part, |dealing| dealing.chain_part);
            let chain_code = TaggedHash::new("tally/v1/ecdsa/keygen/chain-code").field(&session.0);
            let chain_code = threshold.parties().fold(chain_code, |hash, party| hash.field(chain_part(party))).finish();

            let publish = |point: &ProjectivePoint| encode_point(point).map(declassify);
            Ok(NewKey {
                share: Share::new(share),
                public_key: publish(public_key),
                public_shares: public_shares.iter().map(publish).collect(),
                chain_code: Digest(chain_code.0.map(declassify)),
                echo: self.echo,
            })
        })
    }
}

impl Dealer {
    /// The body `C_i ‖ C_ij` for each peer j.
    pub(crate) fn round_1(&self) -> Sent {
        let polynomial = self.commitment();
        let commitments = |(party, salt): (&PartyIndex, &[u8; 32])| {
            let share = share_commitment(&self.session, (self.me, *party), &self.share_for(*party), salt);
            (*party, body(&[&polynomial.0, &share.0]))
        };
        self.share_salts().map(commitments).collect()
    }

    fn share_salts(&self) -> impl Iterator<Item = (&PartyIndex, &[u8; 32])> {
        self.share_salts.iter().map(|(party, salt)| (party, &***salt))
    }

    /// `f_i(party)`, by Horner's rule.
    fn share_for(&self, party: PartyIndex) -> Scalar {
        self.coefficients.iter().rev().fold(Scalar::ZERO, |sum, coefficient| sum * abscissa(party) + coefficient)
    }

    fn points_bytes(&self) -> Vec<u8> {
        self.points.iter().flat_map(encode_point).collect()
    }

    fn commitment(&self) -> Digest {
        polynomial_commitment(&self.session, self.me, &self.points_bytes(), &self.chain_part, &self.salt)
    }
}

impl<'a> Dealing<'a> {
    fn read(party: PartyIndex, received: &Received<'a>, threshold: Threshold) -> Result<Self, Abort> {
        Reader::sent_by(party, received, |reader| {
            let echo = reader.bytes()?;

            // Exactly t points: a longer polynomial would raise the threshold of everyone's key.
            let (points, points_bytes) =
                reader.with_bytes(|reader| (0..threshold.t()).map(|_| reader.point()).collect())?;

            let chain_part = reader.bytes()?;
            let salt = reader.bytes()?;
            let share = Share::new(reader.scalar()?);

            Ok(Self { echo, points, points_bytes, chain_part, salt, share, share_salt: reader.bytes()? })
        })
    }

    /// Checks the dealing of peer j against its two commitments of round 1.
    fn check(
        &self,
        session: &Digest,
        (from, me): (PartyIndex, PartyIndex),
        commitments: &[Digest; 2],
    ) -> Result<(), Abort> {
        let [to_polynomial, to_share] = commitments;

        // C_j must open to A_j and chain_j.
        let polynomial = polynomial_commitment(session, from, self.points_bytes, self.chain_part, self.salt);
        Check::PolynomialCommitment.require_public(from, polynomial == *to_polynomial)?;

        // C_ji must open to f_j(i). The share is secret, so this comparison and the next take constant time.
        let share = share_commitment(session, (from, me), &self.share.0, self.share_salt);
        Check::ShareCommitment.require(from, share.0.ct_eq(&to_share.0))?;

        // f_j(i)·G must be the value of A_j at i.
        Check::ShareOnPolynomial.require(from, times_generator(&self.share.0).ct_eq(&evaluate(&self.points, me)))
    }
}

/// The value of a committed polynomial at a party, times the generator.
fn evaluate(points: &[ProjectivePoint], party: PartyIndex) -> ProjectivePoint {
    points.iter().rev().fold(ProjectivePoint::IDENTITY, |sum, point| sum * abscissa(party) + point)
}

/// C_i of section 5. It covers the session and the party, so a copy of another party's commitment does not open.
pub(crate) fn polynomial_commitment(
    session: &Digest,
    party: PartyIndex,
    points: &[u8],
    chain_part: &[u8; 32],
    salt: &[u8; 32],
) -> Digest {
    let hash = TaggedHash::new("tally/v1/ecdsa/keygen/polynomial").field(&session.0).field(&[party.get()]);
    hash.field(points).field(chain_part).field(salt).finish()
}

/// C_ij of section 5.
pub(crate) fn share_commitment(
    session: &Digest,
    (from, to): (PartyIndex, PartyIndex),
    share: &Scalar,
    salt: &[u8; 32],
) -> Digest {
    let hash = TaggedHash::new("tally/v1/ecdsa/keygen/share").field(&session.0).field(&[from.get(), to.get()]);
    hash.field(&encode_scalar(share)).field(salt).finish()
}
