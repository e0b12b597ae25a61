//! Lists the freezes in force, and the unfreeze requests that are pending approval.

use super::authority::{self, Authority};
use super::{Console, ConsoleUser, VisibleKeys};
use crate::console::pending::Quorum;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tally_channel::console::{GetPending, RequestName};
use tally_channel::inventory::{FreezeOrigin, GetFreezeOrigin, Health, ListUnfreezes, NodeState};
use tally_channel::{Proto, is_unavailable};
use tally_domain::freeze::{LIFTS_MAX, UnfreezeSpec};
use tally_domain::{
    ApproverName, ClientId, FreezeId, FreezeName, Intent, NodeName, Reason, Refusal, Scope, Tenant, UnixMillis,
};
use tally_proto::v1;

/// The maximum number of scopes that are shown in detail. Each costs policy evaluations and reads of the audit log. The
/// others appear as these are unfrozen.
const SCOPES_MAX: usize = 32;

#[derive(Serialize)]
pub struct Freeze {
    /// Empty for the whole cluster.
    key: String,
    at: u64,
    by: String,
    id: String,
}

#[derive(Serialize)]
pub struct FrozenScope {
    key: String,
    freezes: Vec<Explained>,
    authority: Authority,
}

#[derive(Serialize)]
struct Explained {
    freeze: Freeze,
    /// Only the node that imposed the freeze knows it.
    origin: Option<Origin>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Origin {
    OtherTenant { hidden: bool },
    Shown { client: ClientId, person: Option<ApproverName>, note: String },
}

#[derive(Serialize)]
pub struct Unfreeze {
    order: Order,
    state: String,
    missing: Vec<Quorum>,
    expires: u64,
}

/// Every field of the intent, so that the browser can encode it again from what it displays.
#[derive(Serialize)]
struct Order {
    id: String,
    tenant: Tenant,
    client: ClientId,
    key: String,
    lifts: Vec<Lift>,
    from: UnixMillis,
    until: UnixMillis,
    min_bundle: u64,
    note: String,
}

#[derive(Serialize)]
struct Lift {
    by: NodeName,
    id: String,
}

impl From<&v1::Freeze> for Freeze {
    fn from(freeze: &v1::Freeze) -> Self {
        let name = freeze.name.clone().unwrap_or_default();
        Self { key: freeze.key.clone(), at: freeze.time_ms, by: name.node, id: hex::encode(name.id) }
    }
}

fn name(freeze: &v1::Freeze) -> Option<FreezeName> {
    let name = freeze.name.as_ref()?;
    Some(FreezeName { by: NodeName::parse(&name.node).ok()?, id: FreezeId(name.id.as_slice().try_into().ok()?) })
}

/// The freezes of the whole cluster and of the keys that the user may see, oldest first.
pub fn visible<'a>(keys: &VisibleKeys, health: &'a Health) -> Vec<&'a v1::Freeze> {
    let mut all: Vec<_> = health.freezes.iter().map(|Proto(freeze)| freeze).collect();
    all.retain(|freeze| freeze.key.is_empty() || keys.contains(&freeze.key));
    all.sort_by_key(|freeze| freeze.time_ms);
    all
}

/// Each frozen scope with the freezes that one request can lift, and who may lift them. The whole cluster comes first.
pub async fn by_scope(
    console: &Console,
    user: &ConsoleUser,
    keys: &VisibleKeys,
    health: &Health,
) -> Result<Vec<FrozenScope>, Refusal> {
    let mut scopes: BTreeMap<String, Vec<v1::Freeze>> = BTreeMap::new();
    for one in visible(keys, health) {
        scopes.entry(one.key.clone()).or_default().push(one.clone());
    }
    let mut all = Vec::new();
    for (key, mut in_force) in scopes.into_iter().take(SCOPES_MAX) {
        in_force.truncate(LIFTS_MAX);
        let scope = Scope::from_text(&key).ok_or(Reason::Bug)?;
        let spec = UnfreezeSpec { scope, lifts: in_force.iter().filter_map(name).collect() };
        let mut freezes = Vec::new();
        for one in in_force {
            let freeze = Freeze::from(&one);
            let is_known = health.state != NodeState::StoreDown && freeze.by == console.name.as_str();
            let origin = if is_known { origin(console, user, one).await? } else { None };
            freezes.push(Explained { freeze, origin });
        }
        all.push(FrozenScope { key, freezes, authority: authority::to_unfreeze(keys, user, &spec) });
    }
    Ok(all)
}

