//! Changes this node's KEKs. `wrap` uses the KEKs, and `maintain` does their background maintenance.

pub mod held;
pub mod maintain;
mod state;
pub mod wrap;

use crate::clock::now;
use crate::features::hsm_backup::{self, HsmBackupContext};
use crate::net::wire::reply;
use crate::pipeline::approval::administration::is_home;
use crate::pipeline::state::Pipeline;
use crate::pipeline::{self, ActionLock, Admitted, Call, RunningRequest, Work};
use crate::randomness::fresh_rng;
use crate::state::extends;
use crate::state::old_state::HeldDestruction;
use rand::Rng as _;
use state::Keks;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::{ActionKind, Intent, KekVersion, KeyName, Reason, Refusal};
use tally_ports::hsm::{GeneratedKek, HsmError, KekId};
use tally_signer::admit::VerifiedIntent;
use tally_signer::kek::{KekPlan, KekView, PlannedKekChange, admit_change_kek, new_version};
use tally_signer::request::ClearedPermit;

/// Maximum attempts to generate a key in the HSM. An attempt that timed out may have left a key behind. That key has
/// wrapped nothing, and its ID is not recorded anywhere.
const HSM_ATTEMPTS_MAX: u32 = 3;

/// The state and handles for KEKs.
pub struct KekContext {
    pipeline: Arc<Pipeline>,
    hsm_backup: Arc<HsmBackupContext>,
    keks: Keks,
    /// Only these can come from a restored state, because a restore needs a stopped node.
    pending_at_start: Vec<HeldDestruction>,
}

extends!(KekContext, pipeline: Pipeline);

impl KekContext {
    /// Loads the state from the store.
    pub fn load(pipeline: &Arc<Pipeline>, hsm_backup: &Arc<HsmBackupContext>) -> anyhow::Result<Arc<Self>> {
        let keks = Keks::load(&*pipeline.store)?;
        Ok(Arc::new(Self {
            pipeline: pipeline.clone(),
            hsm_backup: hsm_backup.clone(),
            pending_at_start: held::pending(&keks),
            keks,
        }))
    }

    /// The versions of this node's KEKs.
    pub fn keks(&self) -> &Keks {
        &self.keks
    }
}

/// Changes a KEK for a client and returns the encoded response. The same intent always gets the same bytes.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the KEK: this node then logs nothing.
pub async fn change(ctx: Arc<KekContext>, call: Call) -> Result<Vec<u8>, Refusal> {
    let request = call.verify(ActionKind::ChangeKek).await?;
    let key = request.verified.intent().key.clone();
    let response = pipeline::run(&ctx, request, admit).await?;
    hsm_backup::wait_until_saved(&ctx.hsm_backup, &key).await.map(|()| response)
}

fn admit(ctx: &KekContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<ChangeKek> {
    let delay = ctx.config.wrap.destroy_delay_min.ms;
    with_kek(ctx, verified, |verified, kek| {
        Ok((admit_change_kek(verified, kek, delay, ctx.name(), &ctx.bundle(), now())?, ChangeKek))
    })
}

struct ChangeKek;

impl Work for ChangeKek {
    type Context = KekContext;
    type Operation = PlannedKekChange;
    type Response = Vec<u8>;

    /// Covers [`HSM_ATTEMPTS_MAX`] attempts that each run until the HSM's deadline.
    const TIME_MAX: Duration = Duration::from_secs(20);

    async fn prepare<'a>(ctx: &'a Arc<KekContext>, _: &Intent) -> ActionLock<'a> {
        Some(ctx.keks.change_lock().await)
    }

    fn response_for_retry(ctx: &KekContext, intent: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        Ok(is_home(ctx, &intent.key).then(|| result.to_vec()))
    }

    async fn work(
        self,
        ctx: &Arc<KekContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let kek = &cleared.intent().key;
        let (version, standby_copy) = match cleared.operation().plan {
            KekPlan::Generate(number) => {
                let (id, created) = create_in_hsm(ctx).await?;
                (new_version(number, id, &created, now()), created.wrapped_for_standby)
            }
            KekPlan::Replicate(version) => {
                replicate(ctx, kek, &version).await?;
                (version, None)
            }
            KekPlan::Transition { from, to, .. } => (KekVersion { state: to, ..from }, None),
        };
        running.record(cleared.batch(&version, standby_copy.clone(), &ctx.boot, now())).await?;
        ctx.keks.put(kek, version, standby_copy);
        tracing::info!(%kek, version = %version.number, state = version.state.as_str(), "the KEK was changed");
        let response = cleared.response(&version);
        running.announce_if_approved(&response);
        Ok(response)
    }
}

/// Copies a version to the standby HSM. If the check values differ, that HSM holds a different key under the same ID.
async fn replicate(ctx: &Arc<KekContext>, kek: &KeyName, version: &KekVersion) -> Result<(), Refusal> {
    let rows = ctx.store.kek_versions(Some(kek))?;
    let standby_copy =
        rows.into_iter().find(|row| row.version.number == version.number).and_then(|row| row.wrapped_for_standby);
    let standby_copy = standby_copy.ok_or(Reason::KekNotReplicable)?;
    match ctx.hsm.replicate_kek(version.id, standby_copy).await {
        Ok(check_value) if check_value == version.check_value => {
            ctx.keks.mark_transferred(version.id);
            Ok(())
        }
        Ok(check_value) => {
            tracing::error!(kek = %kek, version = %version.number, %check_value, "the standby HSM holds a different key under this ID");
            Err(Reason::Hsm.into())
        }
        Err(HsmError::Configuration { detail: what }) => {
            tracing::warn!(kek = %kek, version = %version.number, what, "the KEK version is in only one HSM");
            Err(Reason::KekNotReplicable.into())
        }
        Err(error) => Err(reply::from_hsm_error(&error)),
    }
}

/// Calls `admit` with the KEK that the intent names.
///
/// # Errors
/// `KEY_NOT_FOUND`; `KEY_PURPOSE` when the name belongs to a threshold key; any error of `admit`.
fn with_kek<T>(
    ctx: &KekContext,
    verified: VerifiedIntent,
    admit: impl FnOnce(VerifiedIntent, KekView<'_>) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let Intent { key, tenant, .. } = verified.intent();
    let entry = ctx.hsm_keys.get(key).ok_or_else(|| match ctx.keys.get(key) {
        Some(entry) if entry.record.tenant == *tenant => {
            Refusal::new(Reason::KeyPurpose).with("purpose", entry.record.purpose.as_str())
        }
        _ => Reason::KeyNotFound.into(),
    })?;
    let versions = ctx.keks.versions(key);
    let freezes = ctx.freezes.ledger();
    admit(verified, KekView { record: &entry.record, state: entry.state(), versions: &versions, freezes: &freezes })
}

/// Generates the key for a KEK version in the HSM.
///
/// # Errors
/// `HSM`.
pub async fn create_in_hsm(ctx: &Arc<KekContext>) -> Result<(KekId, GeneratedKek), Refusal> {
    let mut error = HsmError::Busy;
    for _ in 0..HSM_ATTEMPTS_MAX {
        let mut id = KekId([0; 16]);
        fresh_rng().fill_bytes(&mut id.0);
        match hsm_backup::create::kek(&ctx.hsm_backup, id).await? {
            Ok(created) => return Ok((id, created)),
            Err(timed_out @ HsmError::Deadline { .. }) => error = timed_out,
            Err(other) => return Err(reply::from_hsm_error(&other)),
        }
    }
    Err(reply::from_hsm_error(&error))
}
