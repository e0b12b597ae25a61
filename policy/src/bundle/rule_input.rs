//! Builds Cedar's request.

use super::actions;
use super::vocabulary::Vocabulary;
use cedar_policy::{Context, Request, RestrictedExpression};

/// Everything that the rules can see of a request, apart from the bundle. Cedar's request is built from this alone, so
/// that equal inputs have equal answers.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct RuleInput {
    pub(crate) client: String,
    /// The key or token domain.
    pub(crate) key: String,
    pub(crate) action: String,
    /// The action's record.
    pub(crate) fields: Vec<(String, RestrictedExpression)>,
    /// One record for each valid attestation.
    pub(crate) attestations: Vec<(String, RestrictedExpression)>,
    pub(crate) hour: i64,
    pub(crate) weekday: i64,
}

impl RuleInput {
    /// The request in Cedar's terms, checked against the schema.
    pub(crate) fn into_request(self, vocabulary: &Vocabulary) -> Option<Request> {
        let descriptor = actions::find(&self.action)?;
        let now = vec![
            ("hour".into(), RestrictedExpression::new_long(self.hour)),
            ("weekday".into(), RestrictedExpression::new_long(self.weekday)),
        ];
        let facts = [
            (descriptor.record.into(), RestrictedExpression::new_record(self.fields).ok()?),
            ("now".into(), RestrictedExpression::new_record(now).ok()?),
        ];
        let context = Context::from_pairs(facts.into_iter().chain(self.attestations));
        Request::new(
            vocabulary.client(&self.client),
            vocabulary.action(&self.action),
            if descriptor.is_on_domain() { vocabulary.domain(&self.key) } else { vocabulary.key(&self.key) },
            context.ok()?,
            Some(vocabulary.request_schema()),
        )
        .ok()
    }
}
