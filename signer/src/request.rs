//! The request pipeline, in types: [`VerifiedIntent`] -> [`Permit`] -> [`ClearedPermit`] -> the write batch that
//! records the outcome.
//!
//! Each action defines a type that implements [`Operation`], and an `admit_*` function that checks the intent and
//! evaluates the policy. Its write batches are built by methods of `ClearedPermit<A>`. No batch can therefore exist
//! without the policy's permission and the clearance of every limit. Only threshold signing takes a different path
//! after the decision: see [`crate::admit::Permit`].

pub use crate::operation::Operation;

use crate::approval::ApprovalQuery;
use crate::intent::VerifiedIntent;
use crate::reservations::{Clearance, HomeWork, decide_home, decide_home_with_approvals};
use tally_domain::dsse::Envelope;
use tally_domain::{Digest, Intent, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::Write;

/// The policy's permission for a request, with its charges on limits. Only the action's `admit_*` function returns one.
#[derive(Debug)]
#[must_use]
pub struct Permit<A> {
    verified: VerifiedIntent,
    operation: A,
    work: HomeWork,
}

impl<A: Operation> Permit<A> {
    /// Asks policy whether the node `worker` may carry the request out, and computes the charges.
    pub(crate) fn decide(
        verified: VerifiedIntent,
        operation: A,
        worker: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<Self, Refusal> {
        let verified = verified.with_bundle_edition(bundle);
        let digest = operation.digest(&verified);
        let work = if A::SUPPORTS_APPROVAL {
            decide_home_with_approvals(
                &ApprovalQuery::for_operation(&verified, &operation),
                worker,
                digest,
                bundle,
                now,
            )?
        } else {
            decide_home(&verified, worker, digest, operation.policy_action(), bundle, now)?
        };
        Ok(Self { work: work.with_exclusion_key(operation.exclusion_key(bundle)), verified, operation })
    }

    /// As [`Self::decide`], followed by a check of the node's state. A client that the policy denies learns nothing
    /// from the check, and approvers are not asked about a request that fails it.
    pub(crate) fn decide_and_check(
        verified: VerifiedIntent,
        operation: A,
        worker: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
        state_check: Result<(), Refusal>,
    ) -> Result<Self, Refusal> {
        match Self::decide(verified, operation, worker, bundle, now) {
            Err(denial) if denial.reason != Reason::ApprovalsRequired => Err(denial),
            decided => state_check.and(decided),
        }
    }

    /// Drops the charges if the request was already completed and charged (`already_completed`), because its outcome is
    /// only returned again.
    pub(crate) fn charged_unless(self, already_completed: bool) -> Self {
        if already_completed { Self { work: self.work.without_charges(), ..self } } else { self }
    }

    pub fn verified(&self) -> &VerifiedIntent {
        &self.verified
    }

    pub fn intent(&self) -> &Intent {
        self.verified.intent()
    }

    pub fn operation(&self) -> &A {
        &self.operation
    }

    /// A readable summary of the request, for the audit log.
    pub fn summary(&self, bundle: &Bundle) -> String {
        self.operation.summary(self.intent(), bundle)
    }

    /// The rule that decided.
    pub fn rule(&self) -> &str {
        &self.work.task().rule
    }

    /// The bundle that decided.
    pub fn bundle(&self) -> Digest {
        self.work.task().bundle
    }

    /// The approvals that the rule required, ordered by approver. Empty if it requires none.
    pub fn approvals(&self) -> &[Envelope] {
        self.work.approvals()
    }

    /// The work that limits are charged for.
    pub fn work(&self) -> &HomeWork {
        &self.work
    }

    /// Returns the charged work by value, for a node that only votes on its limits and does not carry it out.
    pub fn into_work(self) -> HomeWork {
        self.work
    }

    /// Starts the work, given the clearance of every limit that applies.
    ///
    /// # Errors
    /// `INTERNAL` if the clearance is for different work.
    pub fn start(self, clearance: Clearance) -> Result<ClearedPermit<A>, Refusal> {
        clearance.consume(&self.work)?;
        Ok(ClearedPermit { permit: self })
    }

    /// Starts an action that limits do not count.
    ///
    /// # Errors
    /// `INTERNAL` when it has charges.
    pub fn start_uncharged(self) -> Result<ClearedPermit<A>, Refusal> {
        let clearance = self.work.uncharged().ok_or(Reason::Bug)?;
        self.start(clearance)
    }
}

/// A request that policy and every limit permit. Only [`Permit::start`] makes it.
#[derive(Debug)]
#[must_use]
pub struct ClearedPermit<A> {
    permit: Permit<A>,
}

impl<A> ClearedPermit<A> {
    /// The same permit with another view of its operation, for a session that several actions share.
    pub(crate) fn with_operation<B>(self, operation: B) -> ClearedPermit<B> {
        let Permit { verified, work, .. } = self.permit;
        ClearedPermit { permit: Permit { verified, operation, work } }
    }

    /// Consumes the permit and returns its parts, so that the operation cannot be carried out twice.
    pub(crate) fn into_parts(self) -> (VerifiedIntent, A, HomeWork) {
        let Permit { verified, operation, work } = self.permit;
        (verified, operation, work)
    }
}

impl<A> std::ops::Deref for ClearedPermit<A> {
    type Target = Permit<A>;

    fn deref(&self) -> &Permit<A> {
        &self.permit
    }
}

pub fn complete(intent: &Intent, result: Vec<u8>, now: UnixMillis) -> Write {
    Write::Complete { tenant: intent.tenant.clone(), request: intent.request_id, result, at: now }
}
