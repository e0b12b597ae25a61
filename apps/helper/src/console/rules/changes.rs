//! Describes the changes between two bundles, for drafts and for proposals.

use super::{limit_json, rule_json, vocabulary};
use crate::api::console::response::ApiError;
use crate::api::console::sessions::ConsoleUser;
use crate::features::bundle;
use crate::node::Node;
use crate::pipeline::request::tenants::key_tenant;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tally_domain::{ClientId, Digest, KeyName, Tenant};
use tally_policy::{Audiences, Bundle, Change, Direction, Screen, changes, returning_payees};

/// How many predecessors of the active bundle are searched for a payee's old address. One covers a split draft, and the
/// second a renewal or another change in between. Each may take a second to load.
const PREDECESSORS_SEARCHED: usize = 2;

/// The number of proposals whose changes are remembered, because comparing long lists takes too long for every reload.
const REMEMBERED_MAX: usize = 16;

/// The file under which changes to payee names are reported.
const PAYEE_NAMES: &str = "lists";

/// The members of a change that hold the rule or limit before and after it.
const CONTENT: [&str; 2] = ["was", "is"];

static REMEMBERED: Mutex<VecDeque<Arc<Comparison>>> = Mutex::new(VecDeque::new());

struct Comparison {
    active: Digest,
    next: Digest,
    /// The tenants of both bundles.
    tenants: BTreeSet<Tenant>,
    changes: Vec<Described>,
}

struct Described {
    json: Value,
    /// The tenants whose users may read the change without access to the policy.
    audience: BTreeSet<Tenant>,
    is_permissive: bool,
    changes_address: bool,
    /// The clients that may lose the right to freeze or veto.
    revokes: BTreeSet<ClientId>,
}

/// The changes that a user may not read. The user still needs to know of them to decide on a veto.
#[derive(Default, Serialize)]
pub struct Hidden {
    count: usize,
    permissive: usize,
    /// The number of payees that get another address.
    addresses: usize,
    /// Whether a client that the user operates may lose the right to freeze or veto.
    revokes: bool,
}

/// The changes of a stored bundle to the active one. A user who may not read the policy gets only the descriptions, and
/// only those that concern the user's tenants.
pub fn of_proposal(node: &Node, proposed: Digest, user: &ConsoleUser) -> Result<(Vec<Value>, Hidden), ApiError> {
    let comparison = remembered_comparison(node, proposed)?;
    let reads_policy = user.access.can_open(Screen::Rules);
    let sees_all = reads_policy || comparison.tenants.iter().all(|tenant| user.sees_whole_tenant(tenant));
    let (mut shown, mut hidden) = (Vec::new(), Hidden::default());
    for change in &comparison.changes {
        if sees_all || change.audience.iter().any(|tenant| user.sees_whole_tenant(tenant)) {
            shown.push(change.json.clone());
        } else {
            hidden.count += 1;
            hidden.permissive += usize::from(change.is_permissive);
            hidden.addresses += usize::from(change.changes_address);
            hidden.revokes |= !change.revokes.is_disjoint(&user.access.clients);
        }
    }
    for members in shown.iter_mut().filter(|_| !reads_policy).filter_map(Value::as_object_mut) {
        members.retain(|name, _| !CONTENT.contains(&name.as_str()));
    }
    Ok((shown, hidden))
}

/// The changes from the `active` bundle to the `next`.
pub fn describe(node: &Node, active: &Bundle, next: &Bundle) -> Vec<Value> {
    compare(node, active, next).changes.into_iter().map(|change| change.json).collect()
}

fn remembered_comparison(node: &Node, proposed: Digest) -> Result<Arc<Comparison>, ApiError> {
    let active = node.bundles.bundle();
    let is_wanted = |one: &&Arc<Comparison>| (one.active, one.next) == (active.digest(), proposed);
    if let Some(comparison) = REMEMBERED.lock().iter().find(is_wanted) {
        return Ok(comparison.clone());
    }
    let next = bundle::load_stored(&node.bundles, &proposed)?;
    let comparison = Arc::new(compare(node, &active, &next));
    let mut remembered = REMEMBERED.lock();
    remembered.push_front(comparison.clone());
    remembered.truncate(REMEMBERED_MAX);
    Ok(comparison)
}

fn compare(node: &Node, active: &Bundle, next: &Bundle) -> Comparison {
    let tenant_of = |name: &str| key_tenant(node, &KeyName::parse(name).ok()?);
    let (found, audiences) = (changes(active, next), Audiences::new(active, next, &tenant_of));
    let described = |change: &Change| Described {
        json: change_json(change, active, next),
        audience: audiences.of_change(change),
        is_permissive: change.direction == Direction::Permissive,
        changes_address: change.payee.is_some(),
        revokes: change.revokes.iter().map(|right| right.client.clone()).collect(),
    };
    let mut changes: Vec<_> = found.iter().map(described).collect();
    if found.iter().any(|change| change.file == PAYEE_NAMES) {
        changes.extend(returning(node, active, next, &tenant_of));
    }
    Comparison { active: active.digest(), next: next.digest(), tenants: audiences.everyone(), changes }
}

/// The payees whose old address a recent bundle has removed, and to which `next` gives another.
fn returning(
    node: &Node,
    active: &Bundle,
    next: &Bundle,
    tenant_of: &dyn Fn(&str) -> Option<Tenant>,
) -> Vec<Described> {
    let (mut all, mut names, mut previous) = (Vec::new(), BTreeSet::new(), active.header().previous);
    for _ in 0..PREDECESSORS_SEARCHED {
        // A node that joined recently may not have the earlier bundles.
        let Some(earlier) = previous.and_then(|digest| bundle::load_stored(&node.bundles, &digest).ok()) else { break };
        let (found, audiences) = (returning_payees(&earlier, active, next), Audiences::new(&earlier, next, tenant_of));
        all.extend(found.into_iter().filter(|payee| names.insert(payee.name.clone())).map(|payee| Described {
            json: json!({ "looser": true, "file": PAYEE_NAMES, "item": "", "words": "", "payee": payee }),
            audience: audiences.of_address_change(&payee),
            is_permissive: true,
            changes_address: true,
            revokes: BTreeSet::new(),
        }));
        previous = earlier.header().previous;
    }
    all
}

fn change_json(change: &Change, active: &Bundle, next: &Bundle) -> Value {
    let Change { direction, file, item, description, payee, .. } = change;
    let content = |bundle: &Bundle| match file.as_str() {
        "policy.cedar" => rule_json(bundle, item).map(|rule| json!({ "rule": rule, "vocabulary": vocabulary(bundle) })),
        "limits.toml" => {
            let limit = bundle.limit_summaries().into_iter().find(|limit| limit.id.as_str() == item.as_str());
            limit.map(|limit| json!({ "limit": limit_json(&limit) }))
        }
        _ => None,
    };
    json!({
        "looser": *direction == Direction::Permissive, "file": file, "item": item, "words": description,
        "payee": payee, "was": content(active), "is": content(next),
    })
}
