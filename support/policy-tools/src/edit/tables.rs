//! Edits the `[[kind]]` tables of a TOML file as text, so that comments and order are preserved. A *row* is one such
//! table. Keys are given by their original names, and also match their aliases.

use std::collections::BTreeMap;
use tally_policy::internals::original;
use toml::{Spanned, Value};

/// The fields of a row, with their positions in its text.
pub(crate) type Fields = BTreeMap<String, Spanned<Value>>;

/// Removes each `[[kind]]` table that has this field name and value. Comment lines after a removed table are kept,
/// because they describe the next table.
pub(crate) fn without_tables(text: &str, kind: &str, field: (&str, &str)) -> String {
    map_tables(text, kind, |block, fields| {
        let end = fields.values().map(|value| value.span().end).max().filter(|_| has_field(fields, field))?;
        Some(
            block.get(end..)?.split_once('\n').map_or("", |(_, rest)| rest.trim_start_matches(['\r', '\n'])).to_owned(),
        )
    })
}

/// Replaces each `[[kind]]` table for which `edit` returns a new text.
pub(crate) fn map_tables(text: &str, kind: &str, mut edit: impl FnMut(&str, &Fields) -> Option<String>) -> String {
    let edited =
        |block: String| parse_single_table(&block, kind).and_then(|fields| edit(&block, &fields)).unwrap_or(block);
    blocks(text).into_iter().map(edited).collect()
}

/// The fields of a text that is one table `[[kind]]` and nothing else.
pub(crate) fn parse_single_table(block: &str, kind: &str) -> Option<Fields> {
    let mut tables: BTreeMap<String, Vec<Fields>> = without_aliases(toml::from_str(block).ok()?);
    let [only] = <[Fields; 1]>::try_from(tables.remove(kind)?).ok()?;
    tables.is_empty().then(|| without_aliases(only))
}

pub(crate) fn has_field(fields: &Fields, (name, value): (&str, &str)) -> bool {
    fields.get(name).is_some_and(|given| given.get_ref().as_str() == Some(value))
}

pub(crate) fn replace_value(text: &str, old: &Spanned<Value>, new: &impl ToString) -> String {
    let mut text = text.to_owned();
    text.replace_range(old.span(), &new.to_string());
    text
}

pub(crate) fn append_text(text: &str, more: &str) -> String {
    [text, if text.is_empty() || text.ends_with('\n') { "" } else { "\n" }, more].concat()
}

/// Splits a file before each table header. The first block holds the top-level settings.
pub(crate) fn blocks(text: &str) -> Vec<String> {
    let mut blocks = vec![String::new()];
    for line in text.split_inclusive('\n') {
        match blocks.last_mut().filter(|_| !line.trim_start().starts_with('[')) {
            Some(block) => block.push_str(line),
            None => blocks.push(line.to_owned()),
        }
    }
    blocks
}

/// The fields of a block that has no header.
pub(crate) fn parse_fields(block: &str) -> Fields {
    without_aliases(toml::from_str(block).unwrap_or_default())
}

fn without_aliases<T>(fields: BTreeMap<String, T>) -> BTreeMap<String, T> {
    fields.into_iter().map(|(key, value)| (original(&key).to_owned(), value)).collect()
}

/// Sets a field of a block, or removes it if there is no value.
pub(crate) fn with_field(block: &str, fields: &Fields, name: &str, value: Option<&Value>) -> String {
    match (fields.get(name), value) {
        (Some(old), Some(value)) if old.get_ref() != value => replace_value(block, old, value),
        (None, Some(value)) => append_text(block.trim_end(), &format!("{name} = {value}\n\n")),
        (Some(old), None) => {
            let before = block.get(..old.span().start).unwrap_or_default().trim_end_matches(|c| c != '\n');
            let after = block.get(old.span().end..).and_then(|rest| rest.split_once('\n'));
            [before, after.map_or("", |(_, after)| after)].concat()
        }
        _ => block.to_owned(),
    }
}

/// The strings in a field, which holds one string or an array of them.
pub(crate) fn strings(fields: &Fields, name: &str) -> Vec<String> {
    let Some(value) = fields.get(name).map(Spanned::get_ref) else { return Vec::new() };
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
