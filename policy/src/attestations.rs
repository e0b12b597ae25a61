//! Verifies the risk providers' attestations for a request, and exposes them to rules.
//!
//! An invalid attestation is omitted from the context, so Cedar fails exactly where a rule reads it. Such a permit does
//! not match, and such a forbid denies. Omitting an attestation therefore never helps the requester.

use crate::bundle::rules::{Effect, Rule};
use crate::bundle::{Bundle, RiskProvider};
use crate::context::{Field, Term, partial_context};
use cedar_policy::Request;
use std::collections::BTreeMap;
use tally_domain::source::{Attestation, is_signed_by};
use tally_domain::{Coded, Intent, ModelName, RiskProviderName, UnixMillis};

/// The attestations that accompany a request.
#[derive(Debug, Clone, Copy)]
pub enum Attestations<'a> {
    None,
    /// The attestations in this intent. The decision verifies them.
    FromIntent(&'a Intent),
    /// Attestations that are assumed to be signed for this request, for a bundle's test cases.
    Assumed(&'a [Attestation]),
}

/// Why rules cannot read a risk provider's attestation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum InvalidAttestation {
    /// The request has no attestation from this provider.
    #[error("the request has none")]
    Absent,
    /// The request has no attestation from this provider, but has one from a provider that the bundle does not list.
    #[error("the request has none; it has one from `{0}`, which is not listed in sources.toml")]
    UnknownProvider(RiskProviderName),
    /// The signature does not verify, so it may be forged.
    #[error("it is not signed by any of the provider's keys in sources.toml")]
    Signature,
    /// The attestation names the digest of a different intent, so it may be replayed from another request.
    #[error("it is about another request")]
    OtherRequest,
    /// The bundle does not list the scoring model that produced the attestation.
    #[error("sources.toml does not admit its model `{0}`")]
    Model(ModelName),
    /// The attestation lacks the score or verdict that the bundle expects, or has one that the bundle does not know.
    #[error("its score or verdict is missing, or is not allowed by sources.toml")]
    Values,
    #[error("it expired at {0}")]
    Expired(UnixMillis),
}

/// An attestation that a rule reads, but that is missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[error("a statement of source `{provider}` is needed: {why}")]
pub struct MissingAttestation {
    pub rule: String,
    pub provider: RiskProviderName,
    /// Why its attestation cannot be used.
    pub why: InvalidAttestation,
}

/// For each of a bundle's risk providers, its valid attestation or the reason that there is none.
pub(crate) struct VerifiedAttestations<'a>(
    BTreeMap<&'a RiskProviderName, (&'a RiskProvider, Result<Attestation, InvalidAttestation>)>,
);

impl<'a> VerifiedAttestations<'a> {
    pub(crate) fn verify_at(bundle: &'a Bundle, attestations: Attestations<'_>, now: UnixMillis) -> Self {
        let check = |(name, provider)| {
            let check_expiry = |attestation: Attestation| match attestation.expires_at {
                end if now >= end => Err(InvalidAttestation::Expired(end)),
                _ => Ok(attestation),
            };
            let hint = |error| match (error, attestations) {
                (InvalidAttestation::Absent, Attestations::FromIntent(intent)) => {
                    let mut provider_names =
                        intent.statements.iter().filter_map(Attestation::claimed).map(|attestation| attestation.source);
                    provider_names
                        .find(|name| !bundle.risk_providers.contains_key(name))
                        .map_or(InvalidAttestation::Absent, InvalidAttestation::UnknownProvider)
                }
                (error, _) => error,
            };
            (name, (provider, verify_attestation(name, provider, attestations).and_then(check_expiry).map_err(hint)))
        };
        Self(bundle.risk_providers.iter().map(check).collect())
    }

