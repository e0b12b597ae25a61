//! A lost machine or disk, and the steps of `docs/runbooks/replace-node.md` and `restore.md`.

use super::history::{HOME, Loss, LossKind};
use super::ledger::note;
use super::operations::{self, Failure, Outcome};
use super::runbooks::{self, Requirement, Verdict, require};
use super::site::{Machine, Site};
use crate::backups::rebuild::grant;
use crate::harness::admins::TestBundle;
use crate::harness::custody::backup_dir;
use crate::harness::processor;
use crate::rollback::copy;
use std::sync::Arc;
use tally_client::Client;
use tally_domain::roster::RosterNode;
use tally_policy::SignedBundle;

const DISK_COPY: &str = "disk-copy";

/// A runbook that the operators have begun.
pub enum Recovery {
    Replacement { node: usize, machine: Arc<RosterNode> },
    Restore { node: usize },
}

/// Copies a node's disk as a crash leaves it.
pub fn copy_disk(site: &mut Site, node: usize) {
    site.kill(node);
    copy(&site.cluster.nodes[node].dir.join("data"), &site.cluster.file(DISK_COPY));
}

pub fn begin(site: &mut Site, Loss { kind, node, .. }: Loss) -> Recovery {
    site.kill(node);
    site.lost = Some(node);
    site.ledger.entries().has_loss = true;
    note(format!("node {node} loses its {kind:?}"));
    if kind == LossKind::Disk {
        copy(&site.cluster.file(DISK_COPY), &site.cluster.nodes[node].dir.join("data"));
        site.unaccepted = Some(node);
        return Recovery::Restore { node };
    }
    Recovery::Replacement { node, machine: Arc::new(set_up_machine(site, node)) }
}

/// Creates a node's new machine, to which the other operators consent.
pub fn set_up_machine(site: &mut Site, node: usize) -> RosterNode {
    let machine = site.cluster.new_machine(node, site.cluster.nodes[node].role);
    processor::configure(&site.cluster, "test", &site.processor);
    site.machines[node] = Machine::NotEnrolled;
    let role = if site.cluster.nodes[node].role == "witness" { ",witness" } else { "" };
    let consent = format!("--accept-node {}={},{}{role}", machine.name, machine.identity, machine.tls_spki_sha256);
    (0..site.machines.len()).filter(|other| *other != node).for_each(|other| site.operator_runs(other, &consent));
    machine
}

/// The admins' first attempt, which competes with an episode's commands and faults.
pub async fn propose_machine(node: Client, machine: Arc<RosterNode>) {
    let attempt = async {
        let active = operations::active_bundle(&node).await?;
        let next = with_machine(&active, operations::next_version(&node).await?, &machine);
        operations::propose(&node, &next).await
    };
    note(format!("  proposing the new machine: {:?}", attempt.await));
}

fn with_machine(active: &TestBundle, version: u64, machine: &RosterNode) -> SignedBundle {
    active.with_nodes(version, &active.nodes_with(machine), &[]).envelope
}

impl Recovery {
    pub async fn finish(self, site: &mut Site) -> Verdict {
        site.end_faults().await;
        let node = match self {
            Self::Replacement { node, machine } => {
                enrol(site, node, &machine).await?;
                node
            }
            Self::Restore { node } => node,
        };
        require(site, Requirement::NodeReturns, async |site| has_returned(site, node).await).await?;
        runbooks::follow(site).await;
        Ok(())
    }
}

pub async fn has_returned(site: &Site, node: usize) -> Outcome {
    let status = site.cluster.at(node).node().await?;
    if status.recovering || status.learning.is_some() {
        return Err(Failure(format!("fenced: {}, state sync: {:?}", status.recovering, status.learning)));
    }
    Ok(())
}

/// Activates a bundle that lists the new machine, and pins it there.
pub async fn join(site: &mut Site, node: usize, machine: &RosterNode) -> Verdict {
    let lists_machine = |active: &TestBundle| active.bundle.roster().nodes.contains(machine);
    let active = runbooks::activate(site, |active, version| with_machine(active, version, machine), lists_machine);
    let active = active.await?;
    site.cluster.pin(node, &active);
    Ok(())
}

async fn enrol(site: &mut Site, node: usize, machine: &RosterNode) -> Verdict {
    join(site, node, machine).await?;
    if node == HOME {
        site.cluster.enable_backups(node);
        remove_uncertified_shares(site, node);
        grant(&site.cluster, node, &backup_dir(node));
        site.operator_runs(node, &format!("--restore {}.grant", backup_dir(node)));
    }
    site.machines[node] = Machine::Down;
    site.end_faults().await;
    Ok(())
}

/// `tallyd --restore` asks for this if no backup directory has a key's certificate, as after an interrupted creation.
fn remove_uncertified_shares(site: &Site, node: usize) {
    for file in site.cluster.backup_files(node, "share.") {
        let key = file.split('.').nth(1).unwrap();
        if site.cluster.backup_files(node, &format!("certificate.{key}.")).is_empty() {
            std::fs::remove_file(site.cluster.file(&file)).unwrap();
        }
    }
}
