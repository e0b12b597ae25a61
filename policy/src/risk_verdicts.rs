//! What the risk providers say about a request, for the people who approve it or read about it. No decision depends on
//! this.

use crate::attestations::{Attestations, VerifiedAttestations};
use crate::bundle::Bundle;
use crate::bundle::rules::static_match::may_match_key;
use crate::bundle::rules::{Effect, Rule, absent_attribute};
use crate::context::partial_context;
use cedar_policy::{EvalResult, Expression, Request, eval_expression};
use cedar_policy_core::ast::{Expr, ExprKind, UnaryOp};
use serde::{Deserialize, Serialize};
use tally_domain::{Action, Intent, RiskProviderName, UnixMillis};

/// The only verdict of the built-in provider, `tally risk-provider serve`, that is no warning.
const USUAL: &str = "usual";

/// One provider's view of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RiskVerdict {
    /// The provider's name in `sources.toml`.
    pub provider: String,
    /// Its verdict. Without one and without a score, the request has no valid attestation from it.
    pub verdict: Option<String>,
    pub score: Option<u32>,
    /// Whether the verdict comes from the built-in provider, so that its meaning is known.
    pub built_in: bool,
    /// Whether it is a warning: the built-in provider finds the request unusual, or the answer counts against a permit that
    /// needs no approval.
    pub flagged: bool,
}

impl RiskVerdict {
    /// The provider's own words, such as `burst` or `score 80`. Empty if it has said nothing.
    pub fn answer(&self) -> String {
        let score = self.score.map(|score| format!("score {score}"));
        self.verdict.iter().cloned().chain(score).collect::<Vec<_>>().join(", ")
    }

    /// The meaning of a verdict of the built-in provider.
    pub fn meaning(&self) -> Option<&'static str> {
        Some(match self.verdict.as_deref().filter(|_| self.built_in)? {
            USUAL => "The payment fits this key's history.",
            "burst" => "The key has recently paid far more than usual, or the provider's history of it is incomplete.",
            "large" => "The amount is unknown, or far above the usual amounts of this payee or key.",
            "new-payee" => "The key has no established history of paying this payee.",
            "lookalike" => "The payee is new, and its address resembles that of a known payee.",
            _ => return None,
        })
    }

    /// The answer and its meaning, with the provider's words in quotes.
    pub fn sentence(&self) -> String {
        let Self { provider, .. } = self;
        match (self.answer().as_str(), self.meaning()) {
            ("", _) => format!("The request has no valid verdict of the risk provider {provider}."),
            (answer, Some(meaning)) => format!("The risk provider {provider} says \"{answer}\". {meaning}"),
            (answer, None) => format!("The risk provider {provider} says \"{answer}\"."),
        }
    }
}

impl Bundle {
    /// The answer of each provider that has attested a signing request. A provider without a valid attestation is listed
    /// too if a permit reads its answer, because a client could otherwise hide a bad verdict by leaving it out.
    pub fn risk_verdicts(&self, intent: &Intent) -> Vec<RiskVerdict> {
        if intent.action != Action::Sign {
            return Vec::new();
        }
        // A verdict that has expired still informs an approver.
        let verified = VerifiedAttestations::verify_at(self, Attestations::FromIntent(intent), UnixMillis(0));

        let describe = |name: &RiskProviderName| {
            let is_against = |rule: &Rule| self.is_against(rule, intent, name, &verified) == Some(true);
            let mut risk = RiskVerdict {
                provider: name.to_string(),
                flagged: self.rules.list().iter().any(is_against),
                ..RiskVerdict::default()
            };
            let Some((provider, attestation)) = verified.valid(name) else { return risk.flagged.then_some(risk) };

            let verdict = attestation.verdict.as_ref().filter(|_| !provider.verdicts.is_empty());
            risk.verdict = verdict.map(ToString::to_string);
            risk.score = attestation.score.filter(|_| provider.max_score.is_some());
            risk.built_in = is_built_in(attestation.model.as_str());
            risk.flagged |= risk.built_in && risk.verdict.as_deref().is_some_and(|verdict| verdict != USUAL);
            Some(risk)
        };
        self.risk_providers.keys().filter_map(describe).collect()
    }

    /// Whether the rule permits this client and key something without approvals, and the provider's answer counts against
    /// one of its conditions.
    fn is_against(
        &self,
        rule: &Rule,
        intent: &Intent,
        provider: &RiskProviderName,
        verified: &VerifiedAttestations<'_>,
    ) -> Option<bool> {
        let is_candidate = rule.effect == Effect::Permit
            && rule.approvals.is_empty()
            && rule.text.contains(provider.as_str())
            && may_match_key(rule, self.roster().client(&intent.client), intent.key.as_str());
        if !is_candidate {
            return Some(false);
        }

        let request = |has_answer: bool| {
            let context =
                partial_context(verified.records().filter(|(name, _)| has_answer && name == provider.as_str()))?;
            let client = self.vocabulary.client(intent.client.as_str());
            let action = self.vocabulary.action(rule.actions().first()?);
            Request::new(client, action, self.vocabulary.key(intent.key.as_str()), context, None).ok()
        };
        let with_answer = request(true)?;
        let without_answer = request(false)?;

        let test = |part: &Expr, wanted: bool| {
            let part = Expression::from(part.clone());
            let needs_context = eval_expression(&without_answer, &self.entities, &part).is_err();
            match eval_expression(&with_answer, &self.entities, &part) {
                Ok(value) if needs_context && value == EvalResult::Bool(wanted) => Lean::For,
                Ok(_) if needs_context => Lean::Against,
                Err(error) if absent_attribute(&error).as_deref() == Some(provider.as_str()) => Lean::Against,
                _ => Lean::Neutral,
            }
        };
        Some(self.rules.expressions(rule).any(|condition| lean(condition.as_ref(), true, &test) == Lean::Against))
    }
}

/// What a provider's answer does for a part of a condition, whatever the request's facts are.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lean {
    For,
    Against,
    /// The part does not read the answer, or also needs the facts.
    Neutral,
}

/// Follows `&&`, `||` and `!`, so that a bad score also counts in `score <= 70 || to in List::"vendors"`. The permit needs
/// `part` to have the value `wanted`. `test` judges the other kinds of expression.
fn lean(part: &Expr, wanted: bool, test: &impl Fn(&Expr, bool) -> Lean) -> Lean {
    let (sides, needs_both) = match part.expr_kind() {
        ExprKind::And { left, right } => ([left, right], wanted),
        ExprKind::Or { left, right } => ([left, right], !wanted),
        ExprKind::UnaryApp { op: UnaryOp::Not, arg } => return lean(arg, !wanted, test),
        _ => return test(part, wanted),
    };

    let leans = sides.map(|side| lean(side, wanted, test));
    let precedence = if needs_both { [Lean::Against, Lean::For] } else { [Lean::For, Lean::Against] };
    precedence.into_iter().find(|one| leans.contains(one)).unwrap_or(Lean::Neutral)
}

/// Whether this is `history-` and 16 hexadecimal digits, as the built-in provider names its models.
fn is_built_in(model: &str) -> bool {
    let digits = model.strip_prefix("history-");
    digits.is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}
