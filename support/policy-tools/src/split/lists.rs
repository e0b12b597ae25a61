//! Makes the restrictive changes to lists. Payee names stay as the active bundle has them, because changing a name is
//! permissive.

use super::apply::edit;
use crate::edit::tables::append_text;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::Edition;
use tally_policy::internals::{
    CALLS, FIELDS, Form, ListEntry, POLICY, RuleAction, SetName, actions, difference, dropped_payees, line_entry,
    operation, path as field_path,
};
use tally_policy::{Bundle, Files, Rule};

pub(super) fn path(list: &str) -> String {
    format!("lists/{list}.txt")
}

/// The fields that hold a payee, each with the action that pays it.
const PAYEE_FIELDS: [Field; 3] = [
    Field { action: "sign", record: "tx", name: "to" },
    Field { action: "sign_allowance", record: "allowance", name: "spender" },
    Field { action: "sign_payment", record: "payment", name: "creditor" },
];

/// A field of one action's requests that holds an address or an account.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Field {
    action: &'static str,
    record: &'static str,
    name: &'static str,
}

impl Field {
    fn is_payee(self) -> bool {
        PAYEE_FIELDS.iter().any(|payee| (payee.record, payee.name) == (self.record, self.name))
    }

    /// Each role has its own list, so that an account that may no longer be debited can still be paid.
    fn temporary_list(self, version: u64) -> String {
        match self.is_payee() {
            true => temporary_list(version),
            false => format!("removed-{}-{}-{version}", self.record, self.name),
        }
    }

    fn can_hold(self, entry: &ListEntry) -> bool {
        matches!(entry, ListEntry::Account(_)) == (self.record == "payment")
    }

    fn rule_id(self, version: u64) -> String {
        format!("{}-{}", self.temporary_list(version), self.action)
    }
}

/// The deny-list of payees that exists only in the first bundle of this version.
pub(super) fn temporary_list(version: u64) -> String {
    format!("removed-payees-{version}")
}

pub(super) fn add(files: &mut Files, list: &str, active: &Bundle, draft: &Bundle) {
    append(files, list, &difference(list, draft, active), active);
}

pub(super) fn remove(files: &mut Files, list: &str, active: &Bundle, draft: &Bundle) {
    let removed = difference(list, active, draft);
    let is_kept = |line: &&str| line_entry(line).is_none_or(|entry| removed.binary_search(&&entry).is_err());
    edit(files, &path(list), |text| text.split_inclusive('\n').filter(is_kept).collect());
    // A removed line may have been the only one to name a payee who stays on another list.
    for (other, entries) in active.lists() {
        let stays = |entry: &&ListEntry| {
            active.payee_names().contains_key(*entry)
                && entries.contains(*entry)
                && draft.lists().get(other).is_some_and(|kept| kept.contains(*entry))
        };
        append(files, other, &removed.iter().copied().filter(stays).collect::<Vec<_>>(), active);
    }
}

/// Forbids the entries that the draft drops from a list, in each field that a rule tests against it. Removing them
/// would be permissive, for example because they would escape a limit on that list.
pub(super) fn block(files: &mut Files, list: &str, active: &Bundle, draft: &Bundle) {
    let rules = active.full_rules().iter().chain(draft.full_rules());
    let mut fields: BTreeSet<_> =
        rules.flat_map(|rule| tested_fields(rule, list, active.edition())).flatten().collect();
    // A payee who may not be paid in one way should not be paid in another.
    if fields.iter().any(|field| field.is_payee()) {
        fields.extend(PAYEE_FIELDS);
    }
    let dropped = dropped_payees(list, active, draft);
    let mut blocked = BTreeMap::<_, BTreeSet<_>>::new();
    for field in fields.into_iter().filter(|field| dropped.iter().any(|entry| field.can_hold(entry))) {
        let Field { action, record, name } = field;
        let temporary = field.temporary_list(draft.version());
        let rule = format!(
            "\n@id(\"{}\")\nforbid (principal, action == Action::\"{action}\", resource)\n\
             when {{ context.{record}.{name} in List::\"{temporary}\" }};\n",
            field.rule_id(draft.version())
        );
        edit(files, POLICY, |text| if text.contains(&rule) { text.into() } else { append_text(text, &rule) });
        blocked.entry(temporary).or_default().extend(dropped.iter().copied().filter(|entry| field.can_hold(entry)));
    }
    for (temporary, entries) in blocked {
        append(files, &temporary, &Vec::from_iter(entries), active);
    }
}

/// Whether the first bundle's temporary forbids cover everything that the second removes from a list. They do not if a
/// rule uses the list in another way, such as for the argument of a contract call.
pub(super) fn is_blocked(list: &str, first: &Bundle, second: &Bundle) -> bool {
    let removed = difference(list, first, second);
    let is_covered = |field: Field| {
        let has_rule = first.full_rules().iter().any(|rule| rule.id == field.rule_id(first.version()));
        let blocked = first.lists().get(&field.temporary_list(first.version())).filter(|_| has_rule);
        removed.iter().all(|entry| !field.can_hold(entry) || blocked.is_some_and(|blocked| blocked.contains(*entry)))
    };
    let mut fields = first.full_rules().iter().flat_map(|rule| tested_fields(rule, list, first.edition()));
    fields.all(|field| field.is_some_and(is_covered))
}

/// The fields that a rule tests against a list, for each of its actions. `None` stands for any other use of the list.
fn tested_fields(rule: &Rule, list: &str, edition: Edition) -> Vec<Option<Field>> {
    let named = rule.actions();
    let mut fields = Vec::new();
    for (operator, test) in rule.expressions().filter_map(operation) {
        if !matches!(operator, "in" | "is") || !SetName::List(list).occurs_in(test) {
            continue;
        }
        let tested = test.get("left").and_then(field_path).unwrap_or_default();
        let Some((record, name)) = address_field(&tested) else { return vec![None] };
        let applies = |action: &RuleAction| {
            action.record == record && action.since <= edition && (named.is_empty() || named.contains(&action.name))
        };
        // The calls of contracts share the record `tx`, with other fields.
        let actions = actions::names(applies).filter(|action| *action != CALLS);
        fields.extend(actions.map(|action| Some(Field { action, record, name })));
    }
    fields
}

/// The record and the name of a built-in field that holds an address or an account.
fn address_field(path: &[&str]) -> Option<(&'static str, &'static str)> {
    let fields = FIELDS.iter().filter(|(_, form)| matches!(form, Form::Address | Form::Account));
    // Only the calls of contracts have this one.
    let fields = fields.filter(|(name, _)| *name != "tx.contract");
    fields.filter_map(|(name, _)| name.split_once('.')).find(|(record, name)| path == [*record, *name])
}

fn append(files: &mut Files, list: &str, entries: &[&ListEntry], active: &Bundle) {
    let line = |entry: &&ListEntry| match active.payee_names().get(&entry.canonical()) {
        Some(name) => format!("{} = \"{}\"\n", entry.as_str(), name.replace('"', "\"\"")),
        None => format!("{}\n", entry.as_str()),
    };
    if !entries.is_empty() {
        edit(files, &path(list), |text| append_text(text, &entries.iter().map(line).collect::<String>()));
    }
}
