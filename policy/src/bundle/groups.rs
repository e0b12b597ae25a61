//! `groups.toml`: the approvers, and the groups whose approval rules can require.

use super::parse::{self, NAME_FORM, Source, valid_name};
use crate::error::{BundleError, Problem};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::dsse::VerifyingKey;
use tally_domain::passkey::{ApproverKey, Passkey};
use tally_domain::roster::Roster;
use tally_domain::{ApproverName, ClientId, Edition, EditionRule};
use toml::Spanned;

const KEY_FORM: &str = "`ed25519:` and 64 hex digits";

/// The maximum total of approvers and groups, because a human has to read the file.
const ROWS_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Groups {
    approvers: BTreeMap<ApproverName, Approver>,
    groups: BTreeMap<String, BTreeSet<ApproverName>>,
    /// The groups whose members must not have a synced passkey.
    device_bound: BTreeSet<String>,
    /// The approvers who have no key so far, each with the error to report unless `console.toml` supplies a passkey.
    keyless: BTreeMap<ApproverName, BundleError>,
}

/// An approver or console user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Approver {
    /// The approver can sign with any of these keys and passkeys, and counts only once.
    pub(crate) keys: Vec<VerifyingKey>,
    pub(crate) passkeys: Vec<Passkey>,
    /// The clients that the approver operates. The approver cannot approve their requests.
    pub clients: BTreeSet<ClientId>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupsToml {
    #[serde(default)]
    person: Vec<ApproverToml>,
    /// The alias of `person`. It is a separate field, so that one file can have both.
    #[serde(default)]
    approver: Vec<ApproverToml>,
    #[serde(default)]
    group: Vec<GroupToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct ApproverToml {
    name: Spanned<String>,
    keys: Spanned<Vec<Spanned<String>>>,
    #[serde(default)]
    clients: Vec<Spanned<String>>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupToml {
    name: Spanned<String>,
    #[serde(alias = "members")]
    persons: Spanned<Vec<Spanned<String>>>,
    passkeys: Option<Spanned<String>>,
}

impl Approver {
    /// Keys and passkeys.
    pub(crate) fn all_keys(&self) -> Vec<ApproverKey> {
        let passkeys = self.passkeys.iter().cloned().map(ApproverKey::Passkey);
        self.keys.iter().cloned().map(ApproverKey::File).chain(passkeys).collect()
    }
}

impl Groups {
    /// Reads the file. `used_keys` holds the roster's public keys, which no approver may reuse.
    pub(super) fn load(
        file: &str,
        text: &str,
        roster: &Roster,
        mut used_keys: BTreeSet<String>,
        edition: Edition,
    ) -> Result<Self, BundleError> {
        let source = Source { file, text };
        let rows: GroupsToml = parse::toml(file, text)?;
        if rows.person.len() + rows.approver.len() + rows.group.len() > ROWS_MAX {
            let problem = Problem::TooLarge { what: "the number of approvers and groups", limit: ROWS_MAX };
            return Err(BundleError::in_file(file, problem));
        }
        let mut loaded = Self::default();
        for row in rows.person.iter().chain(&rows.approver) {
            let name = source.value(&row.name, "approver", NAME_FORM, |s| ApproverName::parse(s).ok())?;
            let approver = person(&source, row, roster, &mut used_keys)?;
            if approver.keys.is_empty() {
                loaded
                    .keyless
                    .insert(name.clone(), source.error(&row.keys, Problem::NoKeys { name: name.to_string() }));
            }
            if loaded.approvers.insert(name.clone(), approver).is_some() {
                return Err(source.error(&row.name, Problem::Duplicate { what: "approver", value: name.to_string() }));
            }
        }
        for row in &rows.group {
            let name = source.value(&row.name, "group", NAME_FORM, valid_name)?;
            let members = loaded.members(&source, row)?;
            if let Some(given) = &row.passkeys {
                if edition.lacks(EditionRule::Passkeys) {
                    return Err(source.error(given, Problem::FieldNeedsEditionTwo { field: "passkeys" }));
                }
                source.value(given, "passkey type", "`device-bound`", |word| (word == "device-bound").then_some(()))?;
                loaded.device_bound.insert(name.clone());
            }
            if loaded.groups.insert(name.clone(), members).is_some() {
                return Err(source.error(&row.name, Problem::Duplicate { what: "group", value: name }));
            }
        }
        Ok(loaded)
    }

    /// Adds a passkey to an approver, and returns the approver's new number of passkeys.
    pub(super) fn enrol(&mut self, name: &ApproverName, passkey: &Passkey) -> usize {
        self.keyless.remove(name);
        self.approvers.get_mut(name).map_or(0, |approver| {
            approver.passkeys.push(passkey.clone());
            approver.passkeys.len()
        })
    }

    /// Rejects an approver with neither a key nor a passkey.
    pub(super) fn check_keys(&self) -> Result<(), BundleError> {
        self.keyless.values().next().cloned().map_or(Ok(()), Err)
    }

    pub fn groups_containing(&self, approver: &ApproverName) -> BTreeSet<String> {
        self.groups.iter().filter(|(_, members)| members.contains(approver)).map(|(name, _)| name.clone()).collect()
    }

    /// Returns one of the approver's groups that forbids synced passkeys.
    pub(crate) fn device_bound_group(&self, approver: &ApproverName) -> Option<&str> {
        let contains_approver = |group: &&String| self.group(group).is_some_and(|members| members.contains(approver));
        self.device_bound.iter().find(contains_approver).map(String::as_str)
    }

    /// Whether the group forbids synced passkeys.
    pub(crate) fn is_device_bound(&self, group: &str) -> bool {
        self.device_bound.contains(group)
    }

    /// Looks up an approver by name.
    pub fn approver(&self, name: &ApproverName) -> Option<&Approver> {
        self.approvers.get(name)
    }

    pub(crate) fn approvers(&self) -> impl Iterator<Item = (&ApproverName, &Approver)> {
        self.approvers.iter()
    }

    /// The members of a group.
    pub fn group(&self, name: &str) -> Option<&BTreeSet<ApproverName>> {
        self.groups.get(name)
    }

    /// Name and size of each group.
    pub(crate) fn sizes(&self) -> BTreeMap<String, usize> {
        self.groups.iter().map(|(name, members)| (name.clone(), members.len())).collect()
    }

    fn members(&self, source: &Source<'_>, row: &GroupToml) -> Result<BTreeSet<ApproverName>, BundleError> {
        let mut members = BTreeSet::new();
        for given in row.persons.get_ref() {
            let name = given.get_ref();
            let hint = "approvers are defined in groups.toml";
            let unknown = || Problem::UnknownName { what: "approver", name: name.clone(), known: hint };
            let approver = self.approvers.keys().find(|p| p.as_str() == name);
            let approver = approver.ok_or_else(|| source.error(given, unknown()))?;
            if !members.insert(approver.clone()) {
                return Err(source.error(given, Problem::Duplicate { what: "approver", value: name.clone() }));
            }
        }
        Ok(members)
    }
}

fn person(
    source: &Source<'_>,
    row: &ApproverToml,
    roster: &Roster,
    used_keys: &mut BTreeSet<String>,
) -> Result<Approver, BundleError> {
    let mut keys = Vec::new();
    for given in row.keys.get_ref() {
        let key = source.value(given, "approver public key", KEY_FORM, ed25519)?;
        if !used_keys.insert(key.to_string()) {
            return Err(source.error(given, Problem::Duplicate { what: "public key", value: key.to_string() }));
        }
        keys.push(key);
    }
    let mut clients = BTreeSet::new();
    for given in &row.clients {
        let name = given.get_ref();
        let client = roster.clients.iter().find(|c| c.id.as_str() == name);
        let hint = "clients are defined in roster.toml";
        let unknown = || Problem::UnknownName { what: "client", name: name.clone(), known: hint };
        clients.insert(client.ok_or_else(|| source.error(given, unknown()))?.id.clone());
    }
    Ok(Approver { keys, passkeys: Vec::new(), clients })
}

fn ed25519(text: &str) -> Option<VerifyingKey> {
    VerifyingKey::parse(text).ok().filter(|key| matches!(key, VerifyingKey::Ed25519(_)))
}
