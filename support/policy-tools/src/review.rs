//! The review of a draft: the results of its test cases, and warnings about likely mistakes. The commands and the
//! console all show this one review. It advises admins, and has no effect on what nodes accept.

mod advice;
mod coverage;
mod editions;
mod key_literals;

pub use coverage::source_warnings;

use crate::cases::{Case, CaseReport};
use tally_domain::roster::RosterClient;
use tally_domain::{Edition, Text, coded};
use tally_policy::internals::{Holds, rule_matches};
use tally_policy::{Bundle, BundleError, Effect, Files, Rule};

const NOBODY_CAN_UNFREEZE: Text = coded!(
    "review.no_unfreeze",
    "nobody can unfreeze: a freeze would last until a time-locked bundle corrects that; permit a client to `unfreeze`, \
     with approvals that it can get"
);

/// The warning for [`Bundle::admins_need_every_console`]. It fails no review, so that it never delays a revocation.
pub const ADMINS_NEED_EVERY_CONSOLE: Text = coded!(
    "review.no_spare_console",
    "the loss of one console or its node would stop the admins from changing the policy, even to replace that node; \
     add another console to console.toml"
);

/// What an admin should know about a bundle before signing it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Review {
    /// The result of each test case, or why the cases cannot be read.
    pub cases: Result<Vec<CaseReport>, BundleError>,
    /// The likely mistakes.
    pub warnings: Vec<Text>,
    /// Whether some client may freeze, and certainly none can unfreeze. The first warning then says so.
    pub nobody_can_unfreeze: bool,
}

impl Review {
    /// Reviews a bundle and the files that it was loaded from.
    pub fn new(bundle: &Bundle, files: &Files) -> Self {
        let cases = Case::load_all(bundle, files).map(|cases| cases.iter().map(|case| case.run(bundle)).collect());
        let nobody_can_unfreeze = is_possible(bundle, "freeze") && !is_possible(bundle, "unfreeze");
        let mut warnings = Vec::from_iter(nobody_can_unfreeze.then_some(NOBODY_CAN_UNFREEZE));
        warnings.extend(bundle.admins_need_every_console().then_some(ADMINS_NEED_EVERY_CONSOLE));
        warnings.extend(advice::warnings(bundle, files));
        warnings.extend(editions::defects(bundle));
        Self { cases, warnings, nobody_can_unfreeze }
    }

    /// Reviews a draft, and its changes to the `previous` bundle if that is known.
    pub fn of_draft(previous: Option<&Bundle>, draft: &Bundle, files: &Files) -> Self {
        let mut review = Self::new(draft, files);
        review.warnings.extend(previous.into_iter().flat_map(|previous| editions::of_change(previous, draft)));
        review
    }

    /// The cases that ran and did not get the expected decision.
    pub fn failed_cases(&self) -> impl Iterator<Item = &CaseReport> {
        self.cases.iter().flatten().filter(|case| case.mismatch.is_some())
    }

    /// Whether an admin must explicitly choose to sign the bundle anyway.
    pub fn has_failed(&self) -> bool {
        self.nobody_can_unfreeze || self.cases.is_err() || self.failed_cases().next().is_some()
    }
}

/// Whether some client may be permitted the action, with approvals that it can get. A condition on the request, such
/// as on its key or time, is assumed to hold for some requests and not for others.
fn is_possible(bundle: &Bundle, action: &str) -> bool {
    let rules = |effect| bundle.full_rules().iter().filter(move |rule| rule.effect == effect);
    let matches = |rule: &Rule, client: &RosterClient| rule_matches(rule, client, action, Edition::NEWEST);
    let can_use = |rule: &Rule, client: &RosterClient| {
        matches(rule, client) != Holds::Never && bundle.unsatisfiable_for(rule, &client.id).is_empty()
    };
    bundle.roster().clients.iter().any(|client| {
        rules(Effect::Permit).any(|rule| can_use(rule, client))
            && rules(Effect::Forbid).all(|rule| matches(rule, client) != Holds::Always)
    })
}
