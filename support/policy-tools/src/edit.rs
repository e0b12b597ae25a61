//! Routine edits to a bundle's files. Only the changed bytes are replaced, so comments and order are preserved.
//! Validation is left to loading the result.

pub(crate) mod tables;

use std::collections::BTreeSet;
use tables::{Fields, append_text, has_field, map_tables, parse_single_table, replace_value, without_tables};
use tally_policy::internals::{BUNDLE, CONSOLE, GROUPS, LIMITS, file_text, line_entry, valid_name};
use tally_policy::{BundleError, Files, Problem};
use toml::Value;

#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(tag = "edit", rename_all = "snake_case", deny_unknown_fields)]
pub enum Edit {
    /// Puts an address or account on a list; the name may be empty.
    AddPayee {
        list: String,
        address: String,
        name: String,
    },
    /// Removes an address or account from a list.
    RemovePayee {
        list: String,
        address: String,
    },
    /// Sets a limit's `max` or `count`.
    SetLimit {
        id: String,
        max: String,
    },
    /// Adds a `[[passkey]]` entry, creates its user if necessary, and adds the user to these groups.
    Enrol {
        entry: String,
        groups: BTreeSet<String>,
    },
    RemovePasskey {
        id: String,
    },
    /// Removes a user, with all group memberships and passkeys.
    RemovePerson {
        name: String,
    },
    /// Sets the bundle's version.
    Version {
        version: u64,
    },
}

impl Edit {
    /// Applies the edit and returns the updated files.
    ///
    /// # Errors
    /// [`BundleError`] when the item to edit is missing, or is not written in the usual form.
    pub fn apply(&self, mut files: Files) -> Result<Files, BundleError> {
        match self {
            Self::AddPayee { list, address, name } => edit_file(&mut files, &list_path(list)?, |text| {
                let address = one_line(address, "address")?;
                let name = one_line(name, "name")?;
                Ok(append_text(
                    text,
                    &if name.is_empty() { format!("{address}\n") } else { format!("{address} = {name}\n") },
                ))
            })?,
            Self::RemovePayee { list, address } => {
                edit_file(&mut files, &list_path(list)?, |text| without_line(text, address))?
            }
            Self::SetLimit { id, max } => edit_file(&mut files, LIMITS, |text| set_limit(text, id, max.trim()))?,
            Self::Enrol { entry, groups } => enrol(&mut files, entry, groups)?,
            Self::RemovePasskey { id } => edit_file(&mut files, CONSOLE, |text| {
                Some(without_tables(text, "passkey", ("id", id)))
                    .filter(|remaining| remaining != text)
                    .ok_or_else(|| not_found("passkey", id))
            })?,
            Self::RemovePerson { name } => remove_approver(&mut files, name)?,
            Self::Version { version } => edit_file(&mut files, BUNDLE, |text| {
                let fields: Fields = toml::from_str(text).unwrap_or_default();
                fields
                    .get("version")
                    .map(|old| replace_value(text, old, version))
                    .ok_or_else(|| not_found("field", "version"))
            })?,
        }
        Ok(files)
    }
}

fn edit_file(
    files: &mut Files,
    path: &str,
    edit: impl FnOnce(&str) -> Result<String, Problem>,
) -> Result<(), BundleError> {
    let before = if files.contains_key(path) { file_text(files, path)? } else { "" };
    let after = edit(before).map_err(|problem| BundleError::in_file(path, problem))?;
    files.insert(path.into(), after.into_bytes());
    Ok(())
}

fn not_found(what: &'static str, name: &str) -> Problem {
    Problem::UnknownName { what, name: name.into(), known: "if it exists, edit the file by hand" }
}

fn list_path(list: &str) -> Result<String, BundleError> {
    let name = valid_name(list).ok_or_else(|| BundleError::in_file("lists", not_found("list", list)))?;
    Ok(format!("lists/{name}.txt"))
}

fn one_line<'a>(text: &'a str, what: &'static str) -> Result<&'a str, Problem> {
    let invalid = || Problem::Value { what, given: text.into(), want: "one line without `#`" };
    Some(text.trim()).filter(|text| !text.chars().any(|c| c.is_control() || c == '#')).ok_or_else(invalid)
}

fn without_line(text: &str, address: &str) -> Result<String, Problem> {
    let payee = line_entry(address).ok_or_else(|| not_found("payee", address))?;
    let remaining: String =
        text.split_inclusive('\n').filter(|line| line_entry(line).as_ref() != Some(&payee)).collect();
    Some(remaining).filter(|remaining| remaining != text).ok_or_else(|| not_found("payee", address))
}

fn set_limit(text: &str, id: &str, max: &str) -> Result<String, Problem> {
    let count = max.replace('_', "").parse::<i64>().map_or_else(|_| Value::from(max), Value::from);
    let mut found = false;
    let after = map_tables(text, "limit", |block, fields| {
        let (old, new) =
            fields.get("max").map(|old| (old, Value::from(max))).or(fields.get("count").zip(Some(count.clone())))?;
        has_field(fields, ("id", id)).then(|| replace_value(block, old, &new)).inspect(|_| found = true)
    });
    if found { Ok(after) } else { Err(not_found("limit", id)) }
}

fn enrol(files: &mut Files, entry: &str, groups: &BTreeSet<String>) -> Result<(), BundleError> {
    let entry = format!("{}\n", entry.trim());
    let approver =
        parse_single_table(&entry, "passkey").and_then(|fields| valid_name(fields.get("person")?.get_ref().as_str()?));
    let message = "paste exactly one [[passkey]] entry, unchanged from the passkey enrolment page".into();
    let approver = approver.ok_or(BundleError::in_file(CONSOLE, Problem::Toml { message }))?;
    edit_file(files, CONSOLE, |text| Ok(append_text(text, &format!("\n{entry}"))))?;
    edit_file(files, GROUPS, |text| {
        let is_new = without_tables(text, "person", ("name", &approver)) == text;
        let text = if is_new {
            let kind = if text.contains("[[approver]]") { "approver" } else { "person" };
            append_text(text, &format!("\n[[{kind}]]\nname = \"{approver}\"\nkeys = []\n"))
        } else {
            text.into()
        };
        let is_chosen = |fields: &Fields| groups.iter().any(|group| has_field(fields, ("name", group)));
        Ok(edit_members(&text, |fields, approvers| {
            if is_chosen(fields) && !approvers.contains(&Value::from(approver.as_str())) {
                approvers.push(approver.as_str().into());
            }
        }))
    })
}

fn remove_approver(files: &mut Files, name: &str) -> Result<(), BundleError> {
    edit_file(files, GROUPS, |text| {
        let remaining = Some(without_tables(text, "person", ("name", name))).filter(|remaining| remaining != text);
        let remaining = remaining.ok_or_else(|| not_found("approver", name))?;
        Ok(edit_members(&remaining, |_, approvers| approvers.retain(|approver| approver.as_str() != Some(name))))
    })?;
    if files.contains_key(CONSOLE) {
        edit_file(files, CONSOLE, |text| Ok(without_tables(text, "passkey", ("person", name))))
    } else {
        Ok(())
    }
}

/// Applies `edit` to the `persons` array of each group in the text.
fn edit_members(text: &str, edit: impl Fn(&Fields, &mut Vec<Value>)) -> String {
    map_tables(text, "group", |block, fields| {
        let old = fields.get("persons")?;
        let mut approvers = old.get_ref().as_array()?.clone();
        edit(fields, &mut approvers);
        Some(Value::from(approvers)).filter(|new| new != old.get_ref()).map(|new| replace_value(block, old, &new))
    })
}
