//! Evidence of equivocation: a pair of votes that no correct voter would cast. Anyone with the roster can verify it.
//! The voter is faulty or malicious, or was restored from an older copy that lacks the first vote.

use crate::boot::{BadStatement, Statement};
use crate::claim::{LineClaim, horizon_ms};
use crate::ids::{Attempt, NodeName, RequestId};
use crate::limit::LineId;
use crate::roster::Roster;
use crate::vote::{VOTE_TYPE, VoteBody};

/// How two votes contradict each other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contradiction {
    /// Two intents under one request id.
    Request {
        /// The request.
        request: RequestId,
    },
    /// Two votes for one attempt.
    Attempt {
        /// The request.
        request: RequestId,
        /// Number of the attempt.
        attempt: Attempt,
    },
    /// Two claimants reserved the same unit of a limit bucket within one window.
    Line {
        /// The limit bucket.
        line: LineId,
        /// The requests.
        requests: [RequestId; 2],
    },
}

/// Returns the contradiction between two votes, if any, in whichever order they were cast.
pub fn contradiction(voter: &NodeName, a: &VoteBody, b: &VoteBody) -> Option<Contradiction> {
    if a == b {
        return None;
    }
    if (&a.tenant, a.request_id) != (&b.tenant, b.request_id) {
        let line = shared_line(a, b)?;
        return Some(Contradiction::Line { line, requests: [a.request_id, b.request_id] });
    }
    // An attempt number is unique only among its signers. A voter outside the signer set may be asked to vote on two
    // attempts with one number.
    if a.attempt == b.attempt && a.signers.contains(voter) && b.signers.contains(voter) {
        return Some(Contradiction::Attempt { request: a.request_id, attempt: a.attempt });
    }
    (a.intent_digest != b.intent_digest).then_some(Contradiction::Request { request: a.request_id })
}

/// Finds a limit bucket in which two claimants reserved the same unit within a horizon of each other.
pub fn shared_line(a: &VoteBody, b: &VoteBody) -> Option<LineId> {
    if a.claimant().is_same(&b.claimant()) {
        return None;
    }
    let (a, b) = (a.claims.as_ref()?, b.claims.as_ref()?);
    let apart = a.issued_at().0.abs_diff(b.issued_at().0);
    let excluded = |x: &LineClaim, y: &LineClaim| {
        // The voter applied the window of whichever reservation it voted for last. The votes do not show their order,
        // so use the shorter window.
        let window = x.window_ms().min(y.window_ms());
        let overlap = || x.intervals().iter().any(|i| y.intervals().iter().any(|j| i.overlaps(*j)));
        x.line() == y.line() && apart < horizon_ms(window) && overlap()
    };
    a.lines().iter().find(|x| b.lines().iter().any(|y| excluded(x, y))).map(LineClaim::line)
}

/// Why two votes do not prove equivocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoProof {
    /// A vote is not valid.
    #[error("a vote is not valid: {0}")]
    Vote(#[from] BadStatement),
    /// The votes are of two nodes.
    #[error("the votes were signed by different nodes")]
    TwoVoters,
    /// A correct voter could have cast both votes.
    #[error("the votes do not contradict each other")]
    NoContradiction,
}

/// Verifies the evidence, and returns the voter and the contradiction.
///
/// # Errors
/// [`NoProof`].
pub fn prove(a: &Statement, b: &Statement, roster: &Roster) -> Result<(NodeName, Contradiction), NoProof> {
    let (voter, first) = a.open(VOTE_TYPE, roster)?;
    let (other, second) = b.open(VOTE_TYPE, roster)?;
    if voter.node != other.node {
        return Err(NoProof::TwoVoters);
    }
    let (first, second) = (VoteBody::from_bytes(first)?, VoteBody::from_bytes(second)?);
    let how = contradiction(&voter.node, &first, &second).ok_or(NoProof::NoContradiction)?;
    Ok((voter.node, how))
}
