//! The Operations screen: the cluster as this node sees it, and the calls that freeze, unfreeze and veto.

mod actions;
mod authority;
mod findings;
mod freezes;
mod machine;
mod origin;

pub use actions::{freeze_or_veto, unfreeze};
pub use authority::{find_keys, to_freeze};

use super::response::ApiResult;
use super::rules::proposals;
use super::sessions::ConsoleUser;
use crate::api::health::{self, certificates, refresh};
use crate::api::visibility::Visibility;
use crate::blocking;
use crate::clock::now;
use crate::features::backup;
use crate::features::backup::health::DRILL_INTERVAL_MS;
use crate::net::links::PeerStatus;
use crate::node::Node;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_domain::NodeName;
use tally_domain::health::{FindingKind, Outage};
use tally_domain::roster::RosterNode;
use tally_policy::Screen;

/// How far ahead expiry and due dates are shown.
const MONTH_MS: u64 = 31 * 24 * 60 * 60 * 1_000;

/// Answers with [`summary`].
pub fn status(node: &Node, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Nodes)?;
    Ok(blocking::run(|| summary(node, user)))
}

/// The nodes, findings, freezes and expiry dates. Reads only memory. The caller checks the user's access.
pub fn summary(node: &Node, user: &ConsoleUser) -> Value {
    let nodes: Vec<_> = user.bundle.roster().nodes.iter().map(|one| node_json(node, user, one)).collect();
    let freezes: Vec<_> = freezes::visible(node, user).iter().map(freezes::freeze_json).collect();
    json!({
        "nodes": nodes, "findings": findings::visible(node, user), "freezes": freezes, "ends": expiries(node, user),
    })
}

/// Everything that the screen shows. Probes the HSM, and reads the store unless it has failed.
pub async fn operations(node: &Arc<Node>, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Nodes)?;
    let hsm = refresh::for_status(node).await;
    let has_store = health::outage(node) != Some(Outage::Store);
    let pending = if has_store { freezes::pending_unfreezes(node, user).await? } else { Vec::new() };
    blocking::run(|| {
        // A user who may veto must be able to see the proposals.
        let may_veto = has_store && !user.access.clients.is_empty();
        let proposals = if may_veto { proposals(node, user)? } else { Vec::new() };
        Ok(json!({
            "health": summary(node, user), "frozen": freezes::by_scope(node, user, has_store), "unfreezes": pending,
            "hsms": machine::hsms(hsm), "replicas": machine::replicas(node), "backups": machine::backups(node, user),
            "archive": machine::archive(node, has_store), "sinks": machine::sinks(node, user), "proposals": proposals,
        }))
    })
}

/// Whether the user may see everything of the tenant to which the client with this ID belongs.
fn sees_client(user: &ConsoleUser, id: &str) -> bool {
    let mut clients = user.bundle.roster().clients.iter();
    clients.any(|client| client.id.as_str() == id && user.sees_whole_tenant(&client.tenant))
}

fn node_json(node: &Node, user: &ConsoleUser, RosterNode { name, role, .. }: &RosterNode) -> Value {
    if name == node.name() {
        return json!({
            "name": name, "role": role.as_str(), "state": own_state(node), "version": env!("CARGO_PKG_VERSION"),
            "bundle": user.bundle.version(), "started": node.started_at.0,
        });
    }
    let status = node.peers.status(name);
    let has_same_bundle = status.bundle_digest == user.bundle.digest().0;
    json!({
        "name": name, "role": role.as_str(), "state": peer_state(&status, has_same_bundle),
        // Heartbeats carry the newest edition that a peer supports, but not its program's version.
        "edition": status.edition, "bundle": has_same_bundle.then(|| user.bundle.version()),
        "heard": status.last_seen.map(|at| at.0), "clock_ms": status.incarnation.map(|_| status.clock_offset_ms),
    })
}

fn own_state(node: &Node) -> &'static str {
    let lacks_hsm = node.health.measurements().hsm.as_ref().is_some_and(|finding| finding.kind == FindingKind::Hsm);
    match health::outage(node) {
        Some(Outage::Store) => "store",
        _ if node.check_not_fenced().is_err() => "fenced",
        _ if node.state_sync.in_progress() => "learning",
        _ if lacks_hsm => "token",
        _ => "well",
    }
}

fn peer_state(peer: &PeerStatus, has_same_bundle: bool) -> &'static str {
    match peer {
        _ if !peer.reachable => "away",
        _ if peer.fenced => "fenced",
        _ if peer.syncing => "learning",
        _ if !has_same_bundle => "behind",
        _ => "well",
    }
}

fn is_node(user: &ConsoleUser, name: &str) -> bool {
    NodeName::parse(name).is_ok_and(|name| user.bundle.roster().node(&name).is_some())
}

/// The expiry and due dates within a month, earliest first.
fn expiries(node: &Node, user: &ConsoleUser) -> Vec<Value> {
    let certificates = certificates::expiries(node, &Visibility::UNRESTRICTED);
    let certificates = certificates
        .iter()
        .filter(|expiry| expiry.whose != "client" || sees_client(user, &expiry.name))
        .map(|expiry| (expiry.not_after_ms, expiry.whose.as_str(), expiry.name.as_str()));
    let bundle = user.bundle.header().validity.map(|validity| (validity.not_after.0, "bundle", ""));
    let drill_passed_ms = backup::status::report(&node.backup, |_| false).drill_passed_ms;
    let drill = (drill_passed_ms > 0).then_some((drill_passed_ms + DRILL_INTERVAL_MS, "drill", ""));
    let horizon = now().plus(MONTH_MS).0;
    let mut all: Vec<_> =
        certificates.chain(bundle).chain(drill).filter(|(at, ..)| (1..horizon).contains(at)).collect();
    all.sort_unstable();
    all.iter().map(|(at, kind, name)| json!({ "at": at, "what": kind, "name": name })).collect()
}
