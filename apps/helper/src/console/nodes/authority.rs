//! Tells a user beforehand whether the policy permits a freeze or an unfreeze, and otherwise who can ask for it. The
//! answer is advice: every node decides again on the signed intent.

use super::{Console, ConsoleUser, VisibleKeys};
use crate::blocking;
use crate::clock::now;
use crate::console::keys;
use crate::console::pending::Quorum;
use crate::console::response::ApiResult;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tally_channel::inventory::KeyState;
use tally_domain::freeze::{FreezeSpec, UnfreezeSpec};
use tally_domain::passkey::AssertionRules;
use tally_domain::roster::RosterClient;
use tally_domain::time::INTENT_VALIDITY_MAX_MS;
use tally_domain::{
    Action, ApproverName, ClientId, ContentKind, DerivationPath, Intent, KeyName, Purpose, Reason, RequestId, Scope,
    Tenant,
};
use tally_policy::{APPROVAL_VALIDITY_MAX_MS, Decision, DecisionRequest, PolicyAction, Screen, decide};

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

#[derive(Serialize)]
pub struct FoundKeys {
    keys: Vec<FoundKey>,
    count: usize,
}

#[derive(Serialize)]
struct FoundKey {
    name: KeyName,
    tenant: Tenant,
}

#[derive(Serialize)]
pub struct Authority {
    clients: Vec<Permission>,
    by_passkey: bool,
}

#[derive(Serialize)]
struct Permission {
    id: ClientId,
    tenant: Tenant,
    /// Whether the user operates the client.
    mine: bool,
    operators: Vec<ApproverName>,
    approvals: Vec<Quorum>,
    validity_ms: u64,
}

/// The keys that the user may see whose names contain a text. Shorter names come first, and with them an exact match.
pub async fn find_keys(
    console: &Arc<Console>,
    user: &ConsoleUser,
    KeySearch { text }: KeySearch,
) -> ApiResult<FoundKeys> {
    user.check_access(Screen::Nodes)?;
    let mut all = keys::visible(console, user, text.trim()).await?.all;
    all.retain(|key| matches!(key.state, KeyState::Pending | KeyState::Active | KeyState::Frozen));
    all.sort_by_key(|key| key.name.as_str().len());
    let count = all.len();
    let keys = all.into_iter().take(KEYS_MAX).map(|key| FoundKey { name: key.name, tenant: key.tenant }).collect();
    Ok(FoundKeys { keys, count })
}

/// Who may freeze a scope.
pub async fn to_freeze(console: &Arc<Console>, user: &ConsoleUser, ScopeRef { key }: ScopeRef) -> ApiResult<Authority> {
    user.check_access(Screen::Nodes)?;
    let keys = VisibleKeys::read(console, user).await?;
    let scope = Scope::from_text(&key).filter(|scope| scope.key().is_none() || keys.contains(&key));
    let spec = FreezeSpec { scope: scope.ok_or(Reason::KeyNotFound)? };
    let facts = PolicyAction::Freeze(&spec.scope);
    let question = Question { action: Action::Freeze, kind: ContentKind::FreezeSpec, content: spec.to_bytes(), facts };
    Ok(Authority { clients: permitted_clients(&keys, user, &spec.scope, &question), by_passkey: true })
}

/// Who may lift these freezes.
pub fn to_unfreeze(keys: &VisibleKeys, user: &ConsoleUser, spec: &UnfreezeSpec) -> Authority {
    let facts = PolicyAction::Unfreeze(&spec.scope, &spec.lifts);
    let question =
        Question { action: Action::Unfreeze, kind: ContentKind::UnfreezeSpec, content: spec.to_bytes(), facts };
    let by_passkey = AssertionRules::new(user.bundle.edition(), false).allows_unfreeze();
    Authority { clients: permitted_clients(keys, user, &spec.scope, &question), by_passkey }
}

/// The part of an intent that is the same for every client.
struct Question<'a> {
    action: Action,
    kind: ContentKind,
    content: Vec<u8>,
    facts: PolicyAction<'a>,
}

/// The clients that the policy permits, with or without approvals. Those that the user operates come first.
fn permitted_clients(
    keys: &VisibleKeys,
    user: &ConsoleUser,
    scope: &Scope,
    question: &Question<'_>,
) -> Vec<Permission> {
    let owner = scope.key().map(|key| keys.tenant(key));
    let is_candidate = |client: &&RosterClient| match owner {
        Some(owner) => owner == Some(&client.tenant),
        None => user.sees_whole_tenant(&client.tenant),
    };
    let mut clients: Vec<_> = user.bundle.roster().clients.iter().filter(is_candidate).collect();
    clients.sort_by_key(|client| (!user.access.clients.contains(&client.id), client.operators.is_empty()));
    clients.truncate(CLIENTS_MAX);
    blocking::run(|| clients.into_iter().filter_map(|client| permission(user, client, scope, question)).collect())
}

fn permission(user: &ConsoleUser, client: &RosterClient, scope: &Scope, question: &Question<'_>) -> Option<Permission> {
    let bundle = &user.bundle;
    let at = now();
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
        cluster: bundle.header().cluster.clone(),
        statements: Vec::new(),
    };
    let (approvals, validity_ms) = match &decide(bundle, &DecisionRequest::of(&intent, question.facts), at) {
        Decision::Permit { .. } => (Vec::new(), INTENT_VALIDITY_MAX_MS),
        Decision::NeedsApproval(needs) => {
            let path = needs.first()?.paths.first()?;
            let quorum = |one: &tally_policy::Quorum| Quorum { group: one.group.clone(), persons: one.needed };
            let window_ms = bundle.approval_window_ms(&path.rule)?.min(APPROVAL_VALIDITY_MAX_MS);
            (path.needed.iter().map(quorum).collect(), window_ms)
        }
        Decision::Deny(_) => return None,
    };
    Some(Permission {
        id: client.id.clone(),
        tenant: client.tenant.clone(),
        mine: user.access.clients.contains(&client.id),
        operators: bundle.operators(&client.id).into_iter().map(|(name, _)| name).collect(),
        approvals,
        validity_ms,
    })
}
