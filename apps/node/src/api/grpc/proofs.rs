//! `GetProof`. A proof contains the request's signatures, so it has the same audience as the result.

use super::requests::moves_value;
use crate::blocking;
use crate::features::events::evidence::cosign_soon;
use crate::features::log::signature_proof;
use crate::net::wire;
use crate::node::Node;
use crate::pipeline::request::auditors::is_auditor;
use prost::Message as _;
use tally_domain::dsse::Envelope;
use tally_domain::roster::RosterClient;
use tally_domain::{ContentKind, Intent, Reason, Refusal};
use tally_proto::v1;

/// Returns the proof of a request of the client's tenant.
///
/// # Errors
/// `ACL`, `MALFORMED`, and the errors of [`signature_proof`].
pub async fn get(
    node: &Node,
    client: &RosterClient,
    params: &v1::GetProofRequest,
) -> Result<v1::GetProofResponse, Refusal> {
    let (tenant, id) = wire::request_name(&params.tenant, &params.request_id)?;
    if tenant != client.tenant {
        return Err(Reason::Acl.into());
    }
    let (request, intent) = blocking::run(|| {
        let request = signature_proof::locate(&node.log, &tenant, id)?;
        signature_proof::intent(&node.log, &request).map(|intent| (request, intent))
    })?;
    // An auditor can read both entries in the log.
    let sees_intent = request.reserved_id.client == client.id || is_auditor(client);
    if !sees_intent && !intent.as_ref().is_some_and(|intent| is_tenant_visible(node, intent)) {
        return Err(Refusal::new(Reason::Acl).with("detail", "only the requesting client may see this signature"));
    }
    if params.min_cosignatures > 0 {
        cosign_soon(&node.events, request.index + 1);
    }
    let proof = signature_proof::prove(&node.log, &request, params.min_cosignatures as usize).await?;
    Ok(v1::GetProofResponse {
        proof: proof.to_string(),
        intent: intent.filter(|_| sees_intent).map(|intent| intent.encode_to_vec()).unwrap_or_default(),
        cosignatures: u32::try_from(proof.checkpoint.cosignature_count()).unwrap_or(u32::MAX),
    })
}

/// The rule of `requests::view_for`, applied to the intent because a tombstone has no result.
pub fn is_tenant_visible(node: &Node, envelope: &Envelope) -> bool {
    Intent::read_unverified(envelope).is_ok_and(|intent| match intent.wallet_format() {
        Some(format) => !format.is_message(),
        None if intent.payload_kind().is_ok_and(|kind| kind == tally_domain::PayloadKind::Bip137Message) => false,
        None => {
            intent.kind == ContentKind::EvmTransaction
                || intent.transaction().is_some()
                || moves_value(node, &intent.key)
        }
    })
}
