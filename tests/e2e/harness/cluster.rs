//! A cluster of real processes in a directory of its own, stopped when it is dropped.

use super::certs::{Authority, IssuedCert, write_secret};
use super::programs;
use super::wait::{wait_blocking, wait_until};
use super::{approvers, ports};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tally_client::{Client, Profile};
use tally_devtools::dev::builder::{self, ALL_GROUPS, NodeEntry, TLS_SECTION};
use tally_domain::dsse::{SigningKey, VerifyingKey};
use tally_domain::roster::NodeRole;
use tally_domain::{EcdsaEngine, Edition};
use tally_hsm_adapter::testing::SoftHsmToken;
use tally_node::timings::TEST_TIMINGS;
use tempfile::TempDir;

pub const CLUSTER: &str = "test";
pub const TENANT: &str = "acme";
pub const VENDOR: &str = "0x1111111111111111111111111111111111111111";
pub const USDC: &str = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";

// The harness addresses a node by its index, which is one less than the number in its name.
pub const NODE_1: usize = 0;
pub const NODE_2: usize = 1;
pub const NODE_3: usize = 2;
pub const NODE_4: usize = 3;
pub const NODE_5: usize = 4;

/// The lines of `bundle.toml` that select edition 3 and the native ECDSA engine.
pub const NATIVE_ENGINE: &str = "edition = 3\necdsa_engine = \"native\"\n";

/// The file in a node's directory that names the failpoints at which the node pauses.
pub const HOLD_FILE: &str = "hold";

/// How many lines of each node's log a failed test prints. The files have the rest.
const LOG_LINES_SHOWN: usize = 15;

/// Most tests stop a session at one of its rounds, so presignatures are off unless [`Cluster::enable_presignatures`]
/// enables them.
const NO_PRESIGNATURES: &str = "[signing]\npresignatures = 0\n";

pub struct Cluster {
    /// Declared first, so that the nodes are stopped before their directory is deleted.
    pub nodes: Vec<NodeProcess>,
    pub dir: TempDir,
    pub authority: Authority,
    pub clients: BTreeMap<String, TestClient>,
    has_test_timings: bool,
}

/// The composition of a test cluster.
#[derive(Clone, Copy)]
pub struct ClusterSpec<'a> {
    pub signers: usize,
    pub witnesses: usize,
    /// `limits.toml`
    pub limits: Option<&'a str>,
}

pub struct NodeProcess {
    pub name: String,
    pub role: &'static str,
    pub port: u16,
    pub dir: PathBuf,
    pub tls: IssuedCert,
    pub hsm: SoftHsmToken,
    /// The `tallyd` binary: the current build, unless a test overrides it.
    pub program: PathBuf,
    pub(super) child: Option<Child>,
}

pub struct TestClient {
    pub tls: IssuedCert,
    pub seed: [u8; 32],
    pub kind: &'static str,
}

impl TestClient {
    pub fn intent_key(&self) -> SigningKey {
        match self.kind {
            "p256" => SigningKey::p256(&self.seed).unwrap(),
            _ => SigningKey::ed25519(&self.seed),
        }
    }
}

impl Cluster {
    /// Three nodes that serve, with clients `payouts-1` (Ed25519), `payouts-2` (P-256) and `reader` (no groups).
    pub async fn start() -> Self {
        Self::prepare(3).started().await
    }

    /// Selects a bundle edition with the legacy ECDSA engine, for a test about either. A prepared cluster otherwise has
    /// the newest edition and the native engine, as a new cluster does.
    pub fn with_edition(self, edition: u32) -> Self {
        let edition = Edition::from_number(edition).unwrap();
        std::fs::write(self.file("policy/bundle.toml"), bundle_toml_with(1, edition, EcdsaEngine::Legacy)).unwrap();
        self
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Adds rules to the policy of a prepared cluster.
    pub fn with_rules(self, rules: &str) -> Self {
        let file = self.file("policy/policy.cedar");
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + rules).unwrap();
        self
    }

    /// Launches all nodes, and waits until they serve.
    pub async fn started(mut self) -> Self {
        (0..self.nodes.len()).for_each(|i| self.launch(i, &[]));
        self.wait_all_serving().await;
        self
    }

