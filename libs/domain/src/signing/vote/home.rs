//! Votes on a task that a home node performs alone: signing with an HSM key, or wrapping and unwrapping with a KEK.
//! Voters enforce the applicable limits and ensure that the request has only one intent. There is no session and no
//! one-time material.
//!
//! Three fields distinguish such a vote from a vote in a signing session. The signer set S contains only the home node,
//! which no threshold key allows. `nonce_binding` and `session` are hashes with tags that no session uses. A quorum
//! certificate of one kind is therefore never accepted as the other.
//!
//! "One-time material" means the presignature or FROST nonces that a threshold signature consumes.

use super::{BadCertificate, QuorumCertificate, VoteBody};
use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::{Attempt, NodeName, RequestId, Tenant};
use crate::cluster::quorum::Quorum;
use crate::cluster::roster::Roster;
use crate::limits::reservation::Reservations;

/// A task that one node does alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HomeTask {
    pub tenant: Tenant,
    pub request_id: RequestId,
    /// Digest of the client's intent.
    pub intent_digest: Digest,
    /// The node that does the task.
    pub home: NodeName,
    /// The digest to sign. For any other task the intent's digest, because the intent describes the task in full.
    pub digest: Digest,
    /// The policy bundle that decided.
    pub bundle: Digest,
    /// The rule that decided.
    pub rule: String,
    /// As in [`VoteBody::approvals`].
    pub approvals: Vec<Digest>,
    /// As in [`VoteBody::exclusion_key`].
    pub exclusion_key: Option<Digest>,
}

impl HomeTask {
    /// Builds the vote body for this task. The home node votes once per attempt, so it needs a new attempt to reserve
    /// different ranges or to reserve at a different time.
    pub fn body(&self, attempt: Attempt, reservations: Reservations) -> VoteBody {
        let body = VoteBody {
            tenant: self.tenant.clone(),
            request_id: self.request_id,
            intent_digest: self.intent_digest,
            attempt,
            signers: vec![self.home.clone()],
            digest: self.digest,
            nonce_binding: Digest([0; 32]),
            session: Digest([0; 32]),
            bundle: self.bundle,
            rule: self.rule.clone(),
            reservations: Some(reservations),
            approvals: self.approvals.clone(),
            exclusion_key: self.exclusion_key,
        };

        let [nonce_binding, session] = placeholder_bindings(&body, &self.home);
        VoteBody { nonce_binding, session, ..body }
    }
}

impl VoteBody {
    /// The node that does the task alone, if this is a vote on a [`HomeTask`].
    pub fn home(&self) -> Option<&NodeName> {
        let [home] = self.signers.as_slice() else { return None };
        (placeholder_bindings(self, home) == [self.nonce_binding, self.session]).then_some(home)
    }
}

/// Derives substitute values for `nonce_binding` and `session`, since there is no one-time material and no session.
/// Both differ between attempts, as one-time material does.
fn placeholder_bindings(body: &VoteBody, home: &NodeName) -> [Digest; 2] {
    ["tally/v1/home-task", "tally/v1/home-session"].map(|tag| {
        TaggedHash::new(tag)
            .field(home.as_str().as_bytes())
            .field(body.tenant.as_str().as_bytes())
            .field(&body.request_id.0)
            .field(&body.intent_digest.0)
            .number(body.attempt.0.into())
            .field(&body.digest.0)
            .finish()
    })
}

impl QuorumCertificate {
    /// Like [`QuorumCertificate::open`], but for a [`HomeTask`]. Returns the votes' body and the home node.
    ///
    /// # Errors
    /// [`BadCertificate`].
    pub fn open_home(&self, roster: &Roster) -> Result<(VoteBody, NodeName), BadCertificate> {
        let (body, voters) = self.verify_votes(|vote| super::open_vote(vote, roster))?;

        let home = body.home().cloned().ok_or(BadCertificate::OtherKind)?;
        if !voters.contains(&home) {
            return Err(BadCertificate::SignerSetMismatch);
        }

        // Other nodes vote on a task only where a limit applies.
        if body.reservations.is_none() || !Quorum::for_roster(roster).is_reached_by(&voters) {
            return Err(BadCertificate::TooFew);
        }

        Ok((body, home))
    }
}
