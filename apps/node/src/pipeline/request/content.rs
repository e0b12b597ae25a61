//! Detached content, which is sent separately from its intent. A client uploads it to one node. Every other node
//! fetches it from the peer that sent the intent. A node checks it against the hash that the client signed, writes it
//! to its audit log, and then always reads it from there. Content that arrives again after its entries were dropped is
//! logged again, so that signing does not depend on the archive.
//!
//! The content is stored as consecutive audit log entries, one for each chunk. The peer API calls a chunk a piece.

use super::offload_if;
use crate::net::links::PEER_MESSAGE_MAX_BYTES;
use crate::pipeline::state::Pipeline;
use crate::state::disk::commit;
use crate::telemetry::causes::tampered;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use tally_audit::event::{CONTENT_CHUNK_BYTES, Event, EventBody, IntentSender};
use tally_chains::buffer;
use tally_domain::detached::{ContentId, ContentRef};
use tally_domain::dsse::Envelope;
use tally_domain::transaction::TransactionContent;
use tally_domain::{ClientId, Digest, Edition, EditionRule, ExactAction, Intent, NodeName, Reason, Refusal};
use tally_ports::store::{Write, WriteBatch};
use tally_proto::v1;
use tally_signer::admit::{self, VerifiedIntent};

/// Content pieces in one response to a peer. Each piece is one audit log entry.
const FETCH_CHUNKS: usize = PEER_MESSAGE_MAX_BYTES / CONTENT_CHUNK_BYTES;

/// Concurrent calls to a peer, with which the largest content takes eight round trips. Their 2 MiB must arrive within
/// one call timeout, which needs a link of 4 Mbit/s.
const CONCURRENT_FETCHES: usize = 8;

/// Verifies an intent. If the sender is a client, the intent must be its own. Attaches any detached content and makes
/// sure that it is in the audit log.
///
/// # Errors
/// As [`admit::verify_intent`]; `CONTENT_MISSING`, `MALFORMED`, `OVERSIZED`, `SIGNERS`, `STORAGE`, `TAMPERED`.
pub async fn verify_with_content(
    ctx: &Arc<Pipeline>,
    envelope: impl Into<Arc<Envelope>>,
    from: &IntentSender,
) -> Result<VerifiedIntent, Refusal> {
    let verified = admit::verify_intent(&ctx.bundle(), envelope)?;
    with_content(ctx, verified, from).await
}

/// As [`verify_with_content`], for an intent that is verified already.
///
/// # Errors
/// As [`verify_with_content`].
pub async fn with_content(
    ctx: &Arc<Pipeline>,
    verified: VerifiedIntent,
    from: &IntentSender,
) -> Result<VerifiedIntent, Refusal> {
    let intent = verified.intent();
    if matches!(from, IntentSender::Client(caller) if *caller != intent.client) {
        return Err(Reason::UnknownClient.into());
    }
    let Some((content_ref, id)) = intent.detached.zip(intent.content_id()) else { return Ok(verified) };
    offload_if(ctx, true, Box::pin(attach(ctx, verified, content_ref, id, from))).await
}

async fn attach(
    ctx: &Arc<Pipeline>,
    verified: VerifiedIntent,
    content_ref: ContentRef,
    id: ContentId,
    from: &IntentSender,
) -> Result<VerifiedIntent, Refusal> {
    if !is_stored(ctx, id)? {
        check_edition(verified.edition())?;
        match from {
            // The client is redirected to the key's home node, and this node stores nothing of the request.
            IntentSender::Client(_) if has_other_home(ctx, verified.intent()) => {
                ctx.contents.remove(id);
                return Ok(verified);
            }
            IntentSender::Peer(peer) if peer != ctx.name() => fetch(ctx, peer.clone(), content_ref, id).await?,
            // Without an upload, only the archive can have the content. It was then dropped after the client had been
            // told that the node has it.
            _ => {
                let content = ctx.contents.uploaded(id).map_or_else(|| read_verified(ctx, content_ref, id), Ok)?;
                check_detachable(verified.intent(), &content)?;
                append_to_log(ctx, id, content).await?;
            }
        }
    }
    let attached = verified.with_content(read(ctx, content_ref, id)?);
    // Content that has the signed hash is intact, and the client is at fault.
    attached.or_else(|_| read_verified(ctx, content_ref, id).and_then(|_| Err(not_detachable())))
}