    /// As [`Self::start`], for a test about a peer that hangs.
    pub async fn start_with_production_timings() -> Self {
        let mut cluster = Self::prepare(3);
        cluster.production_timings();
        (0..3).for_each(|i| cluster.launch(i, &[]));
        cluster.wait_all_serving().await;
        cluster
    }

    /// Nodes that are launched from now on use the periods and timeouts of a release build.
    pub fn production_timings(&mut self) {
        self.has_test_timings = false;
    }

    /// Three signers and two witnesses that serve, with these limits: four of five must agree.
    pub async fn start_with_limits(limits: &str) -> Self {
        Self::prepare_with(ClusterSpec { signers: 3, witnesses: 2, limits: Some(limits) }).started().await
    }

    /// Nodes that serve under the second edition, with `rules` beside the usual ones.
    pub async fn start_edition_two(spec: ClusterSpec<'_>, rules: &str) -> Self {
        Self::start_with_edition(2, spec, rules).await
    }

    /// Nodes that serve under the given bundle edition, with `rules` beside the usual ones.
    pub async fn start_with_edition(edition: u32, spec: ClusterSpec<'_>, rules: &str) -> Self {
        Self::prepare_with(spec).with_edition(edition).with_rules(rules).started().await
    }

    /// Writes the files for `n` signers, without starting them.
    pub fn prepare(n: usize) -> Self {
        Self::prepare_with(ClusterSpec { signers: n, witnesses: 0, limits: None })
    }

    /// Like `prepare`, with a custom composition.
    pub fn prepare_with(spec: ClusterSpec<'_>) -> Self {
        Self::prepare_with_program(&programs::path("tallyd"), spec)
    }

    /// Like `prepare_with`, with nodes that run `program`.
    pub fn prepare_with_program(program: &Path, spec: ClusterSpec<'_>) -> Self {
        let dir = TempDir::new().unwrap();
        let authority = Authority::new();
        let mut clients = BTreeMap::new();
        for (id, kind, seed) in [("payouts-1", "ed25519", 11), ("payouts-2", "p256", 12), ("reader", "ed25519", 13)] {
            let tls = authority.issue(&format!("spiffe://{CLUSTER}/client/{id}"));
            clients.insert(id.to_owned(), TestClient { tls, seed: [seed; 32], kind });
        }
        let role = |i| if i <= spec.signers { "signer" } else { "witness" };
        let nodes = 1..=spec.signers + spec.witnesses;
        let nodes = nodes.map(|i| node(dir.path(), &authority, i, role(i), program)).collect();
        let cluster = Self { nodes, dir, authority, clients, has_test_timings: true };
        cluster.write_files(spec.limits);
        cluster
    }

    /// Reopens an existing cluster of three signers in this directory. Its clients exist only as files.
    pub fn reopen(dir: TempDir) -> Self {
        let nodes = (1..=3).map(|i| NodeProcess::reopen(dir.path(), &format!("node-{i}"))).collect();
        Self { nodes, dir, authority: Authority::new(), clients: BTreeMap::new(), has_test_timings: true }
    }

    fn write_files(&self, limits: Option<&str>) {
        let root = self.dir.path();
        std::fs::write(root.join("ca.pem"), self.authority.pem()).unwrap();
        std::fs::create_dir(root.join("policy")).unwrap();
        std::fs::create_dir(root.join("policy/lists")).unwrap();
        self.nodes.iter().for_each(|n| n.write_config());
        let identities: Vec<_> = self.nodes.iter().map(NodeProcess::init_identity).collect();
        std::fs::write(root.join("policy/bundle.toml"), bundle_toml(1)).unwrap();
        std::fs::write(root.join("policy/policy.cedar"), include_str!("policy.cedar")).unwrap();
        std::fs::write(root.join("policy/groups.toml"), approvers::groups()).unwrap();
        std::fs::write(root.join("policy/assets.toml"), include_str!("assets.toml")).unwrap();
        std::fs::write(root.join("policy/lists/vendors.txt"), format!("{VENDOR}\n")).unwrap();
        std::fs::write(root.join("policy/roster.toml"), self.roster(&identities)).unwrap();
        if let Some(limits) = limits {
            std::fs::write(root.join("policy/limits.toml"), limits).unwrap();
        }
        self.clients.iter().for_each(|(id, c)| self.write_client(id, c));
    }

