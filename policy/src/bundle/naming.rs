//! The keys for which a list's payee names count.
//!
//! Approvers take a name as a sign that the payee was vetted. From edition 5, it therefore comes only from a list that a
//! rule or a limit for the signing key uses, and not from one that was written for another key or tenant.

use super::name_use::SetName;
use super::rules::Rule;
use super::rules::static_match::may_match_key;
use super::{Bundle, Limit, ListEntry};
use std::collections::BTreeSet;
use tally_domain::{EditionRule, KeyName};

/// Stands for every key that a rule does not name. No key has an empty name.
const OTHER_KEY: &str = "";

/// A list that gives names.
pub(crate) struct NamingList {
    /// `None` is every key.
    keys: Option<BTreeSet<String>>,
    /// The entries that have a name in this list.
    named: BTreeSet<ListEntry>,
}

impl NamingList {
    pub(super) fn new(list: &str, named: BTreeSet<ListEntry>, rules: &[Rule], limits: &[Limit]) -> Self {
        let mut keys = BTreeSet::new();
        for rule in rules.iter().filter(|rule| SetName::List(list).is_mentioned_in(rule)) {
            let candidates = rule.entities("Key").into_iter().chain([OTHER_KEY]);
            keys.extend(candidates.filter(|key| may_match_key(rule, None, key)));
        }
        let scopes = limits.iter().map(|limit| &limit.scope).filter(|scope| scope.list.as_deref() == Some(list));
        keys.extend(scopes.map(|scope| scope.key.as_deref().unwrap_or(OTHER_KEY)));

        Self { keys: (!keys.contains(OTHER_KEY)).then(|| keys.into_iter().map(String::from).collect()), named }
    }

    fn names(&self, key: &KeyName, payee: &ListEntry) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains(key.as_str())) && self.named.contains(payee)
    }
}

impl Bundle {
    /// Returns the name that the lists give a payee of this key. `payee` is an address or an account.
    pub fn payee_name(&self, key: &KeyName, payee: &str) -> Option<&str> {
        let payee = ListEntry::parse(payee)?;
        let name = self.payee_names.get(&payee)?;
        let applies = self.edition().lacks(EditionRule::NamesFromKeysLists)
            || self.naming_lists.iter().any(|list| list.names(key, &payee));
        applies.then_some(name)
    }
}
