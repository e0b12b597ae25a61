//! `tally cluster check`: unlike the status, it fails for everything that it cannot confirm.

use crate::node::health::findings;
use crate::node::survey::Survey;
use futures_util::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tally_cli_support::output::{CommandOutput, Progress};
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, Exit, NodeInfo, PeerInfo};
use tally_domain::health::{Finding, FindingKind};
use tally_domain::roster::NodeRole;

/// Half the interval of heartbeats, which bring the news that the check waits for.
const PAUSE: Duration = Duration::from_secs(1);

/// `tally cluster check`
#[derive(Debug, clap::Args)]
pub struct Check {
    /// How long to repeat a failing check, for nodes that have only just started.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    wait: u16,
}

impl Check {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let client = profile.client()?;
        let wait = Duration::from_secs(u64::from(self.wait));
        let started = Instant::now();
        let _progress = Progress::start("waiting for every check to pass", Some(wait));
        loop {
            let output = check(&client).await;
            if output.exit() == Exit::Done || started.elapsed() >= wait {
                return Ok(output);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn check(client: &Client) -> CommandOutput {
    let survey = Survey::take(client, Client::pinned).await;
    let nodes: Vec<_> = survey.responses.iter().filter_map(|(_, response)| response.as_ref().ok()).collect();
    let mut found = BTreeSet::from_iter(findings(&survey.responses, &survey.reports));
    for node in &nodes {
        found.extend(node.peers.iter().filter_map(|peer| link(&survey, node, peer)));
    }
    found.extend(versions(&nodes));

    let responses = survey.responses.iter().enumerate();
    let tests = responses.filter_map(|(i, (_, response))| Some(backups(client.pinned(i)?, response.as_ref().ok()?)));
    found.extend(join_all(tests).await.into_iter().flatten());

    let names: BTreeSet<_> = nodes.iter().map(|node| node.node.as_str()).collect();
    let has_passed = !names.is_empty() && !found.iter().any(Finding::is_critical);
    let mut text: Vec<_> = found.iter().map(Finding::line).collect();
    text.push(match has_passed {
        true => format!("PASSED: {} nodes call each other, agree in version and time, and write backups", names.len()),
        false => "FAILED: correct the problems above, and check again".into(),
    });
    let exit = if has_passed { Exit::Done } else { Exit::Unavailable };
    CommandOutput::with_exit(exit, text.join("\n"), json!({ "passed": has_passed, "nodes": names, "findings": found }))
}

/// Checks the calls from `node` to `peer`, and that the peer has reported on the other direction.
fn link(survey: &Survey<'_>, node: &NodeInfo, peer: &PeerInfo) -> Option<Finding> {
    let from = &node.node;
    let to = &peer.node;
    let Some(answers) = survey.answers.get(from).and_then(|peers| peers.get(to)) else {
        let message = format!("{from} is too old to test its links and backups");
        return Some(Finding::critical(FindingKind::Other, from.as_str(), message, "upgrade it"));
    };
    if !answers && calls_nobody(survey, node) {
        let message = format!("{from} cannot call any of its peers, although they answer others");
        let remedy = "check its name resolution and its outgoing firewall";
        return Some(Finding::critical(FindingKind::Unreachable, from.as_str(), message, remedy));
    }

    let (message, remedy) = if !answers {
        (format!("{to} does not answer {from} at {}", peer.address), "check the node, its address and the firewalls")
    } else if peer.fenced || peer.clock_offset_ms.is_none() {
        (format!("{to} has sent no heartbeat that {from} accepts"), "check the logs of both")
    } else if !survey.answers.contains_key(to) {
        (format!("{to} was not checked"), "list its endpoint in the profile, and let this machine reach it")
    } else {
        return None;
    };
    Some(Finding::critical(FindingKind::Unreachable, to.as_str(), message, remedy))
}

/// Whether the node fails to call each of its peers, although another node can call each.
fn calls_nobody(survey: &Survey<'_>, node: &NodeInfo) -> bool {
    let Some(peers) = survey.answers.get(&node.node) else { return false };
    let answers_another = |peer| survey.answers.values().any(|other| other.get(peer) == Some(&true));
    peers.iter().all(|(peer, answers)| !answers && answers_another(peer))
}

fn versions(nodes: &[&NodeInfo]) -> Option<Finding> {
    let first = nodes.first()?;
    let other = nodes.iter().find(|node| node.version != first.version)?;
    let message = format!("{} runs {:?}, but {} runs {:?}", first.node, first.version, other.node, other.version);
    Some(Finding::critical(FindingKind::Other, "version", message, "upgrade the older nodes"))
}

async fn backups(client: Client, node: &NodeInfo) -> Option<Finding> {
    let problem = match client.test_backups().await {
        Err(error) => error.to_string(),
        Ok(backups) if backups.recovery_key.is_none() => match node.role {
            NodeRole::Witness => return None,
            NodeRole::Signer => "it has no [recovery] in its configuration".into(),
        },
        Ok(backups) if backups.is_healthy() => return None,
        Ok(backups) => backups.faults.into_iter().next().unwrap_or("`tally recovery status` has the reason".into()),
    };
    // A node must not be able to forge other lines of the report.
    let message = format!("the backups of {} fail the check ({})", node.node, problem.replace(char::is_control, " "));
    Some(Finding::critical(FindingKind::Backup, node.node.as_str(), message, "see its log and docs/operate/backups.md"))
}
