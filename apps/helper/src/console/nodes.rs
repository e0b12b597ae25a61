//! The Operations screen: the cluster as this node sees it, and the calls that freeze, unfreeze and veto.

mod actions;
mod authority;
mod findings;
mod freezes;
mod machine;

pub use actions::{freeze_or_veto, unfreeze};
pub use authority::{find_keys, to_freeze};

use super::Console;
use super::keys::VisibleKeys;
use super::response::ApiResult;
use super::rules::{Proposal, proposals};
use super::sessions::ConsoleUser;
use crate::clock::now;
use serde::Serialize;
use std::sync::Arc;
use tally_channel::Proto;
use tally_channel::inventory::{Finding, GetHealth, GetMachine, Health, NodeState};
use tally_domain::roster::RosterNode;
use tally_domain::{NodeName, UnixMillis};
use tally_policy::Screen;
use tally_proto::v1;

/// How far ahead expiry and due dates are shown.
const MONTH_MS: u64 = 31 * 24 * 60 * 60 * 1_000;

#[derive(Serialize)]
pub struct Summary {
    nodes: Vec<Node>,
    findings: Vec<Finding>,
    freezes: Vec<freezes::Freeze>,
    ends: Vec<Expiry>,
}

#[derive(Serialize)]
struct Node {
    name: NodeName,
    role: &'static str,
    state: NodeState,
    /// The active bundle's version, if the node has that bundle.
    bundle: Option<u64>,
    #[serde(flatten)]
    details: NodeDetails,
}

#[derive(Serialize)]
#[serde(untagged)]
enum NodeDetails {
    Own { version: String, started: UnixMillis },
    // Heartbeats carry the newest edition that a peer supports, but not its program's version.
    Peer { edition: Option<u32>, heard: Option<u64>, clock_ms: Option<i64> },
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Expiry {
    at: u64,
    what: String,
    name: String,
}

#[derive(Serialize)]
pub struct Operations {
    health: Summary,
    frozen: Vec<freezes::FrozenScope>,
    unfreezes: Vec<freezes::Unfreeze>,
    proposals: Vec<Proposal>,
    #[serde(flatten)]
    machine: machine::Parts,
}

/// The nodes, findings, freezes and expiry dates. The node reads only memory.
pub async fn status(console: &Arc<Console>, user: &ConsoleUser) -> ApiResult<Summary> {
    user.check_access(Screen::Nodes)?;
    let keys = VisibleKeys::read(console, user).await?;
    let health = console.node.call(GetHealth).await?;
    Ok(summary(console, user, &keys, &health))
}

/// Everything that the screen shows. The node probes the HSM, and reads the store unless it has failed.
pub async fn operations(console: &Arc<Console>, user: &ConsoleUser) -> ApiResult<Operations> {
    user.check_access(Screen::Nodes)?;
    let keys = VisibleKeys::read(console, user).await?;
    // This call comes first, because its probes update the health.
    let machine = console.node.call(GetMachine(keys.names())).await?;
    let health = console.node.call(GetHealth).await?;
    let has_store = health.state != NodeState::StoreDown;
    // A user who may veto must be able to see the proposals.
    let may_veto = has_store && !user.access.clients.is_empty();
    Ok(Operations {
        health: summary(console, user, &keys, &health),
        frozen: freezes::by_scope(console, user, &keys, &health).await?,
        unfreezes: if has_store { freezes::pending_unfreezes(console, user, &health).await? } else { Vec::new() },
        proposals: if may_veto { proposals(console, user).await? } else { Vec::new() },
        machine: machine::parts(user, &health, machine),
    })
}

fn summary(console: &Console, user: &ConsoleUser, keys: &VisibleKeys, health: &Health) -> Summary {
    Summary {
        nodes: user.bundle.roster().nodes.iter().filter_map(|one| node(console, user, health, one)).collect(),
        findings: findings::visible(user, keys, health),
        freezes: freezes::visible(keys, health).into_iter().map(freezes::Freeze::from).collect(),
        ends: expiries(user, health),
    }
}

/// `None` if the node has left the roster during the call.
fn node(console: &Console, user: &ConsoleUser, health: &Health, listed: &RosterNode) -> Option<Node> {
    let name = listed.name.clone();
    let role = listed.role.as_str();
    if name == console.name {
        let details = NodeDetails::Own { version: health.version.clone(), started: health.started_at };
        return Some(Node { name, role, state: health.state, bundle: Some(user.bundle.version()), details });
    }
    let Proto(peer) = health.peers.iter().find(|peer| peer.0.node == name.as_str())?;
    let bundle = (peer.bundle_digest == user.bundle.digest().0).then(|| user.bundle.version());
    let details = NodeDetails::Peer {
        edition: (peer.edition > 0).then_some(peer.edition),
        heard: machine::time(peer.last_heard_ms),
        clock_ms: peer.clock_known.then_some(peer.clock_offset_ms),
    };
    Some(Node { name, role, state: peer_state(peer, bundle.is_some()), bundle, details })
}

fn peer_state(peer: &v1::Peer, has_same_bundle: bool) -> NodeState {
    match peer {
        _ if !peer.reachable => NodeState::Away,
        _ if peer.fenced => NodeState::Fenced,
        _ if peer.learning => NodeState::Syncing,
        _ if !has_same_bundle => NodeState::OtherBundle,
        _ => NodeState::Well,
    }
}

fn is_node(user: &ConsoleUser, name: &str) -> bool {
    NodeName::parse(name).is_ok_and(|name| user.bundle.roster().node(&name).is_some())
}

/// The expiry and due dates within a month, earliest first.
fn expiries(user: &ConsoleUser, health: &Health) -> Vec<Expiry> {
    let expiry = |at, what: &str, name: &str| Expiry { at, what: what.into(), name: name.into() };
    let certificates =
        health.certificates.iter().filter(|Proto(end)| end.whose != "client" || user.sees_client(&end.name));
    let mut all: Vec<_> = certificates.map(|Proto(end)| expiry(end.not_after_ms, &end.whose, &end.name)).collect();
    all.extend(user.bundle.header().validity.map(|validity| expiry(validity.not_after.0, "bundle", "")));
    all.extend(health.drill_due_ms.map(|at| expiry(at, "drill", "")));
    let horizon = now().plus(MONTH_MS).0;
    all.retain(|one| (1..horizon).contains(&one.at));
    all.sort_unstable();
    all
}
