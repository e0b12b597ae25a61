//! The only two calls by which the console makes the node act.
//!
//! A client proves who it is with its TLS certificate, but the helper proves nothing. Each call therefore verifies its
//! signature first, before anything is logged or sent to a peer. The features then make all their usual checks.

use crate::features::bundle::gossip::retry_on_new_bundle;
use crate::features::sign::approved;
use crate::features::{bundle, freeze};
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::node::Node;
use crate::pipeline::{Call, approval};
use prost::Message as _;
use std::sync::Arc;
use tally_channel::Proto;
use tally_channel::console::{Propose, Submit, Submitted};
use tally_domain::approval::APPROVAL_TYPE;
use tally_domain::cancel::{CANCELLATION_TYPE, Cancellation};
use tally_domain::dsse::Envelope;
use tally_domain::{ActionKind, Approval, ClientId, Intent, Reason, Refusal, Scope, intent};
use tally_policy::SignedBundle;
use tally_proto::v1;

/// Accepts only passkeys. Otherwise a stolen intent key would work here without its client's certificate.
pub async fn submit(node: Arc<Node>, Submit(Proto(envelope)): Submit) -> Result<Submitted, Refusal> {
    if envelope.encoded_len() > PEER_MESSAGE_MAX_BYTES {
        return Err(Reason::Oversized.into());
    }
    let bundle = node.bundle();
    let passkeys = &bundle.console().ok_or(Reason::Acl)?.passkeys;
    let signer = passkeys.iter().find(|one| one.passkey.verify_sole(&envelope, &envelope.payload_type).is_some());
    let operated = bundle.user_access(&signer.ok_or(Reason::Acl)?.user).clients;
    let check_operates = |client: &ClientId| if operated.contains(client) { Ok(()) } else { Err(Reason::Acl) };
    match envelope.payload_type.as_str() {
        APPROVAL_TYPE => {
            node.check_can_participate()?;
            let (tenant, _) = Approval::claimed_request(&envelope).map_err(|_| Refusal::malformed("approval"))?;
            let row = approval::submit(&node, &tenant, envelope).await?;
            approved::lead_if_approved(&node.sign, &row).await;
            Ok(Submitted::default())
        }
        CANCELLATION_TYPE => {
            node.check_can_participate()?;
            let client = Cancellation::claimed_client(&envelope).map_err(|_| Refusal::malformed("cancellation"))?;
            check_operates(&client)?;
            approval::cancel::cancel(&node, &client, envelope, None).await.map(|_| Submitted::default())
        }
        intent::PAYLOAD_TYPE => {
            let intent = Intent::read_unverified(&envelope)?;
            check_operates(&intent.client)?;
            let call = Call { ctx: node.pipeline.clone(), client: intent.client.clone(), envelope };
            // Even a fenced node may freeze and veto, because both only stop work.
            match intent.action_kind() {
                ActionKind::Freeze => impose_freeze(&node, call).await,
                ActionKind::VetoPolicy => veto(&node, call).await,
                ActionKind::Unfreeze => unfreeze(&node, &intent, call).await,
                _ => Err(Refusal::malformed("action")),
            }
        }
        _ => Err(Refusal::malformed("payload_type")),
    }
}

async fn impose_freeze(node: &Node, call: Call) -> Result<Submitted, Refusal> {
    let frozen = retry_on_new_bundle(&node.bundles, || freeze::freeze(node.freeze.clone(), call.clone())).await?;
    let scope = frozen.freeze.and_then(|freeze| Scope::from_text(&freeze.key)).ok_or(Reason::Bug)?;
    let not_told = frozen.told.ok_or(Reason::Bug)?.waiting;
    Ok(Submitted { unstopped: Some(freeze::unstopped::find(&node.freeze, &scope, &not_told).await), not_told })
}

async fn veto(node: &Node, call: Call) -> Result<Submitted, Refusal> {
    let vetoed = retry_on_new_bundle(&node.bundles, || bundle::veto::veto(node.bundles.clone(), call.clone())).await?;
    Ok(Submitted { not_told: vetoed.told.unwrap_or_default().waiting, unstopped: None })
}

/// Nodes carry out an approved unfreeze only when its client sends it again. An operator of the client does that by
/// signing the same intent once more. One console is enough for this, because the node then submits the stored
/// envelope, whose signature already has full weight.
async fn unfreeze(node: &Node, intent: &Intent, mut call: Call) -> Result<Submitted, Refusal> {
    node.check_can_participate()?;
    let stored = approval::pending_row(node, &intent.tenant, intent.request_id)?;
    let stored = stored.and_then(|row| Envelope::decode(row.intent.as_slice()).ok());
    call.envelope = stored.filter(|stored| stored.payload == call.envelope.payload).unwrap_or(call.envelope);
    let lifted = retry_on_new_bundle(&node.bundles, || freeze::unfreeze(node.freeze.clone(), call.clone())).await?;
    Ok(Submitted { not_told: lifted.told.unwrap_or_default().waiting, unstopped: None })
}

pub async fn propose(node: Arc<Node>, Propose(Proto(bytes)): Propose) -> Result<Proto<v1::ProposeResponse>, Refusal> {
    node.check_not_fenced()?;
    // For a bundle that it has stored, the feature would start a vote without a look at the signatures.
    let active = node.bundle();
    let signers = crate::blocking::run(|| SignedBundle::from_bytes(&bytes)?.signers(active.admins()));
    let signers = signers.map_err(|error| tally_policy::refusal(&error))?;
    if active.admins().needed().is_none_or(|needed| signers.len() < needed) {
        return Err(Reason::BundleSignatures.into());
    }
    bundle::propose::propose(&node.bundles, &bytes).await.map(Proto)
}
