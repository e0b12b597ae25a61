//! Builds a request in Cedar's terms, and checks it against the schema.
//!
//! Cedar's facade takes expressions, evaluates them, and converts the values back twice to check their types. That costs
//! more than evaluating the rules. This module builds the values directly, and checks them in place.

use cedar_policy::{Context, EntityUid, Request, Schema};
use cedar_policy_core::ast::{self, Literal, Name, PartialValue, RequestSchema as _, Value, ValueKind};
use cedar_policy_core::extensions::Extensions;
use cedar_policy_core::validator::ValidatorSchema;
use cedar_policy_core::validator::types::{BoolType, EntityKind, Type};
use smol_str::SmolStr;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// A value that rules can read.
#[derive(Clone)]
pub(crate) struct Term(Value);

/// A named member of a record.
pub(crate) type Field = (SmolStr, Term);

impl Term {
    pub(crate) fn bool(value: bool) -> Self {
        Self(value.into())
    }

    pub(crate) fn long(value: i64) -> Self {
        Self(value.into())
    }

    pub(crate) fn text(value: &str) -> Self {
        Self(value.into())
    }

    pub(crate) fn entity(id: EntityUid) -> Self {
        Self(ast::EntityUID::from(id).into())
    }

    /// Digits that Cedar rejects stay text, so that the request does not fit the schema.
    pub(crate) fn decimal(digits: &str) -> Self {
        static NAME: LazyLock<Option<Name>> = LazyLock::new(|| Name::parse_unqualified_name("decimal").ok());
        let constructor = NAME.as_ref().and_then(|name| Extensions::all_available().func(name).ok());
        match constructor.and_then(|constructor| constructor.call(&[digits.into()]).ok()) {
            Some(PartialValue::Value(number)) => Self(number),
            Some(PartialValue::Residual(_)) | None => Self::text(digits),
        }
    }

    pub(crate) fn set(members: impl IntoIterator<Item = Self>) -> Self {
        Self(Value::set(members.into_iter().map(|member| member.0), None))
    }

    /// `None` if two fields have the same name.
    pub(crate) fn record(fields: impl IntoIterator<Item = Field>) -> Option<Self> {
        Some(Self(Value::record_arc(by_name(fields)?, None)))
    }
}

fn by_name(fields: impl IntoIterator<Item = Field>) -> Option<Arc<BTreeMap<SmolStr, Value>>> {
    let mut map = BTreeMap::new();
    let are_distinct = fields.into_iter().all(|(name, term)| map.insert(name, term.0).is_none());
    are_distinct.then(|| Arc::new(map))
}

/// A context that may lack records of the schema.
pub(crate) fn partial_context(records: impl IntoIterator<Item = Field>) -> Option<Context> {
    Some(ast::Context::Value(by_name(records)?).into())
}

/// `None` if the request does not fit the schema.
pub(crate) fn checked_request(
    principal: EntityUid,
    action: EntityUid,
    resource: EntityUid,
    records: impl IntoIterator<Item = Field>,
    schema: &Schema,
) -> Option<Request> {
    let schema: &ValidatorSchema = schema.as_ref();
    schema.validate_scope_variables(Some(principal.as_ref()), Some(action.as_ref()), Some(resource.as_ref())).ok()?;
    let records = by_name(records)?;
    if !has_type(&Value::record_arc(records.clone(), None), schema.context_type(action.as_ref())?) {
        return None;
    }
    Request::new(principal, action, resource, ast::Context::Value(records).into(), None).ok()
}

/// Cedar's own check for a schema without enumerated entities, and without actions in a context. No bundle has either.
fn has_type(value: &Value, expected: &Type) -> bool {
    match (&value.value, expected) {
        (ValueKind::Lit(Literal::Bool(_)), Type::Bool(BoolType::AnyBool))
        | (ValueKind::Lit(Literal::Long(_)), Type::Long)
        | (ValueKind::Lit(Literal::String(_)), Type::String) => true,
        (ValueKind::Lit(Literal::EntityUID(id)), Type::Entity(EntityKind::Entity(kinds))) => {
            kinds.get_single_entity() == Some(id.entity_type())
        }
        (ValueKind::ExtensionValue(value), Type::ExtensionType { name }) => value.typename() == *name,
        (ValueKind::Set(members), Type::Set { element_type: Some(expected) }) => {
            members.iter().all(|member| has_type(member, expected))
        }
        (ValueKind::Record(fields), Type::Record { attrs, .. }) => {
            fields.iter().all(|(name, field)| attrs.get_attr(name).is_some_and(|attr| has_type(field, &attr.attr_type)))
                && attrs.iter().all(|(name, attr)| !attr.is_required || fields.contains_key(name))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(kind: &str) -> EntityUid {
        format!("{kind}::\"x\"").parse().unwrap()
    }

    /// Each term, and the same value in Cedar's syntax.
    fn samples() -> Vec<(Term, String)> {
        let mut all = vec![
            (Term::bool(false), "false".into()),
            (Term::long(-7), "-7".into()),
            (Term::text("1.5"), "\"1.5\"".into()),
            (Term::decimal("1.5000"), "decimal(\"1.5\")".into()),
            (Term::decimal("1.00001"), "\"1.00001\"".into()),
            (Term::entity(id("A")), id("A").to_string()),
            (Term::entity(id("B")), id("B").to_string()),
            (Term::set([]), "[]".into()),
            (Term::record([]).unwrap(), "{}".into()),
        ];
        for (term, text) in all.clone() {
            let field = |name: &str| (SmolStr::from(name), term.clone());
            assert!(Term::record([field("a"), field("a")]).is_none());
            all.push((Term::set([term.clone(), term.clone()]), format!("[{text}]")));
            all.push((Term::set([term.clone(), Term::long(1)]), format!("[{text}, 1]")));
            all.push((Term::record([field("a")]).unwrap(), format!("{{a: {text}}}")));
            all.push((Term::record([field("b"), field("a")]).unwrap(), format!("{{a: {text}, b: {text}}}")));
        }
        all
    }

    #[test]
    fn requests_are_built_and_refused_as_by_cedars_facade() {
        assert!(!crate::bundle::vocabulary::SCHEMA.contains(" enum "));
        let parse = |text: &str| Context::from_pairs([("v".to_owned(), text.parse().unwrap())]).unwrap();
        let samples: Vec<_> = samples().into_iter().map(|(term, text)| (term, parse(&text))).collect();
        let scopes = [["A", "Action", "B"], ["B", "Action", "B"], ["A", "Action", "A"], ["A", "A", "B"]];
        let scopes = scopes.map(|kinds| kinds.map(id));
        let shapes = ["T", "Set<T>", "{a: T}", "{a?: T}", "{a: T, b: Long}", "{a: T, b?: T}"];
        let kinds = ["Bool", "Long", "String", "decimal", "ipaddr", "A"];
        let mut accepted = 0;
        for kind in kinds.into_iter().flat_map(|kind| shapes.map(|shape| shape.replace('T', kind))) {
            let text =
                format!("entity A, B; action x appliesTo {{principal: A, resource: B, context: {{v: {kind}}}}};");
            let schema: Schema = text.parse().unwrap();
            for (term, context) in &samples {
                for [client, action, key] in scopes.clone() {
                    let plain =
                        Request::new(client.clone(), action.clone(), key.clone(), context.clone(), Some(&schema));
                    let direct = checked_request(client, action, key, [("v".into(), term.clone())], &schema);
                    accepted += usize::from(direct.is_some());
                    assert_eq!(direct, plain.ok(), "{context} as {kind}");
                }
            }
        }
        assert!(accepted > 40);
    }
}
