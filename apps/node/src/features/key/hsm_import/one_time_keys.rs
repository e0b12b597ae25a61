//! The one-time keys in this node's HSM. Only the HSM records them, so no crash or restored store can lose track of one.
//!
//! A key's `CKA_ID` has 8 bytes of a hash of the tenant, 16 bytes of a hash of the name, scheme and purpose, and the
//! time at which the key expires.

use super::hsm_refusal;
use crate::clock::now;
use crate::features::key::KeyContext;
use crate::features::key::import::one_time_keys::LIFETIME_MS;
use crate::pipeline::request::tenants;
use crate::state::old_state;
use tally_domain::digest::TaggedHash;
use tally_domain::key::import::{HsmImportRequest, HsmImportTarget};
use tally_domain::{
    ClientId, Digest, EditionRule, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose, ExactReason, KeyName, Reason,
    Refusal, Tenant, UnixMillis,
};
use tally_ports::hsm::{OneTimeKeyId, OneTimePublicKey};

/// Maximum number of keys, shared between tenants. Small HSMs have room for only a few hundred objects.
const KEYS_MAX: usize = 32;

/// The HSM's list of keys, unless it must be read again. The lock is held while the list changes.
pub type Cache = tokio::sync::Mutex<Option<Vec<OneTimePublicKey>>>;

pub(super) async fn find_or_create(
    ctx: &KeyContext,
    client: &ClientId,
    target: &HsmImportTarget,
) -> Result<HsmImportRequest, Refusal> {
    if !can_import(ctx) {
        let detail = "a node imports keys only if it can back them up: add `[recovery]` to its configuration";
        return Err(Refusal::new(Reason::HsmNotOffered).with("detail", detail));
    }
    let mut cache = ctx.hsm_one_time_keys.lock().await;
    let keys = load(ctx, &mut cache).await?;
    if let Some(request) = keys.iter().find_map(|key| request_for(target, key)) {
        return Ok(request);
    }
    check_quota(ctx, &keys, &target.tenant)?;
    *cache = None;
    let HsmImportTarget { tenant, name, spec, .. } = target;
    let id = object_id(tenant, name, spec.scheme, spec.purpose, now().plus(LIFETIME_MS));
    ctx.hsm.create_one_time_key(id, spec.scheme).await.map_err(hsm_refusal)?;
    let request = load(ctx, &mut cache).await?.iter().find_map(|key| request_for(target, key)).ok_or(Reason::Hsm)?;
    tracing::info!(key = %name, %tenant, %spec, %client, id = %request.id(), "generated a one-time key for an import");
    Ok(request)
}

/// The unexpired keys for imports under one name.
///
/// # Errors
/// `HSM`.
pub async fn list(ctx: &KeyContext, tenant: &Tenant, name: &KeyName) -> Result<Vec<HsmImportRequest>, Refusal> {
    let keys = load(ctx, &mut *ctx.hsm_one_time_keys.lock().await).await?;
    let mut requests = Vec::new();
    for scheme in ExactHsmScheme::ALL {
        for purpose in ExactPurpose::ALL {
            let Ok(spec) = ExactHsmKeySpec::new(*scheme, *purpose, ctx.name().clone()) else { continue };
            let cluster = ctx.boot.cluster.clone();
            let target = HsmImportTarget { cluster, tenant: tenant.clone(), name: name.clone(), spec };
            requests.extend(keys.iter().filter_map(|key| request_for(&target, key)));
        }
    }
    Ok(requests)
}

/// Finds the unexpired key that was generated for exactly this request.
pub(super) async fn id_of(ctx: &KeyContext, request: &HsmImportRequest) -> Result<OneTimeKeyId, Refusal> {
    let keys = load(ctx, &mut *ctx.hsm_one_time_keys.lock().await).await?;
    let key = keys.iter().find(|key| request_for(&request.target, key).as_ref() == Some(request));
    key.map(|key| key.id)
        .ok_or_else(|| Refusal::from(ExactReason::ONE_TIME_KEY_GONE).with("holder", ctx.name().as_str()))
}

