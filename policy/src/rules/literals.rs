//! Every name and number that the rules spell out. A rule can tell two values apart only by one of these.

use crate::amount::parse_decimal;
use serde_json::Value;
use std::collections::BTreeSet;

/// The literals of all rules. Too many do no harm, so every text of a rule's JSON counts, whatever its role.
#[derive(Default)]
pub(crate) struct Literals {
    texts: BTreeSet<String>,
    /// The attributes that rules read, and the fields of records that they write.
    fields: BTreeSet<String>,
    /// The texts that read as decimals, in ten-thousandths.
    decimals: BTreeSet<i64>,
}

/// Where a decimal stands among those of the rules: the nearest ones at or below it, and at or above it.
pub(crate) type Band = (Option<i64>, Option<i64>);

impl Literals {
    /// Adds those of a rule, given as Cedar's JSON.
    pub(super) fn add(&mut self, rule: &Value) {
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
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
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

    /// The band of a decimal. Two of one band compare alike with every decimal in the rules.
    pub(crate) fn band(&self, decimal: i64) -> Band {
        (self.decimals.range(..=decimal).next_back().copied(), self.decimals.range(decimal..).next().copied())
    }
}
