//! The trusted inputs of verification: the roster, and the approvers and rules of the log's bundles.

use super::bundles::{self, Bundles};
use std::collections::BTreeSet;
use tally_domain::passkey::ApproverKey;
use tally_domain::roster::Roster;
use tally_domain::{ApproverName, ClientId, Digest, Edition, Intent, UnixMillis};

/// A policy bundle's approvers, risk providers and rules. The caller implements it, because this crate does not parse
/// bundles.
pub trait BundleRules {
    /// Returns the bundle's digest.
    fn bundle(&self) -> Digest;

    /// Returns the bundle's edition.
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
    pub(super) roster: &'a Roster,
    pub(super) rules: &'a [&'a dyn BundleRules],
    pub(super) bundles: &'a Bundles,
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
