//! Verifies the risk providers' attestations for a request, and exposes them to rules.
//!
//! An invalid attestation is omitted from the context, so Cedar fails exactly where a rule reads it. Such a permit does
//! not match, and such a forbid denies. Omitting an attestation therefore never helps the requester.

use crate::bundle::{Bundle, StatementSource};
use crate::rules::{Effect, Rule};
use cedar_policy::{Context, Request, RestrictedExpression};
use std::collections::BTreeMap;
use std::fmt;
use tally_domain::source::{SourceStatement, is_signed_by};
use tally_domain::{Intent, ModelName, SourceName, UnixMillis};

/// The attestations that accompany a request.
#[derive(Debug, Clone, Copy)]
pub enum Statements<'a> {
    /// No attestations.
    None,
    /// The attestations in this intent. The decision verifies them.
    Of(&'a Intent),
    /// Attestations that are assumed to be signed for this request, for a bundle's test cases.
    Supposed(&'a [SourceStatement]),
}

/// Why rules cannot read a risk provider's attestation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VoidStatement {
    /// The request has no attestation from this provider.
    #[error("the request has none")]
    Absent,
    /// The request has no attestation from this provider, but has one from a provider that the bundle does not list.
    #[error("the request has none, but one of `{0}`, which sources.toml does not name")]
    OfUnknown(SourceName),
    /// The signature does not verify, so it may be forged.
    #[error("none of the source's keys in sources.toml has signed it")]
    Signature,
    /// The subject does not match, so it may be replayed from another request.
    #[error("it is about another request")]
    OtherRequest,
    /// The bundle does not name its model.
    #[error("sources.toml does not admit its model `{0}`")]
    Model(ModelName),
    /// It lacks the score or verdict that the bundle expects, or has one that the bundle does not know.
    #[error("its score or verdict is none that sources.toml allows")]
    Values,
    /// The attestation has expired.
    #[error("it expired at {0}")]
    Expired(UnixMillis),
}

/// An attestation that a rule reads, but that is missing or invalid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingStatement {
    /// The rule.
    pub rule: String,
    /// The risk provider.
    pub source: SourceName,
    /// Why its attestation cannot be used.
    pub why: VoidStatement,
}

impl fmt::Display for MissingStatement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a statement of source `{}` is needed: {}", self.source, self.why)
    }
}

