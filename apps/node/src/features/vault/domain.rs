//! Changes this node's token domains. Long work, such as a rotation, continues in the background.

use crate::clock::now;
use crate::features::hsm_backup;
use crate::features::vault::{self, LoadedDomain, VaultContext};
use crate::pipeline::approval::administration::is_home;
use crate::pipeline::{self, ActionLock, Admitted, Call, RunningRequest, Work};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::token::{DataKeyNumber, DomainState, IndexKeyNumber};
use tally_domain::{ActionKind, EditionRule, Intent, KekNumber, Reason, Refusal};
use tally_ports::store::tokens::{CursorWrite, KeyWrite, RotationKind, RotationState, VaultWrite};
use tally_ports::store::{Write, WriteBatch};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::with_commitment;
use tally_signer::request::ClearedPermit;
use tally_signer::tokens::{PlannedDomainChange, admit_change_domain};
use tally_tokenization::{DomainChange, RotatedKey};

/// Changes a domain for a client and returns the encoded response. The same intent always gets the same bytes.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when another node has the domain: this node then logs nothing.
pub async fn change(ctx: Arc<VaultContext>, call: Call) -> Result<Vec<u8>, Refusal> {
    let request = call.verify(ActionKind::ChangeDomain).await?;
    let key = request.verified.intent().key.clone();
    let response = pipeline::run(&ctx, request, admit).await?;
    hsm_backup::wait_until_saved(&ctx.hsm_backup, &key).await.map(|()| response)
}

fn admit(ctx: &VaultContext, verified: VerifiedIntent, _: Option<&[u8]>) -> Admitted<ChangeDomain> {
    let (permit, loaded) = vault::with_domain(ctx, verified, |verified, domain, loaded| {
        let spec = loaded.map(|loaded| loaded.checked_spec.spec());
        admit_change_domain(verified, domain, spec, ctx.name(), &ctx.bundle(), now())
    })?;
    Ok((permit, ChangeDomain(loaded)))
}

struct ChangeDomain(Arc<LoadedDomain>);

impl Work for ChangeDomain {
    type Context = VaultContext;
    type Operation = PlannedDomainChange;
    type Response = Vec<u8>;

    /// Allows for the HSM to create or destroy several keys.
    const TIME_MAX: Duration = Duration::from_secs(30);

    async fn prepare<'a>(ctx: &'a Arc<VaultContext>, _: &Intent) -> ActionLock<'a> {
        Some(ctx.vaults.change_lock().await)
    }

    fn response_for_retry(
        ctx: &VaultContext,
        intent: &Intent,
        result: &[u8],
    ) -> Result<Option<Self::Response>, Refusal> {
        Ok(is_home(ctx, &intent.key).then(|| result.to_vec()))
    }

    async fn work(
        self,
        ctx: &Arc<VaultContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let Self(loaded) = self;
        let change = cleared.operation().change;
        let response = v1::ChangeDomainResponse { rule: cleared.rule().into(), home: ctx.name().to_string() };
        if matches!(change, DomainChange::Retire(RotatedKey::Index, _))
            && cleared.verified().edition().has(EditionRule::DualControl)
        {
            // This change takes several writes, and cannot be cancelled once the first has been made.
            running.record(with_commitment(WriteBatch::default(), cleared.verified())).await?;
        }
        let recorded = match writes_for(ctx, change, &loaded).await {
            Ok(writes) => running.record(cleared.batch(writes, response.encode_to_vec(), &ctx.boot, now())).await,
            Err(refusal) => Err(refusal),
        };
        ctx.vaults.invalidate(&loaded.domain);
        recorded?;
        running.announce_if_approved(&response.encode_to_vec());
        if change == DomainChange::Delete {
            ctx.vaults.cvvs.purge(&loaded.domain);
        }
        follow_up(ctx, change, &loaded).await?;
        tracing::info!(domain = %cleared.intent().key, change = change.as_str(), "the token domain was changed");
        Ok(response.encode_to_vec())
    }

    fn is_refusal(reason: Reason) -> bool {
        use Reason::{DomainDeleted, DomainOneWay, Frozen, RotationState, VersionNeeded, VersionState};
        matches!(reason, VersionNeeded | VersionState | RotationState | DomainOneWay | DomainDeleted | Frozen)
    }
}

