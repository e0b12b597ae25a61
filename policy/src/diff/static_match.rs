//! Determines statically, from a rule's Cedar JSON, whether it matches a client's requests for an action. The client,
//! its groups and the action are known. The request's facts are unknown and may have any value.

use crate::bundle::name_use::can_fail;
use crate::bundle::rules::Rule;
use serde_json::Value;
use tally_domain::roster::RosterClient;

/// Whether a rule or expression is true for all, possibly some, or none of the requests. `Always` and `Never` also say
/// that evaluating it cannot fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holds {
    Always,
    Maybe,
    Never,
}

use Holds::{Always, Maybe, Never};

/// Whether the rule matches this client's requests for this action. Action groups are not expanded, so pass only an
/// action that is in no group.
pub(crate) fn rule_matches(rule: &Rule, client: &RosterClient, action: &str) -> Holds {
    let request = PartialRequest { client, action };
    let scope = ["principal", "action", "resource"].map(|variable| request.scope(variable, &rule.ast));
    let conditions = rule.ast.get("conditions").and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
    let parts = scope.into_iter().chain(conditions.iter().map(|condition| request.condition(condition)));
    parts.fold((Always, false), and).0
}

/// Computes `before && part`. Each pair holds a result and whether its evaluation can fail. Cedar short-circuits, so a
/// false `before` always gives `Never`. A false `part` gives `Never` only if `before` cannot fail.
fn and((before, before_can_fail): (Holds, bool), (part, part_can_fail): (Holds, bool)) -> (Holds, bool) {
    let both = match (before, part) {
        (Never, _) => Never,
        (_, Never) if !before_can_fail => Never,
        (Always, Always) => Always,
        _ => Maybe,
    };
    (both, before_can_fail || part_can_fail)
}

fn not(result: Holds) -> Holds {
    match result {
        Always => Never,
        Maybe => Maybe,
        Never => Always,
    }
}

fn from_bool(result: bool) -> Holds {
    if result { Always } else { Never }
}

struct PartialRequest<'a> {
    client: &'a RosterClient,
    action: &'a str,
}

impl PartialRequest<'_> {
    fn scope(&self, variable: &str, ast: &Value) -> (Holds, bool) {
        let Some(constraint) = ast.get(variable) else { return (Maybe, false) };
        let operator = constraint.get("op").and_then(Value::as_str).unwrap_or_default();
        let one = constraint.get("entity").map(|entity| self.is_in(variable, entity));
        let result = match (operator, one, constraint.get("entities").and_then(Value::as_array)) {
            ("All" | "all", ..) => Always,
            ("==" | "in", Some(result), _) => result,
            ("in", None, Some(entities)) => any(entities.iter().map(|entity| self.is_in(variable, entity))),
            _ => Maybe,
        };
        (result, false)
    }

    fn condition(&self, condition: &Value) -> (Holds, bool) {
        let (Some(kind), Some(body)) = (condition.get("kind").and_then(Value::as_str), condition.get("body")) else {
            return (Maybe, true);
        };
        let result = self.expression(body);
        (if kind == "when" { result } else { not(result) }, can_fail(body))
    }

    fn expression(&self, expression: &Value) -> Holds {
        let only = expression.as_object().filter(|fields| fields.len() == 1).and_then(|fields| fields.iter().next());
        let Some((operator, operands)) = only else { return Maybe };
        let part = |side: &str| operands.get(side).unwrap_or(&Value::Null);
        let (left, right) = (part("left"), part("right"));
        let holds = |part: &Value| (self.expression(part), can_fail(part));
        match operator.as_str() {
            "Value" => operands.as_bool().map_or(Maybe, from_bool),
            "&&" => and(holds(left), holds(right)).0,
            // De Morgan's law: `a || b` equals `!(!a && !b)`.
            "||" => {
                let negate = |(result, part_can_fail)| (not(result), part_can_fail);
                not(and(negate(holds(left)), negate(holds(right))).0)
            }
            "!" => not(self.expression(part("arg"))),
            "if-then-else" => match self.expression(part("if")) {
                Always => self.expression(part("then")),
                Never => self.expression(part("else")),
                Maybe => Maybe,
            },
            "==" => self.equality(left, right),
            "!=" => not(self.equality(left, right)),
            "in" => match (variable(left), right.get("Set").and_then(Value::as_array)) {
                (Some(variable), Some(entities)) => {
                    any(entities.iter().map(|one| literal(one).map_or(Maybe, |entity| self.is_in(variable, entity))))
                }
                (Some(variable), None) => literal(right).map_or(Maybe, |entity| self.is_in(variable, entity)),
                (None, _) => Maybe,
            },
            _ => Maybe,
        }
    }

    fn equality(&self, left: &Value, right: &Value) -> Holds {
        match (variable(left), literal(right), variable(right), literal(left)) {
            (Some(variable), Some(entity), ..) | (_, _, Some(variable), Some(entity)) => self.is_in(variable, entity),
            _ => Maybe,
        }
    }

    /// Whether the variable equals this entity or is in it. No client is a group, so one check serves both.
    fn is_in(&self, variable: &str, entity: &Value) -> Holds {
        let entity = entity.get("__entity").unwrap_or(entity);
        let text = |field: &str| entity.get(field).and_then(Value::as_str);
        match (variable, text("type"), text("id")) {
            ("principal", Some("Client"), Some(id)) => from_bool(self.client.id.as_str() == id),
            ("principal", Some("Group"), Some(id)) => from_bool(self.client.groups.iter().any(|group| group == id)),
            ("action", Some("Action"), Some(id)) => from_bool(self.action == id),
            _ => Maybe,
        }
    }
}

fn any(all: impl Iterator<Item = Holds>) -> Holds {
    all.fold(Never, |before, one| match (before, one) {
        (Always, _) | (_, Always) => Always,
        (Never, Never) => Never,
        _ => Maybe,
    })
}

fn variable(expression: &Value) -> Option<&str> {
    expression.get("Var")?.as_str()
}

/// Returns the expression's entity literal, if it is one.
fn literal(expression: &Value) -> Option<&Value> {
    expression.get("Value")
}
