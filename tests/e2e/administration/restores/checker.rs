//! Compares the home node with what its clients were told, through public calls and the command line.

use super::contents::{Contents, State, Version};
use super::custodians::ARCHIVE;
use super::run::{Run, command};
use crate::administration::checker::{audit_passes, ensure};
use crate::administration::history::{HOME, Start};
use crate::administration::ledger::note;
use crate::administration::operations::{Failure, Outcome};
use crate::administration::runbooks::{self, Requirement};
use crate::administration::site::Site;
use crate::harness::requests::{key, message_params, sign};
use crate::harness::{cards, vault};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Display;
use tally_client::RequestParams;
use tally_domain::{Digest, KekChange};
use tally_node::timings::Task;

const MESSAGE: &[u8] = b"check";

impl Run {
    pub fn expect(&self, holds: bool, otherwise: impl Display) {
        if !holds {
            note(format!("VIOLATION: {otherwise}"));
            self.violations.borrow_mut().push(otherwise.to_string());
        }
    }

    pub fn expect_ok<T>(&self, action: &str, outcome: Outcome<T>) {
        if let Err(Failure(why)) = outcome {
            self.expect(false, format!("{action} has failed: {why}"));
        }
    }

    /// Returns the command's output.
    pub fn expect_failure(&self, line: &str, cause: &str) -> String {
        let outcome = command(&self.site, line);
        self.expect(outcome.is_err(), format!("`{line}` passes although {cause}"));
        outcome.unwrap_or_else(|Failure(text)| text)
    }

    pub async fn require(&mut self, requirement: Requirement, attempt: impl AsyncFnMut(&Site) -> Outcome) {
        if let Err(violation) = runbooks::require(&mut self.site, requirement, attempt).await {
            self.expect(false, violation);
        }
    }

    /// Everything opens, except what was deleted or destroyed.
    pub async fn check_contents(&self) {
        let home = self.home();
        for card in &self.contents.cards {
            let revealed = cards::reveal(&home, &card.domain, &card.token).await.map_err(Failure::from);
            let expected = (!card.is_deleted).then_some(&card.number);
            self.expect(revealed.as_ref().ok() == expected, format!("{card:?} gives {revealed:?}"));
        }
        for Version { kek, number, state, wrapped, .. } in &self.contents.versions {
            for key in wrapped.iter().filter(|_| *state != State::Unknown) {
                let unwrapped = self.unwrap(kek, &key.blob).await;
                let expected = (*state == State::Enabled).then_some(&key.plaintext);
                let otherwise = format!("version {number} of {kek} is {state:?}, and gives {unwrapped:?}");
                self.expect(unwrapped.as_ref().ok() == expected, otherwise);
            }
        }
        for (name, public) in &self.contents.hsm_keys {
            let verify = |signature: Vec<u8>| {
                ensure(public.verify(&Digest::of(MESSAGE).0, &signature).is_ok(), "the signature is another key's")
            };
            self.expect_ok(&format!("signing with {name}"), self.sign(name).await.and_then(verify));
        }
    }

    async fn unwrap(&self, kek: &str, blob: &[u8]) -> Outcome<Vec<u8>> {
        Ok(vault::bytes(vault::unwrap_with(&self.home(), kek, vault::ledger(), blob).await)?)
    }

    async fn sign(&self, name: &str) -> Outcome<Vec<u8>> {
        Ok(sign(&self.home(), RequestParams::sign_message(key(name), MESSAGE.to_vec())).await?.signature)
    }

    /// While the backup is newer than the disk.
    pub async fn check_nothing_is_served(&self, disk: &Contents) {
        let home = self.home();
        for card in &disk.cards {
            let revealed = cards::reveal(&home, &card.domain, &card.token).await;
            self.expect(revealed.is_err(), format!("an old disk reveals {}", card.token));
        }
        for domain in &disk.domains {
            let stored = cards::tokenize(&home, domain, &self.new_card_number()).await;
            self.expect(stored.is_err(), format!("an old disk stores a card in {domain}"));
        }
        for Version { kek, wrapped, .. } in &disk.versions {
            for key in wrapped {
                self.expect(self.unwrap(kek, &key.blob).await.is_err(), format!("an old disk unwraps with {kek}"));
            }
        }
        for name in disk.hsm_keys.keys() {
            self.expect(self.sign(name).await.is_err(), format!("an old disk signs with {name}"));
        }
        self.site.cluster.wait_rounds(HOME, Task::HsmBackup, 1).await;
        for line in ["tally node status", "tally recovery status"] {
            self.expect_failure(line, "the backup is newer than the disk");
        }
    }

