//! This node's single vote for a signing attempt, including its limit reservations, and the quorum certificate that
//! such votes form. S is the attempt's set of t signers, which are its *members*.
//!
//! # Why a signature needs every member's vote
//!
//! A signature combines the partial signatures of all members. Fewer than t holders of a key are assumed to be
//! malicious, so at least one member is honest. That member computes its partial signature only from a
//! [`CertifiedVote`] ([`release::compute`](crate::release::compute)). Only [`Ballot::close`] creates one, and only if
//! every member has signed exactly the same [`VoteBody`] as this node.
//!
//! The rule has three purposes (sections 10.1 to 10.3 of the specification):
//!
//! - A node builds its vote from its own permit ([`vote_body`]). Every honest member has therefore decoded the request
//!   and evaluated the policy itself, and the leader cannot decide for it (invariant 1).
//! - The vote names the digest, S and the one-time material. All honest members therefore use that material for the
//!   same digest, and for no other (invariant 6).
//! - A node votes once in an attempt, and its vote is on disk before it is sent ([`vote`]). Any two signer sets share a
//!   node, because 2t > n. If that node is honest and has not lost its votes, two sets cannot both certify one attempt
//!   (invariant 7). It joins a later attempt only if a member of the earlier one has promised never to release
//!   ([`check_attempt`](crate::recovery::check_attempt)). Among honest nodes, a request therefore has at most one
//!   signature (invariant 8).
//!
//! A malicious node can vote in two signer sets, or break its promise. One request ID can then get two signatures, but
//! an honest member has permitted each of them.
//!
//! If a velocity limit applies, a quorum of all nodes must vote as well. [`reservations`](super) says why.

use crate::approval;
use crate::boot::BootIdentity;
use crate::reservations::voter::ReservedPermit;
use std::collections::{BTreeMap, BTreeSet};
use tally_audit::event::EventBody;
use tally_domain::boot::{BadSignedMessage, BootCert, SignedMessage};
use tally_domain::dsse::{Envelope, VerifyingKey};
use tally_domain::roster::Roster;
use tally_domain::vote::{QuorumCertificate, VOTE_TYPE, VoteBody};
use tally_domain::{Attempt, Digest, NodeName, Quorum, UnixMillis};
use tally_ports::store::{AttemptId, Write, WriteBatch};

/// The data that a session adds to a permit, so that it can be voted for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionBinding {
    pub attempt: Attempt,
    /// Nodes of S, in the order of their party index.
    pub signers: Vec<NodeName>,
    /// The hash that identifies the session's presignatures (its one-time material).
    pub nonce_binding: Digest,
    pub session: Digest,
}

/// Builds the content of this node's vote. It requires a permit and reservations for the charges, so a node can neither
/// vote for a request that it did not admit nor omit the reservations.
pub fn vote_body(reserved: &ReservedPermit, binding: &SessionBinding) -> VoteBody {
    let permit = reserved.permit();
    let sign_request = permit.subject();
    let intent = sign_request.intent();
    VoteBody {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: sign_request.verified().digest(),
        attempt: binding.attempt,
        signers: binding.signers.clone(),
        digest: sign_request.digest_to_sign(),
        nonce_binding: binding.nonce_binding,
        session: binding.session,
        bundle: permit.bundle(),
        rule: permit.rule().into(),
        reservations: reserved.reservations().cloned(),
        approvals: approval::digests(permit.approvals()),
        exclusion_key: permit.exclusion_key(),
    }
}

/// Signs the vote, and returns the write batch that must be durable before the vote is sent (invariant 5). The store
/// refuses the whole batch if this node has cast another vote in the attempt (invariant 7), or has granted any of the
/// reserved ranges to another claimant within the horizon (invariant 19).
pub fn vote(body: &VoteBody, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
    use prost::Message as _;
    let (message, mut batch) = repeatable_vote(body, boot, now);
    let attempt = AttemptId { tenant: body.tenant.clone(), request: body.request_id, attempt: body.attempt };
    batch.writes.push(Write::Vote { attempt, message: message.encode_to_vec(), body: body.to_bytes() });
    (message, batch)
}

/// Like [`vote`], for a voter that stores only the reservations, and not the attempt.
pub(super) fn repeatable_vote(body: &VoteBody, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
    let message = boot.sign(VOTE_TYPE, body.to_bytes());
    let entry = boot.log_entry(now, EventBody::Voted { vote: message.clone() });
    let reserve =
        |reservations| Write::ReserveBudget { tenant: body.tenant.clone(), claimant: body.claimant(), reservations };
    let writes = Vec::from_iter(body.reservations.clone().map(reserve));
    (message, WriteBatch { writes, log_entries: vec![entry] })
}