    fn roster(&self, identities: &[VerifyingKey]) -> String {
        let mut text = format!("cluster = \"{CLUSTER}\"\n");
        for (n, identity) in self.nodes.iter().zip(identities) {
            let name = n.name.clone();
            let role = NodeRole::parse(n.role).unwrap();
            let spki_sha256 = n.tls.spki.clone();
            let entry =
                NodeEntry { name, role, address: n.listen_address(), identity: identity.to_string(), spki_sha256 };
            text += &entry.to_toml();
        }
        for (id, c) in &self.clients {
            let groups = if id == "reader" { "[]" } else { ALL_GROUPS };
            text += &client_entry(id, c, TENANT, groups);
        }
        text
    }

    fn write_client(&self, id: &str, client: &TestClient) {
        let dir = self.dir.path().join(id);
        std::fs::create_dir(&dir).unwrap();
        client.tls.write(&dir, "client");
        let seed: String = client.seed.iter().map(|b| format!("{b:02x}")).collect();
        write_secret(&dir.join("intent.key"), format!("{}:{seed}\n", client.kind).as_bytes());
        let addresses: Vec<_> = self.nodes.iter().map(NodeProcess::listen_address).collect();
        let profile = tally_cli_support::profile::to_toml([TENANT, id, CLUSTER], &addresses, "../ca.pem");
        std::fs::write(dir.join("profile.toml"), profile).unwrap();
    }

    /// Creates a client in another tenant, or moves an existing one there. Call this before the nodes start.
    pub fn set_client_tenant(&mut self, id: &str, tenant: &str, groups: &str) {
        let root = self.dir.path().to_owned();
        if !self.clients.contains_key(id) {
            let tls = self.authority.issue(&format!("spiffe://{CLUSTER}/client/{id}"));
            let seed = [u8::try_from(self.clients.len()).unwrap() + 50; 32];
            self.clients.insert(id.to_owned(), TestClient { tls, seed, kind: "ed25519" });
            self.write_client(id, &self.clients[id]);
        }
        let profile = root.join(id).join("profile.toml");
        let text = std::fs::read_to_string(&profile).unwrap();
        std::fs::write(&profile, text.replace(&format!("\"{TENANT}\""), &format!("\"{tenant}\""))).unwrap();
        let roster = root.join("policy/roster.toml");
        let text = std::fs::read_to_string(&roster).unwrap();
        let others: Vec<_> = text.split("[[client]]\n").filter(|c| !c.starts_with(&format!("id = \"{id}\""))).collect();
        let own = client_entry(id, &self.clients[id], tenant, groups);
        std::fs::write(&roster, others.join("[[client]]\n") + &own).unwrap();
    }

