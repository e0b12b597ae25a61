//! Signs with a key in this node's own HSM: admit, log, sign, verify, store, answer.

use crate::approval;
use crate::disk::commit;
use crate::limits;
use crate::net::deadline;
use crate::node::hsm_keys::HsmHeld;
use crate::node::last_signed::Part;
use crate::node::{Node, now};
use crate::request;
use crate::request::decisions;
use crate::wire::reply;
use std::sync::Arc;
use tally_audit::event::Origin;
use tally_domain::{Reason, Refusal};
use tally_signer::admit::Opened;
use tally_signer::hsm_sign::admit_hsm_sign;

/// Signs for a client and returns the result's bytes. The same intent gets the same bytes, for ever. A signature leaves
/// the node only after it is stored, so after a crash before that the token makes another one.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node's HSM has the key: this node then logs nothing.
pub async fn sign(node: &Arc<Node>, opened: Opened, origin: Origin, held: HsmHeld) -> Result<Vec<u8>, Refusal> {
    let intent = opened.intent();
    let _guard = node.inflight.take(&intent.tenant, intent.request_id).await;
    deadline::check()?;
    match request::stored_result(node, &opened) {
        Ok(Some(bytes)) => return Ok(bytes),
        Ok(None) => {}
        Err(refusal) => return Err(decisions::log_refusal(node, &opened, origin, refusal).await),
    }
    let (key, known) = ((&*held.record, held.state()), node.freezes.known());
    let bundle = node.bundle();
    let decide = |opened: Opened| admit_hsm_sign(opened, key, node.name(), &known, &bundle, now());
    let permit = match approval::decide_with_approvals(node, &opened, decide).await {
        Ok(permit) => permit,
        Err(refusal) if refusal.reason == Reason::HomeNode => return Err(refusal),
        Err(refusal) => return Err(approval::wait_or_refuse(node, &opened, origin, refusal).await),
    };
    let summary = tally_policy::summary(&node.bundle(), permit.subject().facts());
    limits::home::log_permit(node, &opened, origin.clone(), permit.work(), &summary).await?;
    let waited = !permit.approvals().is_empty();
    let leave = match limits::home::certify(node, &opened, permit.work(), None).await {
        Ok(leave) => leave,
        Err(refusal) => return Err(limits::home::log_refusal(node, &opened, origin, refusal, permit.work()).await),
    };
    limits::home::log_room_found(node, &opened, &origin, permit.work(), &summary).await?;
    let signing = permit.start(leave)?;
    let subject = signing.subject();
    let mut signatures = Vec::new();
    for job in subject.jobs().iter() {
        let signature = node.hsm.sign(subject.record().object(), subject.scheme(), job.to_sign.to_bytes()).await;
        signatures.push(signature.map_err(|e| reply::of_hsm(&e))?);
    }
    let completed = signing.complete(signatures).inspect_err(|_| {
        tracing::error!(key = %held.record.name, "the token's signature does not verify under the recorded key");
    })?;
    commit(node, completed.step(&node.boot, now())).await?;
    node.note_signed(&held.record.name, Part::Led);
    let bytes = completed.to_bytes();
    if waited {
        // The other nodes hold the request as waiting for approvals, and must learn that it is done.
        approval::tell_result(node, &opened, &bytes);
    }
    Ok(bytes)
}
