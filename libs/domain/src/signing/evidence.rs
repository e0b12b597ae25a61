//! Evidence of equivocation: a pair of votes that no correct voter would cast. Anyone with the roster can verify it.
//! The voter is faulty or malicious, or was restored from an older copy that lacks the first vote.
//!
//! A reservation takes ranges of units out of a limit bucket's budget. It excludes other claimants from those units for
//! one "horizon": the limit's window plus a safety margin.

use crate::base::ids::{Attempt, NodeName, RequestId};
use crate::cluster::boot::{BadSignedMessage, SignedMessage};
use crate::cluster::roster::Roster;
use crate::limits::limit::BucketId;
use crate::limits::reservation::{BucketReservation, horizon_ms};
use crate::signing::vote::{VOTE_TYPE, VoteBody};

/// How two votes contradict each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contradiction {
    /// Two intents under one request id.
    Request { request: RequestId },
    /// Two votes for one attempt.
    Attempt { request: RequestId, attempt: Attempt },
    /// Two claimants reserved the same unit of a limit bucket within one horizon.
    Bucket { bucket: BucketId, requests: [RequestId; 2] },
}

/// Returns the contradiction between two votes, if any, in whichever order they were cast.
pub fn contradiction(voter: &NodeName, a: &VoteBody, b: &VoteBody) -> Option<Contradiction> {
    if a == b {
        return None;
    }
    if (&a.tenant, a.request_id) != (&b.tenant, b.request_id) {
        let bucket = overlapping_bucket(a, b)?;
        return Some(Contradiction::Bucket { bucket, requests: [a.request_id, b.request_id] });
    }
    // An attempt number is unique only among its signers. A voter outside the signer set may be asked to vote on two
    // attempts with one number.
    if a.attempt == b.attempt && a.signers.contains(voter) && b.signers.contains(voter) {
        return Some(Contradiction::Attempt { request: a.request_id, attempt: a.attempt });
    }
    (a.intent_digest != b.intent_digest).then_some(Contradiction::Request { request: a.request_id })
}

/// Finds a limit bucket in which two claimants reserved the same unit within a horizon of each other.
pub fn overlapping_bucket(a: &VoteBody, b: &VoteBody) -> Option<BucketId> {
    if a.claimant().is_same(&b.claimant()) {
        return None;
    }
    let a = a.reservations.as_ref()?;
    let b = b.reservations.as_ref()?;
    let gap_ms = a.issued_at().0.abs_diff(b.issued_at().0);
    let conflicts = |x: &BucketReservation, y: &BucketReservation| {
        // The voter applied the window of whichever reservation it voted for last. The votes do not show their order,
        // so use the shorter window.
        let window = x.window_ms().min(y.window_ms());
        let overlap = || x.intervals().iter().any(|i| y.intervals().iter().any(|j| i.overlaps(*j)));
        gap_ms < horizon_ms(window) && overlap()
    };
    a.buckets().iter().find(|x| b.in_bucket(x.bucket()).is_some_and(|y| conflicts(x, y))).map(BucketReservation::bucket)
}

/// Why two votes do not prove equivocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BadEvidence {
    #[error("a vote is not valid: {0}")]
    Vote(#[from] BadSignedMessage),
    #[error("the votes were signed by different nodes")]
    TwoVoters,
    /// A correct voter could have cast both votes.
    #[error("the votes do not contradict each other")]
    NoContradiction,
}

/// Verifies the evidence, and returns the voter and the contradiction.
///
/// # Errors
/// [`BadEvidence`].
pub fn prove_double_vote(
    a: &SignedMessage,
    b: &SignedMessage,
    roster: &Roster,
) -> Result<(NodeName, Contradiction), BadEvidence> {
    let (voter, first) = a.open(VOTE_TYPE, roster)?;
    let (other, second) = b.open(VOTE_TYPE, roster)?;
    if voter.node != other.node {
        return Err(BadEvidence::TwoVoters);
    }
    let first = VoteBody::from_bytes(first)?;
    let second = VoteBody::from_bytes(second)?;
    let kind = contradiction(&voter.node, &first, &second).ok_or(BadEvidence::NoContradiction)?;
    Ok((voter.node, kind))
}
