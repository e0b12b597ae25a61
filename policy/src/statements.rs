//! Which statements of sources count for a request, and what rules read of them.
//!
//! A statement that does not count is left out of the context, so that Cedar fails exactly where a rule reads it. Such a
//! permit does not match, and such a forbid denies: leaving a statement out never helps whoever brings the request.

use crate::bundle::{Bundle, StatementSource};
use crate::rules::{Effect, Rule};
use cedar_policy::{Context, Request, RestrictedExpression};
use std::collections::BTreeMap;
use std::fmt;
use tally_domain::source::{SourceStatement, is_signed_by};
use tally_domain::{Intent, ModelName, SourceName, UnixMillis};

/// The statements that come with a request.
#[derive(Debug, Clone, Copy)]
pub enum Statements<'a> {
    /// None.
    None,
    /// Those in this intent. The decision checks them.
    Of(&'a Intent),
    /// As if their sources had signed these about the request, for a bundle's cases.
    Supposed(&'a [SourceStatement]),
}

/// Why rules cannot read a source's statement.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VoidStatement {
    /// There is none.
    #[error("the request has none")]
    Absent,
    /// There is none, but one of a source that the bundle does not have.
    #[error("the request has none, but one of `{0}`, which sources.toml does not name")]
    OfUnknown(SourceName),
    /// It may be forged.
    #[error("none of the source's keys in sources.toml has signed it")]
    Signature,
    /// It may be taken from another request.
    #[error("it is about another request")]
    OtherRequest,
    /// The bundle does not name its model.
    #[error("sources.toml does not admit its model `{0}`")]
    Model(ModelName),
    /// It lacks the score or verdict that the bundle expects, or has one that the bundle does not know.
    #[error("its score or verdict is none that sources.toml allows")]
    Values,
    /// Its time is over.
    #[error("it expired at {0}")]
    Expired(UnixMillis),
}

/// A statement that a rule reads, and that does not count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingStatement {
    /// The rule.
    pub rule: String,
    /// The source.
    pub source: SourceName,
    /// What is wrong with its statement.
    pub why: VoidStatement,
}

impl fmt::Display for MissingStatement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a statement of source `{}` is needed: {}", self.source, self.why)
    }
}

/// For each source of a bundle its statement, or why there is none that counts.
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

    /// The records that a context has of the statements that count.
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

    /// Whether the record of this name is that of a source whose statement does not count.
    pub(crate) fn is_missing(&self, record: &str) -> bool {
        self.0.iter().any(|(name, (_, said))| name.as_str() == record && said.is_err())
    }

    /// The missing statement, if a rule has failed on the record of this name and that is a source's.
    pub(crate) fn missing(&self, rule: &Rule, record: &str) -> Option<MissingStatement> {
        let (name, (_, said)) = self.0.iter().find(|(name, _)| name.as_str() == record)?;
        Some(MissingStatement { rule: rule.id.clone(), source: (*name).clone(), why: said.clone().err()? })
    }

    /// A line for each statement that counts.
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

/// The source's statement, if the bundle admits it for this request at some time.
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

/// A permit in a log that the request's statements rule out.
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
    /// Checks a logged permit by `rules`, joined by `,`, against the intent's statements, and gives a line for each that
    /// counts. The content is not decoded, so this finds what client, key and statements alone rule out.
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

    /// What rules a permit out, by a context that has nothing but statements. A rule that reads another fact fails, and
    /// proves nothing; one that asks whether there is another fact is left out.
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