/// Collects votes: those of S, and where a limit applies those of a quorum of all voters.
#[derive(Debug)]
pub struct Ballot {
    body: VoteBody,
    quorum: Quorum,
    votes: BTreeMap<NodeName, SignedMessage>,
    refusing_voters: BTreeSet<NodeName>,
}

/// Why a vote does not count.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadVote {
    /// The signature, boot certificate or format is invalid.
    #[error(transparent)]
    Statement(#[from] BadSignedMessage),
    /// The key ID does not match the key that signed the vote.
    #[error("the vote's key ID does not match the key that signed it")]
    KeyIdMismatch,
    /// The vote was not signed by the node that sent it.
    #[error("the vote was not signed by its sender")]
    WrongSigner,
    /// The content differs from this node's own vote.
    #[error("the vote differs from this node's vote")]
    Differs {
        /// Whether the vote contradicts the sender's own earlier messages. Every member of the session has shown, in
        /// its handshake and its echo, that it computes the same session ID. That ID does not cover the intent's
        /// envelope and the one-time material, so a difference in those may have been caused by a third member. Nor
        /// does it cover the approvals, which the leader supplies. A leader that supplies two sets can make honest
        /// members name each other, which ends the attempt but bans nobody.
        self_contradictory: bool,
    },
}

/// The votes of all of S for exactly the content of this node's vote, and those of a quorum if a limit applies. Only
/// [`Ballot::close`] creates it; a partial signature cannot be computed without it.
#[derive(Debug)]
#[must_use]
pub struct CertifiedVote {
    body: VoteBody,
    certificate: QuorumCertificate,
}

impl CertifiedVote {
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    pub fn certificate(&self) -> &QuorumCertificate {
        &self.certificate
    }

    pub(crate) fn into_certificate(self) -> QuorumCertificate {
        self.certificate
    }
}

/// Why a ballot yields no quorum certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BallotError {
    /// Votes are missing.
    #[error("votes are missing, so no quorum certificate can be formed")]
    Missing,
    /// The reservations were issued too long ago. A signature now could fall in the same window as another request that
    /// has since reserved the same range, which could exceed the limit.
    #[error("the limit reservations have expired while votes were being collected; retry the request")]
    Expired,
    /// The votes are for work that one node does alone, which releases no partial signature.
    #[error("the votes are for a home node's operation, not for a signing session")]
    NoSession,
}

impl Ballot {
    /// Opens a ballot with this node's own vote. The vote is either already durable or in the same write batch as its
    /// partial signature.
    pub fn open(body: VoteBody, me: NodeName, own_vote: SignedMessage, quorum: Quorum) -> Self {
        Self { body, quorum, votes: BTreeMap::from([(me, own_vote)]), refusing_voters: BTreeSet::new() }
    }

    /// Counts a vote that `from` sent.
    ///
    /// # Errors
    /// [`BadVote`]; the ballot is unchanged.
    pub fn add(&mut self, from: &NodeName, vote: SignedMessage, roster: &Roster) -> Result<(), BadVote> {
        let (voter, peer_body) = verify_vote(&vote, roster)?;
        if voter != *from {
            return Err(BadVote::WrongSigner);
        }

        self.count(voter, &peer_body, vote)
    }

    /// Counts a vote that another node has forwarded.
    ///
    /// # Errors
    /// [`BadVote`]; the ballot is unchanged.
    pub fn add_forwarded(&mut self, vote: SignedMessage, roster: &Roster) -> Result<(), BadVote> {
        let (voter, peer_body) = verify_vote(&vote, roster)?;
        self.count(voter, &peer_body, vote)
    }

    fn count(&mut self, voter: NodeName, peer_body: &VoteBody, vote: SignedMessage) -> Result<(), BadVote> {
        // Only identical votes count, so a certificate shows that its voters agree on every field.
        if *peer_body != self.body {
            let VoteBody { intent_digest, nonce_binding, .. } = peer_body.clone();
            let with_excusable_differences = VoteBody { intent_digest, nonce_binding, ..self.body.clone() };
            return Err(BadVote::Differs { self_contradictory: *peer_body != with_excusable_differences });
        }

        // The votes are keyed by voter, so no voter counts twice. Its later vote replaces its earlier one.
        self.votes.insert(voter, vote);
        Ok(())
    }

    /// The content of the votes.
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    /// The members of S that have not voted.
    pub fn missing_signers(&self) -> Vec<NodeName> {
        self.body.signers.iter().filter(|s| !self.votes.contains_key(*s)).cloned().collect()
    }

    /// The voters outside S that have not voted. Empty if no limit applies, or if their votes are no longer needed.
    pub fn missing_voters(&self) -> Vec<NodeName> {
        missing_voters(&self.body, &self.quorum, &self.votes.keys().cloned().collect())
    }

