//! Direct signing: two nodes sign without a session, using a stored presignature (`docs/adr/0023`). The votes, quorum
//! certificate and partial signatures are the same as in a session, but take fewer writes and messages.
//!
//! Without a velocity limit, they sign in one call:
//!
//! ```text
//! leader                                      member
//!   permit + vote, durable
//!   ------------ Offer: vote, seed ----------->  permit + vote + partial, durable
//!   <------- Reply: vote, seed, partial -------
//!   partial + result, durable
//!   ------------------ result ---------------->
//! ```
//!
//! Under a limit, they sign in two calls (`docs/adr/0045`). The other voters are asked during the first:
//!
//! ```text
//! other voters         leader                                      member
//!                        permit + vote, durable
//!   <-- vote request --  ------------ Offer: vote, seed ----------->  permit + vote, durable
//!   ------ votes ----->  <----------- Offer: vote, seed ------------
//!                        partial, durable
//!                        --- PartialExchange: votes, partial ------>  partial + result, durable
//!                        <---------------- partial -----------------
//!                        result, durable
//! ```
//!
//! Both forms count the votes in a [`Ballot`] and compute partials in [`release::compute`], as a session does. An
//! honest signer therefore contributes nothing without the other's vote, or without a quorum if a limit applies.

mod waiting;

pub(crate) use waiting::{WaitingAttempt, WaitingAttempts};

use crate::freeze::unless_frozen;
use crate::release::{self, UnreleasedPartial};
use crate::reservations::{BadVote, Ballot};
use crate::result::{self, SignResult};
use crate::session::{SessionError, concat_batches};
use crate::sign_permit::Permit;
use crate::sign_session::{OwnVote, SignInputs, ballot_error, context_digest};
use crate::size;
use std::collections::BTreeMap;
use tally_domain::boot::SignedMessage;
use tally_domain::{Digest, EditionRule, NodeName, PartyIndex, Quorum, UnixMillis};
use tally_mpc::{Opening, Presignatures, Presigned};
use tally_ports::store::WriteBatch;

/// The stage's name in errors and metrics.
pub const STAGE: &str = "direct";

/// A signer's vote, and what it now reveals of the presignature. The seeds must stay among the signers, so `Debug`
/// shows only the vote.
#[derive(Clone)]
pub struct Offer {
    /// The vote, which is on the sender's disk.
    pub vote: SignedMessage,
    /// The sender's seed of the presignature.
    pub opening: Opening,
    /// With the native ECDSA engine, the opening of the sender's nonce point. Empty otherwise.
    pub nonce_opening: Vec<u8>,
}

impl std::fmt::Debug for Offer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Offer").field("vote", &self.vote).finish_non_exhaustive()
    }
}

/// The member's answer, if no limit applies.
#[derive(Debug, Clone)]
pub struct Reply {
    /// Its vote and seed.
    pub offer: Offer,
    /// Its partial signature, which is on its disk.
    pub partial: Vec<u8>,
}

/// The leader's second call, if a limit applies. The member answers with its own partial signature.
#[derive(Debug, Clone)]
pub struct PartialExchange {
    /// The binding of the presignature, which identifies the attempt.
    pub presignature: Digest,
    /// The votes of the other voters that complete the quorum certificate.
    pub votes: Vec<SignedMessage>,
    /// The leader's partial signature, which is on its disk.
    pub partial: Vec<u8>,
}

/// Whether a request is eligible for direct signing. It must have no approvals, because those are written before a
/// vote. It must have two signers, because a third would need the second one's vote.
///
/// Under a velocity limit it also needs edition 3, because older nodes lack the second call. It must be small, also in
/// its number of limit buckets, because the member keeps it in memory between the calls.
pub(crate) fn is_eligible(permit: &Permit) -> bool {
    let sign_request = permit.subject();
    let is_small = || !size::is_large(sign_request.intent()) && !size::needs_large_messages(permit);
    let allows_two_calls = || sign_request.verified().edition().has(EditionRule::TwoCallSigning) && is_small();
    permit.approvals().is_empty()
        && sign_request.jobs().count() == 1
        && sign_request.record().threshold.t() == 2
        && (permit.charges().is_empty() || allows_two_calls())
}

/// Whether a request has neither limits nor approvals, in which case no witness knows of it.
pub(crate) fn concerns_only_signers(permit: &Permit) -> bool {
    permit.charges().is_empty() && permit.approvals().is_empty()
}

