//! Decides whether a directory still needs an old backup of a KEK, token domain or HSM key. The node has checked only
//! its own backup directory. In a copy, the old file may be the only backup.

use std::collections::{BTreeMap, BTreeSet};
use tally_client::{BackupsInfo, Client};
use tally_domain::{Digest, KeyName, UnixMillis};
use tally_medium::Medium;
use tally_recovery::home::{self, Machine, Manifest};
use tally_recovery::{Backup, Kind, Label};

/// The maximum number of scans of a changing directory. A home node that is tokenizing cards replaces files every
/// second. Later scans read only new files, so one of the first few sees a complete backup.
const LOOKS_MAX: usize = 8;

/// A directory's HSM key backups from the current machine, under its current recovery key.
#[derive(Default)]
pub struct Homes {
    /// The names of the files that were read.
    seen: BTreeSet<String>,
    /// The labels of the files that the node reports as old. Under the current recovery key, these come from former
    /// machines.
    former: Vec<Label>,
    manifests: Vec<(Machine, Manifest)>,
    keys: BTreeMap<Digest, Backup>,
    pages: BTreeSet<Digest>,
    /// The keys whose backup is complete, each with the time of the manifest.
    whole: BTreeMap<KeyName, UnixMillis>,
}

impl Homes {
    /// Reads the directory. Unreadable files count as missing.
    pub fn read(medium: &Medium, told: &BackupsInfo) -> anyhow::Result<Self> {
        let mut homes = Self::default();
        for _ in 0..LOOKS_MAX {
            homes.look(medium, told)?;
            if homes.note_whole() {
                break;
            }
        }
        Ok(homes)
    }

    fn look(&mut self, medium: &Medium, told: &BackupsInfo) -> anyhow::Result<()> {
        let is_ours = |b: &Backup| {
            home::is_of_home(b.label.kind) && b.label.node == told.node && Some(b.recovery_key) == told.recovery_key
        };
        for file in medium.list()?.into_keys() {
            // Only a manifest keeps its name when it changes.
            if !self.seen.insert(file.clone()) && !file.starts_with(Kind::Home.as_str()) {
                continue;
            }
            let Some(backup) = medium.read(&file).ok().filter(is_ours) else { continue };
            if told.old.iter().any(|old| old.file == file) {
                self.former.push(backup.label.clone());
            }
            match backup.label.kind {
                Kind::Home => self.manifests.extend(Manifest::open(&backup)),
                Kind::Cards => self.pages.extend([backup.digest()]),
                _ => self.keys.extend([(backup.digest(), backup)]),
            }
        }
        Ok(())
    }

    /// Records which keys in the current machine's manifest have a complete backup. Returns true if another scan cannot
    /// add anything.
    fn note_whole(&mut self) -> bool {
        let present = self.manifests.iter().filter(|(machine, _)| !self.former.iter().any(|old| machine.claims(old)));
        let Some((_, manifest)) = present.max_by_key(|(_, manifest)| manifest.made) else { return true };
        for (name, file) in &manifest.keys {
            if self.keys.get(file).is_some_and(|key| home::is_complete(key, &self.pages)) {
                self.whole.insert(name.clone(), manifest.made);
            }
        }
        manifest.keys.keys().all(|name| self.whole.contains_key(name))
    }

    /// Returns whether every key that depends on `old` has a later complete backup here, or is retired or destroyed.
    pub async fn replace(&self, client: &Client, old: &Backup) -> bool {
        let names: Option<Vec<KeyName>> = match old.label.kind {
            Kind::Home => Manifest::open(old).ok().map(|(_, manifest)| manifest.keys.into_keys().collect()),
            _ => KeyName::parse(&old.label.name).ok().map(|name| vec![name]),
        };
        let Some(names) = names else { return false };
        for name in names.iter().filter(|name| self.whole.get(*name).is_none_or(|made| *made < old.made)) {
            let key = client.key(name).await;
            if !key.is_ok_and(|key| matches!(key.state.as_str(), "retired" | "destroying" | "destroyed")) {
                return false;
            }
        }
        true
    }
}
