//! How operators get something done: they try it, read `tally node status`, follow the runbooks, and try again.
//!
//! They use a runbook only if the status shows its finding. A cluster that needs one but says `HEALTHY` thus fails.

use super::history::SIGNERS;
use super::ledger::note;
use super::operations::{self, Failure, Outcome};
use super::site::Site;
use crate::harness::admins::TestBundle;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use tally_domain::EditionRule;
use tally_domain::health::FindingKind;
use tally_domain::key::change::ShareChange;
use tally_domain::share::ShareState;
use tally_node::timings::Task;
use tally_policy::SignedBundle;

/// The attempts after which a cluster counts as stuck. A node completes a round of background work between two of them,
/// so a slow machine gets more time. On a fast one, they outlast the timeouts of abandoned sessions.
const ATTEMPTS: usize = 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    NodeReturns,
    BundleActivates,
    OneChain,
    RenewalIsPossible,
    AdminsCanSign,
    RevocationActivates,
    HistoryIsComplete,
    VetoesHold,
    RejectionsHold,
    CancellationsHold,
    FreezesReach,
    FreezesHold,
    FreezesLift,
    KeysSign,
    DataOpens,
    BackupsArePruned,
    LimitHolds,
    AuditPasses,
    HealthIsTrue,
}

#[derive(Debug)]
pub struct Violation {
    pub requirement: Requirement,
    pub detail: String,
    pub health: Health,
}

pub type Verdict<T = ()> = Result<T, Violation>;

impl Violation {
    pub fn new(site: &Site, requirement: Requirement, Failure(detail): Failure) -> Self {
        Self { requirement, detail, health: Health::of(site) }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let health = if self.health.is_healthy { "HEALTHY" } else { "UNHEALTHY" };
        write!(
            f,
            "{:?} is violated: {}\nThe status is {health}: {}",
            self.requirement, self.detail, self.health.findings
        )
    }
}

/// The output of `tally node status`.
#[derive(Debug)]
pub struct Health {
    pub is_healthy: bool,
    findings: Value,
}

impl Health {
    pub fn of(site: &Site) -> Self {
        let output = site.tally("node status --json").output().unwrap();
        let status: Value = serde_json::from_slice(&output.stdout).unwrap();
        Self { is_healthy: output.status.success(), findings: status["findings"].clone() }
    }

    pub fn shows(&self, kind: FindingKind) -> bool {
        let mut findings = self.findings.as_array().into_iter().flatten();
        findings.any(|finding| finding["kind"] == kind.as_str() && finding["severity"] == "critical")
    }
}

/// Repeats an attempt until it succeeds, and follows the runbooks after each failure.
pub async fn require<T>(
    site: &mut Site,
    requirement: Requirement,
    mut attempt: impl AsyncFnMut(&Site) -> Outcome<T>,
) -> Verdict<T> {
    for node in site.running().into_iter().cycle().take(ATTEMPTS) {
        match attempt(site).await {
            Ok(value) => return Ok(value),
            Err(Failure(why)) => note(format!("{requirement:?}: {why}")),
        }
        follow(site).await;
        site.cluster.wait_rounds(node, Task::Housekeeping, 1).await;
    }
    attempt(site).await.map_err(|failure| Violation::new(site, requirement, failure))
}

/// Proposes a successor until all running nodes have the same wanted bundle. Signs it again if another has overtaken it.
pub async fn activate(
    site: &mut Site,
    sign: impl Fn(&TestBundle, u64) -> SignedBundle,
    is_wanted: impl Fn(&TestBundle) -> bool,
) -> Verdict<TestBundle> {
    let mut successors = BTreeMap::new();
    require(site, Requirement::BundleActivates, async |site| {
        let nodes: Vec<_> = site.running().into_iter().map(|node| site.cluster.at(node)).collect();
        let mut active = operations::active_bundle(&nodes[0]).await?;
        if !is_wanted(&active) {
            let mut version = 0;
            for node in &nodes {
                version = version.max(operations::next_version(node).await?);
            }
            let next = successors.remove(&active.digest()).unwrap_or_else(|| sign(&active, version));
            operations::propose(&nodes[0], &next).await?;
            successors.insert(active.digest(), next);
            active = operations::active_bundle(&nodes[0]).await?;
        }
        for node in &nodes {
            let policy = node.policy().await?;
            if !is_wanted(&active) || policy.digest != active.digest() {
                return Err(Failure(format!("a node still has version {}", policy.version)));
            }
        }
        Ok(active)
    })
    .await
}

/// Follows the runbook of each finding that the history can have caused.
pub async fn follow(site: &mut Site) {
    let health = Health::of(site);
    let mut outcomes = Vec::new();
    if health.shows(FindingKind::VotesSplit) {
        outcomes.push(accept_revote(site).await);
    }
    if let Some(restored) = site.unaccepted.take_if(|_| health.shows(FindingKind::Fenced)) {
        accept_restore(site, restored).await;
    }
    if let Some(lost) = site.lost.filter(|_| health.shows(FindingKind::KeySigners)) {
        outcomes.push(repair_keys(site, lost).await);
    }
    for Failure(why) in outcomes.into_iter().filter_map(Result::err) {
        note(format!("a runbook has failed: {why}"));
    }
}

/// `split-votes.md`. From edition 4, the votes must never split.
async fn accept_revote(site: &Site) -> Outcome {
    let running = site.running();
    let active = operations::active_bundle(&site.cluster.at(running[0])).await?.bundle;
    if !active.edition().has(EditionRule::VotingRounds) {
        running.iter().for_each(|node| site.operator_runs(*node, &format!("--accept-revote {}", active.version())));
    }
    Ok(())
}

/// `restore.md`. Its wait of ten minutes is left out, because no client repeats a request for a signature.
async fn accept_restore(site: &mut Site, restored: usize) {
    for node in site.running().into_iter().filter(|node| *node != restored) {
        site.kill(node);
        site.operator_runs(node, &format!("--accept-restore {}", site.cluster.nodes[restored].name));
        site.end_faults().await;
    }
}

/// Repairs each share that the node has lost, and refreshes each that it has restored from a backup.
async fn repair_keys(site: &Site, lost: usize) -> Outcome {
    let name = crate::harness::vault::home(lost);
    let others: Vec<_> = (0..SIGNERS).filter(|node| *node != lost).collect();
    let leader = site.cluster.at(others[0]);
    for group in leader.node().await?.key_signers {
        let change = match group.signers.iter().find(|signer| signer.node == name).and_then(|signer| signer.share) {
            None | Some(ShareState::Opens) => continue,
            Some(ShareState::Hollow) => ShareChange::Refresh,
            Some(_) => ShareChange::Repair([name.clone()].into()),
        };
        for key in group.keys {
            if change != ShareChange::Refresh {
                others.iter().for_each(|node| site.operator_runs(*node, &format!("--accept-repair {key} {name}")));
            }
            let outcome = operations::change_shares(&leader, key.as_str(), change.clone()).await;
            note(format!("{change:?} of {key}: {outcome:?}"));
        }
    }
    Ok(())
}
