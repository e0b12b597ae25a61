//! The events of a history. Each begins and ends with both replicas running. In most, the operator makes a mistake,
//! leaves it in place for a while, and then corrects it.

use super::checker::{Outcome, check_one_owner};
use super::database::{RIGHT, Server, WRONG};
use super::site::Site;
use crate::harness::cluster::expect_start_failure;
use crate::harness::vault;
use rustix::process::Signal;
use tally_domain::Digest;

/// The file of the recovery key that `Cluster::enable_backups` generates.
const FIRST_KEY: &str = "node-1.pem";

const NEXT_KEY: &str = "next.pem";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The replicas swap their roles.
    Handover,
    /// An older dump is restored, and a follower that lacks a card starts first.
    DumpRestored,
    /// The follower gets the URL of a new server while the owner still serves.
    NewServer(Transfer),
    /// The follower's URL names an empty database, and the operator runs the command that the error names.
    WrongUrl,
    /// The recovery key is replaced only in the owner's configuration, and the owner stops.
    StaleConfiguration,
    /// The password changes, and the server ends all sessions. No replica is restarted.
    NewPassword,
}

/// How the data reaches a new server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transfer {
    Dump,
    BaseBackup,
}

impl Site {
    pub async fn apply(&mut self, event: Event) -> Outcome {
        match event {
            Event::Handover => self.hand_over().await,
            Event::DumpRestored => self.restore_dump().await?,
            Event::NewServer(transfer) => self.change_server(transfer).await?,
            Event::WrongUrl => self.use_wrong_url().await?,
            Event::StaleConfiguration => self.replace_recovery_key().await?,
            Event::NewPassword => self.rotate_password(),
        }
        Ok(())
    }

    async fn hand_over(&mut self) {
        self.stop(self.owner);
        self.wait_for_owner().await;
        self.launch(self.owner);
    }

    async fn restore_dump(&mut self) -> Outcome {
        let dump = self.cluster.file("dump");
        self.server.dump(&dump);
        // The follower passes every position in the dump, so no row shows that the owner is ahead of it.
        let head = self.server.postgres.sql(RIGHT, "SELECT head FROM tally_owner");
        self.server.postgres.wait_until(RIGHT, &format!("SELECT min(seq) >= {head} FROM tally_replica"));
        self.stop(self.follower());
        self.store_card().await?;
        self.stop(self.owner);
        self.server.restore(&dump);

        self.launch(self.follower());
        if self.follower_takes_over(&self.server).await {
            self.check().await?;
        }
        self.launch(self.owner);
        Ok(())
    }

    fn copy_server(&self, transfer: Transfer) -> Server {
        if transfer == Transfer::BaseBackup {
            return self.server.base_backup();
        }
        let dump = self.cluster.file("dump");
        self.server.dump(&dump);
        let new = Server::start();
        new.restore(&dump);
        new
    }

    async fn change_server(&mut self, transfer: Transfer) -> Outcome {
        let new = self.copy_server(transfer);
        self.stop(self.follower());
        self.store_card().await?;
        self.set_url(self.follower(), &new.url(RIGHT));
        self.launch(self.follower());
        self.follower_takes_over(&new).await;
        check_one_owner(&[&self.server, &new])?;

        // The manual's procedure: stop all replicas, change the URL, and start the last owner first.
        self.stop(self.follower());
        self.stop(self.owner);
        self.set_url(self.owner, &new.url(RIGHT));
        self.server = new;
        self.launch_owner_first(self.owner).await;
        Ok(())
    }

    async fn use_wrong_url(&mut self) -> Outcome {
        let follower = self.follower();
        self.stop(follower);
        self.store_card().await?;
        self.set_url(follower, &self.server.url(WRONG));

        let advice = expect_start_failure(self.tallyd(follower));
        let is_moved = advice.contains("--store-to postgres")
            && self.tallyd(follower).args(["--store-to", "postgres"]).status().unwrap().success();
        if is_moved {
            self.launch(follower);
            self.follower_takes_over(&self.server).await;
            check_one_owner(&[&self.server])?;
            self.stop(follower);
        }

        self.set_url(follower, &self.server.url(RIGHT));
        self.launch(follower);
        Ok(())
    }

    fn key_id(&self, file: &str) -> Digest {
        tally_backup_dir::read_key(&self.cluster.file(file)).unwrap().id()
    }

    fn configure_next_key(&self, i: usize) {
        let file = &self.replicas[i].config;
        std::fs::write(file, std::fs::read_to_string(file).unwrap().replace(FIRST_KEY, NEXT_KEY)).unwrap();
    }

    async fn wait_for_backups_to(&self, file: &str) {
        let key = Some(self.key_id(file));
        // The domain's own keys stay encrypted to the first key until its custodians grant a restore.
        let needs_grant = |why: &String| why.contains("with a grant for that key");
        let is_written = |state: &str, why: Option<&String>| state == "backed-up" || why.is_some_and(needs_grant);
        let written = self.cluster.wait_for_backups(0, |report| {
            let is_complete = report.items.iter().all(|item| is_written(&item.state, item.why.as_ref()));
            report.recovery_key == key && report.items.iter().any(|item| item.kind == "domain") && is_complete
        });
        written.await;
    }

    async fn replace_recovery_key(&mut self) -> Outcome {
        let keygen = "tally-recover keygen --development --node node-1 --threshold 2";
        self.cluster.run_json(0, &format!("{keygen} --out {NEXT_KEY} --recovery-share next.1 --recovery-share next.2"));
        self.wait_for_backups_to(FIRST_KEY).await;
        self.stop(self.follower());
        self.stop(self.owner);
        self.configure_next_key(self.owner);
        self.launch_owner_first(self.owner).await;
        self.settle().await;
        self.wait_for_backups_to(NEXT_KEY).await;
        self.record_retired_key(self.key_id(FIRST_KEY));

        self.stop(self.owner);
        if self.follower_takes_over(&self.server).await {
            self.wait_for_owner().await;
            // A new KEK wraps only after its backup is written. The node may refuse both calls instead.
            let client = self.cluster.at(0);
            let created = vault::create_kek(&client, "later", 0).await.map(drop);
            let wrapped = vault::wrap(&client, "later", &[1; 32]).await.map(drop);
            println!("a new KEK under the stale configuration: {created:?}, {wrapped:?}");
        }
        self.stop(self.follower());
        self.check_backups()?;

        self.configure_next_key(self.follower());
        self.launch_owner_first(self.follower()).await;
        self.wait_for_backups_to(NEXT_KEY).await;
        Ok(())
    }

    fn rotate_password(&mut self) {
        self.server.change_password();
        for (i, replica) in self.replicas.iter().enumerate() {
            self.set_url(i, &self.server.url(RIGHT));
            replica.signal(Signal::HUP);
        }
        let end_sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'node'";
        self.server.postgres.sql(RIGHT, end_sessions);
    }
}