    /// Records that a voter outside S refuses. Returns whether a quorum is still possible.
    pub fn record_refusal(&mut self, voter: NodeName) -> bool {
        self.refusing_voters.insert(voter);
        let mut possible_voters = self.quorum.voters().clone();
        possible_voters.retain(|v| !self.refusing_voters.contains(v) || self.votes.contains_key(v));
        self.quorum.is_reached_by(&possible_voters)
    }

    /// Voters outside S that will not vote.
    pub fn refusing_voters(&self) -> impl Iterator<Item = &NodeName> {
        self.refusing_voters.iter()
    }

    /// The votes of S, ordered by party so that every member encodes them identically.
    pub(crate) fn signer_votes(&self) -> Vec<SignedMessage> {
        self.body.signers.iter().filter_map(|signer| self.votes.get(signer).cloned()).collect()
    }

    /// The votes of voters outside S, for forwarding.
    pub fn non_signer_votes(&self) -> Vec<SignedMessage> {
        let others = self.votes.iter().filter(|(voter, _)| !self.body.signers.contains(voter));
        others.map(|(_, vote)| vote.clone()).collect()
    }

    /// Returns the quorum certificate, once all required votes are in. Check [`Ballot::is_complete`] first, because
    /// this consumes the ballot even on failure.
    ///
    /// # Errors
    /// [`BallotError`].
    pub fn close(self, now: UnixMillis) -> Result<CertifiedVote, BallotError> {
        if self.body.home().is_some() {
            return Err(BallotError::NoSession);
        }
        let (body, certificate) = self.into_certificate(now)?;
        Ok(CertifiedVote { body, certificate })
    }

    /// Returns the certified content and the votes, for a session or for a home node's work.
    pub(super) fn into_certificate(mut self, now: UnixMillis) -> Result<(VoteBody, QuorumCertificate), BallotError> {
        if !self.is_complete() {
            return Err(BallotError::Missing);
        }

        // The horizon allows for the certificate's lifetime and no more. A later signature could share a window with
        // the next request that reserves the same ranges (invariant 19).
        if !self.body.reservations.as_ref().is_none_or(|reservations| reservations.is_valid_at(now)) {
            return Err(BallotError::Expired);
        }

        // The votes of S come first and in a fixed order, because they become part of the result (invariant 8).
        let mut votes: Vec<_> = self.body.signers.iter().filter_map(|signer| self.votes.remove(signer)).collect();
        votes.extend(self.votes.into_values());
        Ok((self.body, QuorumCertificate { votes }))
    }

    /// Whether every member of S has voted, and also a quorum of all nodes if the vote reserves budget. Neither
    /// condition replaces the other: S may be smaller than a quorum, and a quorum may lack a member of S.
    pub fn is_complete(&self) -> bool {
        let voted = self.votes.keys().cloned().collect();
        self.missing_signers().is_empty() && (self.body.reservations.is_none() || self.quorum.is_reached_by(&voted))
    }
}

/// Returns the voters outside S who may still vote, if a limit applies and the quorum is not reached. The votes of S
/// arrive without being requested, so they count as present.
pub(crate) fn missing_voters(body: &VoteBody, quorum: &Quorum, voted: &BTreeSet<NodeName>) -> Vec<NodeName> {
    let with_signers = voted.iter().chain(&body.signers).cloned().collect();
    if body.reservations.is_none() || quorum.is_reached_by(&with_signers) {
        return Vec::new();
    }
    quorum.voters().difference(&with_signers).cloned().collect()
}

/// Checks a vote; returns its voter and its content.
fn verify_vote(vote: &SignedMessage, roster: &Roster) -> Result<(NodeName, VoteBody), BadVote> {
    let (cert, bytes) = vote.open(VOTE_TYPE, roster)?;
    if !key_ids_match(vote, roster) {
        return Err(BadVote::KeyIdMismatch);
    }
    Ok((cert.node, VoteBody::from_bytes(bytes)?))
}

/// Whether the key IDs in a signed message's envelopes name the keys that signed. No signature covers these IDs, but a
/// result contains votes and is compared byte for byte. With a wrong ID, members would store different results for one
/// request.
pub(crate) fn key_ids_match(message: &SignedMessage, roster: &Roster) -> bool {
    let signed_by =
        |envelope: &Envelope, key: &VerifyingKey| envelope.signatures.iter().all(|s| key.has_key_id(&s.key_id));
    let (Some(signed), Some(cert)) = (&message.signed, &message.boot_cert) else { return false };
    BootCert::verify(cert, roster).is_ok_and(|boot| {
        signed_by(signed, &boot.boot_key) && roster.node(&boot.node).is_some_and(|node| signed_by(cert, &node.identity))
    })
}
