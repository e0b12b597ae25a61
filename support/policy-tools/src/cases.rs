//! `tests/*.case.toml`: test cases with the decisions that a bundle's author expects. Nodes store these files but do
//! not read them.

mod mutate;
mod read;

pub use mutate::{UntestedThreshold, untested_thresholds};

use std::collections::{BTreeMap, BTreeSet};
use tally_domain::facts::Facts;
use tally_domain::key::change::ChangeFacts;
use tally_domain::key::end::{KeyFacts, KeyRetirement, KeyShape};
use tally_domain::source::Attestation;
use tally_domain::token::{CardAmount, CardToken, DomainFacts, ExportFacts, ForwardFacts, TokenFacts};
use tally_domain::{
    Action, ClientId, Coded, EncryptionContext, KekChange, KekNumber, KeyName, NodeName, Reason, RecipientName,
    RouteName, Scope, Text, UnixMillis, WrapFacts, WrapKind, coded,
};
use tally_policy::internals::decide_ignoring_validity;
use tally_policy::{
    Approvals, Attestations, Bundle, BundleError, Decision, DecisionKind, DecisionRequest, DomainDetail, Files,
    PolicyAction, charges,
};

/// A hypothetical request, and the decision that its author expects.
pub struct Case {
    file: String,
    name: String,
    client: ClientId,
    key: KeyName,
    at: UnixMillis,
    action: CaseAction,
    approvals: Approvals,
    attestations: Vec<Attestation>,
    ask_approval: bool,
    expected: ExpectedDecision,
}