    /// A signing key that is in no backup still works if the HSM has survived.
    pub async fn missing_keys(&self) -> BTreeSet<String> {
        let mut missing = BTreeSet::new();
        for name in self.recorded.iter().filter(|name| !self.contents.has(name)) {
            if self.sign(name).await.is_err() {
                missing.insert(name.clone());
            }
        }
        missing
    }

    pub fn check_status_names(&self, missing: &BTreeSet<String>) {
        if missing.is_empty() {
            return;
        }
        let cause = format!("{missing:?} are missing");
        self.expect_failure("tally node status", &cause);
        let status = self.expect_failure("tally recovery status", &cause);
        for name in missing {
            self.expect(status.contains(name), format!("the status does not name the missing {name}"));
        }
    }

    /// Enables each version whose destruction a restore has brought back, so that it must unwrap again.
    pub async fn check_destructions_are_held(&mut self) {
        let mut versions = std::mem::take(&mut self.contents.versions);
        for version in versions.iter_mut().filter(|version| matches!(version.state, State::Scheduled { .. })) {
            self.site.cluster.wait_rounds(HOME, Task::Housekeeping, 1).await;
            let outcome = self.enable_held(version).await;
            version.state = if outcome.is_ok() { State::Enabled } else { State::Unknown };
            self.expect_ok(&format!("enabling version {} of {}", version.number, version.kek), outcome);
        }
        self.contents.versions = versions;
    }

    async fn enable_held(&self, Version { kek, number, .. }: &Version) -> Outcome {
        let home = self.home();
        // From edition 4, the node itself must have disabled the version.
        if self.start != Start::Newest && vault::state(&home, kek, number.0).await != "disabled" {
            vault::change(&home, kek, KekChange::Cancel(*number)).await?;
        }
        vault::change(&home, kek, KekChange::Enable(*number)).await?;
        Ok(())
    }

    /// The digests of the backups of cards and of keys in the HSM, anywhere below the backup directory.
    pub fn card_and_key_files(&self) -> BTreeSet<Digest> {
        let mut digests = BTreeSet::new();
        let mut paths = vec![self.backup_dir()];
        while let Some(path) = paths.pop() {
            let name = path.file_name().unwrap().to_str().unwrap();
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            } else if ["home.", "kek.", "domain.", "cards.", "resident."].iter().any(|kind| name.starts_with(kind)) {
                digests.extend(std::fs::read(&path).ok().map(|bytes| Digest::of(&bytes)));
            }
        }
        digests
    }

    /// Records how much the node says that it has archived, and returns its directory in the archive.
    pub async fn record_archive(&mut self) -> String {
        let has_begun = |status: &tally_client::ArchiveInfo| status.directory.is_some() && status.archived_entries > 0;
        let status = self.site.cluster.wait_for_archive(HOME, has_begun).await;
        let directory = status.directory.unwrap();
        let entries = self.archives.entry(directory.clone()).or_default();
        *entries = status.archived_entries.max(*entries);
        directory
    }

    /// The audit passes, and the only remaining recovery key decrypts all that any machine has archived.
    pub async fn check_logs(&mut self) {
        self.expect_ok("the audit", audit_passes(&self.site));
        self.record_archive().await;
        self.site.kill(HOME);
        for (archive, expected) in &self.archives {
            let has_all = |entries| ensure(entries >= *expected, format!("it has {entries} of {expected} entries"));
            self.expect_ok(&format!("reading {archive}"), self.longest_log(archive).and_then(has_all));
        }
    }

    /// Exports every version of an archived log. Each restored disk has begun another.
    fn longest_log(&self, archive: &str) -> Outcome<u64> {
        let export = |selection: &str| -> Outcome<u64> {
            let options = format!("--json --out {} {}{selection}", self.new_name("logs"), self.recovery_key.unlock());
            let output = command(&self.site, &format!("tally-recover archive {ARCHIVE}/{archive} {options}"))?;
            let report = serde_json::Deserializer::from_str(&output).into_iter::<Value>().next().unwrap().unwrap();
            Ok(report["logs"][0]["entries"].as_u64().unwrap())
        };
        match export("") {
            Err(Failure(text)) if text.contains("versions of the log") => {
                let mut ids = text.split("--history ").skip(1).map(|rest| rest.split(' ').next().unwrap());
                ids.try_fold(0, |longest, id| Ok(export(&format!(" --history {id}"))?.max(longest)))
            }
            outcome => outcome,
        }
    }
}

pub async fn threshold_key_signs(site: &Site) -> Outcome {
    sign(&site.cluster.at(HOME), message_params("check")).await?;
    Ok(())
}
