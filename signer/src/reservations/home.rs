//! Velocity limits on work that a home node does alone, such as signing with an HSM key, wrapping a key or revealing a
//! PAN. If a limit applies, the home node first needs the votes of a quorum, including its own. The rules are those of
//! a signing session, without a signer set.
//!
//! [`HomeWork`] is the decision with its charges, which the home node and every voter compute independently.
//! [`HomeReservation`] adds reservations for exactly these charges. [`Clearance`] is the permission to start.
//!
//! All work that a home node does for a client goes through [`decide_home`] or `decide_home_with_approvals`, and
//! starts only with the resulting [`Clearance`] (invariant 4). The [argument for limits](super) therefore holds for an
//! honest home node. The votes do not stop a home node's operator from using its HSM directly.

use crate::approval::{self, ApprovalQuery, PermittedBy};
use crate::boot::BootIdentity;
use crate::denial::permitting_rule;
use crate::intent::VerifiedIntent;
use crate::reservations::ballot::{BadVote, Ballot, BallotError, repeatable_vote, vote};
use crate::reservations::voter::{ReservationError, check};
use prost::Message as _;
use tally_audit::event::EventBody;
use tally_domain::boot::SignedMessage;
use tally_domain::dsse::Envelope;
use tally_domain::reservation::Claimant;
use tally_domain::roster::Roster;
use tally_domain::vote::{HomeTask, QuorumCertificate, VoteBody};
use tally_domain::{Attempt, Charge, Digest, NodeName, Quorum, Reason, Refusal, Reservations, UnixMillis};
use tally_policy::{Bundle, DecisionRequest, PolicyAction, buckets, charges, decide};
use tally_ports::store::{AttemptId, NamedBucket, Write, WriteBatch};

/// Work that policy permits one node to do alone, with its charges on limits. Only [`decide_home`] and
/// `decide_home_with_approvals` create it.
#[derive(Debug)]
#[must_use]
pub struct HomeWork {
    task: HomeTask,
    charges: Vec<Charge>,
    buckets: Vec<NamedBucket>,
    approvals: Vec<Envelope>,
}

/// Decides whether `home` may do this work alone, and computes its charges on limits. `digest` names the work: see
/// [`HomeTask::digest`].
///
/// # Errors
/// A [`Refusal`]; `VELOCITY_LIMIT` when a limit would never allow it.
pub fn decide_home(
    verified: &VerifiedIntent,
    home: &NodeName,
    digest: Digest,
    action: PolicyAction<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    let intent = verified.intent();
    let request = DecisionRequest::of(intent, action);
    let rule = permitting_rule(decide(bundle, &request, now))?;
    charged_work(verified, home, digest, &request, PermittedBy { rule, approvals: Vec::new() }, bundle)
}

/// Like [`decide_home`], for work that may need approval.
///
/// # Errors
/// As [`decide_home`]; `APPROVALS_REQUIRED` with the missing approvals.
pub(crate) fn decide_home_with_approvals(
    query: &ApprovalQuery<'_>,
    home: &NodeName,
    digest: Digest,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    let permitted_by = query.decide(bundle, now)?;
    charged_work(query.verified(), home, digest, &query.request(), permitted_by, bundle)
}

fn charged_work(
    verified: &VerifiedIntent,
    home: &NodeName,
    digest: Digest,
    request: &DecisionRequest<'_>,
    permitted_by: PermittedBy,
    bundle: &Bundle,
) -> Result<HomeWork, Refusal> {
    let intent = verified.intent();
    let charges = charges(bundle, request)
        .map_err(|over| Refusal::over_limit(over.limit().clone(), None).with("detail", over.to_string()))?;

    let task = HomeTask {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: verified.digest(),
        home: home.clone(),
        digest,
        bundle: bundle.digest(),
        rule: permitted_by.rule,
        approvals: approval::digests(&permitted_by.approvals),
        exclusion_key: None,
    };

    let buckets = if charges.is_empty() { Vec::new() } else { buckets(bundle, request) };
    Ok(HomeWork { task, charges, buckets, approvals: permitted_by.approvals })
}

impl HomeWork {
    pub fn task(&self) -> &HomeTask {
        &self.task
    }

    /// The approvals that the rule required, sorted by approver. Empty if it requires none.
    pub fn approvals(&self) -> &[Envelope] {
        &self.approvals
    }

    pub fn charges(&self) -> &[Charge] {
        &self.charges
    }

    /// The names of the charged limit buckets.
    pub fn buckets(&self) -> &[NamedBucket] {
        &self.buckets
    }

    /// Adds the id of the effect that this work can cause only once, whichever request asks for it. It matters only for
    /// charged work.
    pub(crate) fn with_exclusion_key(mut self, exclusion_key: Option<Digest>) -> Self {
        self.task.exclusion_key = exclusion_key.filter(|_| !self.charges.is_empty());
        self
    }

    /// The claimant under which the limit reservations are recorded.
    pub fn claimant(&self) -> Claimant {
        let HomeTask { tenant, request_id, intent_digest, exclusion_key, .. } = &self.task;
        let request = Claimant::of_intent(tenant, *request_id, intent_digest);
        Claimant { exclusion_key: exclusion_key.unwrap_or(request.exclusion_key), ..request }
    }

    /// The permission to start, if no limit applies.
    pub fn uncharged(&self) -> Option<Clearance> {
        self.charges.is_empty().then(|| Clearance { task: self.task.clone() })
    }

    /// Drops the charges of work that was done and charged before: only its outcome is shown again.
    pub(crate) fn without_charges(self) -> Self {
        Self { charges: Vec::new(), ..self }
    }

