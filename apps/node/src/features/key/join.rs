//! Takes part in key generations and imports that other nodes lead. This node admits each request independently.

use crate::features::key::import::Import;
use crate::features::key::replacement::{self, NameUse};
use crate::features::key::{self, CreateKey, KeyContext, KeySource};
use crate::features::{backup, bundle};
use crate::net::{deadline, wire};
use crate::pipeline::{self, Request};
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::key::KeyState;
use tally_domain::{ActionKind, NodeName, Reason, Refusal};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::request::ClearedPermit;
use tracing::Instrument as _;

/// Handles a proposal to create a key. Joins the session, or returns the quorum certificate if one exists.
///
/// # Errors
/// A [`Refusal`].
pub async fn propose_key(
    ctx: &Arc<KeyContext>,
    leader: NodeName,
    proposal: v1::ProposeKeyRequest,
) -> Result<v1::ProposeKeyResponse, Refusal> {
    bundle::leader_bundle::check(&ctx.bundles, &leader, &proposal.bundle_digest).await?;
    ctx.peers.check_can_call(&leader).await?;
    let (request, guard) = Request::from_leader(ctx, leader, proposal.intent).await?;
    if let Some(entry) = ctx.keys.get(&request.verified.intent().key).filter(|h| h.state == KeyState::Active) {
        return key::certificate_for(ctx, &request.verified, &entry);
    }
    let request = request.with_approvals(proposal.approvals)?;
    let session = (proposal.session.as_slice(), proposal.participants.as_slice());
    if request.verified.intent().action_kind() != ActionKind::ImportKey {
        let permit = pipeline::join(ctx, &request, key::admit).await?;
        backup::check_writable(&ctx.backup).await?;
        return start_session(ctx, session, permit, CreateKey, guard);
    }
    // Two leaders must not wait for each other.
    let lock = ctx.import_lock.clone().try_lock_owned().map_err(|_| Reason::Contention)?;
    let import = Import::new([(ctx.name().clone(), proposal.import_share)])?;
    let admit = |ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>| import.admit(ctx, verified);
    let permit = pipeline::join(ctx, &request, admit).await?;
    backup::check_writable(&ctx.backup).await?;
    start_session(ctx, session, permit, import, (lock, guard))
}

/// Starts this node's side of the proposed session in the background, and keeps `guard` until it ends.
fn start_session<S: KeySource>(
    ctx: &Arc<KeyContext>,
    (session, participants): (&[u8], &[String]),
    permit: ClearedPermit<S::Operation>,
    source: S,
    guard: impl Send + 'static,
) -> Result<v1::ProposeKeyResponse, Refusal> {
    let members = key::members(ctx)?;
    let proposed: Vec<&str> = participants.iter().map(String::as_str).collect();
    if members.names().iter().map(NodeName::as_str).ne(proposed) {
        return Err(Refusal::new(Reason::ParameterRange).with("field", "participants"));
    }
    deadline::check()?;
    let name_lock = replacement::lock_name(ctx, &permit.intent().key, NameUse::Session)?;
    let session_handle = ctx.sign.sessions().open(wire::session(session)?, &members)?;
    let ctx = ctx.clone();
    let work = async move {
        let outcome = key::participate(&ctx, name_lock, session_handle, members, permit, source).await;
        if let Err(failed) = outcome {
            tracing::warn!(reason = failed.refusal.reason.as_str(), "key generation failed");
        }
        drop(guard);
    };
    tokio::spawn(work.instrument(tracing::Span::current()));
    Ok(v1::ProposeKeyResponse { certificate: Vec::new() })
}

/// Returns the quorum certificate of an active key to a peer.
///
/// # Errors
/// `KEY_NOT_FOUND`, `KEY_NOT_ACTIVE`, `STORAGE`, `TAMPERED`.
pub fn fetch_key(ctx: &KeyContext, request: &v1::FetchKeyRequest) -> Result<v1::FetchKeyResponse, Refusal> {
    let name = tally_domain::KeyName::parse(&request.name).map_err(|_| Reason::KeyNotFound)?;
    // A node without the record of an HSM key needs it to freeze the key, or to destroy the key in its HSM.
    if let Some(certificate) = ctx.hsm_keys.get(&name).and_then(|entry| entry.certificate) {
        return Ok(v1::FetchKeyResponse {
            certificate: certificate.signed_records.iter().map(wire::signed_message_to_proto).collect(),
        });
    }
    let row = ctx.store.key(&name)?.ok_or(Reason::KeyNotFound)?;
    let active = ctx.keys.get(&name).is_some_and(|entry| entry.state == KeyState::Active);
    let bytes = row.certificate.filter(|_| active).ok_or_else(|| replacement::not_active(ctx, &name))?;
    let certificate =
        tally_domain::key::KeyCertificate::decode(bytes.as_slice()).map_err(tampered("a key's certificate"))?;
    Ok(v1::FetchKeyResponse {
        certificate: certificate.signed_records.iter().map(wire::signed_message_to_proto).collect(),
    })
}
