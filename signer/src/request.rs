//! The request pipeline, in types: [`Opened`] -> [`Permit`] -> [`Started`] -> the write batch that records the outcome.
//!
//! Each action defines a type that implements [`Ask`], and an `admit_*` function that checks the intent and evaluates
//! the policy. Its write batches are built by methods of `Started<ItsType>`. No batch can therefore exist without a
//! policy permit and the clearance of every limit. Only threshold signing takes a different path after the decision:
//! see [`crate::admit::Permit`].

use crate::admit::Opened;
use crate::approval::Question;
use crate::claims::{Cleared, HomeWork, decide_home, decide_home_with_approvals};
use crate::wrap::FactsFromHome;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::Write;
use tally_domain::{Digest, Intent, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::{Bundle, PolicyAction};

/// An action that a client asks for, as this node has decoded it.
pub trait Ask {
    /// Whether the request can be held pending approval. If not, a rule that needs approvals denies it.
    const MAY_WAIT: bool = false;

    /// The action and the facts that rules and limits see.
    fn policy_action(&self) -> PolicyAction<'_>;

    /// A readable summary of the request, for the audit log.
    fn summary(&self, intent: &Intent, bundle: &Bundle) -> String;

    /// The digest that names the work in votes on limits.
    fn digest(&self, opened: &Opened) -> Digest {
        opened.digest()
    }

    /// Id of the effect that the work can cause only once, whichever request asks for it. Limits count it once.
    fn effect_id(&self, _bundle: &Bundle) -> Option<Digest> {
        None
    }

    /// The facts that voters on limits cannot read from the intent.
    fn home_facts(&self) -> Option<FactsFromHome> {
        None
    }
}

/// The policy's permission for a request, with its charges on limits. Only the action's `admit_*` function returns one.
#[derive(Debug)]
#[must_use]
pub struct Permit<A> {
    opened: Opened,
    ask: A,
    work: HomeWork,
}

impl<A: Ask> Permit<A> {
    /// Asks policy whether the node `worker` may carry the request out, and computes the charges.
    pub(crate) fn decide(
        opened: Opened,
        ask: A,
        worker: &NodeName,
        bundle: &Bundle,
        now: UnixMillis,
    ) -> Result<Self, Refusal> {
        let digest = ask.digest(&opened);
        let work = if A::MAY_WAIT {
            decide_home_with_approvals(&Question::of(&opened, &ask), worker, digest, bundle, now)?
        } else {
            decide_home(&opened, worker, digest, ask.policy_action(), bundle, now)?
        };
        Ok(Self { work: work.with_effect_id(ask.effect_id(bundle)), opened, ask })
    }

    /// Drops the charges if the request was already completed and charged (`before`), because its outcome is only
    /// returned again.
    pub(crate) fn charged_unless(self, before: bool) -> Self {
        if before { Self { work: self.work.without_charges(), ..self } } else { self }
    }

    /// The request.
    pub fn opened(&self) -> &Opened {
        &self.opened
    }

    /// The client's intent.
    pub fn intent(&self) -> &Intent {
        self.opened.intent()
    }

    /// The permitted action.
    pub fn ask(&self) -> &A {
        &self.ask
    }

    /// A readable summary of the request, for the audit log.
    pub fn summary(&self, bundle: &Bundle) -> String {
        self.ask.summary(self.intent(), bundle)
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

    /// Returns the charged work by value, for a voter, which does not start it.
    pub fn into_work(self) -> HomeWork {
        self.work
    }

    /// Starts the work, given the clearance of every limit that applies.
    ///
    /// # Errors
    /// `INTERNAL` if the clearance is for different work.
    pub fn start(self, leave: Cleared) -> Result<Started<A>, Refusal> {
        leave.spend(&self.work)?;
        Ok(Started { permit: self })
    }

    /// Starts an action that limits do not count.
    ///
    /// # Errors
    /// `INTERNAL` when it has charges.
    pub fn start_uncharged(self) -> Result<Started<A>, Refusal> {
        let leave = self.work.uncharged().ok_or(Reason::Bug)?;
        self.start(leave)
    }
}

/// A request that policy and every limit permit. Only [`Permit::start`] makes it.
#[derive(Debug)]
#[must_use]
pub struct Started<A> {
    permit: Permit<A>,
}

impl<A> Started<A> {
    /// Takes the request apart, for work that must happen only once.
    pub(crate) fn into_parts(self) -> (Opened, A, HomeWork) {
        let Permit { opened, ask, work } = self.permit;
        (opened, ask, work)
    }
}

impl<A> std::ops::Deref for Started<A> {
    type Target = Permit<A>;

    fn deref(&self) -> &Permit<A> {
        &self.permit
    }
}

/// The write that completes a request with its result.
pub fn complete(intent: &Intent, result: Vec<u8>, now: UnixMillis) -> Write {
    Write::Complete { tenant: intent.tenant.clone(), request: intent.request_id, result, at: now }
}
