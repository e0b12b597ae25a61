//! The conditions of all rules, used to report which one failed. Rules share many conditions, so each is stored once
//! and evaluated at most once per request.

use super::source::{ConditionText, NormalizedText};
use crate::error::Problem;
use cedar_policy::{Entities, EvalResult, EvaluationError, Expression, Request, eval_expression};
use std::collections::BTreeMap;
use std::str::FromStr;

#[derive(Default)]
pub(super) struct Conditions {
    list: Vec<Condition>,
    index_by_text: BTreeMap<String, usize>,
}

struct Condition {
    display: String,
    expression: Expression,
}

/// The cached evaluation results for one request.
pub(super) struct ConditionCache<'a> {
    conditions: &'a Conditions,
    request: &'a Request,
    entities: &'a Entities,
    /// The result of each condition, if it has been evaluated.
    results: Vec<Option<bool>>,
}

/// The attribute that a record lacked, if that is the error. Cedar exposes the name only in its message. If that
/// wording changes, the error is treated as an ordinary evaluation error, which denies the request.
pub(crate) fn absent_attribute(error: &EvaluationError) -> Option<String> {
    let EvaluationError::RecordAttrDoesNotExist(absent) = error else { return None };
    absent.to_string().split('`').nth(1).map(str::to_owned)
}

impl Conditions {
    /// Adds a condition and returns its index.
    pub(super) fn add(&mut self, text: ConditionText) -> Result<usize, Problem> {
        if let Some(index) = self.index_by_text.get(&text.display) {
            return Ok(*index);
        }
        let expression = Expression::from_str(&NormalizedText::new(&text.expression).text)
            .map_err(|_| Problem::Internal { what: "condition of a rule" })?;
        let position = self.list.len();
        self.index_by_text.insert(text.display.clone(), position);
        self.list.push(Condition { display: text.display, expression });
        Ok(position)
    }

    /// Returns the source text of the condition at this index.
    pub(super) fn display(&self, position: usize) -> &str {
        self.list.get(position).map_or("", |condition| &condition.display)
    }

    pub(super) fn expression(&self, position: usize) -> Option<&Expression> {
        self.list.get(position).map(|condition| &condition.expression)
    }

    pub(super) fn for_request<'a>(&'a self, request: &'a Request, entities: &'a Entities) -> ConditionCache<'a> {
        ConditionCache { conditions: self, request, entities, results: vec![None; self.list.len()] }
    }
}

impl ConditionCache<'_> {
    /// Whether the condition at this index is false, or reads a record for which `is_missing` holds.
    pub(super) fn is_refuted(&self, position: usize, is_missing: impl Fn(&str) -> bool) -> bool {
        let Some(condition) = self.conditions.list.get(position) else { return false };
        match eval_expression(self.request, self.entities, &condition.expression) {
            Ok(value) => value == EvalResult::Bool(false),
            Err(error) => absent_attribute(&error).is_some_and(|record| is_missing(&record)),
        }
    }

    /// Whether the condition at this index holds. Returns `false` if evaluation fails.
    pub(super) fn holds(&mut self, position: usize) -> bool {
        let (Some(condition), Some(cached)) = (self.conditions.list.get(position), self.results.get_mut(position))
        else {
            return false;
        };
        *cached.get_or_insert_with(|| {
            let value = eval_expression(self.request, self.entities, &condition.expression);
            matches!(value, Ok(EvalResult::Bool(true)))
        })
    }
}
