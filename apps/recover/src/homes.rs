//! Checks the backups of KEKs, token domains and HSM keys as a restore would read them, starting from the manifests.

mod keys;

use anyhow::{Context as _, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Digest, KeyName, NodeName, UnixMillis};
use tally_medium::Medium;
use tally_recovery::home::{self, Machine, Manifest, Reader};
use tally_recovery::{Backup, Kind, Opener, RecoveryError};

/// One node's HSM key backups under one recovery key.
pub struct Homes<'a> {
    medium: &'a Medium,
    opener: &'a dyn Opener,
    files: BTreeMap<Digest, String>,
    /// For each key its file in the newest manifest that has it, with that manifest's signer and time.
    keys: BTreeMap<KeyName, (Digest, Machine, UnixMillis)>,
    /// The keys that a file or a manifest names.
    pub names: BTreeSet<KeyName>,
}

/// The result of checking one key.
pub struct Shown {
    /// A one-sentence description.
    pub text: String,
    /// Whether the backup contains all the key material that it needs from the HSM.
    pub whole: bool,
    files: Vec<Digest>,
}

impl<'a> Homes<'a> {
    /// Reads the manifests. Unreadable files count as missing.
    pub fn read(medium: &'a Medium, node: &NodeName, opener: &'a dyn Opener) -> anyhow::Result<Self> {
        let (mut files, mut labels, mut manifests) = (BTreeMap::new(), Vec::new(), Vec::new());
        let is_ours =
            |b: &Backup| home::is_of_home(b.label.kind) && b.label.node == *node && b.recovery_key == opener.id();
        for file in medium.list()?.into_keys() {
            let Some(backup) = medium.read(&file).ok().filter(is_ours) else { continue };
            if backup.label.kind == Kind::Home {
                manifests.push(Manifest::open(&backup).context(file)?);
            } else {
                labels.extend(KeyName::parse(&backup.label.name).map(|name| (name, backup.label.clone(), backup.made)));
                files.insert(backup.digest(), file);
            }
        }
        manifests.sort_by_key(|(_, manifest)| manifest.made);
        let mut keys = BTreeMap::new();
        for (machine, Manifest { made, keys: listed, .. }) in &manifests {
            keys.extend(listed.iter().map(|(name, file)| (name.clone(), (*file, machine.clone(), *made))));
        }
        let mut names: BTreeSet<_> = keys.keys().cloned().collect();
        for (name, label, made) in labels {
            // A later machine has left this file and no manifest. A restore would not fall back to an earlier one.
            let is_later = keys.get(&name).is_some_and(|(_, _, signed)| made > *signed);
            if is_later && !manifests.iter().any(|(machine, _)| machine.claims(&label)) {
                keys.remove(&name);
            }
            names.insert(name);
        }
        Ok(Self { medium, opener, files, keys, names })
    }

    /// Decrypts and checks a key and all of its cards.
    pub fn check(&self, name: &KeyName) -> anyhow::Result<Shown> {
        let (file, machine, made) = self.keys.get(name).ok_or(RecoveryError::NoManifest { key: name.clone() })?;
        let find = |digest| self.medium.read(self.files.get(&digest)?).ok();
        let reader = Reader { find: &find, opener: self.opener };
        let key = reader.key(name, *file)?;
        home::check_all_under(&key.image, self.opener.id())?;
        let (proven, lacking) =
            (keys::prove(&reader, &key).with_context(|| format!("`{name}`"))?, home::without_copy(&key.image));
        let lacks = if lacking.is_empty() { String::new() } else { format!("; NOT backed up: {}", lacking.join(", ")) };
        let text = format!("`{name}`: {proven}{lacks}; signed at {made} by {}", machine.identity());
        let files = key.image.pages.iter().filter_map(|page| Digest::from_slice(&page.digest)).chain([*file]).collect();
        Ok(Shown { text, whole: lacking.is_empty(), files })
    }
}

/// Checks the key that a file belongs to, or all keys for a manifest.
pub fn verify(backup: &Backup, medium: &Medium, opener: &dyn Opener) -> anyhow::Result<String> {
    let (mut homes, all) = (Homes::read(medium, &backup.label.node, opener)?, backup.label.kind == Kind::Home);
    let names = if all {
        // Check this manifest's own files, even if a later machine's files are also present.
        let (machine, Manifest { made, keys, .. }) = Manifest::open(backup)?;
        homes.keys = keys.into_iter().map(|(name, file)| (name, (file, machine.clone(), made))).collect();
        homes.keys.keys().cloned().collect()
    } else {
        vec![KeyName::parse(&backup.label.name)?]
    };
    let mut lines = Vec::new();
    for name in names {
        let shown = homes.check(&name)?;
        if !all && !shown.files.contains(&backup.digest()) {
            bail!(RecoveryError::NoManifest { key: name });
        }
        ensure!(shown.whole, "{}. Run `tally recovery status` to see how to fix this", shown.text);
        lines.push(shown.text);
    }
    Ok(lines.join("\n     "))
}
