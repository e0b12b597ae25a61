//! Votes and quorum certificates. A certificate holds the votes of the whole signer set S and, if a limit applies, of a
//! quorum of all voters. A signer never votes twice in one attempt (invariant 7), and stores its vote before sending it
//! (invariant 5). Section 10 of the specification has the voting rules.
//!
//! This module verifies a finished certificate against the roster. It does not know the key, so the caller must check
//! that S consists of t of the key's holders, and that the body is for the expected request.

mod home;

pub use home::HomeTask;

use crate::base::digest::Digest;
use crate::base::ids::{Attempt, NodeName, RequestId, Tenant};
use crate::cluster::boot::{BadSignedMessage, BootCert, SignedMessage};
use crate::cluster::quorum::Quorum;
use crate::cluster::roster::Roster;
use crate::crypto::dsse::{Envelope, SigningKey};
use crate::limits::reservation::{Claimant, Reservations};
pub use crate::records::QuorumCertificate;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_formats::{AbandonBody, SigningVoteBody};

/// Deprecated name of [`QuorumCertificate`].
pub use self::QuorumCertificate as Certificate;

/// DSSE payload type of a vote.
pub const VOTE_TYPE: &str = "application/vnd.tally.vote.v1+protobuf";
/// DSSE payload type of a promise never to release a partial signature for an attempt.
pub const ABANDON_TYPE: &str = "application/vnd.tally.abandon.v1+protobuf";

/// The content of a vote. All votes in a quorum certificate must have byte-identical content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteBody {
    pub tenant: Tenant,
    pub request_id: RequestId,
    /// Digest of the client's intent.
    pub intent_digest: Digest,
    /// The attempt number. A node has one vote for each (tenant, request, attempt).
    pub attempt: Attempt,
    /// The signer set S: the nodes that sign in this attempt, ordered by party index.
    pub signers: Vec<NodeName>,
    /// The digest to be signed.
    pub digest: Digest,
    /// Identifies the session's one-time material: a hash of the signers' nonce commitments, with S and the session id
    /// (sections 8.4 and 9.3 of the specification). The legacy ECDSA engine hashes R instead of commitments. A vote
    /// binds it to `digest`, so a second use needs a second certificate (invariant 6).
    pub nonce_binding: Digest,
    /// Session id. It commits to everything else that the session is bound to (S-3.19).
    pub session: Digest,
    /// The policy bundle under which each member decided.
    pub bundle: Digest,
    /// The rule by which each member decided.
    pub rule: String,
    /// The budget ranges that the request reserves, if limits apply. Reservations need a quorum of all voters, not only
    /// S.
    pub reservations: Option<Reservations>,
    /// Digests of the approvals on which each member based its decision, ordered by approver.
    pub approvals: Vec<Digest>,
    /// Identifies an effect that can happen only once, whichever request causes it: see
    /// [`account_nonce`](crate::limits::reservation::account_nonce). Set only from edition 2 and only with
    /// reservations, because older nodes do not know the field.
    pub exclusion_key: Option<Digest>,
}

