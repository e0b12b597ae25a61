//! Imports a signing key into this node's HSM (`docs/adr/0057-importing-hsm-keys.md`). The key gets its name as in
//! `hsm`. The wrapped key travels beside the intent, and the node passes it only to its HSM.

pub mod one_time_keys;

use super::hsm::{self, CreateHsmKey};
use super::{KeyContext, encode, held};
use crate::clock::now;
use crate::features::{backup, hsm_backup};
use crate::net::wire::reply;
use crate::pipeline::{self, Admitted, Call, RunningRequest, Work};
use crate::state::disk::commit;
use crate::state::hsm_keys::HsmKeyEntry;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::import::{HsmImportParams, HsmImportRequest, HsmImportTarget, WrappedKeyFile};
use tally_domain::{ActionKind, ClientId, HsmKeyRecord, Intent, Material, Reason, Refusal};
use tally_ports::hsm::{HsmError, WrappedSigningKey};
use tally_proto::v1;
use tally_signer::admit::VerifiedIntent;
use tally_signer::approval::unless_closed;
use tally_signer::freeze::unless_frozen;
use tally_signer::hsm_key::{RequestedKey, register_name_batch};
use tally_signer::import::{hsm_dry_run, invalid};
use tally_signer::request::ClearedPermit;

/// Returns the one-time key for an import. A rule must permit the import itself, with or without approvals, so that
/// other clients cannot fill the HSM.
///
/// # Errors
/// As [`hsm_dry_run`]; `KEY_EXISTS`, `HSM_NOT_OFFERED`, `OVERLOADED`, `HSM`.
pub async fn prepare(
    ctx: Arc<KeyContext>,
    client: ClientId,
    target: HsmImportTarget,
) -> Result<HsmImportRequest, Refusal> {
    hsm_dry_run(&client, &target, None, ctx.name(), &ctx.bundle(), now())?;
    hsm::check_level(&ctx)?;
    check_name(&ctx, &target)?;
    one_time_keys::find_or_create(&ctx, &client, &target).await
}

/// Makes this node's checks of an import, and stores nothing.
///
/// # Errors
/// The [`Refusal`] that the import would get at this node.
pub async fn check(ctx: &KeyContext, client: &ClientId, file: &str) -> Result<v1::CheckImportResponse, Refusal> {
    let file = parse(file)?;
    let target = &file.request.target;
    let outcome = hsm_dry_run(client, target, Some(file.params().fingerprint()), ctx.name(), &ctx.bundle(), now())?;
    hsm::check_level(ctx)?;
    check_name(ctx, target)?;
    ctx.freezes.ledger().check(&target.name)?;
    check_in_hsm(ctx, &file).await?;
    held::check_hsm_key(ctx, &target.tenant, &target.name, &file.public_key)?;
    let node = ctx.name().to_string();
    Ok(v1::CheckImportResponse { node, summary: outcome.summary, needs_approval: outcome.needs_approval })
}

/// Imports a key for a client, or returns the one that the same intent has imported already.
///
/// # Errors
/// A [`Refusal`]; `HOME_NODE` when the key is for another node.
pub async fn import(ctx: Arc<KeyContext>, call: Call, file: String) -> Result<v1::ImportKeyResponse, Refusal> {
    let request = call.verify(ActionKind::ImportHsmKey).await?;
    let admit = |ctx: &KeyContext, verified: VerifiedIntent, _: Option<&[u8]>| admit(ctx, verified, &file);
    let (entry, rule) = pipeline::run(&ctx, request, admit).await?;
    one_time_keys::destroy_finished(&ctx).await;
    // Wait for the backup again, so that it includes the quorum certificate.
    hsm_backup::wait_until_saved(&ctx.hsm_backup, &entry.record.name).await?;
    let mut key = encode::hsm_key_to_proto(&entry);
    backup::status::set_backup_status(&ctx.backup, &mut key);
    Ok(v1::ImportKeyResponse { key: Some(key), rule })
}