/// Keeps content that no key can sign out of the audit log. It has not been searched for card numbers.
fn check_detachable(intent: &Intent, content: &[u8]) -> Result<(), Refusal> {
    let is_other_action =
        intent.kind == ExactAction::KIND && TransactionContent::from_intent_content(content).is_none();
    if is_other_action { Err(not_detachable()) } else { Ok(()) }
}

fn not_detachable() -> Refusal {
    let detail =
        "the uploaded content is not a valid `sign_transaction`; any other exact action must fit into its intent";
    Refusal::malformed("content").with("detail", detail)
}

/// Whether the content is in the part of the audit log that the store still has.
///
/// # Errors
/// `STORAGE`.
pub fn is_stored(ctx: &Pipeline, id: ContentId) -> Result<bool, Refusal> {
    Ok(ctx.store.content_entry(&id)? >= Some(ctx.audit_log.first_stored()?))
}

/// Refuses detached content under bundle edition 1, because some nodes may then run a software version that does not
/// support it.
///
/// # Errors
/// `OVERSIZED`.
pub fn check_edition(edition: Edition) -> Result<(), Refusal> {
    let detail =
        "a file of more than 64 KiB needs a policy bundle with `edition = 2`; until then 256 transfers fit at most";
    if edition.lacks(EditionRule::DetachedFiles) {
        Err(Refusal::new(Reason::Oversized).with("detail", detail))
    } else {
        Ok(())
    }
}

fn has_other_home(ctx: &Pipeline, intent: &Intent) -> bool {
    ctx.hsm_keys
        .get_for_tenant(&intent.tenant, &intent.key)
        .is_some_and(|key_entry| key_entry.record.home != *ctx.name())
}

/// Returns a copy of an intent with its detached content attached, for a policy query, or `None` if no content is
/// missing. Uses the content that `sender` uploaded, from memory or from the log.
///
/// # Errors
/// `CONTENT_MISSING`, `MALFORMED`, `STORAGE`, `TAMPERED`.
pub fn intent_with_content(ctx: &Pipeline, intent: &Intent, sender: &ClientId) -> Result<Option<Intent>, Refusal> {
    let Some(content_ref) = intent.detached.filter(|_| intent.content.is_empty()) else { return Ok(None) };
    let id = content_ref.id(&intent.tenant, sender);
    let content = ctx.contents.uploaded(id).map_or_else(|| read_verified(ctx, content_ref, id), Ok)?;
    intent.clone().attach(content).map(Some).map_err(|_| not_detachable())
}

/// Answers a peer that fetches a content.
///
/// # Errors
/// `MALFORMED`, `CONTENT_MISSING`, `STORAGE`, `TAMPERED`.
pub fn on_fetch(ctx: &Pipeline, request: &v1::FetchContentRequest) -> Result<v1::FetchContentResponse, Refusal> {
    let id = Digest::from_slice(&request.id).map(ContentId).ok_or_else(|| Refusal::malformed("id"))?;
    Ok(v1::FetchContentResponse { pieces: read_chunks(ctx, id, request.first_piece, FETCH_CHUNKS)? })
}

/// Reads detached content from the audit log, and verifies its hash.
///
/// # Errors
/// `CONTENT_MISSING`, `STORAGE`, `TAMPERED`.
pub(super) fn read_verified(ctx: &Pipeline, content_ref: ContentRef, id: ContentId) -> Result<Vec<u8>, Refusal> {
    Ok(Some(read(ctx, content_ref, id)?).filter(|content| content_ref.matches(content)).ok_or(Reason::Tampered)?)
}

