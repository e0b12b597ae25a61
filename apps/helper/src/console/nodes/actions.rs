//! Submits the intents that a user signs on behalf of a client. That client's rules decide them.

use super::ConsoleUser;
use crate::api::console::response::ApiResult;
use crate::api::console::webauthn::SignedPayloads;
use crate::features::bundle::gossip::retry_on_new_bundle;
use crate::features::{bundle, freeze};
use crate::node::Node;
use crate::pipeline::{Call, approval};
use prost::Message as _;
use serde_json::json;
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{Action, Intent, KeyName, Reason, Refusal, Scope, Tenant};

/// Freezes, or vetoes a proposal.
pub async fn freeze_or_veto(node: &Arc<Node>, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult {
    let envelope = signed.envelope(user, PAYLOAD_TYPE)?;
    let Intent { client, action, .. } = Intent::read_unverified(&envelope).map_err(Refusal::from)?;
    let call = Call { ctx: node.pipeline.clone(), client, envelope };
    if action == Action::VetoPolicy {
        let vetoed =
            retry_on_new_bundle(&node.bundles, || bundle::veto::veto(node.bundles.clone(), call.clone())).await?;
        return Ok(json!({ "not_told": vetoed.told.map(|acks| acks.waiting).unwrap_or_default() }));
    }
    let frozen = retry_on_new_bundle(&node.bundles, || freeze::freeze(node.freeze.clone(), call.clone())).await?;
    let scope = frozen.freeze.and_then(|freeze| Scope::from_text(&freeze.key)).ok_or(Reason::Bug)?;
    let waiting = frozen.told.ok_or(Reason::Bug)?.waiting;
    let is_visible = |tenant: &Tenant, key: &KeyName| user.sees_key(tenant, key);
    let report = freeze::unstopped::report(&node.freeze, &scope, &waiting, is_visible).await;
    let unstopped = json!({ "names": report.names, "has_hidden": report.has_hidden, "complete": report.complete });
    Ok(json!({ "not_told": waiting, "unstopped": unstopped }))
}

/// Lifts freezes, or leaves the request pending if it needs approvals.
///
/// Nodes carry out an approved unfreeze only when its client sends it again. An operator of the client does that by
/// signing the same intent once more. One console is enough for this, because the node then submits the stored
/// envelope, whose signature already has full weight.
pub async fn unfreeze(node: &Arc<Node>, user: &ConsoleUser, signed: SignedPayloads) -> ApiResult {
    node.check_can_participate()?;
    let envelope = signed.envelope(user, PAYLOAD_TYPE)?;
    let Intent { tenant, request_id, client, .. } = Intent::read_unverified(&envelope).map_err(Refusal::from)?;
    if !user.access.clients.contains(&client) {
        return Err(Reason::Acl.into());
    }
    let stored = approval::pending_row(node, &tenant, request_id)?;
    let stored = stored.and_then(|row| Envelope::decode(row.intent.as_slice()).ok());
    let envelope = stored.filter(|stored| stored.payload == envelope.payload).unwrap_or(envelope);
    let call = Call { ctx: node.pipeline.clone(), client, envelope };
    match retry_on_new_bundle(&node.bundles, || freeze::unfreeze(node.freeze.clone(), call.clone())).await {
        Ok(done) => Ok(json!({ "pending": false, "not_told": done.told.map(|acks| acks.waiting).unwrap_or_default() })),
        Err(refusal) if refusal.reason == Reason::ApprovalsRequired => Ok(json!({ "pending": true, "not_told": [] })),
        Err(refusal) => Err(refusal.into()),
    }
}
