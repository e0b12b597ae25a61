//! Describes the changes between two bundles, for drafts and for proposals.

use super::{limit_json, rule_json, vocabulary};
use crate::api::console::response::ApiError;
use crate::features::bundle;
use crate::node::Node;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeSet, VecDeque};
use tally_domain::Digest;
use tally_policy::{AddressChange, Bundle, Change, Direction, changes, returning_payees};

/// How many predecessors of the active bundle are searched for a payee's old address. One covers a split draft, and the
/// second a renewal or another change in between. Each may take a second to load.
const PREDECESSORS_SEARCHED: usize = 2;

/// The number of proposals whose changes are remembered, because comparing long lists takes too long for every reload.
const REMEMBERED_MAX: usize = 16;

/// The file under which changes to payee names are reported.
const PAYEE_NAMES: &str = "lists";

/// The members of a change that hold the rule or limit before and after it.
const CONTENT: [&str; 2] = ["was", "is"];

static REMEMBERED: Mutex<VecDeque<Remembered>> = Mutex::new(VecDeque::new());

struct Remembered {
    active: Digest,
    proposed: Digest,
    changes: Vec<Value>,
}

/// How much of a change a user may read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Only its description.
    Brief,
    /// Also the content of the rule or limit.
    Full,
}

/// The changes of a stored bundle to the active one.
pub fn of_proposal(node: &Node, proposed: Digest, detail: Detail) -> Result<Vec<Value>, ApiError> {
    let active = node.bundles.bundle();
    let is_wanted = |one: &&Remembered| (one.active, one.proposed) == (active.digest(), proposed);
    let remembered = REMEMBERED.lock().iter().find(is_wanted).map(|one| one.changes.clone());
    let mut all = match remembered {
        Some(all) => all,
        None => {
            let next = bundle::load_stored(&node.bundles, &proposed)?;
            let all = describe(node, &active, &next);
            let mut remembered = REMEMBERED.lock();
            remembered.push_front(Remembered { active: active.digest(), proposed, changes: all.clone() });
            remembered.truncate(REMEMBERED_MAX);
            all
        }
    };
    if detail == Detail::Brief {
        for members in all.iter_mut().filter_map(Value::as_object_mut) {
            members.retain(|name, _| !CONTENT.contains(&name.as_str()));
        }
    }
    Ok(all)
}

/// The changes from the `active` bundle to the `next`.
pub fn describe(node: &Node, active: &Bundle, next: &Bundle) -> Vec<Value> {
    let found = changes(active, next);
    let mut all: Vec<_> = found.iter().map(|change| change_json(change, active, next)).collect();
    if found.iter().any(|change| change.file == PAYEE_NAMES) {
        let to_json = |payee| json!({ "looser": true, "file": PAYEE_NAMES, "item": "", "words": "", "payee": payee });
        all.extend(returning(node, active, next).into_iter().map(to_json));
    }
    all
}

/// The payees whose old address a recent bundle has removed, and to which `next` gives another.
fn returning(node: &Node, active: &Bundle, next: &Bundle) -> Vec<AddressChange> {
    let (mut all, mut names, mut previous) = (Vec::new(), BTreeSet::new(), active.header().previous);
    for _ in 0..PREDECESSORS_SEARCHED {
        // A node that joined recently may not have the earlier bundles.
        let Some(earlier) = previous.and_then(|digest| bundle::load_stored(&node.bundles, &digest).ok()) else { break };
        let found = returning_payees(&earlier, active, next);
        all.extend(found.into_iter().filter(|payee| names.insert(payee.name.clone())));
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