/// Destroys the keys that have expired, and those whose import is complete. After a failure, the next call tries again.
pub async fn destroy_finished(ctx: &KeyContext) {
    let mut cache = ctx.hsm_one_time_keys.lock().await;
    for OneTimePublicKey { id, .. } in load(ctx, &mut cache).await.unwrap_or_default() {
        let has_expired = old_state::time_for_destruction(ctx).is_some_and(|time| time >= expiry(id));
        if has_expired || is_used(ctx, id) {
            *cache = None;
            match ctx.hsm.destroy_one_time_key(id).await {
                Ok(()) => tracing::info!(has_expired, "destroyed the one-time key of an import"),
                Err(error) => return tracing::warn!(%error, "cannot destroy the one-time key of an import yet"),
            }
        }
    }
}

fn is_used(ctx: &KeyContext, id: OneTimeKeyId) -> bool {
    ctx.hsm_keys.all().iter().filter(|entry| entry.certificate.is_some()).any(|entry| {
        let record = &entry.record;
        let scheme = record.public_key().map(|key| key.scheme());
        scheme.is_some_and(|scheme| id == object_id(&record.tenant, &record.name, scheme, record.purpose, expiry(id)))
    })
}

/// Without a recovery key, the adapter accepts only signing keys that the HSM has generated.
fn can_import(ctx: &KeyContext) -> bool {
    ctx.config.recovery.is_some() && ctx.bundle().edition().has(EditionRule::HsmKeyImports)
}

async fn load(ctx: &KeyContext, cache: &mut Option<Vec<OneTimePublicKey>>) -> Result<Vec<OneTimePublicKey>, Refusal> {
    if cache.is_none() && can_import(ctx) {
        *cache = Some(ctx.hsm.one_time_keys().await.map_err(hsm_refusal)?);
    }
    Ok(cache.clone().unwrap_or_default())
}

fn check_quota(ctx: &KeyContext, keys: &[OneTimePublicKey], tenant: &Tenant) -> Result<(), Refusal> {
    let all = tenants::in_roster(ctx.bundle().roster());
    let owners = keys.iter().filter_map(|key| all.iter().find(|owner| key.id.0.starts_with(&tenant_hash(owner))));
    if keys.len() < KEYS_MAX && tenants::may_take_slot(KEYS_MAX, owners, tenant, &all) {
        return Ok(());
    }
    let detail = format!(
        "this node's HSM keeps {KEYS_MAX} one-time keys, and this tenant has used up its quota; finish the imports that \
         are prepared, or wait until their keys expire"
    );
    Err(Refusal::new(Reason::Overloaded).with("detail", detail))
}

/// Returns `None` if the key is for another target, or has expired.
fn request_for(target: &HsmImportTarget, key: &OneTimePublicKey) -> Option<HsmImportRequest> {
    let HsmImportTarget { tenant, name, spec, .. } = target;
    let expires_at = expiry(key.id);
    let is_usable = key.id == object_id(tenant, name, spec.scheme, spec.purpose, expires_at) && now() < expires_at;
    is_usable.then(|| HsmImportRequest { target: target.clone(), modulus: key.modulus.clone(), expires_at })
}

fn object_id(
    tenant: &Tenant,
    name: &KeyName,
    scheme: ExactHsmScheme,
    purpose: ExactPurpose,
    expires_at: UnixMillis,
) -> OneTimeKeyId {
    let target = TaggedHash::new("tally/v1/hsm-import-target")
        .field(tenant.as_str().as_bytes())
        .field(name.as_str().as_bytes())
        .number(scheme.number().into())
        .number(purpose.number().into())
        .finish();
    let bytes = tenant_hash(tenant).into_iter().chain(target.0.into_iter().take(16)).chain(expires_at.0.to_be_bytes());
    let mut id = [0; 32];
    id.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
    OneTimeKeyId(id)
}

fn tenant_hash(tenant: &Tenant) -> [u8; 8] {
    Digest::of(tenant.as_str().as_bytes()).0.first_chunk().copied().unwrap_or_default()
}

fn expiry(id: OneTimeKeyId) -> UnixMillis {
    UnixMillis(u64::from_be_bytes(id.0.last_chunk().copied().unwrap_or_default()))
}
