//! Velocity limits on work that a home node does alone. If a limit applies, the home node first needs the votes of a
//! quorum, including its own. The rules are those of a signing session, without a signer set.
//!
//! [`HomeWork`] is the decision with its charges, which the home node and every voter compute independently.
//! [`HomeClaim`] adds reservations for exactly these charges. [`Cleared`] is the permission to start.
//!
//! All work that a home node does for a client goes through [`decide_home`], and starts only with the resulting
//! [`Cleared`].

use crate::admit::{Opened, decided};
use crate::approval::{self, PermittedBy, Question};
use crate::boot::BootIdentity;
use crate::claims::ballot::{BadVote, Ballot, Unclosed, vote, write};
use crate::claims::voter::{NotAccepted, check};
use prost::Message as _;
use tally_audit::event::What;
use tally_domain::boot::Statement;
use tally_domain::claim::Claimant;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::{AttemptId, NamedLine, Step, Write};
use tally_domain::roster::Roster;
use tally_domain::vote::{Certificate, HomeTask, VoteBody};
use tally_domain::{Attempt, Charge, Claims, Digest, NodeName, Quorum, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, DecisionRequest, PolicyAction, charges, decide, lines};

/// Work that policy permits one node to do alone, with its charges on limits. Only [`decide_home`] mints it.
#[derive(Debug)]
#[must_use]
pub struct HomeWork {
    task: HomeTask,
    charges: Vec<Charge>,
    lines: Vec<NamedLine>,
    approvals: Vec<Envelope>,
}

/// Decides whether `home` may do this work alone, and computes its charges on limits. `digest` names the work: see
/// [`HomeTask::digest`].
///
/// # Errors
/// A [`Refusal`]; `VELOCITY_LIMIT` when a limit would never allow it.
pub fn decide_home(
    opened: &Opened,
    home: &NodeName,
    digest: Digest,
    action: PolicyAction<'_>,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    let intent = opened.intent();
    let request = DecisionRequest::of(intent, action);
    let rule = decided(decide(bundle, &request, now))?;
    charged(opened, home, digest, &request, PermittedBy { rule, approvals: Vec::new() }, bundle)
}

/// Like [`decide_home`], for work that may need approval.
///
/// # Errors
/// As [`decide_home`]; `APPROVALS_REQUIRED` with the missing approvals.
pub(crate) fn decide_home_with_approvals(
    question: &Question<'_>,
    home: &NodeName,
    digest: Digest,
    bundle: &Bundle,
    now: UnixMillis,
) -> Result<HomeWork, Refusal> {
    let permitted_by = question.decide(bundle, now)?;
    charged(question.opened(), home, digest, &question.request(), permitted_by, bundle)
}

fn charged(
    opened: &Opened,
    home: &NodeName,
    digest: Digest,
    request: &DecisionRequest<'_>,
    permitted_by: PermittedBy,
    bundle: &Bundle,
) -> Result<HomeWork, Refusal> {
    let intent = opened.intent();
    let charges = charges(bundle, request)
        .map_err(|over| Refusal::over_limit(over.limit().clone(), None).with("detail", over.to_string()))?;
    let task = HomeTask {
        tenant: intent.tenant.clone(),
        request_id: intent.request_id,
        intent_digest: opened.digest(),
        home: home.clone(),
        digest,
        bundle: bundle.digest(),
        rule: permitted_by.rule,
        approvals: approval::digests(&permitted_by.approvals),
        once: None,
    };
    let lines = if charges.is_empty() { Vec::new() } else { lines(bundle, request) };
    Ok(HomeWork { task, charges, lines, approvals: permitted_by.approvals })
}

impl HomeWork {
    /// The work itself.
    pub fn task(&self) -> &HomeTask {
        &self.task
    }

    /// The approvals that the rule required, sorted by approver. Empty if it requires none.
    pub fn approvals(&self) -> &[Envelope] {
        &self.approvals
    }

    /// Its charges on limits.
    pub fn charges(&self) -> &[Charge] {
        &self.charges
    }

    /// The names of the charged limit buckets.
    pub fn lines(&self) -> &[NamedLine] {
        &self.lines
    }

    /// Adds the id of the effect that this work can cause only once, whichever request asks for it. It matters only for
    /// charged work.
    pub(crate) fn with_effect_id(mut self, once: Option<Digest>) -> Self {
        self.task.once = once.filter(|_| !self.charges.is_empty());
        self
    }

    /// The owner of the limit reservations.
    pub fn claimant(&self) -> Claimant {
        let HomeTask { tenant, request_id, intent_digest, once, .. } = &self.task;
        let request = Claimant::of_intent(tenant, *request_id, intent_digest);
        Claimant { once: once.unwrap_or(request.once), ..request }
    }

    /// The permission to start, if no limit applies.
    pub fn uncharged(&self) -> Option<Cleared> {
        self.charges.is_empty().then(|| Cleared { task: self.task.clone() })
    }

    /// Drops the charges of work that was done and charged before: only its outcome is shown again.
    pub(crate) fn without_charges(self) -> Self {
        Self { charges: Vec::new(), ..self }
    }

