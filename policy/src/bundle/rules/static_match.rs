//! Determines statically, from a rule's Cedar JSON, whether it matches a client's requests for an action. The client,
//! its groups and the action are known. The request's facts are unknown and may have any value.

use crate::bundle::actions;
use crate::bundle::rules::expression::{Clause, operation};
use crate::bundle::rules::{Rule, can_fail};
use serde_json::Value;
use tally_domain::roster::RosterClient;
use tally_domain::{Edition, EditionRule};

/// Whether a rule or expression is true for all, possibly some, or none of the requests. `Always` and `Never` also say
/// that evaluating it cannot fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holds {
    Always,
    /// It may depend on the request.
    Maybe,
    /// For no request.
    Never,
}

use Holds::{Always, Maybe, Never};

/// Whether the rule matches this client's requests for this action, by the analysis of this edition. The action must be
/// in no action group, and its resource must be a key.
///
/// Only the analysis of edition 4 is sound. The earlier one says how released versions classify a change.
pub fn rule_matches(rule: &Rule, client: &RosterClient, action: &str, edition: Edition) -> Holds {
    evaluate(rule, &PartialRequest { client: Some(client), action: Some(action), edition, resource: None })
}

/// Whether the rule matches this client's requests for this action on one resource, given by its entity type and ID.
/// It ignores action groups, and only advises clients.
pub fn rule_matches_on(rule: &Rule, client: &RosterClient, action: &str, resource: (&str, &str)) -> Holds {
    let edition = EditionRule::RestrictionsLiftNoDenial.since();
    evaluate(rule, &PartialRequest { client: Some(client), action: Some(action), edition, resource: Some(resource) })
}

/// Whether the rule may match some request for this key, by this client or by any. From edition 5, the text that
/// approvers sign depends on the answer, so a more exact analysis needs a new edition.
pub(crate) fn may_match_key(rule: &Rule, client: Option<&RosterClient>, key: &str) -> bool {
    let edition = EditionRule::NamesFromKeysLists.since();
    evaluate(rule, &PartialRequest { client, action: None, edition, resource: Some(("Key", key)) }) != Never
}

fn evaluate(rule: &Rule, request: &PartialRequest<'_>) -> Holds {
    let scope = ["principal", "action", "resource"].map(|variable| (request.scope(variable, &rule.ast), false));
    match scope.into_iter().fold((Always, false), and) {
        // Most rules are for other actions, and their clauses would be analysed once for each client.
        (Never, _) => Never,
        scope => rule.clauses().map(|clause| request.clause(&clause)).fold(scope, and).0,
    }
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
    /// `None` stands for any client.
    client: Option<&'a RosterClient>,
    /// `None` stands for any action.
    action: Option<&'a str>,
    edition: Edition,
    /// The entity type and ID. `None` stands for any key.
    resource: Option<(&'a str, &'a str)>,
}