    /// Lets the nodes make presignatures as by default, from their next start on.
    pub fn enable_presignatures(&self) {
        for file in self.nodes.iter().map(|node| node.dir.join("node.toml")) {
            std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(NO_PRESIGNATURES, "")).unwrap();
        }
    }

    /// A client that tries all nodes in order.
    pub fn client(&self, id: &str) -> Client {
        Client::new(Profile::load(&self.dir.path().join(id).join("profile.toml")).unwrap()).unwrap()
    }

    /// A client that sends each call once, to node `i`, and waits for the answer even if the machine is busy.
    pub fn at(&self, i: usize) -> Client {
        self.client_at("payouts-1", i)
    }

    /// As [`Self::at`], for another client.
    pub fn client_at(&self, id: &str, i: usize) -> Client {
        self.client(id).pinned(i).unwrap()
    }

    /// Starts a node with additional environment variables.
    pub fn launch(&mut self, i: usize, env: &[(&str, &str)]) {
        let node = &mut self.nodes[i];
        let log = std::fs::OpenOptions::new().create(true).append(true).open(node.dir.join("tallyd.log")).unwrap();
        let mut tallyd = node.tallyd();
        tallyd.env("TALLY_HOLD", node.dir.join(HOLD_FILE));
        if self.has_test_timings {
            tallyd.env(TEST_TIMINGS, "1");
        }
        node.child = Some(tallyd.envs(env.iter().copied()).stdout(Stdio::null()).stderr(log).spawn().unwrap());
    }

    pub async fn wait_serving(&mut self, i: usize) {
        let client = self.at(i);
        wait_until(&format!("node {i} serves"), async || {
            assert!(!self.has_exited(i), "node {i} stopped: {}", self.log_of(i));
            client.healthy().await.unwrap_or(false)
        })
        .await;
    }

    pub fn has_exited(&mut self, i: usize) -> bool {
        self.nodes[i].child.as_mut().unwrap().try_wait().unwrap().is_some()
    }

    pub async fn wait_all_serving(&mut self) {
        for i in 0..self.nodes.len() {
            self.wait_serving(i).await;
        }
    }

    /// SIGKILL.
    pub fn kill(&mut self, i: usize) {
        let mut child = self.nodes[i].child.take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn proc(&self, i: usize, name: &str) -> PathBuf {
        let pid = self.nodes[i].child.as_ref().unwrap().id();
        Path::new("/proc").join(pid.to_string()).join(name)
    }

    /// A file below the node's `/proc` directory.
    pub fn proc_file(&self, i: usize, name: &str) -> std::io::Result<String> {
        std::fs::read_to_string(self.proc(i, name))
    }

    pub fn pid(&self, i: usize) -> u32 {
        self.nodes[i].child.as_ref().unwrap().id()
    }

    /// How many descriptors a node has open.
    pub fn descriptors(&self, i: usize) -> usize {
        std::fs::read_dir(self.proc(i, "fd")).unwrap().count()
    }

    /// Pauses (SIGSTOP) or resumes (SIGCONT) a node's process. A paused node stays connected but does not respond.
    pub fn set_paused(&self, i: usize, frozen: bool) {
        use rustix::process::{Pid, Signal, kill_process};
        let pid = Pid::from_child(self.nodes[i].child.as_ref().unwrap());
        kill_process(pid, if frozen { Signal::STOP } else { Signal::CONT }).unwrap();
    }

    pub fn sighup(&self, i: usize) {
        use rustix::process::{Pid, Signal, kill_process};
        kill_process(Pid::from_child(self.nodes[i].child.as_ref().unwrap()), Signal::HUP).unwrap();
    }

    /// Sends SIGABRT, as when a node detects an internal fault. Returns the exit status.
    pub fn abort(&mut self, i: usize) -> std::process::ExitStatus {
        use rustix::process::{Pid, Signal, kill_process};
        let mut child = self.nodes[i].child.take().unwrap();
        kill_process(Pid::from_child(&child), Signal::ABORT).unwrap();
        child.wait().unwrap()
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self, i: usize) {
        use rustix::process::{Pid, Signal, kill_process};
        let mut child = self.nodes[i].child.take().unwrap();
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        assert!(child.wait().unwrap().success());
    }

    /// Asserts that a node refuses to start, and returns its error output.
    pub fn refuses_to_start(&self, i: usize) -> String {
        expect_start_failure(self.nodes[i].tallyd())
    }

    /// Waits until a node has killed itself at a failpoint.
    pub async fn wait_for_crash(&mut self, i: usize) {
        wait_until(&format!("node {i} reaches its failpoint"), async || self.has_exited(i)).await;
        self.nodes[i].child = None;
    }

    /// The contents of a node's `tallyd.log`.
    pub fn log_of(&self, i: usize) -> String {
        std::fs::read_to_string(self.nodes[i].dir.join("tallyd.log")).unwrap()
    }
}

/// A failed test keeps the cluster's directory, and prints the end of each node's log.
impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        self.dir.disable_cleanup(true);
        for node in &self.nodes {
            let log = std::fs::read_to_string(node.dir.join("tallyd.log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            println!("--- {}\n{}", node.name, lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n"));
        }
        println!("The cluster's logs and data are kept in {}", self.dir.path().display());
    }
}

