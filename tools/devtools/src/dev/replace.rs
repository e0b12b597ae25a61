//! `tally dev replace`: destroys one node of a running development cluster, then acts as the admins and operators to
//! assign its roster entry to a new machine.

use super::cluster::Cluster;
use super::files::{self, Mode};
use super::{builder, init, pids, softhsm};
use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tally_cli_support::authority::Authority;
use tally_cli_support::bundle::membership;
use tally_cli_support::bundle::read::{self, LoadedBundle};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_cli_support::programs::identity;
use tally_cli_support::{bundle, disk, profile};
use tally_client::Client;
use tally_domain::NodeName;
use tally_domain::dsse::SigningKey;
use tally_domain::quorum::{NodeAssignment, can_replace_lost_node};
use tally_domain::roster::RosterNode;
use tally_policy::SignedBundle;

/// Timeout for the votes, and for the new machine's state sync. Each takes a few seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `tally dev replace`
#[derive(Debug, clap::Args)]
pub struct Replace {
    /// The node to replace, such as node-3. Its directory and software HSM are deleted.
    node: NodeName,
    /// The directory of the cluster. All other nodes must be running.
    #[arg(long)]
    dir: PathBuf,
    /// The path of `tallyd`. Defaults to the one next to this program, or else the one on the PATH.
    #[arg(long)]
    tallyd: Option<PathBuf>,
    /// Check that the node can be replaced, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

impl Replace {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let client = profile::client(&self.dir.join(profile::DEFAULT))?;
        let node = &self.node;
        let mut cluster = Cluster::with_size(&self.dir, self.tallyd.as_deref(), client.endpoints().count())?;
        let plan = Replacement::check(&cluster, &client, node).await?;
        let json = json!({ "node": node, "replaced": !self.dry_run, "version": plan.version });
        if self.dry_run {
            let folder = shell_quote(&self.dir.join(node.as_str()));
            return Ok(CommandOutput::success(
                format!("{node} can be replaced; that deletes {folder} and its software HSM"),
                json,
            ));
        }
        plan.admit_new_machine(&mut cluster, &|line| out.print_line(line)).await?;
        plan.start(&mut cluster, &client).await?;
        cluster.detach();
        let text = format!(
            "the new {node} has finished state sync and can vote. It holds no shares; for each key that had one there:\n  \
             tallyd --config node.toml --accept-repair KEY {node}    (in the directory of each node that holds one)\n  \
             tally key repair KEY --node {node}"
        );
        Ok(CommandOutput::success(text, json))
    }
}

/// The plan for replacing a node, whose prerequisites have been checked.
pub struct Replacement {
    index: usize,
    old_entry: RosterNode,
    other_nodes: Vec<(NodeName, Client)>,
    active_bundle: LoadedBundle,
    version: u64,
    admins: Vec<SigningKey>,
    authority: Authority,
    module: PathBuf,
}

impl Replacement {
    /// Checks all prerequisites before anything is deleted. The client's endpoints must be in node order.
    pub async fn check(cluster: &Cluster, client: &Client, node: &NodeName) -> anyhow::Result<Self> {
        let dir = cluster.dir();
        let unknown = || UsageError(format!("the cluster has no {node}, only node-1 to node-{}", cluster.len()));
        let index = (0..cluster.len()).find(|i| node.as_str() == format!("node-{}", i + 1)).ok_or_else(unknown)?;
        let mut other_nodes = Vec::new();
        for node_client in (0..cluster.len()).filter(|i| *i != index).filter_map(|i| client.only(i)) {
            let status = node_client.once().node().await;
            let status =
                status.with_context(|| format!("all other nodes must run: tally dev up --dir {}", shell_quote(dir)))?;
            ensure!(
                status.learning.is_none(),
                "{} is new and has not finished state sync; retry when it has finished",
                status.node
            );
            other_nodes.push((status.node, node_client));
        }
        let (_, first) = other_nodes.first().context("there is no other node")?;
        let active_bundle = first.signed_policy().await?.context("the cluster's policy is not signed")?;
        let active_bundle = read::from_bytes(&active_bundle, "the active bundle")?;
        let old_entry = active_bundle.bundle.roster().node(node).ok_or_else(unknown)?.clone();
        ensure!(
            can_replace_lost_node(active_bundle.bundle.roster()),
            "cannot replace the node: too few nodes would remain"
        );
        let history = first.policy_history().await?;
        if let Some(ready) = history.iter().find(|proposal| proposal.state == "ready" && proposal.tightens) {
            let version = ready.name.version;
            bail!(
                "bundle {version} is waiting for votes; on each of the other nodes, run: tallyd --config node.toml \
                 --accept-node {node}=none"
            );
        }
        let taken = history.iter().map(|proposal| proposal.name.version);
        let version = tally_policy::versions::lowest_free(active_bundle.bundle.version(), taken);
        let admins =
            files::ADMINS.iter().map(|name| tally_client::signing_key(&dir.join(format!("client/admins/{name}.key"))));
        let admins = admins.collect::<Result<_, _>>()?;
        let authority = Authority::open(dir)?;
        let module = softhsm::module()?;
        let this = Self { index, old_entry, other_nodes, active_bundle, version, admins, authority, module };
        this.sign(&this.old_entry)?
            .signers(this.active_bundle.bundle.admins())
            .context("the cluster now requires signatures by admins other than those in client/admins")?;
        Ok(this)
    }

