//! The versions of a signing key. Callers use one name, and each version is a separate key of the cluster.

use super::{Config, KeyConfig, check_kid};
use anyhow::ensure;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tally_domain::KeyName;

/// Signatures carry it, so it is written out: removing a version must not renumber the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct VersionNumber(pub(crate) u32);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VersionConfig {
    /// The key's name in the cluster.
    pub(crate) key: KeyName,
    /// Pins the public key, in hex.
    pub(crate) public_key: String,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) kid: Option<String>,
}

impl VersionNumber {
    /// The version of a key that lists none.
    pub(crate) const FIRST: Self = Self(1);
}

impl TryFrom<String> for VersionNumber {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        // `01` would silently replace `1`.
        let number = text.parse().ok().filter(|_| !text.starts_with(['0', '+']));
        number.map(Self).ok_or("versions are numbered 1, 2, 3 and so on")
    }
}

impl KeyConfig {
    pub(super) fn check_versions(&self, name: &KeyName) -> anyhow::Result<()> {
        let describes_one_key =
            self.public_key.is_some() || self.address.is_some() || self.certificate.is_some() || self.kid.is_some();
        ensure!(
            self.versions.is_empty() || !describes_one_key,
            "[keys.{name}] has `versions`, which replace its own `public_key`, `address`, `certificate` and `kid`"
        );
        let mut listed = BTreeSet::new();
        for VersionConfig { key, public_key, certificate, kid } in self.versions.values() {
            check_kid(name, kid.as_deref())?;
            ensure!(listed.insert(key), "[keys.{name}]: two versions have the key {key}");
            ensure!(self.tools || certificate.is_none(), "[keys.{name}]: `certificate` needs `tools = true`");
            ensure!(
                hex::decode(public_key.trim_start_matches("0x")).is_ok_and(|bytes| !bytes.is_empty()),
                "[keys.{name}]: the `public_key` of {key} is not in hex; copy it from `tally --json key show {key}`"
            );
        }
        Ok(())
    }

    /// The certificate files, by version.
    pub(crate) fn certificates(&self) -> impl Iterator<Item = (VersionNumber, &PathBuf)> {
        let listed =
            self.versions.iter().filter_map(|(number, version)| Some((*number, version.certificate.as_ref()?)));
        listed.chain(self.certificate.iter().map(|path| (VersionNumber::FIRST, path)))
    }

    pub(super) fn certificates_mut(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        self.versions.values_mut().filter_map(|version| version.certificate.as_mut()).chain(&mut self.certificate)
    }
}

impl Config {
    /// The cluster's keys that a name stands for. There is at least one.
    pub(crate) fn versions<'a>(&'a self, name: &'a KeyName) -> BTreeMap<VersionNumber, &'a KeyName> {
        match self.keys.get(name).filter(|key| !key.versions.is_empty()) {
            Some(key) => key.versions.iter().map(|(number, version)| (*number, &version.key)).collect(),
            None => BTreeMap::from([(VersionNumber::FIRST, name)]),
        }
    }

    /// The cluster's key that signs under a name.
    pub(crate) fn current_key<'a>(&'a self, name: &'a KeyName) -> &'a KeyName {
        self.versions(name).pop_last().map_or(name, |(_, key)| key)
    }

    /// The cluster's keys that must be usable. Older versions may be retired.
    pub(crate) fn current_keys(&self) -> impl Iterator<Item = &KeyName> {
        self.keys.keys().map(|name| self.current_key(name))
    }

    /// The cluster's keys that the agent serves, including older versions.
    pub(crate) fn served_keys(&self) -> impl Iterator<Item = &KeyName> {
        self.keys.keys().flat_map(|name| self.versions(name).into_values())
    }

    /// The entries that list a key of the cluster as a version.
    pub(crate) fn listings<'a>(&'a self, key: &'a KeyName) -> impl Iterator<Item = &'a VersionConfig> {
        self.keys.values().flat_map(|table| table.versions.values()).filter(move |version| version.key == *key)
    }

    /// The chosen `kid` of a key of the cluster.
    pub(crate) fn kid(&self, key: &KeyName) -> Option<String> {
        self.listings(key).find_map(|version| version.kid.clone()).or_else(|| self.keys.get(key)?.kid.clone())
    }
}
