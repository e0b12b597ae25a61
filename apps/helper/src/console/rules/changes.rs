//! Describes the changes between two bundles, for drafts and for proposals.

use super::summary::{Limit, RuleInContext, rule_in_context};
use crate::console::Console;
use crate::console::response::ApiResult;
use crate::console::sessions::ConsoleUser;
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use tally_channel::console::ListKeyTenants;
use tally_domain::{ClientId, Digest, KeyName, Reason, Tenant, Text};
use tally_policy::{AddressChange, Bundle, Change, Direction, Screen, changes, returning_payees};
use tally_policy_tools::Audiences;

/// How many predecessors of the active bundle are searched for a payee's old address. One covers a split draft, and the
/// second a renewal or another change in between. Each may take a second to load.
const PREDECESSORS_SEARCHED: usize = 2;

/// The number of proposals whose changes are remembered, because comparing long lists takes too long for every reload.
const REMEMBERED_MAX: usize = 16;

/// The file under which changes to payee names are reported.
const PAYEE_NAMES: &str = "lists";

static REMEMBERED: Mutex<VecDeque<Arc<Comparison>>> = Mutex::new(VecDeque::new());

struct Comparison {
    active: Digest,
    next: Digest,
    /// The tenants of both bundles.
    tenants: BTreeSet<Tenant>,
    changes: Vec<Described>,
}

#[derive(Clone, Default, Serialize)]
pub struct ShownChange {
    looser: bool,
    file: String,
    item: String,
    words: Text,
    payee: Option<AddressChange>,
    /// Only for users who may read the policy.
    #[serde(flatten)]
    sides: Option<Sides>,
}

/// The rule or limit before and after a change.
#[derive(Clone, Serialize)]
struct Sides {
    was: Option<Content>,
    is: Option<Content>,
}

#[derive(Clone, Serialize)]
#[serde(untagged)]
enum Content {
    Rule(RuleInContext),
    Limit { limit: Limit },
}

struct Described {
    shown: ShownChange,
    /// The tenants whose users may read the change without access to the policy.
    audience: BTreeSet<Tenant>,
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
pub fn of_proposal(console: &Console, proposed: Digest, user: &ConsoleUser) -> ApiResult<(Vec<ShownChange>, Hidden)> {
    let comparison = remembered_comparison(console, &user.bundle, proposed)?;
    let reads_policy = user.access.can_open(Screen::Rules);
    let sees_all = reads_policy || comparison.tenants.iter().all(|tenant| user.sees_whole_tenant(tenant));
    let mut shown = Vec::new();
    let mut hidden = Hidden::default();
    for change in &comparison.changes {
        if sees_all || change.audience.iter().any(|tenant| user.sees_whole_tenant(tenant)) {
            let change = change.shown.clone();
            shown.push(if reads_policy { change } else { ShownChange { sides: None, ..change } });
        } else {
            hidden.count += 1;
            hidden.permissive += usize::from(change.shown.looser);
            hidden.addresses += usize::from(change.shown.payee.is_some());
            hidden.revokes |= !change.revokes.is_disjoint(&user.access.clients);
        }
    }
    Ok((shown, hidden))
}

pub fn describe(console: &Console, active: &Bundle, next: &Bundle) -> ApiResult<Vec<ShownChange>> {
    Ok(compare(console, active, next)?.changes.into_iter().map(|change| change.shown).collect())
}

fn remembered_comparison(console: &Console, active: &Bundle, proposed: Digest) -> ApiResult<Arc<Comparison>> {
    let is_wanted = |one: &&Arc<Comparison>| (one.active, one.next) == (active.digest(), proposed);
    if let Some(comparison) = REMEMBERED.lock().iter().find(is_wanted) {
        return Ok(comparison.clone());
    }
    let next = console.bundles.load_blocking(proposed)?;
    let comparison = Arc::new(compare(console, active, &next)?);
    let mut remembered = REMEMBERED.lock();
    remembered.push_front(comparison.clone());
    remembered.truncate(REMEMBERED_MAX);
    Ok(comparison)
}

fn compare(console: &Console, active: &Bundle, next: &Bundle) -> ApiResult<Comparison> {
    let owners = console.node.call_blocking(ListKeyTenants)?;
    let tenant_of = |name: &str| owners.get(&KeyName::parse(name).ok()?).cloned();
    let found = changes(active, next);
    let audiences = Audiences::new(active, next, &tenant_of);
    let described = |change: &Change| Described {
        shown: show(change, active, next),
        audience: audiences.of_change(change),
        revokes: change.revokes.iter().map(|right| right.client.clone()).collect(),
    };
    let mut changes: Vec<_> = found.iter().map(described).collect();
    if found.iter().any(|change| change.file == PAYEE_NAMES) {
        changes.extend(returning(console, active, next, &tenant_of)?);
    }
    Ok(Comparison { active: active.digest(), next: next.digest(), tenants: audiences.everyone(), changes })
}

/// The payees whose old address a recent bundle has removed, and to which `next` gives another.
fn returning(
    console: &Console,
    active: &Bundle,
    next: &Bundle,
    tenant_of: &dyn Fn(&str) -> Option<Tenant>,
) -> ApiResult<Vec<Described>> {
    let mut all = Vec::new();
    let mut names = BTreeSet::new();
    let mut previous = active.header().previous;
    for _ in 0..PREDECESSORS_SEARCHED {
        let Some(digest) = previous else { break };
        let earlier = match console.bundles.load_blocking(digest) {
            // A node that joined recently may not have the earlier bundles, and a damaged one must not hide a proposal.
            Err(refusal) if matches!(refusal.reason, Reason::BundleNotFound | Reason::Tampered) => break,
            earlier => earlier?,
        };
        let found = returning_payees(&earlier, active, next);
        let audiences = Audiences::new(&earlier, next, tenant_of);
        all.extend(found.into_iter().filter(|payee| names.insert(payee.name.clone())).map(|payee| Described {
            audience: audiences.of_address_change(&payee),
            shown: ShownChange { looser: true, file: PAYEE_NAMES.into(), payee: Some(payee), ..ShownChange::default() },
            revokes: BTreeSet::new(),
        }));
        previous = earlier.header().previous;
    }
    Ok(all)
}

fn show(change: &Change, active: &Bundle, next: &Bundle) -> ShownChange {
    let Change { direction, file, item, description, payee, .. } = change;
    let content = |bundle: &Bundle| match file.as_str() {
        "policy.cedar" => rule_in_context(bundle, item).map(Content::Rule),
        "limits.toml" => {
            let limit = bundle.limit_summaries().into_iter().find(|limit| limit.id.as_str() == item.as_str());
            limit.map(|limit| Content::Limit { limit: limit.into() })
        }
        _ => None,
    };
    ShownChange {
        looser: *direction == Direction::Permissive,
        file: file.clone(),
        item: item.clone(),
        words: description.clone(),
        payee: payee.clone(),
        sides: Some(Sides { was: content(active), is: content(next) }),
    }
}
