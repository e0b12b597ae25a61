//! Keeps it safe to replace the pending record of an interrupted key generation or import.
//!
//! A malicious holder can have the certificate of a record that another holder has since replaced. If this node
//! activated that record, too few honest nodes would have a share of it. A key is therefore activated from a
//! peer's certificate only after every other holder has confirmed that it still has the record. None can replace it
//! afterwards, because that needs a new session with this node. For the same reason, a generated key needs no
//! confirmation if this node knows that it has joined no later session. A holder that has lost the record with its disk
//! has replaced nothing, and counts as confirming.
//!
//! From edition 4, a node *keeps* a generated share once it may have signed the record, and joins no later session.

use crate::features::key::KeyContext;
use crate::net::wire;
use crate::state::keys::KeyEntry;
use futures_util::future::join_all;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::time::CLOCK_TOLERANCE_MS;
use tally_domain::{Digest, HsmLevel, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_ports::hsm::{HsmError, SealingKeyId};
use tally_proto::v1;

/// The entry of `KEY_NOT_ACTIVE`'s metadata that has the digest of the pending record.
const PENDING_RECORD: &str = "pending_record";
/// The entry that has the time at which that record was stored, in Unix milliseconds.
const PENDING_SINCE: &str = "pending_since";

impl KeyEntry {
    /// Whether clients may see the key. A retry can give a pending key another public key or chain code, and funds at
    /// its first addresses would be lost.
    pub fn has_final_addresses(&self) -> bool {
        self.state == KeyState::Active
    }
}

/// A task that may change a name's pending record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NameUse {
    /// A key generation or an import, which may replace the record.
    Session,
    /// The activation of the record from a peer's certificate.
    Activation,
}

/// The names that such tasks are working on. A name has one task at a time.
#[derive(Clone, Default)]
pub struct NamesInUse(Arc<Mutex<HashMap<KeyName, NameUse>>>);

/// Holds a name until it is dropped.
pub struct NameLock {
    names: NamesInUse,
    name: KeyName,
}

impl Drop for NameLock {
    fn drop(&mut self) {
        self.names.0.lock().remove(&self.name);
    }
}

/// Takes a name, or fails with `CONTENTION`, because two leaders must not wait for each other. A session fails
/// with `KEY_EXISTS` if this node keeps a share under that name.
pub fn lock_name(ctx: &KeyContext, name: &KeyName, purpose: NameUse) -> Result<NameLock, Refusal> {
    let mut names = ctx.names_in_use.0.lock();
    // The key may have become active since the request was admitted. A retry of the request then finds it.
    let is_active = ctx.keys.get(name).is_some_and(|entry| entry.state == KeyState::Active);
    if names.contains_key(name) || (is_active && purpose == NameUse::Session) {
        return Err(Reason::Contention.into());
    }
    names.insert(name.clone(), purpose);
    drop(names);
    let lock = NameLock { names: ctx.names_in_use.clone(), name: name.clone() };
    if purpose == NameUse::Session {
        if ctx.store.is_key_kept(name)? {
            let detail = "an interrupted attempt has signed a key with this name; it becomes active if any holder has \
                 all signatures. If it does not once all holders are running, choose another name";
            return Err(Refusal::new(Reason::KeyExists).with("detail", detail));
        }
        ctx.never_retried.lock().remove(name);
    }
    Ok(lock)
}

/// The answer to a peer that asks for a key that is not active. It names the pending record, unless a running session
/// may still replace that.
pub fn not_active(ctx: &KeyContext, name: &KeyName) -> Refusal {
    let refusal = Refusal::new(Reason::KeyNotActive);
    let is_idle = ctx.names_in_use.0.lock().get(name) != Some(&NameUse::Session);
    match ctx.store.key(name).ok().flatten().filter(|_| is_idle) {
        Some(row) => refusal
            .with(PENDING_RECORD, Digest::of(&row.record).to_string())
            .with(PENDING_SINCE, row.updated_at.0.to_string()),
        None => refusal,
    }
}