    /// Destroys the node, and has the other nodes accept a new machine in its place. The new machine is not started.
    pub async fn admit_new_machine(&self, cluster: &mut Cluster, report: &dyn Fn(&str)) -> anyhow::Result<()> {
        let dir = cluster.dir().to_owned();
        let name = self.old_entry.name.as_str();
        let folder = dir.join(name);
        let version = self.version;
        let config = folder.join("node.toml");
        cluster.stop(self.index).await?;
        pids::stop_one(&dir, name).await?;
        if folder.exists() {
            std::fs::remove_dir_all(&folder).with_context(|| format!("cannot delete {}", folder.display()))?;
        }
        report(&format!("{name} is lost: its directory and software HSM are deleted"));

        let tls = init::node(&folder, name, &self.old_entry.address, &self.authority, &self.module)?;
        let identity = identity(cluster.tallyd(), &config)?;
        let assignment = NodeAssignment {
            node: self.old_entry.name.clone(),
            machine: Some((identity.clone(), tls.clone(), self.old_entry.role)),
        };
        report(&format!("a new machine has the identity {identity}"));
        let signed = self.sign(&RosterNode {
            identity,
            tls_spki_sha256: tls,
            next_tls_spki_sha256: None,
            ..self.old_entry.clone()
        })?;
        disk::create(&folder.join("first.bundle"), signed.to_bytes(), Mode::Public)?;
        let pinned = builder::policy_section(signed.digest(), "first.bundle");
        disk::replace(&config, std::fs::read_to_string(&config)? + "\n" + &pinned)?;
        report(&format!("the admins have signed bundle {version}, which puts the new machine in the roster"));

        for (other, _) in &self.other_nodes {
            accept(cluster.tallyd(), &dir.join(other.as_str()), &assignment)?;
            report(&format!("the operator of {other} has accepted it: tallyd --accept-node {name}=..."));
        }
        for (other, client) in &self.other_nodes {
            activate(client, &signed).await.with_context(|| format!("bundle {version} is not active at {other}"))?;
        }
        report(&format!("bundle {version} is active; the next one follows {name}/first.bundle"));
        // Do not overwrite a draft that someone is editing in the policy directory.
        if bundle::files(&dir.join("policy")).is_ok_and(|files| files == self.active_bundle.files) {
            membership::save(&dir.join("policy"), &signed.files()?)?;
        }
        Ok(())
    }

    /// Starts the new machine, and waits until its state sync completes.
    pub async fn start(&self, cluster: &mut Cluster, client: &Client) -> anyhow::Result<()> {
        cluster.start(self.index)?;
        cluster.wait_ready(client).await?;
        let new = client.only(self.index).context("the profile has no endpoint for the node")?;
        let deadline = Instant::now() + TIMEOUT;
        while new.node().await?.learning.is_some() {
            ensure!(
                Instant::now() < deadline,
                "the new {} did not finish state sync in time; see its tallyd.log",
                self.old_entry.name
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn sign(&self, new: &RosterNode) -> anyhow::Result<SignedBundle> {
        let remaining = self.active_bundle.bundle.roster().nodes.iter().filter(|node| node.name != new.name);
        let all: Vec<_> = remaining.chain([new]).cloned().collect();
        let files = membership::edit_files(self.active_bundle.files.clone(), self.version, &all, None, &[])?;
        let active = &self.active_bundle.bundle;
        builder::sign_bundle(&files, Some(active), active.max_validity_ms(), &self.admins)
    }
}

fn accept(tallyd: &Path, folder: &Path, assignment: &NodeAssignment) -> anyhow::Result<()> {
    let mut command = Command::new(tallyd);
    command.arg("--config").arg(folder.join("node.toml")).args(["--accept-node", &assignment.to_string()]);
    let output = command.output().with_context(|| format!("cannot run {}", tallyd.display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

/// Proposes until the bundle is active: nodes take a moment to notice that the old machine is gone.
async fn activate(node: &Client, signed: &SignedBundle) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let proposed = node.propose(signed.to_bytes()).await?;
        match proposed.not_active {
            _ if proposed.proposal.state == "active" => return Ok(()),
            Some(_) if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
            Some(blocker) => bail!("the bundle waits for {}", blocker.waits_for.join("; ")),
            None => bail!("the bundle's state is {}", proposed.proposal.state),
        }
    }
}
