//! Keeps a store that may be an older copy from destroying anything, and from serving this node's KEKs, token domains
//! and HSM keys. Peers show that a store is old by its audit log, and the backup directory by its generation.

use super::{Core, restore_fence};
use crate::telemetry::causes::tampered;
use parking_lot::{RwLock, RwLockReadGuard};
use prost::Message as _;
use std::sync::atomic::{AtomicBool, Ordering};
use tally_domain::{ActionKind, ExactReason, Intent, NodeName, Refusal, UnixMillis};
use tally_ports::store::Store;

/// What the node must remember about restores, and across takeovers. The time of a restore only identifies it, so no
/// clock has to be right.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RestoreNotes {
    /// The generation of a backup that is newer than the store, until it is restored or its loss is accepted.
    #[prost(uint64, optional, tag = "1")]
    pub newer_backup: Option<u64>,
    /// The last restore of the disk after which the store was compared with the backup.
    #[prost(uint64, optional, tag = "2")]
    pub compared_after: Option<u64>,
    /// The last restores of the disk and of a backup whose pending destructions were put into `held`.
    #[prost(uint64, repeated, tag = "3")]
    pub held_after: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    pub held: Vec<HeldDestruction>,
    /// The missing keys whose loss the operator has accepted.
    #[prost(string, repeated, tag = "5")]
    pub lost_keys: Vec<String>,
    /// The ID of the recovery key that this store last used.
    #[prost(bytes = "vec", tag = "6")]
    pub recovery_key: Vec<u8>,
    /// When it began to use that key. It has written no file under another key since.
    #[prost(uint64, tag = "7")]
    pub recovery_key_since_ms: u64,
    /// The generation at which a restore or an accepted loss left the store. The backup directory may be empty then.
    #[prost(uint64, optional, tag = "8")]
    pub settled_generation: Option<u64>,
    /// The entries of accepted losses that are not in the audit log yet, because the active edition has no such entry.
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub unlogged_losses: Vec<Vec<u8>>,
    /// The IDs of the recovery keys that this store used before `recovery_key`.
    #[prost(bytes = "vec", repeated, tag = "10")]
    pub former_recovery_keys: Vec<Vec<u8>>,
    /// The first entry of the archived segment that is known to be damaged.
    #[prost(uint64, optional, tag = "11")]
    pub damaged_segment: Option<u64>,
}

/// The destruction of a KEK version that was pending in a restored state, and may have been cancelled later.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeldDestruction {
    #[prost(bytes = "vec", tag = "1")]
    pub version_id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub due_ms: u64,
}

/// The stored notes, and whether this start has compared the store with the backup.
pub struct OldState {
    pub(super) notes: RwLock<RestoreNotes>,
    pub(super) update_lock: tokio::sync::Mutex<()>,
    is_compared: AtomicBool,
}

impl OldState {
    pub(super) fn load(store: &dyn Store, node: &NodeName) -> Result<Self, Refusal> {
        let stored = restore_fence::own_record(store, node)?.restore_notes;
        let notes = RestoreNotes::decode(stored.as_slice()).map_err(tampered("the restore notes"))?;
        Ok(Self { notes: notes.into(), update_lock: tokio::sync::Mutex::default(), is_compared: false.into() })
    }

    /// Call nothing else in this module while the guard is held.
    pub fn notes(&self) -> RwLockReadGuard<'_, RestoreNotes> {
        self.notes.read()
    }

    /// Call this once the notes have the comparison's result.
    pub fn mark_compared(&self) {
        self.is_compared.store(true, Ordering::Release);
    }
}

/// How the store compares with this machine's own backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreAge {
    /// The backup is no newer, or the node has none.
    Current,
    /// This start has not compared the two, but nothing suggests a restore.
    NotCompared,
    /// The node was restored, and has not compared the two since.
    Suspect,
    /// The backup is newer.
    Outdated,
}

pub fn store_age(ctx: &Core) -> StoreAge {
    let is_compared = ctx.config.recovery.is_none() || ctx.old_state.is_compared.load(Ordering::Acquire);
    let RestoreNotes { newer_backup, compared_after, .. } = *ctx.old_state.notes();
    if newer_backup.is_some() {
        StoreAge::Outdated
    } else if is_compared {
        StoreAge::Current
    } else if ctx.fences.restored_at().is_some_and(|at| Some(at.0) != compared_after) {
        StoreAge::Suspect
    } else {
        StoreAge::NotCompared
    }
}

/// Checks that the store may serve this node's KEKs, token domains and HSM keys.
///
/// # Errors
/// `STORE_OUTDATED`.
pub fn check_serves(ctx: &Core) -> Result<(), Refusal> {
    match store_age(ctx) {
        StoreAge::Current | StoreAge::NotCompared => Ok(()),
        StoreAge::Suspect | StoreAge::Outdated => {
            Err(Refusal::from(ExactReason::STORE_OUTDATED).with("node", ctx.name().as_str()))
        }
    }
}

/// As [`check_serves`], if the intent uses such a key. Freezes and retirements only stop it, and must keep working.
pub fn check_intent(ctx: &Core, intent: &Intent) -> Result<(), Refusal> {
    let Err(refusal) = check_serves(ctx) else { return Ok(()) };
    let is_home =
        ctx.hsm_keys.get_for_tenant(&intent.tenant, &intent.key).is_some_and(|key| key.record.home == *ctx.name());
    let is_control = matches!(
        intent.action_kind(),
        ActionKind::Freeze | ActionKind::Unfreeze | ActionKind::RetireKey | ActionKind::VetoPolicy
    );
    if is_home && !is_control { Err(refusal) } else { Ok(()) }
}

/// The time that a majority has confirmed, if background work may destroy stored keys, cards or log entries now.
pub fn time_for_destruction(ctx: &Core) -> Option<UnixMillis> {
    ctx.peers.agreed_time().filter(|_| is_confirmed_current(ctx))
}

/// Whether both a majority of nodes and the backup have shown that the store is no older copy.
pub fn is_confirmed_current(ctx: &Core) -> bool {
    restore_fence::is_confirmed(ctx) && ctx.check_not_fenced().is_ok() && store_age(ctx) == StoreAge::Current
}