/// Checks that all other holders in the roster still have this record. The caller holds the name's lock.
pub async fn confirm_with_holders(ctx: &KeyContext, record: &KeyRecord) -> Result<(), Refusal> {
    if ctx.store.is_key_kept(&record.name)? || ctx.never_retried.lock().contains(&record.name) {
        return Ok(());
    }
    let bundle = ctx.bundle();
    let others = record.participants.iter().filter(|node| *node != ctx.name() && bundle.roster().node(node).is_some());
    let answers = join_all(others.map(|holder| confirm_with(ctx, holder, record)).collect::<Vec<_>>()).await;
    answers.into_iter().collect()
}

async fn confirm_with(ctx: &KeyContext, holder: &NodeName, record: &KeyRecord) -> Result<(), Refusal> {
    let request = v1::FetchKeyRequest { name: record.name.to_string() };
    let has_record = match ctx.peers.call(holder, |mut p| async move { p.fetch_key(request).await }).await {
        Ok(reply) => wire::key_certificate_from_proto(reply.certificate).unverified_record().is_some_and(|active| {
            active == *record || (active.epoch > record.epoch && active.identity() == record.identity())
        }),
        // This holder has lost its disk, and has replaced nothing. Its repair may need this node's share.
        Err(refusal) if refusal.reason == Reason::KeyNotFound => true,
        Err(refusal) if has_earlier_attempt(ctx, &refusal, &record.name)? => true,
        Err(refusal) => refusal.metadata.get(PENDING_RECORD) == Some(&Digest::of(&record.to_bytes()).to_string()),
    };
    let detail = "this holder has not confirmed that it has a share of the key";
    let unconfirmed = || Refusal::new(Reason::Participants).with("node", holder.as_str()).with("detail", detail);
    has_record.then_some(()).ok_or_else(unconfirmed)
}

/// Whether a holder's pending record is older than this node's. Its disk was then restored, and it has replaced nothing.
fn has_earlier_attempt(ctx: &KeyContext, answer: &Refusal, name: &KeyName) -> Result<bool, Refusal> {
    let theirs = answer.metadata.get(PENDING_SINCE).and_then(|time| time.parse().ok()).map(UnixMillis);
    let own = ctx.store.key(name)?.ok_or(Reason::KeyNotFound)?.updated_at;
    Ok(theirs.is_some_and(|theirs| theirs.plus(CLOCK_TOLERANCE_MS) < own))
}

pub fn stored_record(ctx: &KeyContext, name: &KeyName) -> Option<(KeyRecord, KeyState)> {
    let row = ctx.store.key(name).ok()??;
    KeyRecord::from_bytes(&row.record).ok().map(|record| (record, row.state))
}

/// Follows up on a session, whatever its outcome. `before` is the record that was stored when it started.
pub async fn after_session(ctx: &KeyContext, name: &KeyName, before: Option<KeyRecord>) {
    let Some((current, state)) = stored_record(ctx, name) else { return };
    // The background task asks the peers for the certificates of the keys that are pending in memory.
    if state == KeyState::Pending && ctx.keys.get(name).is_none_or(|entry| entry.state == KeyState::Pending) {
        ctx.keys.put(current.clone(), state);
    }
    if state == KeyState::Pending && !current.imported && before.as_ref() != Some(&current) {
        ctx.never_retried.lock().insert(name.clone());
    }
    if let Some(before) = before {
        erase_replaced(ctx, &before, &current).await;
    }
}

/// Destroys the sealing key of a pending share that another request has replaced. The share of an abandoned import
/// belongs to a key that holds funds, and copies of the database may still contain it.
pub async fn erase_replaced(ctx: &KeyContext, replaced: &KeyRecord, current: &KeyRecord) {
    if replaced.request_id == current.request_id {
        return;
    }
    let name = &replaced.name;
    if replaced.imported && ctx.config.hsm.level == HsmLevel::Shares {
        tracing::warn!(key = %name, "an import was abandoned, and this node {}", HsmLevel::CANNOT_ERASE);
    }
    match ctx.hsm.destroy_sealing_key(SealingKeyId::derive(name, replaced.epoch, &replaced.request_id)).await {
        Ok(()) | Err(HsmError::KeyNotFound { .. }) => {}
        Err(error) => tracing::warn!(key = %name, %error, "cannot destroy the HSM key of an abandoned import's share"),
    }
}
