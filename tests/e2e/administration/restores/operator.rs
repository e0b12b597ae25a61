//! A loss, and the steps of `docs/runbooks/restore.md` and `replace-node.md` for a home node.

use super::checker::threshold_key_signs;
use super::contents::{Contents, State};
use super::custodians::RecoveryKey;
use super::history::{Choice, Lost, Round};
use super::run::{Run, command, tallyd};
use crate::administration::history::HOME;
use crate::administration::losses;
use crate::administration::runbooks::Requirement;
use crate::administration::site::Machine;
use crate::harness::admins::now;
use crate::harness::states::wait_for_clock;
use crate::harness::wait::wait_until;
use std::collections::BTreeSet;

impl Run {
    pub async fn lose_and_recover(&mut self, round: &Round) {
        self.record_archive().await;
        if let Some(failpoint) = round.failpoint {
            self.wait_for_backup().await;
            self.interrupt_import(failpoint).await;
            self.contents.pass_time(now());
        } else {
            self.kill_home().await;
        }
        self.site.lost = Some(HOME);
        let backup = self.put_backup_back(round.backup);
        match round.lost {
            Lost::Machine => self.replace_machine(backup).await,
            Lost::Disk { age, choice, is_accepted_first } => {
                let disk = self.put_disk_back(age);
                self.restore_disk(disk, backup, choice, is_accepted_first).await;
                self.copies.truncate(disk + 1);
            }
        }
        self.verify().await;
    }

    async fn replace_machine(&mut self, backup: Option<usize>) {
        if let Some(index) = backup {
            self.contents = self.copies[index].contents.clone();
            self.copies.truncate(index + 1);
        }
        self.copies.iter_mut().for_each(|copies| copies.is_of_former_machine = true);
        let machine = losses::set_up_machine(&mut self.site, HOME);
        losses::join(&mut self.site, HOME, &machine).await.unwrap();
        self.site.cluster.enable_backups(HOME);
        self.configure_recovery_key(&RecoveryKey::first());
        self.configure_archive();
        self.expect_ok("the restore", self.restore(&self.recovery_key));
        wait_until_due(&self.contents).await;
        self.site.machines[HOME] = Machine::Down;
        self.rejoin().await;
        self.accept_missing_keys().await;
        self.drill_and_prune().await;
    }

    /// `disk` and `backup` are indexes of copies.
    async fn restore_disk(&mut self, disk: usize, backup: Option<usize>, choice: Choice, is_accepted_first: bool) {
        let on_disk = self.copies[disk].contents.clone();
        let configured = self.copies[disk].recovery_key.clone();
        let is_backup_newer = backup.is_none_or(|backup| backup > disk);
        wait_until_due(&on_disk).await;
        self.site.unaccepted = Some(HOME);
        self.site.end_faults().await;
        if is_backup_newer {
            self.check_nothing_is_served(&on_disk).await;
        }
        let home = self.home();
        wait_until("the node learns of its restore", async || home.node().await.unwrap().recovering).await;
        if configured != self.recovery_key {
            self.site.kill(HOME);
            self.configure_recovery_key(&configured);
            self.configure_archive();
        }
        if is_backup_newer && is_accepted_first {
            self.rejoin().await;
            self.check_nothing_is_served(&on_disk).await;
        }
        if !is_backup_newer {
            self.contents.roll_back(on_disk);
        } else if choice == Choice::AcceptLoss && configured == self.recovery_key {
            // Under another recovery key, this would leave keys whose copies nobody can decrypt.
            self.contents.roll_back(on_disk);
            self.accept_loss_of_backup().await;
        } else {
            if let Some(index) = backup {
                self.contents = self.copies[index].contents.clone();
            }
            self.site.kill(HOME);
            self.expect_ok("the restore", self.restore(&self.recovery_key));
            wait_until_due(&self.contents).await;
        }
        self.rejoin().await;
        self.accept_missing_keys().await;
    }

    async fn accept_loss_of_backup(&mut self) {
        self.site.kill(HOME);
        let newer = self.card_and_key_files();
        self.expect_ok("accepting the loss", tallyd(&self.site, "--accept-loss"));
        self.rejoin().await;
        self.wait_for_backup().await;
        self.expect(newer.is_subset(&self.card_and_key_files()), "accepting the loss has destroyed newer files");
        // That command also covers the keys that only the newer backup has.
        self.give_up(&self.missing_keys().await);
    }

    fn give_up(&mut self, missing: &BTreeSet<String>) {
        self.recorded.retain(|name| !missing.contains(name));
        self.has_accepted_missing_keys |= !missing.is_empty();
    }

    /// Starts the node, has its peers accept it, and repairs or refreshes its share.
    async fn rejoin(&mut self) {
        self.site.end_faults().await;
        self.require(Requirement::NodeReturns, async |site| losses::has_returned(site, HOME).await).await;
        self.require(Requirement::KeysSign, threshold_key_signs).await;
    }

    async fn accept_missing_keys(&mut self) {
        self.site.cluster.wait_for_share_backups().await;
        self.wait_for_backup().await;
        let missing = self.missing_keys().await;
        self.check_status_names(&missing);
        // A new machine or an old disk may not know what the operator has accepted before.
        let is_asked_again = self.has_accepted_missing_keys && command(&self.site, "tally recovery status").is_err();
        if missing.is_empty() && !is_asked_again {
            return;
        }
        self.site.kill(HOME);
        self.expect_ok("accepting the loss", tallyd(&self.site, "--accept-loss"));
        self.give_up(&missing);
        self.start_home().await;
    }

    /// The checks that end a runbook.
    pub async fn verify(&mut self) {
        for line in ["tally recovery status", "tally node status", "tally archive status"] {
            self.require(Requirement::HealthIsTrue, async |site| command(site, line).map(drop)).await;
        }
    }
}

/// The node returns only after the dates of its destructions, when it can do the most harm.
async fn wait_until_due(contents: &Contents) {
    for version in &contents.versions {
        if let State::Scheduled { at } = version.state {
            wait_for_clock(at).await;
        }
    }
}
