//! Reads the members of a JSON transaction under any of their aliases, and collects all errors.

use super::bad::BadTransactionRequest as Bad;
use crate::json::{OtherDocument, same_name};
use crate::shown::shown;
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
    /// The field is absent.
    Absent,
    /// The field is invalid, and the error has been recorded.
    Wrong,
    /// Its value, and the name that it has.
    Is(String, T),
}

impl<T> Field<T> {
    pub(super) fn value(self) -> Option<T> {
        match self {
            Self::Is(_, value) => Some(value),
            Self::Absent | Self::Wrong => None,
        }
    }

    /// Returns the name as written, if the field is present and valid.
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Is(name, _) => Some(name),
            Self::Absent | Self::Wrong => None,
        }
    }

    pub(super) fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }
}

/// Reads fields and records errors.
pub(super) struct Members {
    left: Vec<(String, Value)>,
    wrong: Vec<Bad>,
    missing: Vec<String>,
}

impl Members {
    /// Leaves out members that are null: libraries write out every field that a transaction could have.
    pub(super) fn new(object: Object) -> Self {
        let left = object.0.into_iter().filter(|(_, value)| !value.is_null()).collect();
        Self { left, wrong: Vec::new(), missing: Vec::new() }
    }

    /// Returns the kind of document if it is not a transaction. The Safe SDK nests its transaction fields in `data`.
    pub(super) fn other(&self) -> Option<OtherDocument> {
        let inner = self.left.iter().filter(|(name, _)| name == "data").filter_map(|(_, value)| value.as_object());
        let inner = inner.flat_map(|fields| fields.keys());
        let names: Vec<_> = self.left.iter().map(|(name, _)| name).chain(inner).map(String::as_str).collect();
        OtherDocument::of(&names).filter(|kind| *kind != OtherDocument::Transaction)
    }

    /// Whether it has that field.
    pub(super) fn has(&self, known: &str) -> bool {
        self.left.iter().any(|(name, _)| same_name(known, name))
    }

    /// Forgets members that say nothing about the transaction.
    pub(super) fn leave_out(&mut self, is_such: impl Fn(&str, &Value) -> bool) {
        self.left.retain(|(name, value)| !is_such(name, value));
    }

    /// Takes the field with any of these names. If it occurs more than once, the values must be equal.
    pub(super) fn take<T: PartialEq>(
        &mut self,
        names: &[&str],
        read: impl Fn(&str, &Value) -> Result<T, Bad>,
    ) -> Field<T> {
        let is_it = |(name, _): &mut (String, Value)| names.iter().any(|known| same_name(known, name));
        let mut found = Field::Absent;
        for (name, value) in self.left.extract_if(.., is_it).collect::<Vec<_>>() {
            match (read(&name, &value), &found) {
                (Err(wrong), _) => {
                    self.wrong.push(wrong);
                    found = Field::Wrong;
                }
                (Ok(value), Field::Absent) => found = Field::Is(name, value),
                (Ok(value), Field::Is(first, before)) if value != *before => {
                    self.wrong.push(if *first == name {
                        Bad::Twice { field: name }
                    } else {
                        Bad::Differ { first: first.clone(), second: name }
                    });
                    found = Field::Wrong;
                }
                (Ok(_), _) => (),
            }
        }
        found
    }

    /// The value of a field that must be there. Notes a field that is missing.
    pub(super) fn require<T>(&mut self, field: Field<T>, name: &str) -> Option<T> {
        if field.is_absent() {
            self.miss(format!("`{name}`"));
        }
        field.value()
    }

    pub(super) fn miss(&mut self, what: String) {
        self.missing.push(what);
    }

    pub(super) fn refuse(&mut self, wrong: Bad) {
        self.wrong.push(wrong);
    }

    /// Returns all recorded errors together, if there are any.
    pub(super) fn finish(mut self) -> Result<(), Bad> {
        let is_transaction = |value: &Value| value.get("to").is_some() || value.get("nonce").is_some();
        if let Some((field, _)) = self.left.iter().find(|(_, value)| is_transaction(value)) {
            return Err(Bad::Inside { field: shown(field) });
        }
        let fields: Vec<_> = self.left.iter().map(|(name, _)| format!("`{}`", shown(name))).collect();
        self.wrong.extend((!fields.is_empty()).then_some(Bad::Unknown { fields }));
        let fields = self.missing;
        self.wrong.extend((!fields.is_empty()).then_some(Bad::Missing { fields }));
        match self.wrong.len() {
            0 => Ok(()),
            1 => Err(self.wrong.remove(0)),
            _ => Err(Bad::Several(self.wrong)),
        }
    }
}
