//! Finds the keys, KEKs and token domains that a freeze does not stop yet, because nodes without the freeze can use them
//! on their own.
//!
//! One node's records may lack a key or its newest epoch. The node therefore adds what the other frozen nodes know, and
//! says whether enough of them have answered.

use super::FreezeContext;
use crate::blocking;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use tally_channel::console::{Unstopped, UsableKey};
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{KeyName, NodeName, Reason, Refusal, Scope, Tenant};
use tally_ports::store::EpochState;
use tally_proto::v1;

/// The smallest threshold of any key, so that fewer signers can use no threshold key.
const THRESHOLD_MIN: usize = 2;

/// Reports what the nodes in `waiting` can still use. Names only the keys for which `is_visible` holds.
pub async fn report(
    ctx: &FreezeContext,
    scope: &Scope,
    waiting: &[String],
    is_visible: impl Fn(&Tenant, &KeyName) -> bool,
) -> v1::ListUnstoppedResponse {
    let Unstopped { keys, complete } = find(ctx, scope, waiting).await;
    let visible = keys.iter().filter(|key| is_visible(&key.tenant, &key.name));
    let names: Vec<_> = visible.map(|key| key.name.to_string()).collect();
    v1::ListUnstoppedResponse { has_hidden: names.len() < keys.len(), names, complete }
}

/// Finds what the nodes in `waiting` can still use, of any tenant.
pub async fn find(ctx: &FreezeContext, scope: &Scope, waiting: &[String]) -> Unstopped {
    let bundle = ctx.bundle();
    let nodes = || bundle.roster().nodes.iter().map(|node| node.name.clone());
    // This node may not have the bundle yet that adds a waiting node, nor the keys that were created on it.
    let knows_all_nodes = waiting.iter().all(|name| nodes().any(|node| node.as_str() == name));
    let waiting: Vec<_> = nodes().filter(|node| waiting.iter().any(|name| name == node.as_str())).collect();
    if waiting.is_empty() {
        return Unstopped { keys: Vec::new(), complete: knows_all_nodes };
    }
    let frozen: Vec<_> = nodes().filter(|node| node == ctx.name() || !waiting.contains(node)).collect();
    let answers = join_all(frozen.iter().map(|node| ask(ctx, node, scope, &waiting)).collect::<Vec<_>>()).await;
    let mut usable = BTreeSet::new();
    let mut informed = Vec::new();
    for (node, answer) in frozen.into_iter().zip(answers) {
        if let Ok(keys) = answer {
            usable.extend(keys);
            informed.push(node);
        }
    }
    Unstopped {
        keys: Vec::from_iter(usable),
        complete: knows_all_nodes && is_complete(ctx, scope, &waiting, &informed),
    }
}

/// Whether the records of the `informed` nodes must include everything that the `waiting` nodes can use.
fn is_complete(ctx: &FreezeContext, scope: &Scope, waiting: &[NodeName], informed: &[NodeName]) -> bool {
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let signers_among = |nodes: &[NodeName]| roster.signers().filter(|signer| nodes.contains(&signer.name)).count();
    // A majority has stored the record of each HSM key.
    let knows_hsm_keys = informed.len() >= roster.majority();
    // A quorum has voted for each epoch. Witnesses do not count, because they forget which keys exist.
    let knows_epochs = signers_among(informed) + roster.tolerance.votes_needed(roster.nodes.len()) > roster.nodes.len();
    let knows_threshold_keys = knows_epochs || signers_among(waiting) < THRESHOLD_MIN;
    let own_key = scope.key().filter(|_| informed.contains(ctx.name()));
    match own_key {
        // An HSM key never gets another home node.
        Some(key) if ctx.hsm_keys.get(key).is_some_and(|entry| entry.state() == KeyState::Active) => true,
        Some(key) if ctx.keys.get(key).is_some_and(|entry| entry.state == KeyState::Active) => knows_threshold_keys,
        Some(_) | None => knows_hsm_keys && knows_threshold_keys,
    }
}

/// The usable keys according to the records of one node, which may be this one.
async fn ask(
    ctx: &FreezeContext,
    node: &NodeName,
    scope: &Scope,
    waiting: &[NodeName],
) -> Result<Vec<UsableKey>, Refusal> {
    if node == ctx.name() {
        return in_own_records(ctx, scope, waiting);
    }
    ctx.peers.check_fence(node)?;
    let request =
        v1::FetchUnstoppedRequest { key: scope.to_text(), waiting: waiting.iter().map(ToString::to_string).collect() };
    let response = ctx.peers.call_with_probe(node, |mut p| async move { p.fetch_unstopped(request).await }).await?;
    let parse = |key: &v1::UnstoppedKey| {
        Some(UsableKey { name: KeyName::parse(&key.name).ok()?, tenant: Tenant::parse(&key.tenant).ok()? })
    };
    Ok(response.keys.iter().map(parse).collect::<Option<_>>().ok_or(Reason::ProtocolViolation)?)
}

/// Answers a peer from this node's records.
///
/// # Errors
/// `MALFORMED`, `STORAGE`; or why this node's records may be incomplete.
pub fn for_peer(
    ctx: &FreezeContext,
    request: &v1::FetchUnstoppedRequest,
) -> Result<v1::FetchUnstoppedResponse, Refusal> {
    let scope = Scope::from_text(&request.key).ok_or_else(|| Refusal::malformed("key"))?;
    let waiting: Result<Vec<_>, _> = request.waiting.iter().map(|name| NodeName::parse(name)).collect();
    let usable = in_own_records(ctx, &scope, &waiting.map_err(|_| Refusal::malformed("waiting"))?)?;
    let to_proto = |key: &UsableKey| v1::UnstoppedKey { name: key.name.to_string(), tenant: key.tenant.to_string() };
    Ok(v1::FetchUnstoppedResponse { keys: usable.iter().map(to_proto).collect() })
}

/// Pending and retired keys count too, because a waiting node may have them as active.
fn in_own_records(ctx: &FreezeContext, scope: &Scope, waiting: &[NodeName]) -> Result<Vec<UsableKey>, Refusal> {
    ctx.check_can_participate()?;
    let mut usable = Vec::new();
    for record in ctx.hsm_keys.all().into_iter().map(|entry| entry.record) {
        if scope.covers(&record.name) && waiting.contains(&record.home) {
            usable.push(UsableKey { name: record.name.clone(), tenant: record.tenant.clone() });
        }
    }
    let can_sign = |record: &KeyRecord| {
        record.participants.iter().filter(|holder| waiting.contains(holder)).count()
            >= usize::from(record.threshold.t())
    };
    blocking::run(|| {
        for record in ctx.keys.all().into_iter().map(|entry| entry.record).filter(|record| scope.covers(&record.name)) {
            // An epoch that is unfinished here may be active at the waiting nodes, or become so.
            let epochs = ctx.store.key_epochs(&record.name)?;
            let mut unfinished = epochs
                .iter()
                .filter(|epoch| matches!(epoch.state, EpochState::Prepared { .. } | EpochState::Voted { .. }));
            if can_sign(&record) || unfinished.any(|epoch| can_sign(&epoch.record)) {
                usable.push(UsableKey { name: record.name.clone(), tenant: record.tenant.clone() });
            }
        }
        Ok(usable)
    })
}
