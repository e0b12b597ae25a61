//! A cluster whose first node has two replicas and backups, and the operator's single steps.

use super::checker::Ledger;
use super::database::{RIGHT, Server};
use crate::harness::certs::write_secret;
use crate::harness::cluster::{Cluster, tallyd};
use crate::harness::replicas::{self, Replica};
use crate::harness::wait::wait_until;
use crate::harness::{released, requests};
use crate::replicas::make_cards;
use std::process::Command;
use std::time::{Duration, Instant};

/// How long the operator leaves a mistake in place. It outlasts the lease and the wait on a new server, of ten seconds
/// each. On a slow machine, a fault may go unnoticed, but correct replicas still pass.
const MISTAKE_LASTS: Duration = Duration::from_secs(13);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Programs {
    Current,
    Released,
}

pub struct Site {
    /// Declared first, so that they stop before their files are deleted.
    pub replicas: Vec<Replica>,
    pub cluster: Cluster,
    pub server: Server,
    /// The owner between two events.
    pub owner: usize,
    pub ledger: Ledger,
    programs: Programs,
}

impl Site {
    pub async fn start(programs: Programs) -> Self {
        let cluster = match programs {
            Programs::Current => Cluster::prepare(3),
            Programs::Released => released::prepare_unsigned(),
        };
        cluster.enable_backups(0);
        let server = Server::start();
        let replicas = replicas::prepare(&cluster, &[server.url(RIGHT), server.url(RIGHT)]).await;
        let mut site = Self { replicas, cluster, server, owner: 0, ledger: Ledger::default(), programs };
        if programs == Programs::Released {
            site.recreate_store();
        }

        (1..3).for_each(|i| site.cluster.launch(i, &[]));
        site.launch_owner_first(0).await;
        site.settle().await;
        site.cluster.wait_serving(1).await;
        site.cluster.wait_serving(2).await;

        requests::create_fast(&site.cluster.at(0)).await;
        make_cards(&site.cluster.at(0)).await;
        site.store_card().await.unwrap();
        site
    }

    /// Replaces what the current programs have prepared.
    fn recreate_store(&mut self) {
        self.server.postgres.sql(RIGHT, "DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION node");
        self.replicas[0].wipe();
        assert!(self.tallyd(0).arg("--new-store").status().unwrap().success());
        assert!(self.tallyd(0).args(["--store-to", "postgres"]).status().unwrap().success());
    }

    pub fn follower(&self) -> usize {
        1 - self.owner
    }

    pub fn tallyd(&self, i: usize) -> Command {
        if self.programs == Programs::Current {
            return tallyd(&self.replicas[i].config);
        }
        let mut command = Command::new(released::program("tallyd"));
        command.arg("--config").arg(&self.replicas[i].config);
        command
    }

    pub fn launch(&mut self, i: usize) {
        let command = self.tallyd(i);
        self.replicas[i].launch_with(command);
    }

    pub fn stop(&mut self, i: usize) {
        self.replicas[i].stop();
    }

    pub async fn launch_owner_first(&mut self, owner: usize) {
        self.launch(owner);
        self.wait_for_owner().await;
        self.launch(1 - owner);
    }

    pub fn set_url(&self, i: usize, url: &str) {
        let new = self.replicas[i].config.with_extension("new");
        write_secret(&new, url.as_bytes());
        std::fs::rename(&new, new.with_extension("url")).unwrap();
    }

    pub async fn wait_for_owner(&self) -> usize {
        replicas::owner(&self.cluster, &self.replicas, None, 0).await.0
    }

    /// Waits until both replicas have reported anew, and one of them serves.
    pub async fn settle(&mut self) {
        let postgres = &self.server.postgres;
        let since = postgres.sql(RIGHT, "SELECT now()");
        let reported = format!("SELECT count(*) FROM tally_replica WHERE seen > '{since}'");
        wait_until("both replicas report", async || postgres.sql(RIGHT, &reported) == "2").await;
        self.owner = self.wait_for_owner().await;
    }

    /// Gives the follower time to take a lease on `server`, and returns whether it did.
    pub async fn follower_takes_over(&self, server: &Server) -> bool {
        let address = format!("127.0.0.1:{}", self.replicas[self.follower()].port);
        let has_lease = || server.holders().contains(&address);
        let start = Instant::now();
        wait_until("the operator notices", async || has_lease() || start.elapsed() > MISTAKE_LASTS).await;
        has_lease()
    }
}