/// For each of a bundle's risk providers, its valid attestation or the reason that there is none.
pub(crate) struct Checked<'a>(BTreeMap<&'a SourceName, (&'a StatementSource, Result<SourceStatement, VoidStatement>)>);

impl<'a> Checked<'a> {
    pub(crate) fn at(bundle: &'a Bundle, statements: Statements<'_>, now: UnixMillis) -> Self {
        let check = |(name, source)| {
            let valid = |said: SourceStatement| match said.expires_at {
                end if now >= end => Err(VoidStatement::Expired(end)),
                _ => Ok(said),
            };
            let hint = |void| match (void, statements) {
                (VoidStatement::Absent, Statements::Of(intent)) => {
                    let mut named =
                        intent.statements.iter().filter_map(SourceStatement::claimed).map(|said| said.source);
                    named
                        .find(|name| !bundle.sources.contains_key(name))
                        .map_or(VoidStatement::Absent, VoidStatement::OfUnknown)
                }
                (void, _) => void,
            };
            (name, (source, admitted(name, source, statements).and_then(valid).map_err(hint)))
        };
        Self(bundle.sources.iter().map(check).collect())
    }

    /// Returns the context records for the valid attestations.
    pub(crate) fn records(&self) -> impl Iterator<Item = (String, RestrictedExpression)> {
        self.0.iter().filter_map(|(name, (source, said))| {
            let said = said.as_ref().ok()?;
            let text = |word: &str| RestrictedExpression::new_string(word.into());
            let score = said.score.filter(|_| source.max_score.is_some());
            let verdict = said.verdict.as_ref().filter(|_| !source.verdicts.is_empty());
            let fields = [
                Some(("model".into(), text(said.model.as_str()))),
                score.map(|score| ("score".into(), RestrictedExpression::new_long(score.into()))),
                verdict.map(|verdict| ("verdict".into(), text(verdict.as_str()))),
            ];
            Some((name.to_string(), RestrictedExpression::new_record(fields.into_iter().flatten()).ok()?))
        })
    }

    /// Whether the named record belongs to a risk provider that has no valid attestation.
    pub(crate) fn is_missing(&self, record: &str) -> bool {
        self.0.iter().any(|(name, (_, said))| name.as_str() == record && said.is_err())
    }

    /// Describes the missing attestation, if the record on which a rule failed belongs to a risk provider.
    pub(crate) fn missing(&self, rule: &Rule, record: &str) -> Option<MissingStatement> {
        let (name, (_, said)) = self.0.iter().find(|(name, _)| name.as_str() == record)?;
        Some(MissingStatement { rule: rule.id.clone(), source: (*name).clone(), why: said.clone().err()? })
    }

    /// Returns one line of text for each valid attestation.
    pub(crate) fn lines(&self) -> Vec<String> {
        let line = |(source, said): &(&StatementSource, Result<SourceStatement, _>)| {
            let said = said.as_ref().ok()?;
            let score = said.score.zip(source.max_score).map(|(score, most)| format!("score {score} of {most}"));
            let verdict = said.verdict.as_ref().filter(|_| !source.verdicts.is_empty()).map(ToString::to_string);
            let says = score.into_iter().chain(verdict).collect::<Vec<_>>().join(", ");
            Some(format!("source {} says: {says} (model {}, until {})", said.source, said.model, said.expires_at))
        };
        self.0.values().filter_map(line).collect()
    }
}

/// Returns the provider's attestation if the bundle accepts it for this request. Expiry is not checked here.
fn admitted(
    name: &SourceName,
    source: &StatementSource,
    statements: Statements<'_>,
) -> Result<SourceStatement, VoidStatement> {
    let said = match statements {
        Statements::None => return Err(VoidStatement::Absent),
        Statements::Supposed(all) => all.iter().find(|said| said.source == *name).ok_or(VoidStatement::Absent)?.clone(),
        Statements::Of(intent) => {
            let mut all = intent.statements.iter().filter_map(|e| Some((e, SourceStatement::claimed(e)?)));
            let (envelope, said) = all.find(|(_, said)| said.source == *name).ok_or(VoidStatement::Absent)?;
            if !is_signed_by(envelope, source.keys.values()) {
                return Err(VoidStatement::Signature);
            }
            if said.subject != intent.subject_digest() {
                return Err(VoidStatement::OtherRequest);
            }
            said
        }
    };
    if !source.models.contains(&said.model) {
        return Err(VoidStatement::Model(said.model));
    }
    let has_score = source.max_score.is_none_or(|most| said.score.is_some_and(|score| score <= most));
    let has_verdict =
        source.verdicts.is_empty() || said.verdict.as_ref().is_some_and(|verdict| source.verdicts.contains(verdict));
    if has_score && has_verdict { Ok(said) } else { Err(VoidStatement::Values) }
}

/// A permit in an audit log that contradicts the request's attestations.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unfounded {
    /// A condition of the permit cannot have held.
    #[error("rule {rule} needs {condition}")]
    Condition {
        /// The permit.
        rule: String,
        /// The condition.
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
    /// Checks a logged permit against the intent's attestations, and returns a line of text for each valid one. `rules`
    /// holds the permitting rules, joined by `,`. The content is not decoded, so this finds only contradictions that
    /// follow from the client, key and attestations.
    ///
    /// # Errors
    /// [`Unfounded`].
    pub fn audit_statements(&self, rules: &str, intent: &Intent, at: UnixMillis) -> Result<Vec<String>, Unfounded> {
        if self.sources.is_empty() {
            return Ok(Vec::new());
        }
        let checked = Checked::at(self, Statements::Of(intent), at);
        let request = |action: &str| {
            let (client, key) = (self.vocabulary.client(intent.client.as_str()), intent.key.as_str());
            let context = Context::from_pairs(checked.records()).ok()?;
            Request::new(client, self.vocabulary.action(action), self.vocabulary.key(key), context, None).ok()
        };
        for permit in self.rules.list().iter().filter(|rule| rules.split(',').any(|id| id == rule.id)) {
            let against = |action| self.against(permit, &request(action)?, &checked);
            // A permit may name several actions, and the log does not say which one it was.
            let each: Option<Vec<_>> = permit.actions().into_iter().map(against).collect();
            if let Some(unfounded) = each.and_then(|each| each.into_iter().next()) {
                return Err(unfounded);
            }
        }
        Ok(checked.lines())
    }

    /// Looks for a contradiction of the permit, using a context that holds only attestations. A rule that reads another
    /// fact fails to evaluate and proves nothing. A rule that tests for another fact is skipped.
    fn against(&self, permit: &Rule, request: &Request, checked: &Checked<'_>) -> Option<Unfounded> {
        let is_missing = |record: &str| checked.is_missing(record);
        if let Some(condition) = self.rules.refuted(permit, request, &self.entities, is_missing) {
            return Some(Unfounded::Condition { rule: permit.id.clone(), condition: condition.into() });
        }
        let answer = self.rules.ask(request, &self.entities, is_missing);
        let mut denying = answer.decided_by.iter().copied().chain(answer.unread.iter().map(|(rule, _)| *rule));
        let forbid = denying.find(|rule| rule.effect == Effect::Forbid && !rule.tests_presence())?;
        Some(Unfounded::Forbidden { rule: forbid.id.clone() })
    }
}