impl NodeProcess {
    fn reopen(root: &Path, name: &str) -> Self {
        let dir = root.join(name);
        let read = |file: &str| std::fs::read_to_string(dir.join(file)).unwrap();
        let tls = IssuedCert { cert: read("node.pem"), key: read("node.key"), spki: String::new() };
        let hsm = SoftHsmToken {
            module: SoftHsmToken::module().unwrap(),
            label: format!("tally-{name}"),
            serial: String::new(),
            pin_file: dir.join("token/pin"),
            env: ("SOFTHSM2_CONF", dir.join("token/softhsm2.conf")),
        };
        let program = programs::path("tallyd");
        Self { name: name.into(), role: "signer", port: 0, dir, tls, hsm, program, child: None }
    }

    pub(super) fn listen_address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(super) fn write_config(&self) {
        self.tls.write(&self.dir, "node");
        let name = &self.name;
        let port = self.port;
        let hsm = &self.hsm;
        // Clusters of the last release keep the default, so that an upgrade is tested with presignatures.
        let signing = if self.program == programs::path("tallyd") { NO_PRESIGNATURES } else { "" };
        let config = format!(
            "cluster = \"{CLUSTER}\"\nname = \"{name}\"\nlisten = \"127.0.0.1:{port}\"\ndata_dir = \"data\"\n\
             mode = \"development\"\nbundle_dir = \"../policy\"\n{TLS_SECTION}{}\
             env = {{ {} = \"{}\" }}\n{signing}[log]\nlevel = \"info\"\n\
             [wrap]\ndestroy_delay_min = \"1s\"\n[metrics]\nlisten = \"127.0.0.1:0\"\n",
            builder::hsm_section(&hsm.module, &hsm.label, &hsm.serial, &hsm.pin_file),
            hsm.env.0,
            hsm.env.1.display(),
        );
        std::fs::write(self.dir.join("node.toml"), config).unwrap();
    }

    pub fn tallyd(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--config").arg(self.dir.join("node.toml"));
        if self.program == programs::path("tallyd") {
            command.envs(programs::digest_env());
        }
        command
    }

    pub(super) fn init_identity(&self) -> VerifyingKey {
        tally_cli_support::programs::identity(&self.program, &self.dir.join("node.toml")).unwrap()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The text of `bundle.toml` with the newest edition and the native ECDSA engine.
pub fn bundle_toml(version: u64) -> String {
    bundle_toml_with(version, Edition::NEWEST, EcdsaEngine::Native)
}

/// Omits the settings that have their default value, because older releases do not know them.
pub fn bundle_toml_with(version: u64, edition: Edition, engine: EcdsaEngine) -> String {
    let edition = match edition.number() {
        1 => String::new(),
        number => format!("edition = {number}\n"),
    };
    let engine = if engine == EcdsaEngine::Native { "ecdsa_engine = \"native\"\n" } else { "" };
    format!("version = {version}\n{edition}{engine}")
}

fn client_entry(id: &str, client: &TestClient, tenant: &str, groups: &str) -> String {
    builder::client_entry(id, tenant, &client.intent_key().verifying_key().to_string(), &client.tls.spki, groups)
}

pub(super) fn node(root: &Path, authority: &Authority, i: usize, role: &'static str, program: &Path) -> NodeProcess {
    let name = format!("node-{i}");
    let dir = root.join(&name);
    std::fs::create_dir(&dir).unwrap();
    let hsm = SoftHsmToken::create(&dir.join("token"), &format!("tally-{name}")).unwrap();
    let tls = authority.issue(&format!("spiffe://{CLUSTER}/node/{name}"));
    NodeProcess { name, role, port: ports::free(), dir, tls, hsm, program: program.into(), child: None }
}

pub fn tallyd(config: &Path) -> Command {
    let mut command = Command::new(programs::path("tallyd"));
    command.arg("--config").arg(config).envs(programs::digest_env());
    command
}

/// Runs a node that must refuse to start, and returns its error output.
pub fn expect_start_failure(mut command: Command) -> String {
    let mut node = KillOnDrop(command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap());
    let status = wait_blocking(&format!("this node refuses to start: {command:?}"), || node.0.try_wait().unwrap());
    assert!(!status.success());
    std::io::read_to_string(node.0.stderr.take().unwrap()).unwrap()
}

pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
