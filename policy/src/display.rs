//! A bundle's rules, lists and approvers, prepared for display.

use crate::bundle::{Bundle, ListEntry};
use crate::summary::sanitize;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{ApproverName, ClientId};

/// Characters at each end of an address that wallets show and people compare.
const ENDS_CHARS: usize = 4;

/// An entry of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payee {
    /// The address or account.
    pub address: String,
    /// Its name, if a list gives one.
    pub name: Option<String>,
}

/// An approver or console user from `groups.toml`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApproverSummary {
    /// The name.
    pub name: ApproverName,
    /// The user's groups.
    pub groups: BTreeSet<String>,
    /// The clients that the user operates.
    pub clients: BTreeSet<ClientId>,
}

/// Returns the first and last characters of an address, without its format prefix. Addresses that share them look alike
/// at a glance. An address poisoning attack creates such a lookalike and waits for somebody to copy it.
pub fn lookalike_key(address: &str) -> Option<String> {
    let lower = address.to_ascii_lowercase();
    let prefixes = ["0x", "bc1q", "bc1p", "tb1q", "tb1p", "bcrt1q", "bcrt1p"];
    let rest = prefixes.iter().find_map(|prefix| lower.strip_prefix(prefix)).unwrap_or(&lower);
    let (head, rest) = rest.split_at_checked(ENDS_CHARS)?;
    Some([head, rest.get(rest.len().checked_sub(ENDS_CHARS)?..)?].concat())
}

impl Bundle {
    /// Each list with its entries.
    pub fn payee_lists(&self) -> impl Iterator<Item = (&str, impl ExactSizeIterator<Item = Payee>)> {
        self.lists
            .iter()
            .map(move |(name, entries)| (name.as_str(), entries.iter().map(move |entry| self.payee(entry))))
    }

    /// Returns the entries of all lists whose [`lookalike_key`] is in `lookalike_keys`.
    pub fn listed_lookalikes(&self, lookalike_keys: &BTreeSet<String>) -> Vec<Payee> {
        // The console asks for each pending request, so a long list must not be scanned every time.
        let index = self.lookalikes.get_or_init(|| {
            let mut index = BTreeMap::<_, Vec<_>>::new();
            for entry in self.lists.values().flatten() {
                if let Some(key) = lookalike_key(entry.as_str()) {
                    index.entry(key).or_default().push(entry.clone());
                }
            }
            index
        });
        lookalike_keys.iter().filter_map(|key| index.get(key)).flatten().map(|entry| self.payee(entry)).collect()
    }

    /// An entry's address or account, followed by its payee name if it has one.
    pub(crate) fn describe_entry(&self, entry: &ListEntry) -> String {
        let name = self.payee_names.get(&entry.canonical()).map(|name| format!(" ({name})"));
        format!("{}{}", entry.as_str(), name.unwrap_or_default())
    }

    fn payee(&self, entry: &ListEntry) -> Payee {
        Payee { address: entry.as_str().into(), name: self.payee_names.get(entry).map(|name| sanitize(name)) }
    }

    /// All approvers and console users, sorted by name.
    pub fn approver_summaries(&self) -> Vec<ApproverSummary> {
        let approvers = self.groups.approvers();
        approvers
            .map(|(name, approver)| ApproverSummary {
                name: name.clone(),
                groups: self.groups.groups_containing(name),
                clients: approver.clients.clone(),
            })
            .collect()
    }

    /// Returns the source text of each of a rule's conditions.
    pub fn condition_texts(&self, rule: &crate::Rule) -> Vec<&str> {
        self.rules.condition_texts(rule)
    }
}
