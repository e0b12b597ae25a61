//! A bundle's rules, lists and approvers, prepared for display.

use crate::bundle::{Bundle, ListEntry};
use crate::summary::sanitize;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{ApproverName, ClientId, Text, coded};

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

/// An entry of `assets.toml`. A native coin that a contract can also move has two.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct AssetSummary {
    /// The name that rules and limits use.
    pub symbol: String,
    /// The CAIP-2 chain.
    pub chain: String,
    /// The number of decimal places of one whole unit.
    pub decimals: u8,
    /// Whether it is the chain's native coin, in which fees are paid.
    pub native: bool,
}

/// The entries of one list that a search has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListMatches {
    pub name: String,
    /// Whether only `forbid` rules use the list.
    pub is_deny_list: bool,
    /// The number of entries in the list.
    pub len: usize,
    /// The first entries that match.
    pub payees: Vec<Payee>,
    /// Whether further entries match.
    pub more: bool,
}

/// An approver or console user from `groups.toml`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApproverSummary {
    pub name: ApproverName,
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

    /// Returns, for each list, up to `max` entries whose address or name contains `text`. ASCII case is ignored.
    pub fn search_lists(&self, text: &str, max: usize) -> Vec<ListMatches> {
        let text = text.to_ascii_lowercase();
        let contains = |field: &str| field.to_ascii_lowercase().contains(&text);
        let names = self.payee_names.iter().filter(|(_, name)| !text.is_empty() && contains(name));
        let named: Vec<_> = names.map(|(entry, _)| entry).collect();
        let search = |(name, entries): (&String, &BTreeSet<ListEntry>)| {
            let mut found =
                entries.iter().filter(|entry| contains(entry.as_str()) || named.binary_search(entry).is_ok());
            let payees = found.by_ref().take(max).map(|entry| self.payee(entry)).collect();
            let is_deny_list = self.is_deny_list(name);
            let more = found.next().is_some();
            ListMatches { name: name.clone(), is_deny_list, len: entries.len(), payees, more }
        };
        self.lists.iter().map(search).collect()
    }

    /// All assets, sorted by chain.
    pub fn asset_summaries(&self) -> Vec<AssetSummary> {
        let assets = self.assets.0.iter();
        assets
            .map(|((chain, reference), asset)| AssetSummary {
                symbol: asset.symbol.clone(),
                chain: chain.clone(),
                decimals: asset.decimals,
                native: reference.contract().is_none(),
            })
            .collect()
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
    pub fn describe_entry(&self, entry: &ListEntry) -> Text {
        let address = entry.as_str();
        match self.payee_names.get(&entry.canonical()) {
            Some(name) => coded!("change.named_entry", "{address} ({name})"),
            None => address.into(),
        }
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
