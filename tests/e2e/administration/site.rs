//! The cluster of one history, with its first keys, cards and wrapped keys.

use super::history::{HOME, History, LossKind, SIGNERS, Start};
use super::ledger::{Ledger, note};
use super::operations;
use super::traffic::{PAYMENT_USDC, PAYMENTS_MAX};
use crate::harness::cluster::{Cluster, ClusterSpec, NATIVE_ENGINE};
use crate::harness::processor::{self, TestProcessor, Tls};
use crate::harness::requests::{create, key};
use crate::harness::states::wait_all_connected;
use crate::harness::{admins, cards, programs, released, vault};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use tally_client::Client;
use tally_domain::{Purpose, Scheme, UnixMillis};

pub const KEK: &str = "vault";
pub const DOMAIN: &str = "cards";

const IMPORT_RULE: &str = r#"
@id("imports")
permit (principal in Group::"operators", action == Action::"import_key", resource);
"#;

/// Short enough that a permissive bundle is not always overtaken by a later command.
const TIME_LOCK_S: u64 = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    Running,
    Down,
    /// A new machine that cannot start before a bundle lists it.
    NotEnrolled,
}

pub struct Site {
    pub cluster: Cluster,
    pub processor: TestProcessor,
    pub machines: Vec<Machine>,
    pub ledger: Arc<Ledger>,
    /// The node that has lost its disk or machine. No other node may need a repair.
    pub lost: Option<usize>,
    /// The restored node, until the other operators have accepted it. Once must be enough.
    pub unaccepted: Option<usize>,
    pub tally_program: PathBuf,
    /// How far the correct time of the nodes and of [`Self::tally`] is ahead of this machine's clock.
    pub skipped_s: u64,
}

impl Site {
    /// No node runs yet.
    pub fn prepare(history: &History) -> Self {
        let History { seed, nodes, start, has_presignatures, loss, .. } = *history;
        let processor = TestProcessor::start(Tls::Modern).unwrap();
        let cluster = prepare(history, &processor);
        note(format!("seed {seed}: {nodes} nodes, {start:?}, presignatures: {has_presignatures}, {loss:?}"));
        Self::of(cluster, processor)
    }

    /// The site of a prepared cluster.
    pub fn of(cluster: Cluster, processor: TestProcessor) -> Self {
        let machines = vec![Machine::Down; cluster.nodes.len()];
        Self {
            cluster,
            processor,
            machines,
            ledger: Arc::default(),
            lost: None,
            unaccepted: None,
            tally_program: programs::path("tally"),
            skipped_s: 0,
        }
    }

    pub async fn start(history: &History) -> Self {
        let mut site = Self::prepare(history);
        let needs_backups = history.loss.is_some_and(|loss| loss.kind == LossKind::Machine && loss.node == HOME);
        if needs_backups {
            site.cluster.enable_backups(HOME);
        }
        site.end_faults().await;
        wait_all_connected(&site.cluster).await;
        site.create_fixtures().await;
        if needs_backups {
            site.cluster.wait_rounds(HOME, tally_node::timings::Task::HsmBackup, 1).await;
            site.cluster.wait_for_backups(HOME, |backups| backups.missing_count == 0).await;
        }
        site
    }

    async fn create_fixtures(&self) {
        let client = self.client();
        for (name, scheme, purpose) in [
            ("hot", Scheme::EcdsaSecp256k1, Purpose::Transaction),
            ("fast", Scheme::Ed25519, Purpose::Message),
            ("spare", Scheme::Ed25519, Purpose::Message),
        ] {
            self.ledger.record_key(&key(name), &create(&client, name, scheme, purpose).await);
        }
        vault::create_kek(&client, KEK, HOME).await.unwrap();
        cards::create_domain(&client, &cards::spec(DOMAIN, cards::hybrid())).await.unwrap();
        operations::wrap_key(&client, &self.ledger).await.unwrap();
        operations::store_card(&client, &self.ledger).await.unwrap();
    }

    pub fn client(&self) -> Client {
        self.cluster.client("payouts-1")
    }

    pub fn directory(&self) -> PathBuf {
        self.cluster.dir.path().to_owned()
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|node| self.machines[*node] == Machine::Running).collect()
    }

    pub fn now(&self) -> UnixMillis {
        admins::now().plus(self.skipped_s * 1_000)
    }

    /// `tally` with these arguments, and the profile of [`Self::client`].
    pub fn tally(&self, arguments: &str) -> Command {
        let mut tally = Command::new(&self.tally_program);
        tally.args(arguments.split(' ')).current_dir(self.cluster.dir.path()).stdin(Stdio::null());
        tally.env("TALLY_PROFILE", "payouts-1/profile.toml");
        if self.skipped_s > 0 {
            tally.env("LD_PRELOAD", programs::libfaketime()).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
            tally.env("FAKETIME", format!("+{}", self.skipped_s));
        }
        tally
    }

    /// Runs `tallyd` with these arguments, as the node's operator.
    pub fn operator_runs(&self, node: usize, arguments: &str) {
        note(format!("the operator of node {node} runs tallyd {arguments}"));
        let mut tallyd = self.cluster.nodes[node].tallyd();
        let output = tallyd.args(arguments.split(' ')).current_dir(self.cluster.dir.path()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.running().into_iter().for_each(|node| self.remove_clock_memory(node));
    }
}

fn prepare(history: &History, processor: &TestProcessor) -> Cluster {
    // Each client has its own budget, so that the checker can pay after the traffic has reached the limit.
    let max = PAYMENTS_MAX as u128 * PAYMENT_USDC;
    let limits = format!("[[limit]]\nid = 'day'\nasset = 'USDC'\nmax = '{max}'\nper = '24h'\nby = ['client']\n");
    let spec = ClusterSpec { signers: SIGNERS, witnesses: history.nodes - SIGNERS, limits: Some(&limits) };
    let mut cluster = Cluster::prepare_with(spec).with_rules(released::KEY_RULES).with_rules(IMPORT_RULE);
    cluster = cluster.with_rules(processor::FORWARD_RULE);
    processor::write_routes(&cluster.file("policy"), DOMAIN, processor);
    processor::configure(&cluster, "test", processor);
    match history.start {
        Start::LegacyEngine => cluster = cluster.with_edition(3),
        Start::NativeEngine => {
            std::fs::write(cluster.file("policy/bundle.toml"), format!("version = 1\n{NATIVE_ENGINE}")).unwrap();
        }
        Start::Newest => {}
    }
    if history.has_presignatures {
        cluster.enable_presignatures();
    }
    admins::sign_first(&cluster, 30 * admins::DAY_MS);
    admins::set_delay(&cluster, TIME_LOCK_S);
    cluster
}
