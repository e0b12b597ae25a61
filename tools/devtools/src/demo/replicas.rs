//! `tally demo --store postgres`: every node has its journal (the log of its database writes) in PostgreSQL, and node-1
//! has two replicas. The first is the owner until it is killed. The second listens at the roster's address, because the
//! demo has no host name that resolves to both replicas.

use super::postgres::Postgres;
use super::tour::StepReport;
use crate::dev::cluster::{Cluster, NODE_LOG};
use anyhow::{Context as _, ensure};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tally_cli_support::disk::{self, Mode};
use tally_client::{Client, RequestParams};
use tally_domain::KeyName;

/// Timeout for a replica to become the owner. It allows for a busy machine.
const OWNER_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The message that a replica logs when it becomes the owner.
const OWNER_LOG_LINE: &str = "this replica is the owner now";

/// The database, and the first replica of node-1.
pub struct Replicas {
    first_replica: Child,
    _server: Postgres,
}

impl Replicas {
    /// Moves each node's database to PostgreSQL before the cluster's first start, and starts the first replica of
    /// node-1.
    pub async fn start(cluster: &Cluster, addresses: &[String]) -> anyhow::Result<(Self, String)> {
        let server = Postgres::start().await?;
        for (number, address) in (1..).zip(addresses) {
            let dir = cluster.dir().join(format!("node-{number}"));
            disk::create(&dir.join("postgres.url"), server.database(&format!("node{number}"))?, Mode::Secret)?;
            let section = format!(
                "\n[store]\nengine = \"postgres\"\nurl_file = \"postgres.url\"\nadvertise = \"{address}\"\nsynchronous_standby = false\n"
            );
            let config = dir.join("node.toml");
            disk::replace(&config, std::fs::read_to_string(&config)? + &section)?;
            let migration_output = Command::new(cluster.tallyd())
                .arg("--config")
                .arg(&config)
                .args(["--store-to", "postgres"])
                .output()?;
            ensure!(migration_output.status.success(), "{}", String::from_utf8_lossy(&migration_output.stderr).trim());
        }
        let dir = cluster.dir().join("node-1");
        let address = first_config(&dir, addresses.first().context("there is no node")?)?;
        let log = std::fs::File::options().create(true).append(true).open(dir.join(NODE_LOG))?;
        let mut first_replica = Command::new(cluster.tallyd());
        first_replica
            .arg("--config")
            .arg(dir.join("first.toml"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log);
        let this = Self { first_replica: first_replica.spawn().context("cannot run tallyd")?, _server: server };
        let deadline = Instant::now() + OWNER_TIMEOUT;
        while !std::fs::read_to_string(dir.join(NODE_LOG))?.contains(OWNER_LOG_LINE) {
            ensure!(Instant::now() < deadline, "the first replica of node-1 does not become the owner");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok((this, format!("their journals are in PostgreSQL; node-1 has a second replica, its owner, at {address}")))
    }

    /// Kills the owner with `kill -9`, then retries one request at node-1 until it is signed.
    pub async fn kill_owner(&mut self, client: &Client) -> StepReport {
        let node = client.only(0).context("there is no node")?.once();
        let owner = async || anyhow::Ok(node.node().await?.replicas.context("node-1 has no replicas")?.owner);
        let old_owner = owner().await?;
        let intent = node.seal(RequestParams::sign_message(KeyName::parse("fast")?, b"taken over".to_vec()))?;
        self.first_replica.kill().context("cannot kill the owner")?;
        let start_time = Instant::now();
        while let Err(error) = node.sign(&intent).await {
            ensure!(start_time.elapsed() < OWNER_TIMEOUT, "no replica of node-1 takes over: {error}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let seconds = start_time.elapsed().as_secs_f64();
        let new_owner = owner().await?;
        ensure!(new_owner != old_owner, "the replica that was killed is still the owner");
        for other in (1..client.endpoints().count()).filter_map(|i| client.only(i)) {
            ensure!(other.node().await?.peers.iter().all(|peer| !peer.fenced), "a node is fenced for the takeover");
        }
        Ok(vec![format!(
            "before this step, kill -9 of node-1's owner: {seconds:.1} s later its replica at {new_owner} has \
             signed; no node is fenced"
        )])
    }
}

/// Writes `first.toml`, a copy of node-1's configuration with its own data directory and ports. Returns its address.
fn first_config(dir: &Path, roster_address: &str) -> anyhow::Result<String> {
    let address = format!("127.0.0.1:{}", crate::dev::ports::find_free_port()?);
    let text = std::fs::read_to_string(dir.join("node.toml"))?
        .replace(&format!("\"{roster_address}\""), &format!("\"{address}\""));
    let mut config: toml::Table = text.parse()?;
    config.insert("data_dir".into(), "first-data".into());
    config.remove("console");
    disk::create(&dir.join("first.toml"), config.to_string(), Mode::Public).map(|()| address)
}

impl Drop for Replicas {
    fn drop(&mut self) {
        // Both calls fail only if the process has already exited.
        let _ = self.first_replica.kill();
        let _ = self.first_replica.wait();
    }
}
