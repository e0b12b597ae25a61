//! Signs with a key in this node's own HSM.

use super::time_limit::TimeLimit;
use crate::clock::now;
use crate::features::sign::SignContext;
use crate::net::wire::reply;
use crate::pipeline::state::last_signed::SigningRole;
use crate::pipeline::{self, LogPermit, Request, RunningRequest, Work};
use crate::state::hsm_keys::HsmKeyEntry;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::{Intent, Reason, Refusal};
use tally_ports::store::WriteBatch;
use tally_signer::admit::VerifiedIntent;
use tally_signer::hsm_sign::{HsmSignRequest, admit_at_home};
use tally_signer::request::ClearedPermit;

/// Signs for a client and returns the encoded result. The same intent always gets the same bytes. A signature leaves
/// the node only after it is stored. After a crash before that, the HSM signs again.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node's HSM has the key: this node then logs nothing.
pub(super) async fn sign(
    ctx: &Arc<SignContext>,
    verified: VerifiedIntent,
    origin: IntentSender,
    entry: HsmKeyEntry,
    jwt_signing_input: &[u8],
    time_limit: &TimeLimit,
) -> Result<Vec<u8>, Refusal> {
    let admit = |ctx: &SignContext, verified, _: Option<&[u8]>| {
        let key = (&*entry.record, entry.state());
        let permit =
            admit_at_home(verified, jwt_signing_input, key, ctx.name(), &ctx.freezes.ledger(), &ctx.bundle(), now())?;
        time_limit.extend(permit.operation().jobs().count());
        Ok((permit, SignInHsm))
    };
    pipeline::run(ctx, Request { ctx: ctx.pipeline.clone(), verified, origin }, admit).await
}

struct SignInHsm;

impl Work for SignInHsm {
    type Context = SignContext;
    type Operation = HsmSignRequest;
    type Response = Vec<u8>;

    /// The caller applies one timeout to both threshold and HSM signatures.
    const TIME_MAX: Duration = pipeline::NO_TIMEOUT;
    /// See docs/adr/0046-one-commit-for-an-hsm-signature.md.
    const LOG_PERMIT: LogPermit = LogPermit::WithResult;

    fn response_for_retry(_: &SignContext, _: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(Some(result.to_vec()))
    }

    async fn work(
        self,
        ctx: &Arc<SignContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let key = cleared.intent().key.clone();
        let result = running.record_result(sign_in_hsm(ctx, cleared)).await?;
        ctx.record_signature(&key, SigningRole::Leader);
        running.announce_if_approved(&result);
        Ok(result)
    }
}

/// Asks the HSM for the signatures and verifies them. Returns the write batch that stores the result, and the encoded
/// result, which must not leave the node before that batch is durable.
async fn sign_in_hsm(
    ctx: &SignContext,
    cleared: ClearedPermit<HsmSignRequest>,
) -> Result<(WriteBatch, Vec<u8>), Refusal> {
    let Intent { tenant, request_id, key, .. } = cleared.intent();
    if ctx.store.inherited_request((tenant, request_id))?.is_some_and(|inherited| inherited.completed) {
        let detail = "this node's previous machine has signed the request; fetch the result from another node";
        return Err(Refusal::new(Reason::AlreadySigned).with("detail", detail));
    }
    let key = key.clone();
    let sign_request = cleared.operation();
    let mut signatures = Vec::new();
    for job in sign_request.jobs().iter() {
        let signature =
            ctx.hsm.sign(sign_request.record().object(), sign_request.scheme(), job.to_sign.to_bytes()).await;
        signatures.push(signature.map_err(|e| reply::from_hsm_error(&e))?);
    }
    let completed = cleared.complete(signatures).inspect_err(|_| {
        tracing::error!(%key, "the HSM's signature does not verify under the recorded key");
    })?;
    Ok((completed.batch(&ctx.boot, now()), completed.to_bytes()))
}
