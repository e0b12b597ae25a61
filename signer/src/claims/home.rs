//! Limits on the work that one node, its *home*, does alone: where a limit applies, the home first needs the votes of a
//! quorum, its own among them. The rules are those of a signing session, without S. [`HomeWork`] is the decision with
//! its charges, which the home and every voter compute each for itself; [`HomeClaim`] adds claims for exactly these
//! charges; [`Cleared`] is the permission to start.
//!
//! All work that a home does for a client goes through [`decide_home`], and starts only with the [`Cleared`] that
//! follows.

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

/// As [`decide_home`], for work that persons may have to approve.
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

    /// The approvals that the rule asked for, in the order of their persons; empty if it asks for none.
    pub fn approvals(&self) -> &[Envelope] {
        &self.approvals
    }

    /// Its charges on limits.
    pub fn charges(&self) -> &[Charge] {
        &self.charges
    }

    /// The names of the charged lines.
    pub fn lines(&self) -> &[NamedLine] {
        &self.lines
    }

    /// Adds the id of the effect that this work can cause only once, whichever request asks for it. It matters only for
    /// charged work.
    pub(crate) fn with_effect_id(mut self, once: Option<Digest>) -> Self {
        self.task.once = once.filter(|_| !self.charges.is_empty());
        self
    }

    /// The owner of the claims on limits.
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

    /// Adds claims, which must be for exactly the charges.
    ///
    /// # Errors
    /// [`NotAccepted`].
    pub fn claim(&self, attempt: Attempt, claims: Claims, now: UnixMillis) -> Result<HomeClaim, NotAccepted> {
        check(&self.charges, Some(&claims), now)?;
        Ok(HomeClaim { task: self.task.clone(), body: self.task.body(attempt, claims) })
    }

    /// The claim that this node votes for as a voter: the one that the home asks for, if it equals what this node
    /// itself admits and charges.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION` or `CLOCK_SKEW`: the home asks for something else, for another node's work, or by another
    /// time.
    pub fn concur(&self, asked: &VoteBody, from: &NodeName, now: UnixMillis) -> Result<HomeClaim, Refusal> {
        let violation =
            |what: &str| Refusal::new(Reason::ProtocolViolation).with("round", "claims").with("detail", what);
        if self.task.home != *from {
            return Err(violation("only its home asks for votes on what it does alone"));
        }
        let claims = asked.claims.clone().ok_or_else(|| violation("no limit applies"))?;
        let claim = self.claim(asked.attempt, claims, now)?;
        if claim.body == *asked {
            Ok(claim)
        } else {
            Err(violation("the vote is for something else than this node admits"))
        }
    }
}

/// Work with its claims on limits. Only [`HomeWork`] makes it.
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

    /// This node's vote, and the step that must be durable before it leaves. The home votes once in an attempt; another
    /// voter, asked again, gives the same vote.
    pub fn vote(&self, boot: &BootIdentity, now: UnixMillis) -> (Statement, Step) {
        if boot.node == self.task.home {
            return vote(&self.body, boot, now);
        }
        let statement = self.body.sign(boot.key(), boot.cert());
        let leaf = boot.leaf(now, What::Voted { vote: statement.clone() });
        (statement, Step { writes: write(&self.body).into_iter().collect(), leaves: vec![leaf] })
    }

    /// Opens a ballot with the home's own vote, which is durable by now.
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
    /// Whom to ask: everyone else, while too few have voted.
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

    /// Notes that a voter refuses. Tells whether enough others are left.
    pub fn refuse(&mut self, voter: NodeName) -> bool {
        self.ballot.refuse(voter)
    }

    /// Whether a quorum has voted.
    pub fn is_complete(&self) -> bool {
        self.ballot.is_complete()
    }

    /// The certificate. Ask [`HomeBallot::is_complete`] first: a ballot that is closed too early is gone.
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

    /// The step that writes down the certificate and the work that is about to start.
    pub fn step(&self, boot: &BootIdentity, now: UnixMillis) -> Step {
        let VoteBody { tenant, request_id, attempt, digest, .. } = &self.body;
        let attempt = AttemptId { tenant: tenant.clone(), request: *request_id, attempt: *attempt };
        let certificate = self.certificate.encode_to_vec();
        let write = Write::Release { attempt, partial: digest.0.to_vec(), certificate };
        let leaf = boot.leaf(now, What::Certified { certificate: self.certificate.clone() });
        Step { writes: vec![write], leaves: vec![leaf] }
    }

    /// The permission to start. Take it only once the step is durable.
    pub fn cleared(self) -> Cleared {
        Cleared { task: self.task }
    }
}

/// The permission to do exactly this work: it has no charges, or a quorum has certified the claims for them. Only
/// [`HomeWork::uncharged`] and [`HomeCertified::cleared`] mint it.
#[derive(Debug)]
#[must_use]
pub struct Cleared {
    task: HomeTask,
}

impl Cleared {
    /// Uses the permission up for this work.
    ///
    /// # Errors
    /// `INTERNAL` when it is for other work.
    pub fn spend(self, work: &HomeWork) -> Result<(), Refusal> {
        if self.task == work.task { Ok(()) } else { Err(Reason::Bug.into()) }
    }
}
