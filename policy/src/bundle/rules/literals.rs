//! Collects the strings, field names and numbers that appear in the rules. They are used to group the transfers of a
//! request that no rule can distinguish, so that Cedar evaluates each group only once.

use crate::amount::parse_decimal;
use serde_json::Value;
use std::collections::BTreeSet;

/// The literals of all rules. A superset is harmless, so every string in a rule's JSON is included, whatever its role.
#[derive(Default)]
pub(crate) struct Literals {
    texts: BTreeSet<String>,
    /// The attributes that rules read, and the fields of records that they write.
    fields: BTreeSet<String>,
    /// The texts that read as decimals, in ten-thousandths.
    decimals: BTreeSet<i64>,
    integers: BTreeSet<i64>,
}

/// A number's position among the rules' numbers: the nearest one at or below it, and the nearest at or above it.
pub(crate) type Band = (Option<i64>, Option<i64>);

impl Literals {
    /// Adds the literals of a rule, given as Cedar JSON.
    pub(crate) fn add(&mut self, rule: &Value) {
        match rule {
            Value::String(text) => {
                self.decimals.extend(parse_decimal(text));
                self.texts.insert(text.clone());
            }
            Value::Array(items) => items.iter().for_each(|item| self.add(item)),
            Value::Object(members) => {
                let read = members.get("attr").and_then(Value::as_str);
                self.fields.extend(members.keys().cloned().chain(read.map(str::to_owned)));
                members.values().for_each(|member| self.add(member));
            }
            Value::Number(number) => self.integers.extend(number.as_i64()),
            Value::Null | Value::Bool(_) => {}
        }
    }

    /// Whether a rule may name this entity.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.texts.contains(name)
    }

    /// Whether a rule may depend on the value of a field with this name.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.fields.contains(name)
    }

    /// The integers, in ascending order.
    pub(crate) fn integers(&self) -> impl Iterator<Item = i64> {
        self.integers.iter().copied()
    }

    /// Returns a decimal's band. Two decimals in the same band compare identically with every decimal in the rules.
    pub(crate) fn band(&self, decimal: i64) -> Band {
        band(&self.decimals, decimal)
    }

    /// Returns an integer's band among the integers in the rules.
    pub(crate) fn integer_band(&self, integer: i64) -> Band {
        band(&self.integers, integer)
    }
}

fn band(literals: &BTreeSet<i64>, value: i64) -> Band {
    (literals.range(..=value).next_back().copied(), literals.range(value..).next().copied())
}