impl PartialRequest<'_> {
    fn is_sound(&self) -> bool {
        self.edition.has(EditionRule::RestrictionsLiftNoDenial)
    }

    fn scope(&self, variable: &str, ast: &Value) -> Holds {
        let Some(constraint) = ast.get(variable) else { return Maybe };
        let operator = constraint.get("op").and_then(Value::as_str).unwrap_or_default();
        match (operator, constraint.get("entity"), constraint.get("entities").and_then(Value::as_array)) {
            ("All" | "all", ..) => Always,
            ("==", Some(entity), _) => self.equals(variable, entity),
            ("in", Some(entity), _) => self.is_in(variable, entity),
            ("in", None, Some(entities)) => any(entities.iter().map(|entity| self.is_in(variable, entity))),
            ("is", ..) if self.is_sound() => {
                let within = constraint.get("in").map(|within| within.get("entity").unwrap_or(&Value::Null));
                let is_member = within.map_or(Always, |entity| self.is_in(variable, entity));
                and((self.has_type(variable, constraint), false), (is_member, false)).0
            }
            _ => Maybe,
        }
    }

    fn clause(&self, clause: &Clause<'_>) -> (Holds, bool) {
        let result = self.expression(clause.body);
        (if clause.is_when { result } else { not(result) }, can_fail(clause.body, self.edition))
    }

    fn expression(&self, expression: &Value) -> Holds {
        let Some((operator, operands)) = operation(expression) else { return Maybe };
        let part = |side: &str| operands.get(side).unwrap_or(&Value::Null);
        let left = part("left");
        let right = part("right");
        let holds = |part: &Value| (self.expression(part), can_fail(part, self.edition));
        match operator {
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
            // The remaining operators evaluate all of their operands.
            _ if self.is_sound() && can_fail(expression, self.edition) => Maybe,
            "==" => self.equality(left, right),
            "!=" => not(self.equality(left, right)),
            "in" => match (variable(left), right.get("Set").and_then(Value::as_array)) {
                (Some(variable), Some(entities)) => {
                    any(entities.iter().map(|one| literal(one).map_or(Maybe, |entity| self.is_in(variable, entity))))
                }
                (Some(variable), None) => literal(right).map_or(Maybe, |entity| self.is_in(variable, entity)),
                (None, _) => Maybe,
            },
            "contains" if self.resource.is_some() => match left.get("Set").and_then(Value::as_array) {
                Some(members) => any(members.iter().map(|member| self.equality(member, right))),
                None => Maybe,
            },
            // The context of a signing action can also have the records of risk providers.
            "has" if self.resource.is_some() => Maybe,
            "has" if self.is_sound() && variable(left) == Some("context") => {
                let record = self.action.and_then(actions::find).map(|action| action.record);
                part("attr").as_str().map_or(Maybe, |name| from_bool(name == "now" || Some(name) == record))
            }
            _ => Maybe,
        }
    }

    fn equality(&self, left: &Value, right: &Value) -> Holds {
        match (variable(left), literal(right), variable(right), literal(left)) {
            (Some(variable), Some(entity), ..) | (_, _, Some(variable), Some(entity)) => self.equals(variable, entity),
            _ => Maybe,
        }
    }

    /// Whether the variable equals this entity. A client never equals one of its groups.
    fn equals(&self, variable: &str, entity: &Value) -> Holds {
        match (variable, type_and_id(entity)) {
            ("principal", Some(("Group", _))) if self.is_sound() => Never,
            _ => self.is_in(variable, entity),
        }
    }

    /// Whether the variable equals this entity or is in it.
    fn is_in(&self, variable: &str, entity: &Value) -> Holds {
        match (variable, type_and_id(entity)) {
            ("principal", Some(("Client", id))) => {
                self.client.map_or(Maybe, |client| from_bool(client.id.as_str() == id))
            }
            ("principal", Some(("Group", id))) => {
                self.client.map_or(Maybe, |client| from_bool(client.groups.iter().any(|group| group == id)))
            }
            ("action", Some(("Action", id))) => self.action.map_or(Maybe, |action| from_bool(action == id)),
            ("resource", named @ Some(_)) if self.resource.is_some() => from_bool(named == self.resource),
            ("resource", Some(("Domain", _))) if self.is_sound() => Never,
            _ => Maybe,
        }
    }

    /// Whether the variable has the type that an `is` in the scope names.
    fn has_type(&self, variable: &str, constraint: &Value) -> Holds {
        let own = if variable == "principal" { "Client" } else { self.resource.map_or("Key", |(kind, _)| kind) };
        constraint.get("entity_type").and_then(Value::as_str).map_or(Maybe, |named| from_bool(named == own))
    }
}

fn type_and_id(entity: &Value) -> Option<(&str, &str)> {
    let entity = entity.get("__entity").unwrap_or(entity);
    Some((entity.get("type")?.as_str()?, entity.get("id")?.as_str()?))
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
