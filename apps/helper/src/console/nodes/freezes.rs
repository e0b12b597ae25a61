//! Lists the freezes in force, and the unfreeze requests that are pending approval.

use super::{ConsoleUser, authority, origin};
use crate::blocking;
use crate::node::Node;
use crate::pipeline::approval;
use prost::Message as _;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::freeze::{LIFTS_MAX, UnfreezeSpec};
use tally_domain::{Action, FreezeName, Intent, Refusal, Scope};
use tally_ports::store::PendingApprovalRow;
use tally_proto::v1;
use tally_signer::freeze::SignedFreeze;

/// The maximum number of scopes that are shown in detail. Each costs policy evaluations and reads of the audit log. The
/// others appear as these are unfrozen.
const SCOPES_MAX: usize = 32;

/// The freezes of the whole cluster and of the keys that the user may see, oldest first.
pub fn visible(node: &Node, user: &ConsoleUser) -> Vec<SignedFreeze> {
    let ledger = node.freezes.ledger();
    let is_visible = |scope: &Scope| scope.key().is_none_or(|key| user.sees_key_named(node, key.as_str()));
    let mut all: Vec<_> = ledger.in_force().filter(|one| is_visible(&one.freeze.scope)).cloned().collect();
    all.sort_by_key(|one| one.freeze.time);
    all
}

pub fn freeze_json(SignedFreeze { imposed_by, freeze, .. }: &SignedFreeze) -> Value {
    json!({ "key": freeze.scope.to_text(), "at": freeze.time.0, "by": imposed_by, "id": hex::encode(freeze.id.0) })
}

/// Each frozen scope with the freezes that one request can lift, and who may lift them. The whole cluster comes first.
pub fn by_scope(node: &Node, user: &ConsoleUser, has_store: bool) -> Vec<Value> {
    let mut scopes: BTreeMap<String, Vec<SignedFreeze>> = BTreeMap::new();
    for one in visible(node, user) {
        scopes.entry(one.freeze.scope.to_text()).or_default().push(one);
    }
    let with_origin = |one: &SignedFreeze| {
        let is_own = has_store && one.imposed_by == *node.name();
        json!({ "freeze": freeze_json(one), "origin": is_own.then(|| origin::of(node, user, &one.freeze)).flatten() })
    };
    let to_json = |(key, mut freezes): (String, Vec<SignedFreeze>)| {
        freezes.truncate(LIFTS_MAX);
        let scope = freezes.first()?.freeze.scope.clone();
        let spec = UnfreezeSpec { scope, lifts: freezes.iter().map(SignedFreeze::name).collect() };
        let freezes: Vec<_> = freezes.iter().map(with_origin).collect();
        Some(json!({ "key": key, "freezes": freezes, "authority": authority::to_unfreeze(node, user, &spec) }))
    };
    scopes.into_iter().take(SCOPES_MAX).filter_map(to_json).collect()
}

/// The open unfreeze requests that the user may see. Each has every field of its intent, so that the browser can encode
/// it again from what it displays.
pub async fn pending_unfreezes(node: &Arc<Node>, user: &ConsoleUser) -> Result<Vec<Value>, Refusal> {
    if node.freezes.ledger().in_force().next().is_none() {
        return Ok(Vec::new());
    }
    let open = blocking::run(|| -> Result<Vec<_>, Refusal> {
        let rows = node.store.pending_approvals()?;
        Ok(rows.into_iter().filter_map(|row| open_unfreeze(node, user, row)).take(SCOPES_MAX).collect())
    })?;
    let mut all = Vec::new();
    for (row, intent, spec) in open {
        if let Ok(pending) = approval::view(node, &row).await {
            all.push(pending_json(&intent, &spec, &pending));
        }
    }
    Ok(all)
}

fn open_unfreeze(
    node: &Node,
    user: &ConsoleUser,
    row: PendingApprovalRow,
) -> Option<(PendingApprovalRow, Intent, UnfreezeSpec)> {
    let intent = Intent::read_unverified(&Envelope::decode(row.intent.as_slice()).ok()?).ok()?;
    if intent.action != Action::Unfreeze || !user.sees_key(&intent.tenant, &intent.key) {
        return None;
    }
    let spec = UnfreezeSpec::from_bytes(&intent.content).ok()?;
    let lifts_any = spec.lifts.iter().any(|name| !node.freezes.ledger().is_lifted(name));
    (lifts_any && approval::find_pending(node, &row.tenant, row.request).is_ok()).then_some((row, intent, spec))
}

fn pending_json(intent: &Intent, spec: &UnfreezeSpec, pending: &v1::PendingRequest) -> Value {
    let name = |name: &FreezeName| json!({ "by": name.by, "id": hex::encode(name.id.0) });
    let order = json!({
        "id": hex::encode(intent.request_id.0), "tenant": intent.tenant, "client": intent.client,
        "key": spec.scope.to_text(), "lifts": spec.lifts.iter().map(name).collect::<Vec<_>>(),
        "from": intent.not_before.0, "until": intent.expires_at.0, "min_bundle": intent.min_bundle_version,
        "note": intent.note,
    });
    let quorum = |quorum: &v1::GroupQuorum| json!({ "group": quorum.group, "persons": quorum.persons });
    let shortest_paths = pending.needs.iter().filter_map(|need| need.paths.first());
    let missing: Vec<_> = shortest_paths.flat_map(|path| &path.missing).map(quorum).collect();
    json!({ "order": order, "state": pending.state, "missing": missing, "expires": pending.expires_at_ms })
}