impl VoteBody {
    /// Canonical bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        SigningVoteBody {
            tenant: self.tenant.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            intent_digest: self.intent_digest.0.to_vec(),
            attempt: self.attempt.0,
            signers: self.signers.iter().map(|s| s.as_str().into()).collect(),
            digest: self.digest.0.to_vec(),
            nonce_binding: self.nonce_binding.0.to_vec(),
            session: self.session.0.to_vec(),
            bundle: self.bundle.0.to_vec(),
            rule: self.rule.clone(),
            reservations: self.reservations.as_ref().map(Reservations::to_bytes).unwrap_or_default(),
            approvals: self.approvals.iter().map(|d| d.0.to_vec()).collect(),
            exclusion_key: self.exclusion_key.map(|d| d.0.to_vec()).unwrap_or_default(),
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSignedMessage::Malformed`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSignedMessage> {
        let b: SigningVoteBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;

        let digest = |d: &[u8]| Digest::from_slice(d).ok_or(BadSignedMessage::Malformed);
        let exclusion_key = Some(b.exclusion_key.as_slice())
            .filter(|exclusion_key| !exclusion_key.is_empty())
            .map(digest)
            .transpose()?;
        let reservations = match b.reservations.as_slice() {
            [] => None,
            bytes => Some(Reservations::from_bytes(bytes).map_err(|_| BadSignedMessage::Malformed)?),
        };

        Ok(Self {
            tenant: Tenant::parse(&b.tenant).map_err(|_| BadSignedMessage::Malformed)?,
            request_id: RequestId::from_slice(&b.request_id).ok_or(BadSignedMessage::Malformed)?,
            intent_digest: digest(&b.intent_digest)?,
            attempt: Attempt(b.attempt),
            signers: b
                .signers
                .iter()
                .map(|s| NodeName::parse(s).map_err(|_| BadSignedMessage::Malformed))
                .collect::<Result<_, _>>()?,
            digest: digest(&b.digest)?,
            nonce_binding: digest(&b.nonce_binding)?,
            session: digest(&b.session)?,
            bundle: digest(&b.bundle)?,
            rule: b.rule,
            reservations,
            approvals: b.approvals.iter().map(|d| digest(d)).collect::<Result<_, _>>()?,
            exclusion_key,
        })
    }

    /// The holder of the vote's reservations.
    pub fn claimant(&self) -> Claimant {
        let request = Claimant::of_intent(&self.tenant, self.request_id, &self.intent_digest);
        Claimant { exclusion_key: self.exclusion_key.unwrap_or(request.exclusion_key), ..request }
    }

    /// Signs the vote with the node's boot key. The caller must store the vote before sending it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        SignedMessage::sign(VOTE_TYPE, self.to_bytes(), boot_key, boot_cert)
    }
}

/// Why a certificate is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadCertificate {
    /// A vote is not valid.
    #[error("a vote is not valid: {0}")]
    Vote(#[from] BadSignedMessage),
    /// Two votes have different bodies.
    #[error("the votes differ in content")]
    Differ,
    /// A member of S is missing, a node votes twice, or a node votes that may not.
    #[error("the voters do not match the signer set")]
    SignerSetMismatch,
    /// A limit applies, and too few voters confirm that it has enough budget.
    #[error("a velocity limit applies, and the votes do not reach its quorum")]
    TooFew,
    /// A certificate for a [`HomeTask`] where a session's is needed, or the other way round.
    #[error(
        "the votes are for the wrong kind of operation: a home node's task instead of a signing session, or the reverse"
    )]
    OtherKind,
}

impl QuorumCertificate {
    /// Verifies every vote and checks that all required nodes have voted. Returns the votes' body.
    ///
    /// # Errors
    /// [`BadCertificate`].
    pub fn open(&self, roster: &Roster) -> Result<VoteBody, BadCertificate> {
        self.open_with(roster, |vote| open_vote(vote, roster))
    }

    /// Like [`QuorumCertificate::open`], for a caller that remembers which votes it has verified. `open_vote` must
    /// verify a vote under `roster`, and return its voter and body.
    ///
    /// # Errors
    /// [`BadCertificate`].
    pub fn open_with(
        &self,
        roster: &Roster,
        open_vote: impl FnMut(&SignedMessage) -> Result<(NodeName, VoteBody), BadSignedMessage>,
    ) -> Result<VoteBody, BadCertificate> {
        let (body, voters) = self.verify_session_votes(open_vote)?;

        // Without a limit, the voters are exactly S (section 10.2 of the specification).
        if body.reservations.is_none() {
            return require_exact_signer_set(body, &voters);
        }

        // A quorum does not replace any member of S. Only a member's own vote binds its one-time material to this
        // digest (invariant 6).
        let signers: BTreeSet<_> = body.signers.iter().cloned().collect();
        if signers.len() != body.signers.len() || !signers.is_subset(&voters) {
            return Err(BadCertificate::SignerSetMismatch);
        }

        // Two signer sets may have only a malicious node in common. Two quorums also have an honest one that remembers
        // its votes, so no part of a budget is granted twice (invariant 19).
        if Quorum::for_roster(roster).is_reached_by(&voters) { Ok(body) } else { Err(BadCertificate::TooFew) }
    }

    /// Returns the voters whose boot certificates are valid. Does not verify the votes.
    pub fn voters(&self, roster: &Roster) -> BTreeSet<NodeName> {
        let certs = self.votes.iter().filter_map(|vote| vote.boot_cert.as_ref());
        certs.filter_map(|cert| BootCert::verify(cert, roster).ok()).map(|cert| cert.node).collect()
    }

    /// Like [`QuorumCertificate::open`], but for the certificate in a result, which holds exactly the votes of S even
    /// if limits apply. Other votes are omitted because each member may have seen different ones, and a result must be
    /// identical everywhere. The signature itself proves that its signers saw the whole certificate.
    ///
    /// # Errors
    /// [`BadCertificate`].
    pub fn open_signers(&self, roster: &Roster) -> Result<VoteBody, BadCertificate> {
        let (body, voters) = self.verify_session_votes(|vote| open_vote(vote, roster))?;
        require_exact_signer_set(body, &voters)
    }

    /// Keeps only the first `signers` votes, which are those that [`QuorumCertificate::open_signers`] expects.
    #[must_use]
    pub fn signers_part(mut self, signers: usize) -> Self {
        self.votes.truncate(signers);
        self
    }

    fn verify_session_votes(
        &self,
        open_vote: impl FnMut(&SignedMessage) -> Result<(NodeName, VoteBody), BadSignedMessage>,
    ) -> Result<(VoteBody, BTreeSet<NodeName>), BadCertificate> {
        let (body, voters) = self.verify_votes(open_vote)?;
        if body.home().is_some() { Err(BadCertificate::OtherKind) } else { Ok((body, voters)) }
    }

    /// Verifies every vote. Returns their common body and the voters.
    fn verify_votes(
        &self,
        mut open_vote: impl FnMut(&SignedMessage) -> Result<(NodeName, VoteBody), BadSignedMessage>,
    ) -> Result<(VoteBody, BTreeSet<NodeName>), BadCertificate> {
        let mut first: Option<VoteBody> = None;
        let mut voters = BTreeSet::new();
        for vote in &self.votes {
            let (voter, body) = open_vote(vote)?;

            // The voter is the node whose boot key has signed, so a node cannot count twice by restarting.
            if !voters.insert(voter) {
                return Err(BadCertificate::SignerSetMismatch);
            }

            match &first {
                None => first = Some(body),
                Some(f) if *f == body => {}
                Some(_) => return Err(BadCertificate::Differ),
            }
        }

        first.map(|body| (body, voters)).ok_or(BadCertificate::SignerSetMismatch)
    }
}

fn open_vote(vote: &SignedMessage, roster: &Roster) -> Result<(NodeName, VoteBody), BadSignedMessage> {
    let (cert, bytes) = vote.open(VOTE_TYPE, roster)?;
    Ok((cert.node, VoteBody::from_bytes(bytes)?))
}

fn require_exact_signer_set(body: VoteBody, voters: &BTreeSet<NodeName>) -> Result<VoteBody, BadCertificate> {
    let signers: BTreeSet<_> = body.signers.iter().cloned().collect();
    if signers.len() == body.signers.len() && signers == *voters {
        Ok(body)
    } else {
        Err(BadCertificate::SignerSetMismatch)
    }
}

/// A member's durable promise never to release a partial signature for an attempt. A signature needs the partial
/// signatures of all t members, so one promise ends the attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abandonment {
    pub tenant: Tenant,
    pub request_id: RequestId,
    /// The attempt that will never complete.
    pub attempt: Attempt,
}

impl Abandonment {
    /// Signs the promise. The caller must store it before sending it.
    pub fn sign(&self, boot_key: &SigningKey, boot_cert: &Envelope) -> SignedMessage {
        let body = AbandonBody {
            tenant: self.tenant.as_str().into(),
            request_id: self.request_id.0.to_vec(),
            attempt: self.attempt.0,
        };
        SignedMessage::sign(ABANDON_TYPE, body.encode_to_vec(), boot_key, boot_cert)
    }

    /// Verifies a promise, and returns it with the node that made it.
    ///
    /// # Errors
    /// [`BadSignedMessage`].
    pub fn verify(message: &SignedMessage, roster: &Roster) -> Result<(NodeName, Self), BadSignedMessage> {
        let (cert, bytes) = message.open(ABANDON_TYPE, roster)?;

        let b: AbandonBody = decode_canonical(bytes).map_err(|_| BadSignedMessage::Malformed)?;
        let abandonment = Self {
            tenant: Tenant::parse(&b.tenant).map_err(|_| BadSignedMessage::Malformed)?,
            request_id: RequestId::from_slice(&b.request_id).ok_or(BadSignedMessage::Malformed)?,
            attempt: Attempt(b.attempt),
        };
        Ok((cert.node, abandonment))
    }
}

#[cfg(test)]
mod tests;