enum CaseAction {
    Sign(Facts),
    CreateKey(KeyShape),
    ImportKey(tally_domain::KeySpec),
    ImportHsmKey(tally_domain::ExactHsmKeySpec),
    RetireKey(KeyRetirement, KeyFacts),
    ChangeShares(ChangeFacts),
    CreateKek(NodeName),
    ChangeKek(KekChange),
    /// The facts without the token format, and the format.
    ManageDomain(DomainFacts<'static>, String),
    Unfreeze(Scope),
    /// The encryption context, and the size of the plaintext.
    Wrap(EncryptionContext, usize),
    Tokenize,
    UpdateCard(CardToken),
    ListTokens,
    Forward(RouteName, CardToken, Option<CardAmount>),
    Export(RecipientName, u32),
}

/// The expected decision. Fields that are not set match anything.
struct ExpectedDecision {
    verdict: DecisionKind,
    rule: Option<String>,
    reason: Option<Reason>,
    /// The total charge on each velocity limit, by limit ID. A limit that is not listed must not be charged.
    charges: Option<BTreeMap<String, u128>>,
}

/// A verdict as the files of cases spell it.
fn verdict_name(verdict: DecisionKind) -> &'static str {
    match verdict {
        DecisionKind::Permit | DecisionKind::Deny => verdict.as_str(),
        DecisionKind::NeedsApproval => "needs approval",
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaseReport {
    pub file: String,
    pub name: String,
    /// The kind of the actual decision.
    pub verdict: DecisionKind,
    /// The actual decision, as text.
    pub actual: Text,
    /// The expected decision, as text. `None` if the case passed.
    pub mismatch: Option<Text>,
}

impl Case {
    /// Reads the cases of a bundle's files.
    ///
    /// # Errors
    /// [`BundleError`] with file, line and column.
    pub fn load_all(bundle: &Bundle, files: &Files) -> Result<Vec<Self>, BundleError> {
        read::all(bundle, files)
    }

    /// Decides the case under a bundle.
    pub fn run(&self, bundle: &Bundle) -> CaseReport {
        let action = match &self.action {
            CaseAction::Sign(facts) => PolicyAction::Sign(facts),
            CaseAction::CreateKey(KeyShape::Threshold(spec)) => PolicyAction::CreateKey(spec),
            CaseAction::CreateKey(KeyShape::Hsm(spec)) => PolicyAction::CreateHsmKey(spec),
            CaseAction::ImportKey(spec) => PolicyAction::ImportKey(spec, ""),
            CaseAction::ImportHsmKey(spec) => PolicyAction::ImportHsmKey(spec, tally_domain::Digest([0; 32])),
            CaseAction::RetireKey(retirement, key) => PolicyAction::RetireKey(*retirement, key),
            CaseAction::ChangeShares(facts) => PolicyAction::ChangeShares(facts),
            CaseAction::CreateKek(home) => PolicyAction::CreateKek(home),
            CaseAction::ChangeKek(change) => {
                PolicyAction::ChangeKek(*change, change.version().unwrap_or(KekNumber::FIRST.next()))
            }
            CaseAction::ManageDomain(facts, format) => {
                PolicyAction::ManageDomain(DomainFacts { format, ..*facts }, DomainDetail::None)
            }
            CaseAction::Unfreeze(scope) => PolicyAction::Unfreeze(scope, const { &BTreeSet::new() }),
            CaseAction::Wrap(context, bytes) => PolicyAction::Wrap(WrapFacts {
                kind: WrapKind::Wrap,
                context,
                bytes: *bytes,
                plaintext: false,
                version: KekNumber::FIRST,
            }),
            CaseAction::Tokenize => {
                PolicyAction::Token(TokenFacts { action: Action::Tokenize, purpose: "", form: "", rows: 1, token: "" })
            }
            CaseAction::UpdateCard(token) => PolicyAction::UpdateCard(token),
            CaseAction::ListTokens => PolicyAction::ListTokens,
            CaseAction::Forward(route, token, amount) => {
                PolicyAction::Forward(ForwardFacts::new(route, token, *amount))
            }
            CaseAction::Export(recipient, rows) => PolicyAction::Export(ExportFacts::new(recipient, *rows)),
        };
        let request = DecisionRequest {
            client: &self.client,
            key: &self.key,
            action,
            attestations: Attestations::Assumed(&self.attestations),
            ask_approval: self.ask_approval,
        };
        let decision = decide_ignoring_validity(bundle, &request, &self.approvals, self.at);
        let charged = charges(bundle, &request).ok().map(|all| {
            let mut sums = BTreeMap::<String, u128>::new();
            for charge in all {
                let sum = sums.entry(charge.limit.to_string()).or_default();
                *sum = sum.saturating_add(charge.amount);
            }
            sums
        });
        let actual = ActualDecision::from_decision(&decision, charged);
        let mismatch = (!actual.matches(&self.expected)).then(|| self.expected.text());
        CaseReport {
            file: self.file.clone(),
            name: self.name.clone(),
            verdict: actual.verdict,
            actual: actual.text(),
            mismatch,
        }
    }
}

/// The actual decision, reduced to the fields that a test case can check.
struct ActualDecision {
    verdict: DecisionKind,
    rules: Vec<String>,
    reason: Option<Reason>,
    charges: Option<BTreeMap<String, u128>>,
}

impl ActualDecision {
    fn from_decision(decision: &Decision, charges: Option<BTreeMap<String, u128>>) -> Self {
        let (verdict, rules, reason) = match decision {
            Decision::Permit { rule } => (DecisionKind::Permit, vec![rule.clone()], None),
            Decision::NeedsApproval(needs) => {
                let paths = needs.iter().flat_map(|need| &need.paths);
                (DecisionKind::NeedsApproval, paths.map(|path| path.rule.clone()).collect(), None)
            }
            Decision::Deny(denied) if denied.forbidden_by.is_empty() => (
                DecisionKind::Deny,
                denied.near_misses.iter().map(|miss| miss.rule.clone()).collect(),
                Some(denied.reason),
            ),
            Decision::Deny(denied) => (DecisionKind::Deny, denied.forbidden_by.clone(), Some(denied.reason)),
        };
        Self { verdict, rules, reason, charges }
    }

    fn matches(&self, expected: &ExpectedDecision) -> bool {
        self.verdict == expected.verdict
            && expected.rule.as_ref().is_none_or(|rule| self.rules.contains(rule))
            && expected.reason.is_none_or(|reason| self.reason == Some(reason))
            && (expected.charges.is_none() || expected.charges == self.charges)
    }
}

impl Coded for ActualDecision {
    fn text(&self) -> Text {
        outcome(self.verdict, self.reason, &self.rules, self.charges.as_ref())
    }
}

impl Coded for ExpectedDecision {
    fn text(&self) -> Text {
        outcome(self.verdict, self.reason, self.rule.as_slice(), self.charges.as_ref())
    }
}

fn outcome(
    verdict: DecisionKind,
    reason: Option<Reason>,
    rules: &[String],
    charges: Option<&BTreeMap<String, u128>>,
) -> Text {
    let verdict = verdict_name(verdict);
    let mut text = coded!("case.verdict", "{verdict}{why}", why = reason.map(because).unwrap_or_default());
    if !rules.is_empty() {
        text = coded!("case.rules", "{text}, by {rules}", rules = Text::list(rules.iter().cloned()));
    }
    match charges {
        None => text,
        Some(charges) if charges.is_empty() => coded!("case.no_charge", "{text}, nothing charged"),
        Some(charges) => {
            let each = charges.iter().map(|(limit, units)| coded!("case.charge", "{units} units of {limit}"));
            coded!("case.charges", "{text}, {charges}", charges = Text::list(each))
        }
    }
}

fn because(reason: Reason) -> Text {
    coded!("case.reason", ", {reason}", reason = reason.as_str())
}
