//! Administrative requests that are pending approval: creating keys, changing KEKs and token domains, and lifting
//! freezes. Every node holds such a request, but only some carry it out.

use super::DecodedRequest;
use crate::pipeline::request;
use crate::pipeline::state::Pipeline;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::cancel::Cancellation;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::freeze::UnfreezeSpec;
use tally_domain::intent::Pending;
use tally_domain::key::KeyRecord;
use tally_domain::{Action, Digest, HsmKeyRecord, KeyName, NodeName, Refusal};
use tally_ports::store::PendingApprovalRow;
use tally_signer::admit::VerifiedIntent;

/// Decodes a request that is to be held pending approval.
pub(super) async fn decode(ctx: &Arc<Pipeline>, verified: VerifiedIntent) -> Result<DecodedRequest, Refusal> {
    let intent = verified.intent();
    let unfreezes_key = intent.action == Action::Unfreeze
        && UnfreezeSpec::from_bytes(&intent.content).is_ok_and(|spec| spec.scope.key().is_some());
    if unfreezes_key && ctx.hsm_keys.get(&intent.key).is_none() {
        request::fetch_key_record(ctx, &intent.key).await;
    }
    let request = request::administration::read(ctx, intent)?;
    let is_for_home_node = intent.action_kind().pending() == Pending::ChangeAtHome;
    let nodes = if is_for_home_node { 1 } else { ctx.bundle().roster().majority() };
    let nodes = u32::try_from(nodes).unwrap_or(u32::MAX);
    Ok(DecodedRequest::Administration(Box::new(verified), Box::new(request), nodes))
}

/// Whether this node is the home node of an HSM key. Only that node answers a repeated request for the key.
pub fn is_home(ctx: &Pipeline, key: &KeyName) -> bool {
    ctx.hsm_keys.get(key).is_some_and(|entry| entry.record.home == *ctx.name())
}

/// The pending request whose intent has this digest.
///
/// # Errors
/// `STORAGE`, `TAMPERED`.
pub fn find_by_digest(ctx: &Pipeline, intent: Digest) -> Result<Option<PendingApprovalRow>, Refusal> {
    let has_digest = |row: &PendingApprovalRow| {
        Envelope::decode(row.intent.as_slice()).is_ok_and(|envelope| content_digest(&envelope) == intent)
    };
    Ok(ctx.store.pending_approvals()?.into_iter().find(has_digest))
}

/// Whether this node has stored a key for the request. It may then have signed the key's record already.
pub(super) fn has_stored_key(ctx: &Pipeline, cancellation: &Cancellation) -> Result<bool, Refusal> {
    let Cancellation { tenant, request_id, key, .. } = cancellation;
    let threshold = ctx.store.key(key)?.and_then(|row| KeyRecord::from_bytes(&row.record).ok());
    let in_hsm = ctx.store.hsm_key(key)?.and_then(|row| HsmKeyRecord::from_bytes(&row.record).ok());
    Ok(threshold.is_some_and(|record| record.tenant == *tenant && record.request_id == *request_id)
        || in_hsm.is_some_and(|record| record.tenant == *tenant && record.request_id == *request_id))
}

/// The nodes that vote on a request to create a key or to lift freezes, and how many of them must promise not to.
pub(super) fn voters(ctx: &Pipeline, action: Action) -> (Vec<NodeName>, usize) {
    let bundle = ctx.bundle();
    let roster = bundle.roster();
    let (voters, votes): (Vec<_>, _) = match action {
        Action::CreateKey => (roster.signers().map(|node| node.name.clone()).collect(), roster.signers().count()),
        _ => (roster.nodes.iter().map(|node| node.name.clone()).collect(), roster.majority()),
    };
    // A faulty node may promise and still vote.
    let needed = (voters.len().saturating_sub(votes) + 1 + usize::from(roster.tolerance.faulty)).min(voters.len());
    (voters, needed)
}
