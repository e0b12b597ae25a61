//! Tells a user beforehand whether the policy permits a freeze or an unfreeze, and otherwise who can ask for it. The
//! answer is advice: every node decides again on the signed intent.

use super::ConsoleUser;
use crate::api::console::response::ApiResult;
use crate::blocking;
use crate::clock::now;
use crate::features::bundle::simulate;
use crate::node::Node;
use crate::pipeline::request::tenants::key_tenant;
use serde::Deserialize;
use serde_json::{Value, json};
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::passkey::AssertionRules;
use tally_domain::roster::RosterClient;
use tally_domain::time::INTENT_VALIDITY_MAX_MS;
use tally_domain::{Action, ContentKind, DerivationPath, Intent, Purpose, Reason, RequestId, Scope};
use tally_policy::{APPROVAL_VALIDITY_MAX_MS, Decision, Quorum, Screen};
use tally_signer::evaluate::ApprovalInput;

/// The maximum number of clients for which the policy is evaluated. A tenant rarely has more.
const CLIENTS_MAX: usize = 32;

/// The maximum number of keys that the picker offers. The user types to narrow them down.
const KEYS_MAX: usize = 8;

/// A part of a key's name.
#[derive(Deserialize)]
pub struct KeySearch {
    text: String,
}

/// A key's name, or an empty text for the whole cluster.
#[derive(Deserialize)]
pub struct ScopeRef {
    key: String,
}

/// The keys that the user may see whose names contain a text. Shorter names come first, and with them an exact match.
pub fn find_keys(node: &Node, user: &ConsoleUser, KeySearch { text }: KeySearch) -> ApiResult {
    user.check_access(Screen::Nodes)?;
    let text = text.trim().to_lowercase();
    let threshold = node.keys.all().into_iter().map(|key| (key.record.name.clone(), key.record.tenant.clone()));
    let in_hsm = node.hsm_keys.all().into_iter().map(|key| (key.record.name.clone(), key.record.tenant.clone()));
    let mut keys: Vec<_> = threshold.chain(in_hsm).collect();
    keys.retain(|(name, tenant)| {
        name.as_str().to_lowercase().contains(&text)
            && user.sees_key(tenant, name)
            && node.retirements.state(name).is_none()
    });
    keys.sort_by_cached_key(|(name, _)| (name.as_str().len(), name.clone()));
    let listed = keys.iter().take(KEYS_MAX).map(|(name, tenant)| json!({ "name": name, "tenant": tenant }));
    Ok(json!({ "keys": listed.collect::<Vec<_>>(), "count": keys.len() }))
}

/// Who may freeze a scope.
pub fn to_freeze(node: &Node, user: &ConsoleUser, ScopeRef { key }: ScopeRef) -> ApiResult {
    user.check_access(Screen::Nodes)?;
    let scope = Scope::from_text(&key).filter(|scope| scope.key().is_none() || user.sees_key_named(node, &key));
    let spec = FreezeSpec { scope: scope.ok_or(Reason::KeyNotFound)? };
    let question = Question { action: Action::Freeze, kind: ContentKind::FreezeSpec, content: spec.to_bytes() };
    let clients = blocking::run(|| permitted_clients(node, user, &spec.scope, &question));
    Ok(json!({ "clients": clients, "by_passkey": true }))
}

/// Who may lift these freezes.
pub fn to_unfreeze(node: &Node, user: &ConsoleUser, spec: &UnfreezeSpec) -> Value {
    let question = Question { action: Action::Unfreeze, kind: ContentKind::UnfreezeSpec, content: spec.to_bytes() };
    let by_passkey = AssertionRules::new(user.bundle.edition(), false).allows_unfreeze();
    json!({ "clients": permitted_clients(node, user, &spec.scope, &question), "by_passkey": by_passkey })
}

/// The part of an intent that is the same for every client.
struct Question {
    action: Action,
    kind: ContentKind,
    content: Vec<u8>,
}

/// The clients that the policy permits, with or without approvals. Those that the user operates come first.
fn permitted_clients(node: &Node, user: &ConsoleUser, scope: &Scope, question: &Question) -> Vec<Value> {
    let owner = scope.key().map(|key| key_tenant(node, key));
    let is_candidate = |client: &&RosterClient| match &owner {
        Some(owner) => owner.as_ref() == Some(&client.tenant),
        None => user.sees_whole_tenant(&client.tenant),
    };
    let mut clients: Vec<_> = user.bundle.roster().clients.iter().filter(is_candidate).collect();
    clients.sort_by_key(|client| (!user.access.clients.contains(&client.id), client.operators.is_empty()));
    clients.into_iter().take(CLIENTS_MAX).filter_map(|client| permission(node, user, client, scope, question)).collect()
}

fn permission(
    node: &Node,
    user: &ConsoleUser,
    client: &RosterClient,
    scope: &Scope,
    question: &Question,
) -> Option<Value> {
    let (bundle, at) = (&user.bundle, now());
    let intent = Intent {
        request_id: RequestId([0; 16]),
        tenant: client.tenant.clone(),
        client: client.id.clone(),
        action: question.action,
        key: scope.intent_key()?,
        path: DerivationPath::default(),
        kind: question.kind,
        chain: String::new(),
        content: question.content.clone(),
        detached: None,
        purpose: Purpose::Message,
        not_before: at,
        expires_at: at.plus(1),
        min_bundle_version: 0,
        note: String::new(),
        cluster: node.boot.cluster.clone(),
        statements: Vec::new(),
    };
    let evaluation = simulate::evaluation(&node.bundles, &intent, ApprovalInput::None, bundle, at).ok()??;
    let (approvals, validity_ms) = match &evaluation.decision {
        Decision::Permit { .. } => (Vec::new(), INTENT_VALIDITY_MAX_MS),
        Decision::NeedsApproval(needs) => {
            let path = needs.first()?.paths.first()?;
            let quorum = |quorum: &Quorum| json!({ "group": quorum.group, "persons": quorum.needed });
            let window_ms = bundle.approval_window_ms(&path.rule)?.min(APPROVAL_VALIDITY_MAX_MS);
            (path.needed.iter().map(quorum).collect(), window_ms)
        }
        Decision::Deny(_) => return None,
    };
    let operators: Vec<_> = bundle.operators(&client.id).into_iter().map(|(name, _)| name).collect();
    Some(json!({
        "id": client.id, "tenant": client.tenant, "mine": user.access.clients.contains(&client.id),
        "operators": operators, "approvals": approvals, "validity_ms": validity_ms,
    }))
}
