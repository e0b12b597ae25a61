//! The admins section of `roster.toml`. The admins that one bundle lists are those who may sign its successor.

use super::parse::{NAME_FORM, Source, valid_name};
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::dsse::VerifyingKey;
use tally_domain::passkey::{ApproverKey, Passkey};
use toml::Spanned;

/// The maximum number of admins. It is bounded because every node verifies every signature.
const ADMINS_MAX: usize = 16;

/// The admins who can sign the next bundle, and the number of signatures required.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Admins {
    /// Maps the text form of each public key to the admin's name and the parsed key. An admin with several keys still
    /// counts as one signer of a bundle.
    keys: BTreeMap<String, (String, ApproverKey)>,
    /// The admins who have no key so far, each with the error to report unless `console.toml` supplies a passkey.
    keyless: BTreeMap<String, BundleError>,
    needed: Option<usize>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AdminToml {
    name: Spanned<String>,
    keys: Spanned<Vec<Spanned<String>>>,
}

impl Admins {
    /// The name and key of the admin with this key, given as text.
    pub(super) fn by_key(&self, text: &str) -> Option<(&str, &ApproverKey)> {
        self.keys.get(text).map(|(name, key)| (name.as_str(), key))
    }

    /// Gives an admin a passkey; `false` if no admin has that name.
    pub(super) fn enrol(&mut self, name: &str, passkey: &Passkey) -> bool {
        let is_admin = self.keyless.remove(name).is_some() || self.names().contains(name);
        if is_admin {
            self.keys.insert(passkey.to_string(), (name.into(), ApproverKey::Passkey(passkey.clone())));
        }
        is_admin
    }

    /// Refuses an admin with neither key nor passkey.
    pub(super) fn check_keys(&self) -> Result<(), BundleError> {
        self.keyless.values().next().cloned().map_or(Ok(()), Err)
    }

    pub fn names(&self) -> BTreeSet<&str> {
        self.keys.values().map(|(name, _)| name.as_str()).collect()
    }

    /// Each admin's keys as text, excluding passkeys.
    pub fn keys_by_name(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let mut all: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (text, (name, key)) in &self.keys {
            all.entry(name).or_default().extend(matches!(key, ApproverKey::File(_)).then_some(text.as_str()));
        }
        all
    }

    /// The number of admins who must sign. `None` for a bundle that can have no successor.
    pub fn needed(&self) -> Option<usize> {
        self.needed
    }

    pub(super) fn load(
        source: &Source<'_>,
        rows: &[AdminToml],
        needed: Option<&Spanned<usize>>,
        mut key: impl FnMut(&Spanned<String>) -> Result<VerifyingKey, BundleError>,
    ) -> Result<Self, BundleError> {
        let mut admins = Self::default();
        let mut names = BTreeSet::new();
        for row in rows {
            let name = source.value(&row.name, "admin", NAME_FORM, valid_name)?;
            if !names.insert(name.clone()) {
                return Err(source.error(&row.name, Problem::Duplicate { what: "admin", value: name }));
            }
            if names.len() > ADMINS_MAX {
                let problem = Problem::TooLarge { what: "the number of admins", limit: ADMINS_MAX };
                return Err(source.error(&row.name, problem));
            }
            if row.keys.get_ref().is_empty() {
                admins.keyless.insert(name.clone(), source.error(&row.keys, Problem::NoKeys { name: name.clone() }));
            }
            for given in row.keys.get_ref() {
                let key = key(given)?;
                admins.keys.insert(key.to_string(), (name.clone(), key.into()));
            }
        }
        match needed {
            None if names.is_empty() => {}
            None => {
                let last = rows.last().map(|row| &row.name);
                return Err(last.map_or_else(
                    || BundleError::in_file(source.file, Problem::AdminsNeeded { admins: 0 }),
                    |name| source.error(name, Problem::AdminsNeeded { admins: names.len() }),
                ));
            }
            Some(needed) if (1..=names.len()).contains(needed.get_ref()) => admins.needed = Some(*needed.get_ref()),
            Some(needed) => return Err(source.error(needed, Problem::AdminsNeeded { admins: names.len() })),
        }
        Ok(admins)
    }
}