    /// Adds reservations, which must match the charges exactly.
    ///
    /// # Errors
    /// [`NotAccepted`].
    pub fn claim(&self, attempt: Attempt, claims: Claims, now: UnixMillis) -> Result<HomeClaim, NotAccepted> {
        check(&self.charges, Some(&claims), now)?;
        Ok(HomeClaim { task: self.task.clone(), body: self.task.body(attempt, claims) })
    }

    /// Returns the reservation that this node votes for on a home node's request. The request must equal what this node
    /// itself admits and charges.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION` or `CLOCK_SKEW` if the sender asks for different content or another node's work, or if its
    /// clock disagrees.
    pub fn concur(&self, asked: &VoteBody, from: &NodeName, now: UnixMillis) -> Result<HomeClaim, Refusal> {
        let violation =
            |what: &str| Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", what);
        if self.task.home != *from {
            return Err(violation("only the key's home node may request votes for this operation"));
        }
        let claims = asked.claims.clone().ok_or_else(|| violation("the requested vote has no limit reservation"))?;
        let claim = self.claim(asked.attempt, claims, now)?;
        if claim.body == *asked {
            Ok(claim)
        } else {
            Err(violation("the requested vote does not match this node's own decision"))
        }
    }
}

/// Work with its limit reservations. Only [`HomeWork`] creates it.
#[derive(Debug)]
#[must_use]
pub struct HomeClaim {
    task: HomeTask,
    body: VoteBody,
}

impl HomeClaim {
    /// The content of the vote.
    pub fn body(&self) -> &VoteBody {
        &self.body
    }

    /// Returns this node's vote, and the write batch that must be durable before the vote is sent. The home node votes
    /// once per attempt. Any other voter returns the same vote if asked again.
    pub fn vote(&self, boot: &BootIdentity, now: UnixMillis) -> (Statement, Step) {
        if boot.node == self.task.home {
            return vote(&self.body, boot, now);
        }
        let statement = self.body.sign(boot.key(), boot.cert());
        let leaf = boot.leaf(now, What::Voted { vote: statement.clone() });
        (statement, Step { writes: write(&self.body).into_iter().collect(), leaves: vec![leaf] })
    }

    /// Opens a ballot with the home node's own vote, which is already durable.
    pub fn ballot(self, own: Statement, quorum: Quorum) -> HomeBallot {
        let Self { task, body } = self;
        HomeBallot { ballot: Ballot::open(body, task.home.clone(), own, quorum), task }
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
    pub fn add(&mut self, vote: Statement, roster: &Roster) -> Result<(), BadVote> {
        self.ballot.add_passed_on(vote, roster)
    }

    /// Records that a voter refuses. Returns whether a quorum is still possible.
    pub fn refuse(&mut self, voter: NodeName) -> bool {
        self.ballot.refuse(voter)
    }

    /// Whether a quorum has voted.
    pub fn is_complete(&self) -> bool {
        self.ballot.is_complete()
    }

    /// Returns the quorum certificate. Check [`HomeBallot::is_complete`] first, because this consumes the ballot even
    /// on failure.
    ///
    /// # Errors
    /// [`Unclosed`].
    pub fn close(self, now: UnixMillis) -> Result<HomeCertified, Unclosed> {
        let (body, certificate) = self.ballot.into_certificate(now)?;
        Ok(HomeCertified { task: self.task, body, certificate })
    }
}

/// The votes of a quorum. The work starts only after [`HomeCertified::step`] is durable.
#[derive(Debug)]
#[must_use]
pub struct HomeCertified {
    task: HomeTask,
    body: VoteBody,
    certificate: Certificate,
}

impl HomeCertified {
    /// The votes.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the write batch that records the quorum certificate and the work that is about to start.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let VoteBody { tenant, request_id, attempt, digest, .. } = &self.body;
        let attempt = AttemptId { tenant: tenant.clone(), request: *request_id, attempt: *attempt };
        let certificate = self.certificate.encode_to_vec();
        let write = Write::Release { attempt, partial: digest.0.to_vec(), certificate };
        let leaf = boot.leaf(now, What::Certified { certificate: self.certificate.clone() });
        Step { writes: vec![write], leaves: vec![leaf] }
    }

    /// Returns the permission to start. Call it only once the write batch is durable.
    pub fn cleared(self) -> Cleared {
        Cleared { task: self.task }
    }
}

/// The permission to do exactly this work. Either the work has no charges, or a quorum has certified their
/// reservations. Only [`HomeWork::uncharged`] and [`HomeCertified::cleared`] create it.
#[derive(Debug)]
#[must_use]
pub struct Cleared {
    task: HomeTask,
}

impl Cleared {
    /// Consumes the permission for this work.
    ///
    /// # Errors
    /// `INTERNAL` when it is for other work.
    pub fn spend(self, work: &HomeWork) -> Result<(), Refusal> {
        if self.task == work.task { Ok(()) } else { Err(Reason::Bug.into()) }
    }
}