    /// Adds reservations, which must match the charges exactly.
    ///
    /// # Errors
    /// [`ReservationError`].
    pub fn reserve(
        &self,
        attempt: Attempt,
        reservations: Reservations,
        now: UnixMillis,
    ) -> Result<HomeReservation, ReservationError> {
        check(&self.charges, Some(&reservations), now)?;
        Ok(HomeReservation { task: self.task.clone(), body: self.task.body(attempt, reservations) })
    }

    /// Returns the reservation that this node votes for on a home node's request. The request must equal what this node
    /// itself admits and charges.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION` or `CLOCK_SKEW` if the sender asks for different content or another node's work, or if its
    /// clock disagrees.
    pub fn check_vote_request(
        &self,
        requested: &VoteBody,
        from: &NodeName,
        now: UnixMillis,
    ) -> Result<HomeReservation, Refusal> {
        let violation =
            |detail: &str| Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", detail);
        if self.task.home != *from {
            return Err(violation("only the key's home node may request votes for this operation"));
        }

        let reservations =
            requested.reservations.clone().ok_or_else(|| violation("the requested vote has no limit reservation"))?;
        let reservation = self.reserve(requested.attempt, reservations, now)?;

        // Only the attempt and the reservations come from the home node. This node computes the rest (invariant 1).
        if reservation.body == *requested {
            Ok(reservation)
        } else {
            Err(violation("the requested vote does not match this node's own decision"))
        }
    }
}

/// Work with its limit reservations. Only [`HomeWork`] creates it.
#[derive(Debug)]
#[must_use]
pub struct HomeReservation {
    task: HomeTask,
    body: VoteBody,
}

impl HomeReservation {
    /// The content of the vote.
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    /// Returns this node's vote, and the write batch that must be durable before the vote is sent. The home node votes
    /// once per attempt. Any other voter returns the same vote if asked again.
    pub fn vote(&self, boot: &BootIdentity, now: UnixMillis) -> (SignedMessage, WriteBatch) {
        if boot.node == self.task.home {
            return vote(&self.body, boot, now);
        }
        repeatable_vote(&self.body, boot, now)
    }

    /// Opens a ballot with the home node's own vote, which is already durable.
    pub fn ballot(self, own_vote: SignedMessage, quorum: Quorum) -> HomeBallot {
        let Self { task, body } = self;
        HomeBallot { ballot: Ballot::open(body, task.home.clone(), own_vote, quorum), task }
    }
}

/// Collects the votes of a quorum of all voters.
#[derive(Debug)]
pub struct HomeBallot {
    task: HomeTask,
    ballot: Ballot,
}

impl HomeBallot {
    /// The voters to ask: all who have not voted, until a quorum is reached.
    pub fn missing_voters(&self) -> Vec<NodeName> {
        self.ballot.missing_voters()
    }

    /// Counts a vote.
    ///
    /// # Errors
    /// [`BadVote`]; the ballot is unchanged.
    pub fn add(&mut self, vote: SignedMessage, roster: &Roster) -> Result<(), BadVote> {
        self.ballot.add_forwarded(vote, roster)
    }

    /// Records that a voter refuses. Returns whether a quorum is still possible.
    pub fn record_refusal(&mut self, voter: NodeName) -> bool {
        self.ballot.record_refusal(voter)
    }

    /// Whether a quorum has voted.
    pub fn is_complete(&self) -> bool {
        self.ballot.is_complete()
    }

    /// Returns the quorum certificate. Check [`HomeBallot::is_complete`] first, because this consumes the ballot even
    /// on failure.
    ///
    /// # Errors
    /// [`BallotError`].
    pub fn close(self, now: UnixMillis) -> Result<CertifiedHomeWork, BallotError> {
        let (body, certificate) = self.ballot.into_certificate(now)?;
        Ok(CertifiedHomeWork { task: self.task, body, certificate })
    }
}

/// The votes of a quorum. The work starts only after [`CertifiedHomeWork::batch`] is durable.
#[derive(Debug)]
#[must_use]
pub struct CertifiedHomeWork {
    task: HomeTask,
    body: VoteBody,
    certificate: QuorumCertificate,
}

impl CertifiedHomeWork {
    pub fn certificate(&self) -> &QuorumCertificate {
        &self.certificate
    }

    /// Returns the write batch that records the quorum certificate and the work that is about to start.
    pub fn batch(&self, boot: &BootIdentity, now: UnixMillis) -> WriteBatch {
        let VoteBody { tenant, request_id, attempt, digest, .. } = &self.body;
        let attempt = AttemptId { tenant: tenant.clone(), request: *request_id, attempt: *attempt };
        let certificate = self.certificate.encode_to_vec();
        let write = Write::Release { attempt, partial: digest.0.to_vec(), certificate };
        let entry = boot.log_entry(now, EventBody::Certified { certificate: self.certificate.clone() });
        WriteBatch { writes: vec![write], log_entries: vec![entry] }
    }

    /// Returns the permission to start. Call it only once the write batch is durable (invariant 5).
    pub fn into_clearance(self) -> Clearance {
        Clearance { task: self.task }
    }
}

/// The permission to do exactly this work. Either the work has no charges, or a quorum has certified their
/// reservations. Only [`HomeWork::uncharged`] and [`CertifiedHomeWork::into_clearance`] create it. Work that was
/// charged before, and only shows its outcome again, has no charges.
#[derive(Debug)]
#[must_use]
pub struct Clearance {
    task: HomeTask,
}

impl Clearance {
    /// Consumes the permission for this work.
    ///
    /// # Errors
    /// `INTERNAL` when it is for other work.
    pub fn consume(self, work: &HomeWork) -> Result<(), Refusal> {
        if self.task == work.task { Ok(()) } else { Err(Reason::Bug.into()) }
    }
}
