//! The procedures that need recovery shares: restores, drills and a new recovery key.

use super::run::{Run, command, tallyd};
use crate::administration::checker::ensure;
use crate::administration::history::HOME;
use crate::administration::operations::{self, Failure, Outcome};
use crate::administration::runbooks::Requirement;
use crate::administration::site::Site;
use crate::harness::archive::SEGMENT;
use crate::harness::custody::backup_dir;
use crate::harness::vault;
use tally_domain::key::change::ShareChange;
use tally_node::timings::Task;

pub const ARCHIVE: &str = "archive";

/// The stem of the names of a recovery key's files.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryKey(String);

impl RecoveryKey {
    /// The key that `Cluster::enable_backups` generates.
    pub fn first() -> Self {
        Self(vault::home(HOME).to_string())
    }

    fn file(&self) -> String {
        format!("{}.pem", self.0)
    }

    fn shares(&self) -> String {
        format!("--recovery-share {0}.part-1 --recovery-share {0}.part-2", self.0)
    }

    /// The arguments with which `tally-recover` unlocks this key.
    pub fn unlock(&self) -> String {
        format!("--recovery-key {} {}", self.file(), self.shares())
    }
}

impl Run {
    /// Puts the present recovery key in the place of the one that `[recovery]` names.
    pub fn configure_recovery_key(&self, configured: &RecoveryKey) {
        let setting = |key: &RecoveryKey| format!("key = \"../{}\"", key.file());
        let file = self.site.cluster.nodes[HOME].dir.join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, text.replace(&setting(configured), &setting(&self.recovery_key))).unwrap();
    }

    /// The present recovery key is the only recipient.
    pub fn configure_archive(&self) {
        std::fs::create_dir_all(self.site.cluster.file(ARCHIVE)).unwrap();
        let set = |name, value: &str| self.site.cluster.set_archive(HOME, name, Some(value));
        set("dir", &format!("'../{ARCHIVE}'"));
        set("recipients", &format!("['../{}']", self.recovery_key.file()));
        set("segment_entries", &SEGMENT.to_string());
        set("interval", "'1s'");
        set("retention", "'1s'");
        set("ignore_limit_windows", "true");
    }

    /// The three commands of a restore in `docs/runbooks/recovery.md`, on the stopped node.
    pub fn restore(&self, key: &RecoveryKey) -> Outcome {
        let name = self.new_name("restore");
        let requested = tallyd(&self.site, &format!("--restore-request {name}.pem"))?;
        let id = requested.split_whitespace().find(|word| word.len() == 64).unwrap();
        let request = format!("--request {name}.pem --request-id {id} --out {name}.grant");
        command(&self.site, &format!("tally-recover grant {} {request} {}", backup_dir(HOME), key.unlock()))?;
        let mut outcome = tallyd(&self.site, &format!("--restore {name}.grant"));
        if outcome.as_ref().is_err_and(|Failure(text)| text.contains("--restore-older")) {
            outcome = tallyd(&self.site, &format!("--restore {name}.grant --restore-older"));
        }
        match outcome {
            Err(Failure(text)) if needs_only_repair(&text) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Follows `docs/operate/backups.md`. The old recovery shares are never used afterwards.
    pub async fn replace_recovery_key(&mut self) -> Outcome {
        // A drill needs a backup directory that does not change.
        self.cancel_destruction().await?;
        let own_archive = self.record_archive().await;
        let new = RecoveryKey(self.new_name("recovery"));
        let keygen = format!("tally-recover keygen --development --node {} --threshold 2", vault::home(HOME));
        command(&self.site, &format!("{keygen} --out {} {}", new.file(), new.shares()))?;
        let former = std::mem::replace(&mut self.recovery_key, new);

        self.kill_home().await;
        self.configure_recovery_key(&former);
        self.start_home().await;
        self.expect_failure("tally archive status", "the new recovery key is not a recipient");
        let refresh = async |site: &Site| operations::change_shares(&site.client(), "fast", ShareChange::Refresh).await;
        self.require(Requirement::KeysSign, refresh).await;
        self.site.cluster.wait_for_share_backups().await;

        self.kill_home().await;
        self.configure_archive();
        self.expect_ok("re-encrypting the backup", self.restore(&former));
        self.start_home().await;
        self.drill_and_prune().await;
        for archive in self.archives.keys().filter(|archive| **archive != own_archive) {
            let keys = format!("--recipient {} {}", self.recovery_key.file(), former.unlock());
            command(&self.site, &format!("tally-recover add-recipient {ARCHIVE}/{archive} {keys}"))?;
        }
        self.verify().await;
        Ok(())
    }

    /// Prunes until the status shows no old backup, as step 9 of `docs/runbooks/replace-node.md` says.
    pub async fn drill_and_prune(&mut self) {
        self.site.cluster.wait_for_share_backups().await;
        self.wait_for_backup().await;
        let drill = format!("tally-recover drill {} {}", backup_dir(HOME), self.recovery_key.unlock());
        self.expect_ok("the drill", command(&self.site, &drill));
        self.wait_for_backup().await;
        let prune_all = async |site: &Site| {
            prune(site)?;
            site.cluster.wait_rounds(HOME, Task::Backup, 1).await;
            ensure(site.cluster.at(HOME).backups().await?.old_count == 0, "old backups remain")
        };
        self.require(Requirement::BackupsArePruned, prune_all).await;
    }
}

/// Whether a restore has failed only because its backup and its disk have shares of different epochs.
fn needs_only_repair(output: &str) -> bool {
    let is_about_epoch = |failure: &str| failure.contains("OLDER_EPOCH") || failure.contains("has a share of epoch");
    let failures: Vec<_> = output.lines().filter(|line| line.starts_with("- ")).collect();
    !failures.is_empty() && failures.into_iter().all(is_about_epoch)
}

pub fn prune(site: &Site) -> Outcome {
    command(site, &format!("tally recovery prune {} --node {} --yes", backup_dir(HOME), vault::home(HOME))).map(drop)
}
