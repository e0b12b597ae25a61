//! What the risk providers say about a request, for the people who approve it or read about it. No decision depends on
//! this.

use crate::attestations::{Attestations, VerifiedAttestations};
use crate::bundle::Bundle;
use crate::bundle::rules::static_match::may_match_key;
use crate::bundle::rules::{Effect, Rule};
use crate::context::partial_context;
use cedar_policy::Request;
use serde::{Deserialize, Serialize};
use tally_domain::{Action, Intent, RiskProviderName, UnixMillis};

/// The beginning of the model names of the built-in provider, `tally risk-provider serve`.
const BUILT_IN_MODELS: &str = "history-";

/// That provider's only verdict that is no warning.
const USUAL: &str = "usual";

/// One provider's view of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RiskVerdict {
    /// The provider's name in `sources.toml`.
    pub provider: String,
    /// Its verdict. Without one and without a score, the request has no valid attestation from it.
    pub verdict: Option<String>,
    /// Its score.
    pub score: Option<u32>,
    /// Whether the verdict comes from the built-in provider, so that its meaning is known.
    pub built_in: bool,
    /// Whether it is a warning: the built-in provider finds the request unusual, or the answer rules out a permit that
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
    /// too if that rules out a permit, because a client could otherwise hide a bad verdict by leaving it out.
    pub fn risk_verdicts(&self, intent: &Intent) -> Vec<RiskVerdict> {
        if intent.action != Action::Sign {
            return Vec::new();
        }
        // A verdict that has expired still informs an approver.
        let verified = VerifiedAttestations::verify_at(self, Attestations::FromIntent(intent), UnixMillis(0));

        let describe = |name: &RiskProviderName| {
            let rules_out = |rule: &Rule| self.is_ruled_out(rule, intent, name, &verified);
            let mut risk = RiskVerdict {
                provider: name.to_string(),
                flagged: self.rules.list().iter().any(rules_out),
                ..RiskVerdict::default()
            };
            let Some((provider, attestation)) = verified.valid(name) else { return risk.flagged.then_some(risk) };

            let verdict = attestation.verdict.as_ref().filter(|_| !provider.verdicts.is_empty());
            risk.verdict = verdict.map(ToString::to_string);
            risk.score = attestation.score.filter(|_| provider.max_score.is_some());
            risk.built_in = attestation.model.as_str().starts_with(BUILT_IN_MODELS);
            risk.flagged |= risk.built_in && risk.verdict.as_deref().is_some_and(|verdict| verdict != USUAL);
            Some(risk)
        };
        self.risk_providers.keys().filter_map(describe).collect()
    }

    /// Whether the rule permits this client and key something without approvals, and the provider's answer alone makes
    /// one of its conditions false.
    fn is_ruled_out(
        &self,
        rule: &Rule,
        intent: &Intent,
        provider: &RiskProviderName,
        verified: &VerifiedAttestations<'_>,
    ) -> bool {
        let is_candidate = rule.effect == Effect::Permit
            && rule.approvals.is_empty()
            && rule.text.contains(provider.as_str())
            && may_match_key(rule, self.roster().client(&intent.client), intent.key.as_str());

        let is_refuted = |reads_answer: bool| {
            let is_read = |record: &str| reads_answer && record == provider.as_str();
            let context = partial_context(verified.records().filter(|(name, _)| is_read(name)))?;
            let client = self.vocabulary.client(intent.client.as_str());
            let action = self.vocabulary.action(rule.actions().first()?);
            let request = Request::new(client, action, self.vocabulary.key(intent.key.as_str()), context, None).ok()?;
            let is_missing = |record: &str| is_read(record) && verified.is_missing(record);
            Some(self.rules.refuted_condition(rule, &request, &self.entities, is_missing).is_some())
        };
        is_candidate && is_refuted(true) == Some(true) && is_refuted(false) == Some(false)
    }
}