/// The other one of the two signers.
pub(crate) fn other_signer(inputs: &SignInputs) -> Result<(PartyIndex, &NodeName), SessionError> {
    inputs.members.others().next().ok_or(SessionError::Crashed { stage: STAGE })
}

/// This node's vote, with the presignature that it binds.
pub(crate) struct DirectVote {
    presigned: Presigned,
    vote: SignedMessage,
    pub(crate) ballot: Ballot,
}

impl DirectVote {
    /// Creates the vote. Also returns the write batch that must be durable before the [`DirectVote::offer`] is sent.
    pub(crate) fn new(inputs: &SignInputs, presigned: Presigned, now: UnixMillis) -> (Self, WriteBatch) {
        let binding = presigned.binding();
        let OwnVote { body, signed_vote: vote, batch } =
            OwnVote::new(inputs, binding, context_digest(inputs, Some(binding)), true, now);
        let quorum = Quorum::for_roster(inputs.bundle.roster());
        let ballot = Ballot::open(body, inputs.boot.node.clone(), vote.clone(), quorum);
        (Self { presigned, vote, ballot }, batch)
    }

    pub(crate) fn binding(&self) -> Digest {
        self.presigned.binding()
    }

    pub(crate) fn offer(&self, inputs: &SignInputs) -> Offer {
        let nonce_opening = inputs.members.others().flat_map(|(peer, _)| self.presigned.nonce_opening(peer)).collect();
        Offer { vote: self.vote.clone(), opening: self.presigned.opening(), nonce_opening }
    }

    /// Counts the other signer's vote, and opens the presignature with its seed.
    pub(crate) fn accept(self, inputs: &SignInputs, peer_offer: Offer) -> Result<SignersAgreed, SessionError> {
        let Self { presigned, mut ballot, .. } = self;
        let (party, peer) = other_signer(inputs)?;

        ballot.add(peer, peer_offer.vote, inputs.bundle.roster()).map_err(|bad| match bad {
            // The nodes have not compared decisions yet. Near a full hour, two honest clocks may select different
            // rules.
            BadVote::Differs { .. } => SessionError::Mismatch { stage: STAGE },
            bad => SessionError::Violation { from: peer.clone(), stage: STAGE, what: bad.to_string() },
        })?;

        // The presignature becomes usable only after both votes have bound it to the digest (invariant 6).
        let openings = BTreeMap::from([(inputs.members.me(), presigned.opening()), (party, peer_offer.opening)]);
        let nonce_openings = BTreeMap::from([(party, peer_offer.nonce_opening)]);
        let presignatures = presigned.open(&openings, &nonce_openings).map_err(SessionError::Fault)?;
        Ok(SignersAgreed { presignatures, ballot })
    }
}

/// The matching votes of both signers, with the opened presignature. A limit needs further votes.
pub(crate) struct SignersAgreed {
    presignatures: Presignatures,
    pub(crate) ballot: Ballot,
}

impl SignersAgreed {
    /// Forms the quorum certificate, and consumes the presignature to compute this node's partial signature.
    pub(crate) fn partial(self, inputs: &SignInputs, now: UnixMillis) -> Result<UnreleasedPartial, SessionError> {
        let certified = self.ballot.close(now).map_err(ballot_error)?;
        release::compute(certified, self.presignatures, &inputs.share, inputs.reserved.permit().subject())
            .map_err(SessionError::Fault)
    }
}

/// Completes the signature, for the signer that has both partials first. Returns the result, and the write batch that
/// releases this node's partial and records the result.
pub(crate) fn combine(
    inputs: &SignInputs,
    unreleased: &mut UnreleasedPartial,
    peer_partial: &[u8],
    now: UnixMillis,
) -> Result<(SignResult, WriteBatch), SessionError> {
    let permit = inputs.reserved.permit();
    let boot = &inputs.boot;
    let (party, _) = other_signer(inputs)?;

    let (signatures, certificate) = unreleased.combine(party, peer_partial).map_err(SessionError::Fault)?;
    let sign_request = permit.subject();
    let result =
        result::from_combined(sign_request, permit.rule(), &signatures, certificate).map_err(SessionError::Own)?;

    let batch = concat_batches(unreleased.batch(boot, now), result::complete_batch(sign_request, &result, boot, now));
    Ok((result, unless_frozen(batch, &sign_request.intent().key)))
}
