//! Compares a key that is to be imported with all keys that this node knows.
//!
//! A pending import of an HSM key counts too, because its home node may activate it at any moment. It stops counting
//! once it is *abandoned*: its intent has expired, and its home node has confirmed that it never became active.

use super::{CREATE_DEADLINE, KeyContext, names};
use crate::blocking;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::state::old_state;
use crate::telemetry::causes::tampered;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::key::KeyRecord;
use tally_domain::key::import::ImportParams;
use tally_domain::{HsmKeyRecord, HsmPublicKey, Intent, KeyName, NodeName, Reason, Refusal, Tenant};
use tally_proto::v1;
use tally_signer::import::{check_hsm_key_not_held, check_not_held};
use tokio::sync::MutexGuard;

/// How long an import may complete after its intent has expired: the time for its work, and as much again for clocks
/// that differ.
const COMPLETION_MAX: Duration = CREATE_DEADLINE.saturating_mul(2);

pub(super) fn check_threshold_key(ctx: &KeyContext, params: &ImportParams) -> Result<(), Refusal> {
    with_other_keys(ctx, &params.target.name, |threshold, in_hsms| check_not_held(params, threshold, in_hsms.iter()))
}

pub(super) fn check_hsm_key(
    ctx: &KeyContext,
    tenant: &Tenant,
    name: &KeyName,
    key: &HsmPublicKey,
) -> Result<(), Refusal> {
    blocking::run(|| {
        with_other_keys(ctx, name, |threshold, in_hsms| check_hsm_key_not_held(tenant, key, threshold, in_hsms.iter()))
    })
}

/// Checks an imported HSM key, and keeps other imports waiting while the caller stores its record. Any two majorities
/// have a node in common, so two imports of one key cannot both be certified.
pub(super) async fn lock_unless_held<'a>(
    ctx: &'a KeyContext,
    record: &HsmKeyRecord,
) -> Result<MutexGuard<'a, ()>, Refusal> {
    let lock = ctx.import_lock.lock().await;
    check_hsm_key(ctx, &record.tenant, &record.name, record.public_key().ok_or(Reason::Bug)?)?;
    Ok(lock)
}

fn with_other_keys(
    ctx: &KeyContext,
    name: &KeyName,
    check: impl FnOnce(&[&KeyRecord], &[HsmKeyRecord]) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    // A failed session may leave its pending key only in the store. A key without a share may be only in memory.
    let mut threshold: BTreeMap<_, _> =
        ctx.keys.all().into_iter().map(|entry| (entry.record.name.clone(), entry.record)).collect();
    for row in ctx.store.keys()? {
        let record = KeyRecord::from_bytes(&row.record).map_err(tampered("a key's record"))?;
        threshold.insert(record.name.clone(), Arc::new(record));
    }
    threshold.remove(name);
    let mut in_hsms = Vec::new();
    for row in ctx.store.hsm_keys()? {
        let record = HsmKeyRecord::from_bytes(&row.record).map_err(tampered("a key's record"))?;
        let is_abandoned = row.certificate.is_none() && ctx.abandoned_imports.lock().contains(&record.name);
        if record.name != *name && !is_abandoned {
            in_hsms.push(record);
        }
    }
    check(&threshold.values().map(|record| &**record).collect::<Vec<_>>(), &in_hsms)
}

/// Notes the imports that have been abandoned, so that their keys can be imported under another name.
pub async fn find_abandoned(ctx: &Arc<KeyContext>) {
    for entry in ctx.hsm_keys.all() {
        let name = &entry.record.name;
        let is_open =
            entry.record.imported && entry.certificate.is_none() && !ctx.abandoned_imports.lock().contains(name);
        if !is_open || !has_expired(ctx, &entry) {
            continue;
        }
        let record = &entry.record;
        let is_abandoned = if record.home == *ctx.name() {
            give_up(ctx, record).await
        } else {
            is_inactive_at_home(ctx, record).await
        };
        if is_abandoned {
            tracing::info!(key = %name, "an unfinished import has expired; its key can be imported under another name");
            ctx.abandoned_imports.lock().insert(name.clone());
        }
    }
}

fn has_expired(ctx: &KeyContext, entry: &HsmKeyEntry) -> bool {
    let intent = names::stored_intent(ctx, entry).ok().and_then(|envelope| Intent::read_unverified(&envelope).ok());
    let Some((intent, now)) = intent.zip(ctx.peers.agreed_time()) else { return false };
    Duration::from_millis(now.0.saturating_sub(intent.expires_at.0)) > COMPLETION_MAX
}

/// Destroys the key of this node's own import, if the HSM has stored it. Returns whether the key is gone.
async fn give_up(ctx: &Arc<KeyContext>, record: &HsmKeyRecord) -> bool {
    // An active key may be pending in an older copy of the store. Once that copy is accepted, a single peer may be the
    // only one that has the certificate.
    let peers = ctx.peers.by_reachability();
    let answers = join_all(peers.iter().map(|peer| is_inactive_at(ctx, peer, record))).await;
    let is_pending = answers.into_iter().all(|is_inactive| is_inactive)
        && old_state::is_confirmed_current(ctx)
        && ctx.hsm_keys.get(&record.name).is_some_and(|entry| entry.certificate.is_none());
    let Some(public_key) = record.public_key().filter(|_| is_pending) else { return false };
    let destroyed = ctx.hsm.destroy_signing_key(record.object(), public_key.scheme()).await;
    destroyed
        .inspect_err(|error| tracing::warn!(key = %record.name, %error, "cannot destroy an abandoned key yet"))
        .is_ok()
}

/// A silent home node may have activated the key. Once it has left the cluster, only a retirement can show that.
async fn is_inactive_at_home(ctx: &Arc<KeyContext>, record: &HsmKeyRecord) -> bool {
    if ctx.bundle().roster().node(&record.home).is_none() {
        return ctx.retirements.get(&record.name).is_none();
    }
    is_inactive_at(ctx, &record.home, record).await
}

/// Whether the peer answers that it has no active key of this name, or another one.
async fn is_inactive_at(ctx: &Arc<KeyContext>, peer: &NodeName, record: &HsmKeyRecord) -> bool {
    let request = v1::FetchKeyRequest { name: record.name.to_string() };
    match ctx.peers.call(peer, |mut p| async move { p.fetch_key(request).await }).await {
        Ok(response) => {
            let signed = response.certificate.first().and_then(|statement| statement.signed.as_ref());
            signed.is_some_and(|envelope| envelope.payload != record.to_bytes())
        }
        Err(refusal) => refusal.reason == Reason::KeyNotFound,
    }
}
