//! Machines that are lost, replaced and added, in a cluster whose policy is signed ([`super::admins::sign_first`]).

use super::admins::{self, ALICE, BOB, TestBundle};
use super::approvers::poll_request;
use super::cluster::{self, Cluster};
use tally_devtools::dev::builder;
use tally_domain::quorum::consents;
use tally_domain::roster::{NodeRole, RosterNode};
use tally_domain::{KeyName, NodeName};
use tally_policy::{Files, VALIDITY_MAX_MS};
use tally_policy_tools::with_nodes;

impl TestBundle {
    /// A successor with these nodes, signed by enough admins.
    pub fn with_nodes(&self, version: u64, nodes: &[RosterNode], keys_lost: &[KeyName]) -> Self {
        let mut files = self.files.clone();
        let text = |file: &str| std::str::from_utf8(&self.files[file]).unwrap();
        let [old, new] = [self.bundle.version(), version].map(|number| format!("version = {number}"));
        files.insert("bundle.toml".into(), text("bundle.toml").replace(&old, &new).into());
        files.insert("roster.toml".into(), with_nodes(text("roster.toml"), nodes, keys_lost).unwrap().into());
        self.followed_by(&files)
    }

    /// The successor that `tally policy nodes` writes with these arguments, signed by enough admins.
    pub fn next_from_cli(&self, cluster: &Cluster, arguments: &str) -> Self {
        let dir = tempfile::tempdir_in(cluster.dir.path()).unwrap();
        for (name, content) in &self.files {
            let file = dir.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, content).unwrap();
        }
        let mut tally = std::process::Command::new(super::programs::path("tally"));
        let done = tally.args(["policy", "nodes"]).arg(dir.path()).args(arguments.split(' ')).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        let written = |name: &String| (name.clone(), std::fs::read(dir.path().join(name)).unwrap());
        self.followed_by(&self.files.keys().map(written).collect())
    }

    /// A successor in which a node has a second TLS key.
    pub fn with_tls_key(&self, version: u64, i: usize, spki_sha256: &str) -> Self {
        let mut nodes = self.bundle.roster().nodes.clone();
        nodes[i].next_tls_spki_sha256 = Some(spki_sha256.into());
        self.with_nodes(version, &nodes, &[])
    }

    fn followed_by(&self, files: &Files) -> Self {
        let keys = [ALICE, BOB].map(admins::admin);
        Self::of(builder::sign_bundle(files, Some(&self.bundle), VALIDITY_MAX_MS, &keys).unwrap())
    }

    /// The roster's nodes, with `node` replacing any node of the same name.
    pub fn nodes_with(&self, node: &RosterNode) -> Vec<RosterNode> {
        let mut nodes = self.nodes_without(node.name.as_str());
        nodes.push(node.clone());
        nodes
    }

    pub fn nodes_without(&self, name: &str) -> Vec<RosterNode> {
        self.bundle.roster().nodes.iter().filter(|node| node.name.as_str() != name).cloned().collect()
    }
}

impl Cluster {
    /// Kills node `i`, deletes its directory and HSM, and starts a new machine in its place. Returns the new active
    /// bundle.
    pub async fn replace_node(&mut self, i: usize, active: &TestBundle) -> TestBundle {
        let next = self.enrol_machine(i, self.nodes[i].role, active).await;
        self.launch(i, &[]);
        self.wait_synced(i).await;
        next
    }

    /// Adds a `signer` or `witness` after the last node. Clients that are made from now on know it.
    pub async fn add_node(&mut self, role: &'static str, active: &TestBundle) -> TestBundle {
        let i = self.nodes.len();
        let next = self.enrol_machine(i, role, active).await;
        self.launch(i, &[]);
        self.wait_synced(i).await;
        next
    }

    /// Puts a new machine in the roster, like `replace_node` and `add_node`, but does not start it.
    pub async fn enrol_machine(&mut self, i: usize, role: &'static str, active: &TestBundle) -> TestBundle {
        let machine = self.new_machine(i, role);
        let next = active.with_nodes(active.bundle.version() + 1, &active.nodes_with(&machine), &[]);
        self.change_nodes(active, &next).await;
        self.pin(i, &next);
        next
    }

    /// Creates a machine with new keys for node `i`. Any existing machine is destroyed, and its port is reused.
    pub fn new_machine(&mut self, i: usize, role: &'static str) -> RosterNode {
        let port = (i < self.nodes.len()).then(|| {
            let old = self.nodes.remove(i);
            let dir = old.dir.clone();
            let port = old.port;
            drop(old);
            std::fs::remove_dir_all(dir).unwrap();
            port
        });
        let program = &self.nodes[0].program;
        let mut new = cluster::node(self.dir.path(), &self.authority, i + 1, role, program);
        match port {
            Some(port) => new.port = port,
            None => self.add_client_endpoint(new.port),
        }
        new.write_config();
        let identity = new.init_identity();
        let voter = RosterNode::voter(NodeName::parse(&new.name).unwrap(), NodeRole::parse(role).unwrap(), identity);
        let entry = RosterNode { address: new.listen_address(), tls_spki_sha256: new.tls.spki.clone(), ..voter };
        self.nodes.insert(i, new);
        entry
    }

    fn add_client_endpoint(&self, port: u16) {
        for profile in self.clients.keys().map(|id| self.dir.path().join(id).join("profile.toml")) {
            let text = std::fs::read_to_string(&profile).unwrap();
            std::fs::write(profile, text.replace("]\nca =", &format!(", \"https://127.0.0.1:{port}\"]\nca =")))
                .unwrap();
        }
    }

    /// Waits until a new machine serves and votes.
    pub async fn wait_synced(&mut self, i: usize) {
        self.wait_serving(i).await;
        poll_request(self, i, "learns", async |c| c.node().await.ok().filter(|n| n.learning.is_none())).await;
    }

    /// Pins this bundle as a new machine's first one.
    pub fn pin(&self, i: usize, bundle: &TestBundle) {
        let config = self.nodes[i].dir.join("node.toml");
        std::fs::write(self.nodes[i].dir.join("first.bundle"), bundle.bytes()).unwrap();
        admins::pin(&config, bundle);
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(config, text.replace("../first.bundle", "first.bundle")).unwrap();
    }

    /// The operator of node `i` accepts a change of nodes, with `more` arguments.
    pub fn accept(&self, i: usize, active: &TestBundle, next: &TestBundle, more: &[&str]) {
        for consent in consents(active.bundle.roster(), next.bundle.roster()) {
            let output = self.nodes[i].tallyd().args(consent.to_string().split(' ')).args(more).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
    }

    /// Accepts a roster change at all running nodes that remain, and waits until it is active there.
    pub async fn change_nodes(&self, active: &TestBundle, next: &TestBundle) {
        let stays = |name: &str| next.bundle.roster().nodes.iter().any(|node| node.name.as_str() == name);
        let running = |i: &usize| self.nodes[*i].child.is_some() && stays(&self.nodes[*i].name);
        let running: Vec<_> = (0..self.nodes.len()).filter(running).collect();
        running.iter().for_each(|i| self.accept(*i, active, next, &[]));
        admins::propose(&self.at(running[0]), next).await.unwrap();
        for i in running {
            admins::wait_active(self, i, next).await;
        }
    }
}