/// Reads detached content from the audit log. The caller checks its hash.
fn read(ctx: &Pipeline, content_ref: ContentRef, id: ContentId) -> Result<Vec<u8>, Refusal> {
    read_chunks(ctx, id, 0, content_ref.size().div_ceil(CONTENT_CHUNK_BYTES))
}

/// Up to `count` pieces of a content from the log, joined.
fn read_chunks(ctx: &Pipeline, id: ContentId, first: u32, count: usize) -> Result<Vec<u8>, Refusal> {
    let first_entry = ctx.store.content_entry(&id)?.ok_or(Reason::ContentMissing)?;
    let mut bytes = buffer::with_room(count * CONTENT_CHUNK_BYTES);
    // Reading all entries at once would hold a second copy of the content.
    for done in (0..count).step_by(FETCH_CHUNKS) {
        let page = FETCH_CHUNKS.min(count - done).try_into().map_err(|_| Reason::Bug)?;
        for entry in ctx.audit_log.entries(first_entry + u64::from(first) + done as u64, page)? {
            match Event::from_entry(&entry).map_err(tampered("a log entry"))?.body {
                EventBody::Content { id: content_id, chunk } if content_id == id => bytes.extend_from_slice(&chunk),
                _ => return Ok(bytes),
            }
        }
    }
    Ok(bytes)
}

/// Writes a content into the log, unless it is there.
async fn append_to_log(ctx: &Arc<Pipeline>, id: ContentId, content: Vec<u8>) -> Result<(), Refusal> {
    let _logging = ctx.contents.log_lock.lock().await;
    if !is_stored(ctx, id)? {
        let entry = |chunk: &[u8]| ctx.log_entry(EventBody::Content { id, chunk: chunk.to_vec() });
        let entries = content.chunks(CONTENT_CHUNK_BYTES).map(entry).collect();
        drop(content);
        commit(ctx, WriteBatch { writes: vec![Write::IndexContent(id)], log_entries: entries }).await?;
    }
    ctx.contents.remove(id);
    Ok(())
}

/// Fetches content into the audit log. The fetch continues if the peer's call ends first, so that over a slow link the
/// peer's retry finds the content here.
async fn fetch(ctx: &Arc<Pipeline>, peer: NodeName, content_ref: ContentRef, id: ContentId) -> Result<(), Refusal> {
    let guard = ctx.contents.fetch_lock(&peer).await;
    let ctx = ctx.clone();
    if is_stored(&ctx, id)? {
        return Ok(());
    }
    let work = tokio::spawn(async move {
        let _fetch_guard = guard;
        let calls = content_ref.size().div_ceil(FETCH_CHUNKS * CONTENT_CHUNK_BYTES);
        let responses = stream::iter((0..).step_by(FETCH_CHUNKS).take(calls)).map(|first_piece| {
            let request = v1::FetchContentRequest { id: id.0.0.to_vec(), first_piece };
            ctx.peers.call(&peer, |mut p| async move { p.fetch_content(request).await })
        });
        let mut content = buffer::with_room(content_ref.size());
        let append = |response: v1::FetchContentResponse| content.extend_from_slice(&response.pieces);
        let fetched = responses.buffered(CONCURRENT_FETCHES).map_ok(append).try_collect::<()>().await;
        // The client cannot fix this, so report this node as temporarily unavailable.
        let unavailable = |reason: Reason| {
            tracing::warn!(%peer, reason = reason.as_str(), "cannot fetch a request's content");
            Refusal::new(Reason::Signers)
                .with("detail", format!("the content did not arrive from {peer}; retry with the same request ID"))
        };
        fetched.map_err(|refusal| unavailable(refusal.reason))?;
        let checked = async {
            if content_ref.matches(&content) {
                append_to_log(&ctx, id, content).await
            } else {
                Err(unavailable(Reason::ProtocolViolation))
            }
        };
        offload_if(&ctx, true, checked).await
    });
    work.await.map_err(|_| Reason::Bug)?
}
