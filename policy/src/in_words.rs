//! A bundle's rules, lists and approvers, prepared for display.

use crate::bundle::{Bundle, Listed};
use crate::summary::plain;
use std::collections::BTreeSet;
use tally_domain::{ClientId, PersonName};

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
pub struct PersonShown {
    /// The name.
    pub name: PersonName,
    /// The user's groups.
    pub groups: BTreeSet<String>,
    /// The clients that the user operates.
    pub clients: BTreeSet<ClientId>,
}

/// Returns the first and last characters of an address, without its format prefix. Addresses that share them look alike
/// at a glance. An address poisoning attack creates such a lookalike and waits for somebody to copy it.
pub fn likeness(address: &str) -> Option<String> {
    let lower = address.to_ascii_lowercase();
    let prefixes = ["0x", "bc1q", "bc1p", "tb1q", "tb1p", "bcrt1q", "bcrt1p"];
    let rest = prefixes.iter().find_map(|prefix| lower.strip_prefix(prefix)).unwrap_or(&lower);
    let (head, rest) = rest.split_at_checked(ENDS_CHARS)?;
    Some([head, rest.get(rest.len().checked_sub(ENDS_CHARS)?..)?].concat())
}

impl Bundle {
    /// Each list with its entries.
    pub fn lists_shown(&self) -> impl Iterator<Item = (&str, impl ExactSizeIterator<Item = Payee>)> {
        self.lists
            .iter()
            .map(move |(name, entries)| (name.as_str(), entries.iter().map(move |entry| self.payee(entry))))
    }

    /// The entries of all lists that have one of these [likenesses](likeness).
    pub fn listed_like(&self, likenesses: &BTreeSet<String>) -> Vec<Payee> {
        let is_like = |entry: &&Listed| likeness(entry.as_str()).is_some_and(|own| likenesses.contains(&own));
        self.lists.values().flatten().filter(is_like).map(|entry| self.payee(entry)).collect()
    }

    fn payee(&self, entry: &Listed) -> Payee {
        Payee { address: entry.as_str().into(), name: self.names.get(entry).map(|name| plain(name)) }
    }

    /// All approvers and console users, sorted by name.
    pub fn persons_shown(&self) -> Vec<PersonShown> {
        let each = self.groups.persons();
        each.map(|(name, person)| PersonShown {
            name: name.clone(),
            groups: self.groups.of(name),
            clients: person.clients.clone(),
        })
        .collect()
    }

    /// The conditions of a rule, in its author's words.
    pub fn conditions_of(&self, rule: &crate::Rule) -> Vec<&str> {
        self.rules.conditions_of(rule)
    }
}
