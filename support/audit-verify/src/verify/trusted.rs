//! The trusted inputs of verification: the roster, and the approvers and rules of the log's bundles.

use super::bundles::{self, BundleFacts, Bundles};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use tally_domain::passkey::ApproverKey;
use tally_domain::roster::Roster;
use tally_domain::{ApproverName, ClientId, Digest, Edition, Intent, UnixMillis};

/// A policy bundle's approvers, risk providers and rules. The caller implements it, because this crate does not parse
/// bundles.
pub trait BundleRules {
    fn bundle(&self) -> Digest;

    fn edition(&self) -> Edition;

    /// The longest validity of an intent that approvals can permit under `rule`, which may be a comma-separated list.
    /// `None` if it requires no approval.
    fn approval_window_ms(&self, rule: &str) -> Option<u64>;

    /// Returns an approver's keys, or `None` if the bundle does not name the approver.
    fn keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>>;

    /// Whether these approvers satisfy `rule` for a request by `client`. If `rule` is a comma-separated list, all rules
    /// must be satisfied. A rule that requires no approval is satisfied by the empty set. An unknown rule is never
    /// satisfied.
    fn is_satisfied(&self, rule: &str, client: &ClientId, approvers: &BTreeSet<ApproverName>) -> bool;

    /// Describes the risk provider attestations that count for an intent at time `at`.
    ///
    /// # Errors
    /// The reason that the rules cannot have permitted the intent with these attestations.
    fn attestations(&self, rule: &str, intent: &Intent, at: UnixMillis) -> Result<Vec<String>, String>;
}

/// The roster that the auditor trusts, and optionally the policy bundles.
#[derive(Clone, Copy)]
pub struct TrustedInputs<'a> {
    roster: &'a Roster,
    rules: &'a [&'a dyn BundleRules],
    bundles: &'a Bundles,
}

impl<'a> TrustedInputs<'a> {
    /// Adds the approvers and rules of these bundles. Each decision is checked against its own bundle.
    #[must_use]
    pub fn with_rules(self, rules: &'a [&'a dyn BundleRules]) -> Self {
        Self { rules, ..self }
    }

    /// Adds the signed bundles, for nodes whose policy is signed. Each entry is checked against the bundle that was
    /// active at the time. The roster must be that of the first bundle.
    #[must_use]
    pub fn with_bundles(self, bundles: &'a Bundles) -> Self {
        Self { bundles, ..self }
    }
}

/// Without a bundle, the nodes are trusted to have verified approvers' signatures. The signed content is still checked.
impl<'a> From<&'a Roster> for TrustedInputs<'a> {
    fn from(roster: &'a Roster) -> Self {
        Self { roster, rules: &[], bundles: &bundles::NO_BUNDLES }
    }
}

/// The trusted inputs, for a caller that loads bundles on demand. [`TrustedInputs`] holds them all in memory.
pub trait BundleSource {
    /// The roster of the first bundle.
    fn roster(&self) -> &Roster;

    /// The first bundle, or `None` if the policy is unsigned. The contents of bundles are then not checked.
    fn first(&self) -> Option<Digest>;

    /// Returns the first bundle or one of its verified successors.
    fn facts(&self, bundle: &Digest) -> Option<Arc<BundleFacts>>;

    /// Returns a bundle's approvers and rules.
    fn rules(&self, bundle: &Digest) -> Option<Rc<dyn BundleRules + '_>>;

    /// Whether the rules of any bundle satisfy the predicate.
    fn any_rules(&self, predicate: &dyn Fn(&dyn BundleRules) -> bool) -> bool;

    /// The number of bundles that have rules.
    fn count(&self) -> u64;
}

impl BundleSource for TrustedInputs<'_> {
    fn roster(&self) -> &Roster {
        self.roster
    }

    fn first(&self) -> Option<Digest> {
        self.bundles.first()
    }

    fn facts(&self, bundle: &Digest) -> Option<Arc<BundleFacts>> {
        self.bundles.get(bundle)
    }

    fn rules(&self, bundle: &Digest) -> Option<Rc<dyn BundleRules + '_>> {
        Some(Rc::new(Borrowed(*self.rules.iter().find(|rules| rules.bundle() == *bundle)?)))
    }

    fn any_rules(&self, predicate: &dyn Fn(&dyn BundleRules) -> bool) -> bool {
        self.rules.iter().any(|rules| predicate(*rules))
    }

    fn count(&self) -> u64 {
        self.rules.len() as u64
    }
}

struct Borrowed<'a>(&'a dyn BundleRules);

impl BundleRules for Borrowed<'_> {
    fn bundle(&self) -> Digest {
        self.0.bundle()
    }

    fn edition(&self) -> Edition {
        self.0.edition()
    }

    fn approval_window_ms(&self, rule: &str) -> Option<u64> {
        self.0.approval_window_ms(rule)
    }

    fn keys(&self, approver: &ApproverName) -> Option<Vec<ApproverKey>> {
        self.0.keys(approver)
    }

    fn is_satisfied(&self, rule: &str, client: &ClientId, approvers: &BTreeSet<ApproverName>) -> bool {
        self.0.is_satisfied(rule, client, approvers)
    }

    fn attestations(&self, rule: &str, intent: &Intent, at: UnixMillis) -> Result<Vec<String>, String> {
        self.0.attestations(rule, intent, at)
    }
}

/// A roster that threads can share, and that knows which bundle it is from.
#[derive(Clone)]
pub struct RosterRef(RosterOrigin);

#[derive(Clone)]
enum RosterOrigin {
    Trusted(Arc<Roster>),
    Bundle(Arc<BundleFacts>),
}

impl RosterRef {
    pub(super) fn trusted(roster: Roster) -> Self {
        Self(RosterOrigin::Trusted(Arc::new(roster)))
    }

    pub(super) fn of_bundle(facts: Arc<BundleFacts>) -> Self {
        Self(RosterOrigin::Bundle(facts))
    }

    /// Identifies the roster within one audit. `None` stands for [`BundleSource::roster`].
    pub(super) fn bundle(&self) -> Option<Digest> {
        match &self.0 {
            RosterOrigin::Trusted(_) => None,
            RosterOrigin::Bundle(facts) => Some(facts.name.digest),
        }
    }
}

impl std::ops::Deref for RosterRef {
    type Target = Roster;

    fn deref(&self) -> &Roster {
        match &self.0 {
            RosterOrigin::Trusted(roster) => roster,
            RosterOrigin::Bundle(facts) => &facts.roster,
        }
    }
}
