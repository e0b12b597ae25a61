//! Wraps and unwraps with this node's KEKs. One write batch stores the caller, the decision and the outcome. If the
//! node crashes before that write, the HSM's output has not left the node, and the work is done again.

use crate::clock::now;
use crate::features::hsm_backup;
use crate::features::kek::{KekContext, with_kek};
use crate::net::wire::reply;
use crate::pipeline::{self, Admitted, Call, LogPermit, Reply, RunningRequest, Work};
use crate::state::disk::commit;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{Action, ActionKind, Intent, Reason, Refusal, SecretBytes};
use tally_ports::hsm::HsmError;
use tally_ports::store::WriteBatch;
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::freeze::unless_frozen;
use tally_signer::request::ClearedPermit;
use tally_signer::veto::while_bundle_active;
use tally_signer::wrap::{AttachedData, Job, WrapOperation, admit_wrap, returns_plaintext};

/// Wraps, unwraps, rewraps or generates a data key for a client, as `action` says.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the KEK: this node then logs nothing.
pub async fn call(ctx: Arc<KekContext>, call: Call, action: Action, attached: AttachedData) -> Result<Reply, Refusal> {
    // Wrapping never waits for approval, so the request is admitted only once.
    let mut attached = Some(attached);
    let request = call.verify(ActionKind::of_category(action)).await?;
    pipeline::run(&ctx, request, |ctx, verified, previous| {
        admit(ctx, verified, previous, attached.take().ok_or(Reason::Bug)?)
    })
    .await
}

fn admit(
    ctx: &KekContext,
    verified: VerifiedIntent,
    previous: Option<&[u8]>,
    attached: AttachedData,
) -> Admitted<Wrap> {
    with_kek(ctx, verified, |verified, kek| {
        // The stored results of wrap, unwrap, rewrap and data key generation can all be decoded as a `WrapResponse`.
        let previous = previous.map(v1::WrapResponse::decode).transpose().map_err(tampered("a result"))?;
        let previous = previous.as_ref().map(|b| b.wrapped.as_slice());
        Ok((admit_wrap(verified, kek, attached, previous, ctx.name(), &ctx.bundle(), now())?, Wrap))
    })
}

struct Wrap;

impl Work for Wrap {
    type Context = KekContext;
    type Operation = WrapOperation;
    type Response = Reply;

    /// Covers the votes, if a limit applies, and then the HSM call, which starts its own shorter deadline. The
    /// remainder allows for a slow disk.
    const TIME_MAX: Duration = Duration::from_secs(20);
    const LOG_PERMIT: LogPermit = LogPermit::WithOutcome;

    fn response_for_retry(_: &KekContext, intent: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok((!returns_plaintext(intent)).then(|| Reply { message: result.to_vec(), secret: None }))
    }

    async fn work(
        self,
        ctx: &Arc<KekContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let kek = cleared.intent().key.clone();
        let bundle = cleared.verified().bundle();
        let (job, in_progress) = cleared.into_job();
        if let Job::Generate { params: wrap_params, .. }
        | Job::Encrypt { params: wrap_params, .. }
        | Job::Reencrypt { to: wrap_params, .. } = &job
        {
            hsm_backup::wait_until_verified(&ctx.hsm_backup, &kek, wrap_params.kek).await?;
        }
        let Output { sealed, plaintext } = call_hsm(ctx, job).await?;
        let done = match (&running.previous_result, sealed, &plaintext) {
            (Some(result), _, Some(repeated_plaintext)) => {
                in_progress.check(repeated_plaintext)?;
                // There is nothing to write, but an empty write batch still fails if the KEK was frozen during the HSM
                // call.
                commit(ctx, unless_frozen(WriteBatch::default(), &kek)).await?;
                return Ok(Reply { message: result.clone(), secret: plaintext });
            }
            (_, Some(sealed), _) => in_progress.with_ciphertext(sealed),
            (_, None, Some(decrypted)) => in_progress.verified(decrypted)?,
            (_, None, None) => return Err(Reason::Bug.into()),
        };
        running.record(while_bundle_active(done.batch(&ctx.boot, now()), bundle)).await?;
        Ok(Reply { message: done.to_bytes(), secret: plaintext })
    }

    fn is_refusal(reason: Reason) -> bool {
        matches!(reason, Reason::BlobTampered | Reason::Frozen | Reason::RequestIdConflict)
    }
}

/// The HSM's output.
struct Output {
    sealed: Option<Vec<u8>>,
    plaintext: Option<SecretBytes>,
}

async fn call_hsm(ctx: &KekContext, job: Job) -> Result<Output, Refusal> {
    let outcome = match job {
        Job::Generate { bytes, params: wrap_params, plaintext } => ctx
            .hsm
            .generate_data_key(bytes, wrap_params)
            .await
            .map(|key| Output { sealed: Some(key.sealed), plaintext: plaintext.then_some(key.plaintext) }),
        Job::Encrypt { plaintext, params: wrap_params } => sealed(ctx.hsm.wrap(wrap_params, plaintext).await),
        Job::Decrypt { sealed, params: wrap_params } => {
            let plaintext = ctx.hsm.unwrap(wrap_params, sealed).await;
            plaintext.map(|plaintext| Output { sealed: None, plaintext: Some(plaintext) })
        }
        Job::Reencrypt { sealed: bytes, from, to } => sealed(ctx.hsm.rewrap(from, bytes, to).await),
    };
    outcome.map_err(|error| match error {
        // The caller's bytes are at fault, not the HSM.
        HsmError::Integrity => Reason::BlobTampered.into(),
        error => reply::from_hsm_error(&error),
    })
}

fn sealed(outcome: Result<Vec<u8>, HsmError>) -> Result<Output, HsmError> {
    outcome.map(|sealed| Output { sealed: Some(sealed), plaintext: None })
}
