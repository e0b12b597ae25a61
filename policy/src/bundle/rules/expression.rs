//! Reads the structure of a rule from its Cedar JSON.

use super::Rule;
use serde_json::Value;

/// The members of an operation that are expressions. Others, such as a pattern or an attribute's name, are not.
const OPERAND_NAMES: [&str; 7] = ["left", "right", "arg", "if", "then", "else", "in"];

/// A `when` or `unless` clause.
pub(crate) struct Clause<'a> {
    pub(crate) is_when: bool,
    pub(crate) body: &'a Value,
}

impl Rule {
    /// The rule's clauses, in the order in which Cedar evaluates them.
    pub(crate) fn clauses(&self) -> impl Iterator<Item = Clause<'_>> {
        self.ast.get("conditions").and_then(Value::as_array).into_iter().flatten().map(|condition| Clause {
            is_when: condition.get("kind").is_some_and(|kind| kind == "when"),
            body: condition.get("body").unwrap_or(&Value::Null),
        })
    }

    /// All expressions in the rule's clauses, at any depth.
    pub fn expressions(&self) -> impl Iterator<Item = &Value> {
        self.clauses().flat_map(|clause| parts(clause.body))
    }
}

/// An expression's operator or function, and the value that holds its operands.
pub fn operation(expression: &Value) -> Option<(&str, &Value)> {
    let members = expression.as_object().filter(|members| members.len() == 1)?;
    members.iter().next().map(|(operator, operands)| (operator.as_str(), operands))
}

/// An expression's operands, in their written order.
pub(crate) fn operands(expression: &Value) -> Vec<&Value> {
    match operation(expression) {
        None | Some(("Value" | "Var", _)) => Vec::new(),
        Some(("Record", Value::Object(fields))) => fields.values().collect(),
        Some((_, Value::Array(items))) => items.iter().collect(),
        Some((_, members)) => OPERAND_NAMES.iter().filter_map(|name| members.get(name)).collect(),
    }
}

/// The expression and all of its subexpressions.
pub(crate) fn parts(expression: &Value) -> impl Iterator<Item = &Value> {
    let mut pending = vec![expression];
    std::iter::from_fn(move || pending.pop().inspect(|part| pending.extend(operands(part))))
}

/// The names after `context` in `context.RECORD.FIELD`.
pub fn path(expression: &Value) -> Option<Vec<&str>> {
    if let Some(variable) = expression.get("Var") {
        return (variable.as_str()? == "context").then(Vec::new);
    }
    let link = expression.get(".")?;
    let mut path = path(link.get("left")?)?;
    path.push(link.get("attr")?.as_str()?);
    Some(path)
}