    /// Returns one record of the Cedar request context for each valid attestation, named after its risk provider.
    pub(crate) fn records(&self) -> impl Iterator<Item = Field> {
        self.0.iter().filter_map(|(name, (provider, attestation))| {
            let attestation = attestation.as_ref().ok()?;
            let score = attestation.score.filter(|_| provider.max_score.is_some());
            let verdict = attestation.verdict.as_ref().filter(|_| !provider.verdicts.is_empty());
            let fields = [
                Some(("model".into(), Term::text(attestation.model.as_str()))),
                score.map(|score| ("score".into(), Term::long(score.into()))),
                verdict.map(|verdict| ("verdict".into(), Term::text(verdict.as_str()))),
            ];
            Some((name.as_str().into(), Term::record(fields.into_iter().flatten())?))
        })
    }

    /// A provider's settings and its attestation, if that is valid.
    pub(crate) fn valid(&self, name: &RiskProviderName) -> Option<(&RiskProvider, &Attestation)> {
        let (provider, attestation) = self.0.get(name)?;
        Some((provider, attestation.as_ref().ok()?))
    }

    /// Whether the named record belongs to a risk provider that has no valid attestation.
    pub(crate) fn is_missing(&self, record: &str) -> bool {
        self.0.iter().any(|(name, (_, attestation))| name.as_str() == record && attestation.is_err())
    }

    /// Describes the missing attestation, if the record on which a rule failed belongs to a risk provider.
    pub(crate) fn missing(&self, rule: &Rule, record: &str) -> Option<MissingAttestation> {
        let (name, (_, attestation)) = self.0.iter().find(|(name, _)| name.as_str() == record)?;
        Some(MissingAttestation { rule: rule.id.clone(), provider: (*name).clone(), why: attestation.clone().err()? })
    }

    /// Returns one line of text for each valid attestation.
    pub(crate) fn summary_lines(&self) -> Vec<String> {
        let line = |(provider, attestation): &(&RiskProvider, Result<Attestation, _>)| {
            let attestation = attestation.as_ref().ok()?;
            let score = attestation.score.zip(provider.max_score).map(|(score, max)| format!("score {score} of {max}"));
            let verdict =
                attestation.verdict.as_ref().filter(|_| !provider.verdicts.is_empty()).map(ToString::to_string);
            let result = score.into_iter().chain(verdict).collect::<Vec<_>>().join(", ");
            Some(format!(
                "source {} says: {result} (model {}, until {})",
                attestation.source, attestation.model, attestation.expires_at
            ))
        };
        self.0.values().filter_map(line).collect()
    }
}

/// Returns the provider's attestation if the bundle accepts it for this request. Expiry is not checked here.
fn verify_attestation(
    name: &RiskProviderName,
    provider: &RiskProvider,
    attestations: Attestations<'_>,
) -> Result<Attestation, InvalidAttestation> {
    let attestation = match attestations {
        Attestations::None => return Err(InvalidAttestation::Absent),
        Attestations::Assumed(all) => {
            all.iter().find(|attestation| attestation.source == *name).ok_or(InvalidAttestation::Absent)?.clone()
        }
        Attestations::FromIntent(intent) => {
            let mut all = intent.statements.iter().filter_map(|e| Some((e, Attestation::claimed(e)?)));
            let (envelope, attestation) =
                all.find(|(_, attestation)| attestation.source == *name).ok_or(InvalidAttestation::Absent)?;
            if !is_signed_by(envelope, provider.keys.values()) {
                return Err(InvalidAttestation::Signature);
            }
            if attestation.subject != intent.subject_digest() {
                return Err(InvalidAttestation::OtherRequest);
            }
            attestation
        }
    };
    if !provider.models.contains(&attestation.model) {
        return Err(InvalidAttestation::Model(attestation.model));
    }
    let has_score = provider.max_score.is_none_or(|max| attestation.score.is_some_and(|score| score <= max));
    let has_verdict = provider.verdicts.is_empty()
        || attestation.verdict.as_ref().is_some_and(|verdict| provider.verdicts.contains(verdict));
    if has_score && has_verdict { Ok(attestation) } else { Err(InvalidAttestation::Values) }
}

