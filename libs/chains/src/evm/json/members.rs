//! Reads the members of a JSON transaction under any of their aliases, and collects all errors.

use super::error::BadTransactionRequest as Bad;
use crate::excerpt::excerpt;
use crate::json::{OtherDocument, same_name};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;
use std::fmt;

/// The members in source order, including duplicates. A parser that kept only the last duplicate could sign a value
/// that nobody has reviewed.
pub(super) struct Object(pub(super) Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Object;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry()? {
                    members.push(member);
                }
                Ok(Object(members))
            }
        }
        reader.deserialize_map(Members)
    }
}

/// The result of reading a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Field<T> {
    Absent,
    /// The field is invalid, and the error has been recorded.
    Invalid,
    /// The field is valid. Holds its name as written in the JSON, and its value.
    Present(String, T),
}

impl<T> Field<T> {
    pub(super) fn value(self) -> Option<T> {
        match self {
            Self::Present(_, value) => Some(value),
            Self::Absent | Self::Invalid => None,
        }
    }

    /// Returns the name as written, if the field is present and valid.
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Present(name, _) => Some(name),
            Self::Absent | Self::Invalid => None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }
}

/// Reads fields and records errors.
pub(super) struct Members {
    remaining: Vec<(String, Value)>,
    errors: Vec<Bad>,
    missing: Vec<String>,
}

impl Members {
    /// Leaves out members that are null: libraries write out every field that a transaction could have.
    pub(super) fn new(object: Object) -> Self {
        let remaining = object.0.into_iter().filter(|(_, value)| !value.is_null()).collect();
        Self { remaining, errors: Vec::new(), missing: Vec::new() }
    }

    /// Returns the kind of document if it is not a transaction. The Safe SDK nests its transaction fields in `data`.
    pub(super) fn other_document(&self) -> Option<OtherDocument> {
        let inner = self.remaining.iter().filter(|(name, _)| name == "data").filter_map(|(_, value)| value.as_object());
        let inner = inner.flat_map(|fields| fields.keys());
        let names: Vec<_> = self.remaining.iter().map(|(name, _)| name).chain(inner).map(String::as_str).collect();
        OtherDocument::from_member_names(&names).filter(|kind| *kind != OtherDocument::Transaction)
    }

    /// Whether an unread member has this name, ignoring case and underscores.
    pub(super) fn has(&self, field_name: &str) -> bool {
        self.remaining.iter().any(|(name, _)| same_name(field_name, name))
    }

    /// Drops the members that match `predicate`, so that they are not reported as unknown.
    pub(super) fn discard(&mut self, predicate: impl Fn(&str, &Value) -> bool) {
        self.remaining.retain(|(name, value)| !predicate(name, value));
    }

    /// Takes the field with any of these names. If it occurs more than once, the values must be equal.
    pub(super) fn take<T: PartialEq>(
        &mut self,
        names: &[&str],
        read: impl Fn(&str, &Value) -> Result<T, Bad>,
    ) -> Field<T> {
        let is_match = |(name, _): &mut (String, Value)| names.iter().any(|field_name| same_name(field_name, name));
        let mut found = Field::Absent;
        for (name, value) in self.remaining.extract_if(.., is_match).collect::<Vec<_>>() {
            match (read(&name, &value), &found) {
                (Err(error), _) => {
                    self.errors.push(error);
                    found = Field::Invalid;
                }
                (Ok(value), Field::Absent) => found = Field::Present(name, value),
                (Ok(value), Field::Present(first, before)) if value != *before => {
                    self.errors.push(if *first == name {
                        Bad::Duplicate { field: name }
                    } else {
                        Bad::AliasConflict { first: first.clone(), second: name }
                    });
                    found = Field::Invalid;
                }
                (Ok(_), _) => (),
            }
        }
        found
    }

    /// The value of a field that must be there. Notes a field that is missing.
    pub(super) fn require<T>(&mut self, field: Field<T>, name: &str) -> Option<T> {
        if field.is_absent() {
            self.record_missing(format!("`{name}`"));
        }
        field.value()
    }

    pub(super) fn record_missing(&mut self, what: String) {
        self.missing.push(what);
    }

    pub(super) fn record_error(&mut self, error: Bad) {
        self.errors.push(error);
    }

    /// Returns all recorded errors together, if there are any.
    pub(super) fn finish(mut self) -> Result<(), Bad> {
        let is_transaction = |value: &Value| value.get("to").is_some() || value.get("nonce").is_some();
        if let Some((field, _)) = self.remaining.iter().find(|(_, value)| is_transaction(value)) {
            return Err(Bad::Nested { field: excerpt(field) });
        }
        let fields: Vec<_> = self.remaining.iter().map(|(name, _)| format!("`{}`", excerpt(name))).collect();
        self.errors.extend((!fields.is_empty()).then_some(Bad::Unknown { fields }));
        let fields = self.missing;
        self.errors.extend((!fields.is_empty()).then_some(Bad::Missing { fields }));
        match self.errors.len() {
            0 => Ok(()),
            1 => Err(self.errors.remove(0)),
            _ => Err(Bad::Several(self.errors)),
        }
    }
}
