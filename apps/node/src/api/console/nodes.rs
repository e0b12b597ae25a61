//! Cluster status as this node sees it, and the two emergency stops: freeze and veto.

use super::response::ApiResult;
use super::rules::proposals;
use super::sessions::ConsoleUser;
use super::webauthn::SignedPayloads;
use crate::api::grpc;
use crate::api::health;
use crate::api::visibility::Visibility;
use crate::features::backup::health::DRILL_INTERVAL_MS;
use crate::features::{backup, bundle, freeze};
use crate::node::Node;
use crate::pipeline::Call;
use crate::pipeline::request::tenants::key_tenant;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_domain::health::{Finding, Outage};
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{Action, Intent, KeyName, Refusal, Tenant};
use tally_policy::Screen;
use tally_proto::v1;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// How far ahead expiry and due dates are shown.
const MONTH_MS: u64 = 31 * DAY_MS;

pub async fn status(node: &Arc<Node>, user: &ConsoleUser) -> ApiResult {
    user.check_access(Screen::Nodes)?;
    let (status, backups) = (grpc::full_status(node).await, backup::status::report(&node.backup, |_| true));
    let operates_client_of = |tenant: &Tenant| {
        user.access
            .clients
            .iter()
            .filter_map(|id| user.bundle.roster().client(id))
            .any(|client| client.tenant == *tenant)
    };
    // Returns a key's tenant, if the user may see the key's name.
    let visible_tenant = |name: &str| {
        let key = KeyName::parse(name).ok()?;
        key_tenant(node, &key).filter(|tenant| operates_client_of(tenant) || user.access.views(tenant, &key))
    };
    let keys = status
        .key_uses
        .iter()
        .filter(|key| key.state == "active")
        .filter_map(|key| Some(json!({ "name": key.name, "tenant": visible_tenant(&key.name)? })));
    let freezes = status.freezes.iter().filter(|freeze| freeze.key.is_empty() || visible_tenant(&freeze.key).is_some());
    let freezes = freezes.map(
        |freeze| json!({ "key": freeze.key, "at": freeze.time_ms, "by": freeze.name.as_ref().map(|name| &name.node) }),
    );
    let this_node = json!({ "name": status.node, "role": status.role, "state": own_state(node, &status) });
    let peers = status
        .peers
        .iter()
        .map(|peer| json!({ "name": peer.node, "role": peer.role, "state": peer_state(peer, &status) }));
    let is_visible = |expiry: &&v1::CertificateEnd| {
        expiry.whose != "client" || user.access.clients.iter().any(|id| id.as_str() == expiry.name)
    };
    let certificates = status
        .certificates
        .iter()
        .filter(is_visible)
        .map(|expiry| (expiry.not_after_ms, expiry.whose.as_str(), expiry.name.as_str()));
    let drill = (backups.drill_passed_ms > 0).then_some((backups.drill_passed_ms + DRILL_INTERVAL_MS, "drill", ""));
    let mut expiries: Vec<_> = certificates.chain([(status.bundle_not_after_ms, "bundle", "")]).chain(drill).collect();
    expiries.retain(|(at, ..)| (1..status.time_ms + MONTH_MS).contains(at));
    expiries.sort_unstable();
    Ok(json!({
        "nodes": std::iter::once(this_node).chain(peers).collect::<Vec<_>>(), "keys": keys.collect::<Vec<_>>(),
        "freezes": freezes.collect::<Vec<_>>(),
        "findings": findings(node),
        "ends": expiries.iter().map(|(at, kind, name)| json!({ "at": at, "what": kind, "name": name })).collect::<Vec<_>>(),
        // A user who may veto must be able to see the proposals.
        "proposals": if user.access.clients.is_empty() { Vec::<Value>::new() } else { proposals(node)? },
    }))
}

/// Every finding, with its text only if that names nothing that belongs to a tenant or to the node's machine.
fn findings(node: &Node) -> Vec<Value> {
    let public = health::evaluate(node, &Visibility::NO_TENANT);
    let to_json = |finding: &Finding| {
        let text = public.iter().find(|one| (one.kind, &one.subject) == (finding.kind, &finding.subject));
        json!({
            "kind": finding.kind.as_str(), "severity": finding.severity.as_str(),
            "date_ms": finding.date.map(|date| date.0), "text": text.map(ToString::to_string),
        })
    };
    let mut all: Vec<_> = health::evaluate(node, &Visibility::UNRESTRICTED).iter().map(to_json).collect();
    all.dedup();
    all
}

fn own_state(node: &Node, status: &v1::GetStatusResponse) -> &'static str {
    match status {
        _ if health::outage(node) == Some(Outage::Store) => "store",
        _ if status.recovering => "fenced",
        _ if status.learning.is_some() => "learning",
        _ if !status.hsm.as_ref().is_some_and(|hsm| hsm.ok) => "token",
        _ => "well",
    }
}

fn peer_state(peer: &v1::Peer, local_status: &v1::GetStatusResponse) -> &'static str {
    match peer {
        _ if !peer.reachable => "away",
        _ if peer.fenced => "fenced",
        _ if peer.learning => "learning",
        _ if peer.bundle_digest != local_status.bundle_digest => "behind",
        _ => "well",
    }
}

/// Freezes or vetoes on behalf of a client that the user operates, subject to that client's rules.
pub async fn freeze_or_veto(node: &Arc<Node>, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult {
    let envelope = signed.envelope(user, PAYLOAD_TYPE)?;
    let Intent { client, action, .. } = Intent::read_unverified(&envelope).map_err(Refusal::from)?;
    let call = Call { ctx: node.pipeline.clone(), client, envelope };
    let acks = match action {
        Action::VetoPolicy => {
            bundle::gossip::retry_on_new_bundle(&node.bundles, || {
                bundle::veto::veto(node.bundles.clone(), call.clone())
            })
            .await?
            .told
        }
        _ => {
            bundle::gossip::retry_on_new_bundle(&node.bundles, || freeze::freeze(node.freeze.clone(), call.clone()))
                .await?
                .told
        }
    };
    Ok(json!({ "not_told": acks.map(|acks| acks.waiting).unwrap_or_default() }))
}