/// A logged decision to permit a request that contradicts the request's attestations.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnjustifiedPermit {
    /// A condition of the permit cannot have held.
    #[error("rule {rule} needs {condition}")]
    Condition {
        /// The permit.
        rule: String,
        condition: String,
    },
    /// A forbid must have denied it.
    #[error("rule {rule} forbids it")]
    Forbidden {
        /// The forbid.
        rule: String,
    },
}

impl Bundle {
    /// Verifies an intent's attestation from one provider. Returns `None` if the bundle does not list that provider.
    pub fn attestation(
        &self,
        provider: &RiskProviderName,
        intent: &Intent,
        at: UnixMillis,
    ) -> Option<Result<Attestation, InvalidAttestation>> {
        VerifiedAttestations::verify_at(self, Attestations::FromIntent(intent), at)
            .0
            .remove(provider)
            .map(|(_, checked)| checked)
    }

    /// Checks a logged decision to permit a request against the intent's attestations, and returns a line of text for
    /// each valid one. `rules` holds the permitting rules, joined by `,`. The content is not decoded, so this finds
    /// only contradictions that follow from the client, key and attestations.
    ///
    /// # Errors
    /// [`UnjustifiedPermit`].
    pub fn audit_attestations(
        &self,
        rules: &str,
        intent: &Intent,
        at: UnixMillis,
    ) -> Result<Vec<String>, UnjustifiedPermit> {
        if self.risk_providers.is_empty() {
            return Ok(Vec::new());
        }
        let verified = VerifiedAttestations::verify_at(self, Attestations::FromIntent(intent), at);
        let request = |action: &str| {
            let client = self.vocabulary.client(intent.client.as_str());
            let key = intent.key.as_str();
            let context = partial_context(verified.records())?;
            Request::new(client, self.vocabulary.action(action), self.vocabulary.key(key), context, None).ok()
        };
        for permit in self.rules.list().iter().filter(|rule| rules.split(',').any(|id| id == rule.id)) {
            let contradiction = |action| self.contradiction(permit, &request(action)?, &verified);
            // A permit may name several actions, and the log does not say which one it was.
            let contradictions: Option<Vec<_>> = permit.actions().into_iter().map(contradiction).collect();
            if let Some(unjustified) = contradictions.and_then(|contradictions| contradictions.into_iter().next()) {
                return Err(unjustified);
            }
        }
        Ok(verified.summary_lines())
    }

    /// Whether a rule may name an address or a bank account. The context of an audit has neither, so the costly
    /// entities of the lists matter only then.
    pub(crate) fn names_payee(&self) -> bool {
        self.rules.list().iter().any(|rule| rule.text.contains("Address") || rule.text.contains("Account"))
    }

    /// Looks for a contradiction of the permit, using a context that holds only attestations. A rule that reads another
    /// fact fails to evaluate and proves nothing. A rule that tests for another fact is skipped.
    fn contradiction(
        &self,
        permit: &Rule,
        request: &Request,
        verified: &VerifiedAttestations<'_>,
    ) -> Option<UnjustifiedPermit> {
        let is_missing = |record: &str| verified.is_missing(record);
        let entities = self.names_payee().then(|| self.decision_entities()).flatten().unwrap_or(&self.entities);
        if let Some(condition) = self.rules.refuted_condition(permit, request, entities, is_missing) {
            return Some(UnjustifiedPermit::Condition { rule: permit.id.clone(), condition: condition.into() });
        }
        let evaluation = self.rules.evaluate(request, entities, is_missing);
        let mut denying =
            evaluation.decided_by.iter().copied().chain(evaluation.missing_records.iter().map(|(rule, _)| *rule));
        let forbid = denying.find(|rule| rule.effect == Effect::Forbid && !rule.tests_presence())?;
        Some(UnjustifiedPermit::Forbidden { rule: forbid.id.clone() })
    }
}