/// Creates the keys that a change needs in the HSM, and returns the writes that store the change.
async fn writes_for(
    ctx: &Arc<VaultContext>,
    change: DomainChange,
    loaded: &LoadedDomain,
) -> Result<Vec<Write>, Refusal> {
    if matches!(change, DomainChange::Rotate(_)) {
        hsm_backup::room::check_rotation(&ctx.hsm_backup, &loaded.name()?)?;
    }

    let at = now();
    let domain = loaded.domain.clone();
    let key = |write| Write::Vault(VaultWrite::Key(write));
    let set_rotation = |key_kind, state| {
        Write::Vault(VaultWrite::Cursor(CursorWrite::SetRotation { domain: domain.clone(), kind: key_kind, state, at }))
    };
    let writes = match change {
        DomainChange::Rotate(RotatedKey::Kek) => {
            let kek = vault::new_kek(ctx, loaded.mode().ok_or(Reason::DomainOneWay)?).await?;
            vec![key(KeyWrite::AddKek { domain: domain.clone(), kek, at })]
        }
        DomainChange::Rotate(RotatedKey::Data) => {
            check_no_rotation(ctx, loaded, RotationKind::DataKey)?;
            let kek = loaded.current_kek().ok_or(Reason::DomainOneWay)?;
            let wrapped = vault::new_data_key(ctx, loaded, kek.kek, kek.number).await?;
            vec![key(KeyWrite::AddDataKey { domain: domain.clone(), key: wrapped, shred: false, at })]
        }
        DomainChange::Rotate(RotatedKey::Index) => {
            loaded.mode().ok_or(Reason::DomainOneWay)?;
            check_no_rotation(ctx, loaded, RotationKind::IndexKey)?;
            let object = vault::new_index_key(ctx).await?.0;
            vec![key(KeyWrite::AddIndexKey { domain: domain.clone(), object, shred: false, at })]
        }
        DomainChange::Shred => shred(ctx, loaded).await?,
        DomainChange::Pause(key_kind) => vec![set_rotation(rotation_kind(key_kind)?, RotationState::Paused)],
        DomainChange::Continue(key_kind) => vec![set_rotation(rotation_kind(key_kind)?, RotationState::Running)],
        DomainChange::Retire(RotatedKey::Kek, number) => {
            vec![key(KeyWrite::RetireKek { domain: domain.clone(), number: KekNumber(number), at })]
        }
        DomainChange::Retire(RotatedKey::Data, number) => {
            vec![key(KeyWrite::RetireDataKey { domain: domain.clone(), number: DataKeyNumber(number), at })]
        }
        DomainChange::Retire(RotatedKey::Index, number) => {
            if !vault::retire_index(ctx, loaded, IndexKeyNumber(number)).await? {
                return Err(Reason::VersionState.into());
            }
            Vec::new()
        }
        DomainChange::Suspend => vec![state(loaded, DomainState::Suspended)],
        DomainChange::Resume => vec![state(loaded, DomainState::Active)],
        DomainChange::Delete => vec![Write::Vault(VaultWrite::DeleteDomain { domain: domain.clone(), at })],
    };
    Ok(writes)
}

/// Makes new keys of every kind, and starts rotations that destroy the old ones.
async fn shred(ctx: &Arc<VaultContext>, loaded: &LoadedDomain) -> Result<Vec<Write>, Refusal> {
    let mode = loaded.mode().ok_or(Reason::DomainOneWay)?;
    check_no_rotation(ctx, loaded, RotationKind::DataKey)?;
    check_no_rotation(ctx, loaded, RotationKind::IndexKey)?;
    let domain = loaded.domain.clone();
    let at = now();
    let kek = vault::new_kek(ctx, mode).await?;
    let number = loaded.keks.last().map_or(KekNumber::FIRST, |last| last.number.next());
    let wrapped = vault::new_data_key(ctx, loaded, kek, number).await?;
    let object = vault::new_index_key(ctx).await?.0;
    let writes = [
        KeyWrite::AddKek { domain: domain.clone(), kek, at },
        KeyWrite::AddDataKey { domain: domain.clone(), key: wrapped, shred: true, at },
        KeyWrite::AddIndexKey { domain, object, shred: true, at },
    ];
    Ok(writes.into_iter().map(|write| Write::Vault(VaultWrite::Key(write))).collect())
}

/// Does the change's follow-up work immediately. If that fails, background maintenance does it later.
async fn follow_up(ctx: &Arc<VaultContext>, change: DomainChange, loaded: &LoadedDomain) -> Result<(), Refusal> {
    let outcome = match change {
        DomainChange::Rotate(RotatedKey::Kek) => vault::rewrap(ctx, &*ctx.vaults.load(&loaded.domain)?).await,
        DomainChange::Retire(..) | DomainChange::Delete => vault::destroy_marked_keys(ctx).await,
        DomainChange::Suspend if loaded.mode().is_some() => {
            ctx.hsm.evict_strict_keys().await.map_err(|e| crate::net::wire::reply::from_hsm_error(&e))
        }
        _ => Ok(()),
    };
    if let Err(refusal) = outcome {
        tracing::warn!(%refusal, "the follow-up work of a token domain change failed and will be retried");
    }
    ctx.vaults.wake.notify_one();
    Ok(())
}

/// Refuses a rotation while another one of the same key is unfinished, so that the HSM does not create a key that would
/// go unused.
fn check_no_rotation(ctx: &VaultContext, loaded: &LoadedDomain, key_kind: RotationKind) -> Result<(), Refusal> {
    let in_progress = vault::rotations(ctx, &loaded.domain)?;
    if in_progress.iter().any(|row| row.kind == key_kind && row.state != RotationState::Finished) {
        return Err(Reason::RotationState.into());
    }
    Ok(())
}

fn rotation_kind(key: RotatedKey) -> Result<RotationKind, Refusal> {
    match key {
        RotatedKey::Data => Ok(RotationKind::DataKey),
        RotatedKey::Index => Ok(RotationKind::IndexKey),
        RotatedKey::Kek => Err(Reason::RotationState.into()),
    }
}

fn state(loaded: &LoadedDomain, state: DomainState) -> Write {
    Write::Vault(VaultWrite::SetDomainState { domain: loaded.domain.clone(), state, at: now() })
}
