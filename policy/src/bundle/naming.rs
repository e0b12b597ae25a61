//! The keys for which a list's payee names count.
//!
//! Approvers take a name as a sign that the payee was vetted. From edition 5, it therefore comes only from a list that a
//! rule or a limit for the signing key uses, and not from one that was written for another key or tenant.

use super::name_use::SetName;
use super::rules::Rule;
use super::rules::static_match::may_match_key;
use super::{Bundle, Limit, ListEntry};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::roster::Roster;
use tally_domain::{EditionRule, Intent, KeyName, Tenant};

/// Stands for every key that a rule does not name. No key has an empty name.
const OTHER_KEY: &str = "";

/// The key that pays. A bundle does not know the tenants of keys, so the caller says whose it is.
#[derive(Debug, Clone, Copy)]
pub struct Payer<'a> {
    pub key: &'a KeyName,
    /// Its tenant. Without one, a name counts only if it does for every tenant.
    pub tenant: Option<&'a Tenant>,
}

impl<'a> From<&'a KeyName> for Payer<'a> {
    fn from(key: &'a KeyName) -> Self {
        Self { key, tenant: None }
    }
}

impl<'a> From<&'a Intent> for Payer<'a> {
    fn from(intent: &'a Intent) -> Self {
        Self { key: &intent.key, tenant: Some(&intent.tenant) }
    }
}

/// A list that gives names.
pub(crate) struct NamingList {
    /// For each tenant with a client, the keys that use the list.
    keys: BTreeMap<Tenant, BTreeSet<String>>,
    /// The entries that have a name in this list.
    named: BTreeSet<ListEntry>,
}

impl NamingList {
    pub(super) fn new(
        list: &str,
        named: BTreeSet<ListEntry>,
        roster: &Roster,
        rules: &[Rule],
        limits: &[Limit],
    ) -> Self {
        let users = rules.iter().filter(|rule| SetName::List(list).is_mentioned_in(rule));
        let candidates: Vec<_> = users
            .flat_map(|rule| rule.entities("Key").into_iter().chain([OTHER_KEY]).map(move |key| (rule, key)))
            .collect();
        let scopes: Vec<_> =
            limits.iter().map(|limit| &limit.scope).filter(|scope| scope.list.as_deref() == Some(list)).collect();

        let mut keys = BTreeMap::<Tenant, BTreeSet<String>>::new();
        for client in &roster.clients {
            let found = keys.entry(client.tenant.clone()).or_default();
            for (rule, key) in &candidates {
                if !found.contains(*key) && may_match_key(rule, Some(client), key) {
                    found.insert((*key).into());
                }
            }
            let own = scopes.iter().filter(|scope| scope.client.as_ref().is_none_or(|id| id == client.id.as_str()));
            found.extend(own.map(|scope| scope.key.as_deref().unwrap_or(OTHER_KEY).into()));
        }
        Self { keys, named }
    }

    fn names(&self, Payer { key, tenant }: Payer<'_>, payee: &ListEntry) -> bool {
        let has_key = |keys: &BTreeSet<String>| keys.contains(key.as_str()) || keys.contains(OTHER_KEY);
        let applies = match tenant {
            Some(tenant) => self.keys.get(tenant).is_some_and(has_key),
            None => self.keys.values().all(has_key),
        };
        applies && self.named.contains(payee)
    }
}

impl Bundle {
    /// Returns the name that the lists give a payee of this key. `payee` is an address or an account.
    pub fn payee_name(&self, payer: Payer<'_>, payee: &str) -> Option<&str> {
        let payee = ListEntry::parse(payee)?;
        let name = self.payee_names.get(&payee)?;
        let applies = self.edition().lacks(EditionRule::NamesFromKeysLists)
            || self.naming_lists.iter().any(|list| list.names(payer, &payee));
        applies.then_some(name)
    }
}