/// Searches for duplicates only for a client that may import, but before approvers are asked.
fn admit(ctx: &KeyContext, verified: VerifiedIntent, file: &str) -> Admitted<ImportHsmKey> {
    let file = parse(file)?;
    let HsmImportTarget { tenant, name, .. } = &file.request.target;
    let intent = verified.intent();
    if (tenant, name) != (&intent.tenant, &intent.key) || HsmImportParams::read(intent)? != file.params() {
        return Err(invalid("the file and the intent are about different keys"));
    }
    let permit = match hsm::admit(ctx, verified, None) {
        Err(refusal) if refusal.reason != Reason::ApprovalsRequired => return Err(refusal),
        permitted_or_pending => permitted_or_pending.map(|(permit, _)| permit),
    };
    held::check_hsm_key(ctx, tenant, name, &file.public_key)?;
    Ok((permit?, ImportHsmKey(file)))
}

struct ImportHsmKey(WrappedKeyFile);

impl Work for ImportHsmKey {
    type Context = KeyContext;
    type Operation = RequestedKey;
    type Response = (HsmKeyEntry, String);

    const TIME_MAX: Duration = super::CREATE_DEADLINE;

    fn response_for_retry(ctx: &KeyContext, intent: &Intent, result: &[u8]) -> Result<Option<Self::Response>, Refusal> {
        CreateHsmKey::response_for_retry(ctx, intent, result)
    }

    async fn work(
        self,
        ctx: &Arc<KeyContext>,
        cleared: ClearedPermit<Self::Operation>,
        running: &RunningRequest,
    ) -> Result<Self::Response, Refusal> {
        let source = check_in_hsm(ctx, &self.0).await?;
        let record = cleared.record(Material::Signing(self.0.public_key), &ctx.boot)?;
        if ctx.hsm_keys.get(&record.name).is_none_or(|entry| *entry.record != record) {
            register(ctx, cleared.verified(), &record).await?;
        }
        // The key is stored only after the peers have agreed, so that a refused import leaves no copy of it.
        let certificate = hsm::certify(ctx, &cleared, &record).await?;
        hsm_backup::create::imported_key(&ctx.hsm_backup, &record, source).await?.map_err(hsm_refusal)?;
        hsm_backup::wait_until_saved(&ctx.hsm_backup, &record.name).await?;
        hsm::activate(ctx, &cleared, running, record, certificate).await
    }

    fn is_refusal(reason: Reason) -> bool {
        reason == Reason::KeyExists
    }
}

async fn register(ctx: &Arc<KeyContext>, verified: &VerifiedIntent, record: &HsmKeyRecord) -> Result<(), Refusal> {
    hsm_backup::room::check_new_key(&ctx.hsm_backup)?;

    let _import_lock = held::lock_unless_held(ctx, record).await?;
    let batch = register_name_batch(verified, record, &ctx.boot, now());
    commit(ctx, unless_frozen(unless_closed(batch, verified), &record.name)).await?;
    ctx.hsm_keys.put(record.clone(), None);
    Ok(())
}

/// Proves that the file has the private key of its public key, and checks that the key could be backed up.
async fn check_in_hsm(ctx: &KeyContext, file: &WrappedKeyFile) -> Result<WrappedSigningKey, Refusal> {
    hsm_backup::check_backup_dir(&ctx.hsm_backup)?;
    let WrappedKeyFile { request, public_key, carrier, wrapped } = file.clone();
    let one_time_key = one_time_keys::id_of(ctx, &request).await?;
    let source = WrappedSigningKey { one_time_key, public_key, carrier, wrapped };
    ctx.hsm.check_wrapped_key(source.clone()).await.map_err(hsm_refusal)?;
    Ok(source)
}

fn check_name(ctx: &KeyContext, target: &HsmImportTarget) -> Result<(), Refusal> {
    match ctx.hsm_keys.get_for_tenant(&target.tenant, &target.name) {
        Some(entry) if entry.certificate.is_none() => Err(super::name_is_pending(entry.record.request_id)),
        _ => super::import::check_name(ctx, &target.name, |_| false),
    }
}

fn parse(file: &str) -> Result<WrappedKeyFile, Refusal> {
    WrappedKeyFile::parse(file.as_bytes()).map_err(|error| invalid(&error.to_string()))
}

fn hsm_refusal(error: HsmError) -> Refusal {
    match error {
        HsmError::Integrity => invalid("the file does not unwrap to the private key of its public key"),
        _ => reply::from_hsm_error(&error),
    }
}
