//! Gives a console user the proof of a signature (docs/integrate/proofs.md).
//!
//! A proof contains the signature, and a login must not let anyone broadcast a payment or present a credential. The
//! audience is therefore a subset of that of `GetProof`; see [`audience`].

use super::response::{ApiError, ApiResult, to_base64};
use super::sessions::ConsoleUser;
use crate::api::grpc::is_tenant_visible;
use crate::blocking;
use crate::features::activity;
use crate::features::log::signature_proof::{self, LoggedRequest};
use crate::node::Node;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use tally_activity::{Entry, HistoryEvent, Scope};
use tally_domain::dsse::Envelope;
use tally_domain::outcome::Progress;
use tally_domain::{ClientId, ContentKind, Intent, Reason, Refusal, RequestId, Tenant};
use tally_tokenization::scrub::scrub;

/// Names a request.
#[derive(Deserialize)]
pub struct RequestName {
    tenant: Tenant,
    id: String,
}

/// A request that the user may see.
pub struct VisibleRequest {
    pub tenant: Tenant,
    pub id: RequestId,
    pub entry: Entry,
    pub history: Vec<HistoryEvent>,
}

/// What a user gets of a proof, or why the user gets nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Offer {
    /// The proof and the intent.
    WithIntent,
    /// Only the proof.
    WithoutIntent,
    /// The transaction could still be broadcast.
    NotConfirmed,
    /// The signature never becomes public, as with a payment file.
    OperatorsOnly,
    /// The signature could be a credential, or the node cannot tell what was signed.
    ClientOnly,
}

impl RequestName {
    /// Looks the request up. One that the user may not see is reported as not found.
    pub async fn find(self, node: &Arc<Node>, user: &ConsoleUser) -> Result<VisibleRequest, ApiError> {
        let (tenant, id) = (self.tenant, RequestId::parse(&self.id).ok_or(Reason::RequestNotFound)?);
        let scope = Scope::ConsoleUser(user.access.clone());
        let lookup = activity::query(&node.activity, move |index, _| {
            let Some(entry) = index.find(&scope, &tenant, id, 0)? else { return Ok(None) };
            Ok(Some(VisibleRequest { history: index.history(&entry)?, tenant, id, entry }))
        });
        Ok(lookup.await?.found.ok_or(Reason::RequestNotFound)?)
    }
}

/// Says what [`download`] would return, without making the node sign a checkpoint.
pub async fn offer(node: &Arc<Node>, user: &ConsoleUser, name: RequestName) -> ApiResult {
    let (offer, ..) = prepare(node, user, name).await?;
    Ok(json!({ "offer": offer }))
}

/// Returns the contents of the two files that `tally request proof` writes.
pub async fn download(node: &Arc<Node>, user: &ConsoleUser, name: RequestName) -> ApiResult {
    let (request, intent) = match prepare(node, user, name).await? {
        (Offer::WithIntent, request, intent) => (request, intent),
        (Offer::WithoutIntent, request, _) => (request, None),
        (Offer::NotConfirmed | Offer::OperatorsOnly | Offer::ClientOnly, ..) => return Err(Reason::Acl.into()),
    };
    let proof = signature_proof::prove(&node.log, &request, 0).await?;
    // The entry of an Ed25519 signature contains all that was signed.
    if blocking::run(|| has_card_number(&proof.entry)) {
        return Err(Reason::Acl.into());
    }
    Ok(json!({ "proof": proof.to_string(), "intent": intent.map(|intent| to_base64(&intent.encode_to_vec())) }))
}

async fn prepare(
    node: &Arc<Node>,
    user: &ConsoleUser,
    name: RequestName,
) -> Result<(Offer, LoggedRequest, Option<Envelope>), ApiError> {
    let visible = name.find(node, user).await?;
    let prepared = blocking::run(|| -> Result<_, Refusal> {
        let request = signature_proof::locate(&node.log, &visible.tenant, visible.id)?;
        if request.reserved_id.intent_digest.to_string() != visible.entry.intent {
            return Err(Reason::RequestNotFound.into());
        }
        let intent = signature_proof::intent(&node.log, &request)?;
        let offer = match intent.as_ref().filter(|intent| is_tenant_visible(node, intent)) {
            Some(intent) => audience(user, &visible, &request.reserved_id.client, intent),
            None => Offer::ClientOnly,
        };
        Ok((offer, request, intent))
    });
    Ok(prepared?)
}

/// Decides on a signature that moves value.
///
/// To operate another client of the tenant is not enough, even an auditor, although that client could call `GetProof`:
/// approvers are made operators of a client so that they can freeze keys. A false report of `final` reveals nothing
/// new, because the client that sent it may fetch the signature itself.
fn audience(user: &ConsoleUser, request: &VisibleRequest, requester: &ClientId, intent: &Envelope) -> Offer {
    let mut operated = user.access.clients.iter().filter_map(|id| user.bundle.roster().client(id));
    if operated.any(|client| client.tenant == request.tenant && client.id == *requester) {
        // An account in a payment file may be a card number.
        return if has_card_number(&intent.encode_to_vec()) { Offer::WithoutIntent } else { Offer::WithIntent };
    }
    let is_for_chain = Intent::read_unverified(intent).is_ok_and(|intent| {
        intent.kind == ContentKind::EvmTransaction || intent.transaction().is_some() || intent.wallet_format().is_some()
    });
    match (is_for_chain, request.entry.state == Progress::Final.as_str()) {
        (true, true) => Offer::WithoutIntent,
        (true, false) => Offer::NotConfirmed,
        (false, _) => Offer::OperatorsOnly,
    }
}

fn has_card_number(bytes: &[u8]) -> bool {
    scrub(bytes).1 > 0
}
