//! Round 1 of a reshare (section 6). Each dealer multiplies its old share by its Lagrange coefficient, and splits the
//! product among the new holders with Shamir's scheme. A new share is the sum of the values that its holder receives
//! from all dealers.

use super::ResharePlan;
use crate::bare::BareShare;
use crate::fault::{BadMessage, Disagreement, FailedCheck, Fault, Misuse};
use crate::frost::Suite;
use crate::keygen::echo;
use crate::machine::{PartyContext, RoundMessages};
use crate::share::KeyPublic;
use crate::sharing::{
    Polynomial, SecretScalar, evaluate_commitment, lagrange, point_bytes, read_point, read_secret, secret, sum,
    times_generator,
};
use frost_core::{Element, Group as _};
use rand_core::CryptoRng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tally_domain::{Digest, PartyIndex, SecretBytes};
use zeroize::ZeroizeOnDrop;

/// A dealer's message to one holder.
#[derive(Serialize, Deserialize, ZeroizeOnDrop)]
pub(super) struct Dealing {
    /// The commitment to the polynomial, identical for all holders.
    commitment: Vec<Vec<u8>>,
    /// The polynomial's value at the holder.
    term: Vec<u8>,
}

/// A holder's new share, and the public data of the new shares.
pub(super) struct NewShare {
    pub(super) share: SecretBytes,
    pub(super) public: KeyPublic,
    /// Hash over the commitments of all dealers.
    pub(super) commitments: Digest,
}

/// One dealing for each new holder.
pub(super) fn deal<C: Suite, R: CryptoRng + ?Sized>(
    plan: &ResharePlan,
    share: &BareShare,
    rng: &mut R,
) -> Result<BTreeMap<PartyIndex, Dealing>, Fault> {
    // a_0 = λ_o·share_o, so the constant terms of all dealers add up to the private key.
    let weight = lagrange::<C>(plan.dealers.values().copied(), share.party())?;
    let constant = secret::<C>(read_secret::<C>(share.scalar().expose())?.to_scalar() * weight);
    let polynomial = Polynomial::random(constant, plan.to.t(), rng);

    let commitment = polynomial.commitment()?;
    let dealing =
        |to| Ok((to, Dealing { commitment: commitment.clone(), term: polynomial.evaluate_at(to)?.serialize() }));
    plan.to.parties().map(dealing).collect()
}

/// Checks every dealing, and adds them up.
pub(super) fn receive<C: Suite>(
    plan: &ResharePlan,
    ctx: &PartyContext,
    own_dealing: Option<Dealing>,
    bodies: &RoundMessages,
) -> Result<NewShare, Fault> {
    // Every dealer must send a dealing, and no other holder may send one.
    let mut received = bodies.decode(|from, dealing: &Option<Dealing>| {
        if dealing.is_some() == plan.dealers.contains_key(&from) { Ok(()) } else { Err(BadMessage::Malformed) }
    })?;
    received.insert(ctx.me, own_dealing);

    // Each dealing is checked before it is added, because a wrong sum would name nobody.
    let mut joint_commitment = vec![C::Group::identity(); usize::from(plan.to.t())];
    let mut terms = Vec::with_capacity(plan.dealers.len());
    let mut broadcasts = Vec::new();
    for (dealer, old_index) in &plan.dealers {
        let dealing = received.remove(dealer).flatten().ok_or(Fault::Bug { what: "no dealing of a dealer" })?;
        let (commitment, term) = check::<C>(plan, &dealing, (*dealer, *old_index), ctx.me)?;
        joint_commitment.iter_mut().zip(commitment).for_each(|(sum, point)| *sum = *sum + point);
        terms.push(term);
        broadcasts.push((*dealer, dealing.commitment.concat()));
    }

    let mismatch = Fault::Mismatch { round: 1, what: Disagreement::PublicKey };
    // With a highest coefficient of zero, fewer than t shares would give the key.
    if joint_commitment.first().copied() != read_point::<C>(&plan.from.public_key)
        || joint_commitment.last() == Some(&C::Group::identity())
    {
        return Err(mismatch);
    }

    let public_share = |party| point_bytes::<C>(evaluate_commitment::<C>(&joint_commitment, party)?).ok_or(mismatch);
    let public_shares = plan.to.parties().map(public_share).collect::<Result<_, _>>()?;

    // `commitments` goes into the transcript. Holders that have received different ones never sign the same record
    // (D13 in section 13.1).
    Ok(NewShare {
        share: SecretBytes::new(sum(&terms).serialize()),
        public: KeyPublic { threshold: plan.to, public_shares, ..KeyPublic::from_record(&plan.from) },
        commitments: echo(ctx, 1, broadcasts.iter().map(|(dealer, bytes)| (*dealer, bytes.as_slice()))),
    })
}

/// Decodes and checks one dealing. Returns the dealer's points, and its value `f(j)` for this holder.
fn check<C: Suite>(
    plan: &ResharePlan,
    dealing: &Dealing,
    (dealer, old_index): (PartyIndex, PartyIndex),
    me: PartyIndex,
) -> Result<(Vec<Element<C>>, SecretScalar<C>), Fault> {
    let malformed = Fault::Violation { culprit: dealer, round: 1, what: BadMessage::Malformed };
    // A longer polynomial would raise the threshold of everyone's key (TOB-SILA-1).
    if dealing.commitment.len() != usize::from(plan.to.t()) {
        return Err(malformed);
    }
    let points = dealing.commitment.iter().map(|point| read_point::<C>(point));
    let commitment = points.collect::<Option<Vec<_>>>().ok_or(malformed)?;
    let term = read_secret::<C>(&dealing.term).map_err(|_| malformed)?;

    // The first point must be λ_o times the dealer's old public share. This shows that it deals its own share.
    let old_share = KeyPublic::from_record(&plan.from).public_share(old_index).and_then(read_point::<C>);
    let old_share = old_share.ok_or(Fault::caller(Misuse::BadPublicKey))?;
    let malicious_dealer = |what| Fault::Malicious { culprit: dealer, round: 1, what };
    if commitment.first() != Some(&(old_share * lagrange::<C>(plan.dealers.values().copied(), old_index)?)) {
        return Err(malicious_dealer(FailedCheck::ConstantTerm));
    }

    // f(j)·G must be the value of the committed polynomial at j.
    if times_generator(&term) != evaluate_commitment::<C>(&commitment, me)? {
        return Err(malicious_dealer(FailedCheck::SecretShare));
    }

    Ok((commitment, term))
}
