//! Makes the restrictive changes to lists. Payee names stay as the active bundle has them, because changing a name is
//! permissive.

use super::apply::edit;
use crate::bundle::name_use::SetName;
use crate::bundle::rules::Rule;
use crate::bundle::{Bundle, Files, ListEntry, POLICY, line_entry};
use crate::diff::{difference, dropped_payees};
use crate::edit::tables::append_text;

pub(super) fn path(list: &str) -> String {
    format!("lists/{list}.txt")
}

/// The deny-list that exists only in the first bundle of this version.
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
    for (other, entries) in &active.lists {
        let stays = |entry: &&ListEntry| {
            active.payee_names.contains_key(*entry)
                && entries.contains(*entry)
                && draft.lists.get(other).is_some_and(|kept| kept.contains(*entry))
        };
        append(files, other, &removed.iter().copied().filter(stays).collect::<Vec<_>>(), active);
    }
}

/// Forbids paying the entries that the draft drops from a list. Removing them would be permissive, for example because
/// they would escape a limit on that list.
pub(super) fn block(files: &mut Files, list: &str, active: &Bundle, draft: &Bundle) {
    let (entries, temporary) = (dropped_payees(list, active, draft), temporary_list(draft.version()));
    append(files, &temporary, &entries, active);
    let has_addresses = entries.iter().any(|entry| matches!(entry, ListEntry::Address(_)));
    let has_accounts = entries.iter().any(|entry| matches!(entry, ListEntry::Account(_)));
    for (is_needed, action, payee) in [
        (has_addresses, "sign", "tx.to"),
        (has_addresses, "sign_allowance", "allowance.spender"),
        (has_accounts, "sign_payment", "payment.creditor"),
    ] {
        let rule = format!(
            "\n@id(\"{temporary}-{action}\")\nforbid (principal, action == Action::\"{action}\", resource)\n\
             when {{ context.{payee} in List::\"{temporary}\" }};\n"
        );
        if is_needed {
            edit(files, POLICY, |text| if text.contains(&rule) { text.into() } else { append_text(text, &rule) });
        }
    }
}

/// Whether the first bundle's temporary forbids cover everything that the second removes from a list. They do not if a
/// rule uses the list for another action, such as a contract call.
pub(super) fn is_blocked(list: &str, first: &Bundle, second: &Bundle) -> bool {
    let blocked = first.lists.get(&temporary_list(first.version()));
    let rules = first.full_rules().iter().filter(|rule| SetName::List(list).is_mentioned_in(rule));
    rules.flat_map(Rule::actions).all(|action| matches!(action, "sign" | "sign_allowance" | "sign_payment"))
        && blocked.is_some_and(|blocked| difference(list, first, second).iter().all(|entry| blocked.contains(*entry)))
}

fn append(files: &mut Files, list: &str, entries: &[&ListEntry], active: &Bundle) {
    let line = |entry: &&ListEntry| match active.payee_names.get(&entry.canonical()) {
        Some(name) => format!("{} = \"{}\"\n", entry.as_str(), name.replace('"', "\"\"")),
        None => format!("{}\n", entry.as_str()),
    };
    if !entries.is_empty() {
        edit(files, &path(list), |text| append_text(text, &entries.iter().map(line).collect::<String>()));
    }
}