async fn origin(console: &Console, user: &ConsoleUser, freeze: v1::Freeze) -> Result<Option<Origin>, Refusal> {
    let is_for_cluster = freeze.key.is_empty();
    let origin = console.node.call(GetFreezeOrigin(Proto(freeze))).await?;
    Ok(origin.map(|FreezeOrigin { tenant, client, person, note }| {
        let hidden = is_for_cluster && !user.sees_whole_tenant(&tenant);
        if hidden { Origin::OtherTenant { hidden } } else { Origin::Shown { client, person, note } }
    }))
}

/// The open requests that the user may see, and that would lift a freeze in force.
pub async fn pending_unfreezes(
    console: &Console,
    user: &ConsoleUser,
    health: &Health,
) -> Result<Vec<Unfreeze>, Refusal> {
    let in_force: BTreeSet<_> = health.freezes.iter().filter_map(|Proto(freeze)| name(freeze)).collect();
    let open = if in_force.is_empty() { Vec::new() } else { console.node.call(ListUnfreezes).await? };
    let mut all = Vec::new();
    for Proto(envelope) in open {
        let intent = Intent::read_unverified(&envelope)?;
        let spec = UnfreezeSpec::from_bytes(&intent.content)?;
        if all.len() < SCOPES_MAX && user.sees_key(&intent.tenant, &intent.key) && !spec.lifts.is_disjoint(&in_force) {
            let request = RequestName { tenant: intent.tenant.clone(), id: intent.request_id.0 };
            let pending = unless_ended(console.node.call(GetPending(request)).await)?;
            all.extend(pending.map(|Proto(pending)| unfreeze(intent, &spec, pending)));
        }
    }
    Ok(all)
}

/// A request may end during the call. A node that cannot answer has not said so.
fn unless_ended<T>(answer: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    let is_fault = |reason| matches!(reason, Reason::Storage | Reason::Tampered | Reason::Overloaded | Reason::Bug);
    match answer {
        Err(refusal) if is_fault(refusal.reason) || is_unavailable(&refusal) => Err(refusal),
        answer => Ok(answer.ok()),
    }
}

fn unfreeze(intent: Intent, spec: &UnfreezeSpec, pending: v1::PendingRequest) -> Unfreeze {
    let order = Order {
        id: intent.request_id.to_string(),
        tenant: intent.tenant,
        client: intent.client,
        key: spec.scope.to_text(),
        lifts: spec.lifts.iter().map(|name| Lift { by: name.by.clone(), id: hex::encode(name.id.0) }).collect(),
        from: intent.not_before,
        until: intent.expires_at,
        min_bundle: intent.min_bundle_version,
        note: intent.note,
    };
    let shortest_paths = pending.needs.iter().filter_map(|need| need.paths.first());
    let missing = shortest_paths.flat_map(|path| &path.missing).map(Quorum::from).collect();
    Unfreeze { order, state: pending.state, missing, expires: pending.expires_at_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_not_taken_for_the_end_of_an_unfreeze_request() {
        for fault in [Reason::Storage.into(), Reason::Tampered.into(), tally_channel::unavailable("closed")] {
            assert!(unless_ended::<()>(Err(fault)).is_err());
        }
        assert_eq!(unless_ended::<()>(Err(Reason::NotWaiting.into())).unwrap(), None);
    }
}
