//! The reads that the store's rules ask for, inside the writer's transaction. Each is at most one statement.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules.

use crate::packed;
use crate::read::{self, number};
use crate::read_cache::ReadCache;
use crate::routine::Rows;
use crate::sql::{column, first};
use crate::{approvals, archive, bundle, checks, expiry, freeze, kek, retirement, state_sync, tombstones};
use rusqlite::{Connection, Params, params};
use std::cell::RefCell;
use tally_domain::activation::BundleName;
use tally_domain::inherited::InheritedRequest;
use tally_domain::key::end::RetirementState;
use tally_domain::{Digest, FreezeName, Incarnation, KekNumber, KekState, KeyName, NodeName, UnixMillis};
use tally_ports::hsm::KekId;
use tally_ports::store::rules::{
    ActiveBundle, Activity, KeyBlockers, Progress, Read, RequestBlockers, RequestRef, StoredAttempt, Tables,
};
use tally_ports::store::{
    ApprovalRow, ArchiveMarks, AttemptId, EpochRow, ExpiryRow, HsmKeyRow, InterruptedCheck, KeyRow, PeerHead,
    RequestRow, SegmentRow, ShrinkCandidate, StateSyncRow, SyncSourceRow, SyncedKeyName, Tombstone,
};

/// Answers that the rules ask for repeatedly. They stay true for as long as the write connection applies only
/// [routine](crate::routine) writes, and rolls nothing back.
#[derive(Default)]
pub struct Memo {
    pub log_size: Option<u64>,
    state_sync: Option<Option<StateSyncRow>>,
    active_bundle: Option<Option<ActiveBundle>>,
    expiry_mark: Option<Option<UnixMillis>>,
    /// The last KEK version that was found.
    kek_state: Option<(KeyName, KekNumber, KekState)>,
    /// The last key that was found to be neither frozen nor retired.
    unblocked_key: Option<KeyName>,
}

fn read_once<T: Clone>(remembered: &mut Option<T>, read: impl FnOnce() -> Read<T>) -> Read<T> {
    let value = remembered.take().map_or_else(read, Ok)?;
    Ok(remembered.insert(value).clone())
}

pub struct SqlTables<'a> {
    pub c: &'a Connection,
    pub memo: &'a RefCell<Memo>,
    pub cache: &'a ReadCache,
}

impl SqlTables<'_> {
    fn exists(&self, sql: &str, params: impl Params) -> Read<bool> {
        Ok(first(self.c, sql, params, |_| Ok(()))?.is_some())
    }
}

impl Tables for SqlTables<'_> {
    fn request(&self, (tenant, request): RequestRef<'_>) -> Read<Option<RequestRow>> {
        self.cache.read((tenant, request), Rows::Request, || read::request(self.c, tenant, request))
    }

    fn progress(&self, (tenant, request): RequestRef<'_>) -> Read<Option<Progress>> {
        let sql = "SELECT result, EXISTS (SELECT 1 FROM waiting WHERE tenant = ?1 AND request = ?2)
                   FROM request WHERE tenant = ?1 AND request = ?2";
        first(self.c, sql, params![tenant.as_str(), request.0], |row| {
            Ok(Progress { result: packed::optional(self.c, row, 0)?, awaited_approval: column(row, 1)? })
        })
    }

    fn activity(&self, (tenant, request): RequestRef<'_>) -> Read<Activity> {
        let sql = "SELECT voted IS NOT 0,
                   EXISTS (SELECT 1 FROM attempt INDEXED BY attempt_by_request WHERE tenant = ?1 AND request = ?2),
                   EXISTS (SELECT 1 FROM waiting WHERE tenant = ?1 AND request = ?2),
                   EXISTS (SELECT 1 FROM approval WHERE tenant = ?1 AND request = ?2)
                   FROM request WHERE tenant = ?1 AND request = ?2";
        let found = first(self.c, sql, params![tenant.as_str(), request.0], |row| {
            Ok(Activity {
                voted: column(row, 0)?,
                attempted: column(row, 1)?,
                awaited_approval: column(row, 2)?,
                has_verdict: column(row, 3)?,
            })
        })?;
        Ok(found.unwrap_or_default())
    }

    fn request_blockers(&self, (tenant, request): RequestRef<'_>) -> Read<RequestBlockers> {
        self.cache
            .read((tenant, request), Rows::Rare, || approvals::rejection_and_cancellation(self.c, tenant, request))
    }

    fn verdicts(&self, (tenant, request): RequestRef<'_>) -> Read<Vec<ApprovalRow>> {
        approvals::approvals(self.c, tenant, request)
    }

    fn attempt(&self, a: &AttemptId) -> Read<Option<StoredAttempt>> {
        let sql = "SELECT attempt, statement, body, partial, certificate, abandoned
                   FROM attempt INDEXED BY attempt_by_request WHERE tenant = ?1 AND request = ?2 AND attempt = ?3";
        let id = params![a.tenant.as_str(), a.request.0, a.attempt.0];
        let read = || first(self.c, sql, id, |row| read::stored_attempt(self.c, row));
        self.cache.read((&a.tenant, &a.request), Rows::Attempts, read)
    }

    fn is_spent(&self, presignature: &Digest) -> Read<bool> {
        self.exists("SELECT 1 FROM spent WHERE presignature = ?1", [presignature.0])
    }

    fn tombstone(&self, request: RequestRef<'_>) -> Read<Option<Tombstone>> {
        self.cache.read(request, Rows::Rare, || tombstones::get(self.c, request))
    }

    fn shrink_candidate(&self, request: RequestRef<'_>) -> Read<Option<ShrinkCandidate>> {
        tombstones::candidate(self.c, request)
    }

    fn expiry_mark(&self) -> Read<Option<UnixMillis>> {
        read_once(&mut self.memo.borrow_mut().expiry_mark, || expiry::mark(self.c))
    }

    fn expirable(&self, until: UnixMillis, limit: u32) -> Read<Vec<ExpiryRow>> {
        expiry::expirable(self.c, until, limit)
    }

    fn archive_key(&self) -> Read<Option<Vec<u8>>> {
        archive::key(self.c)
    }

    fn archive_marks(&self) -> Read<ArchiveMarks> {
        archive::marks(self.c)
    }

    fn segment_containing(&self, entry: u64) -> Read<Option<SegmentRow>> {
        archive::segment_containing(self.c, entry)
    }

    fn log_size(&self) -> Read<u64> {
        read::log_size(self.c)
    }

    fn key(&self, name: &KeyName) -> Read<Option<KeyRow>> {
        read::key(self.c, name)
    }

    fn key_epochs(&self, name: &KeyName) -> Read<Vec<EpochRow>> {
        crate::epoch::rows(self.c, name)
    }

    fn hsm_key(&self, name: &KeyName) -> Read<Option<HsmKeyRow>> {
        read::hsm_key(self.c, name)
    }

    fn retirement_state(&self, name: &KeyName) -> Read<Option<RetirementState>> {
        retirement::state(self.c, name)
    }

    fn kek_state(&self, kek: &KeyName, number: KekNumber) -> Read<Option<KekState>> {
        let last = &mut self.memo.borrow_mut().kek_state;
        if let Some((.., state)) = last.as_ref().filter(|last| (&last.0, last.1) == (kek, number)) {
            return Ok(Some(*state));
        }
        let sql = "SELECT state, destroy_at FROM kek_version WHERE kek = ?1 AND number = ?2";
        let state = first(self.c, sql, params![kek.as_str(), number.0], |row| kek::state(row, 0))?;
        *last = state.map(|state| (kek.clone(), number, state));
        Ok(state)
    }

    fn last_kek_number(&self, kek: &KeyName) -> Read<Option<KekNumber>> {
        let sql = "SELECT number FROM kek_version WHERE kek = ?1 ORDER BY number DESC";
        first(self.c, sql, [kek.as_str()], |row| column(row, 0).map(KekNumber))
    }

    fn has_kek_id(&self, id: KekId) -> Read<bool> {
        self.exists("SELECT 1 FROM kek_version WHERE id = ?1", [id.0])
    }

    fn has_freeze(&self, name: &FreezeName) -> Read<bool> {
        self.exists("SELECT 1 FROM freeze WHERE node = ?1 AND id = ?2", params![name.by.as_str(), name.id.0])
    }

    fn key_blockers(&self, key: &KeyName) -> Read<KeyBlockers> {
        let unblocked = &mut self.memo.borrow_mut().unblocked_key;
        if unblocked.as_ref() == Some(key) {
            return Ok(KeyBlockers { freezes: Vec::new(), retired: false });
        }
        let blockers = freeze::key_blockers(self.c, key)?;
        if blockers.freezes.is_empty() && !blockers.retired {
            *unblocked = Some(key.clone());
        }
        Ok(blockers)
    }

    fn state_sync(&self) -> Read<Option<StateSyncRow>> {
        read_once(&mut self.memo.borrow_mut().state_sync, || state_sync::state(self.c))
    }

    fn sync_sources(&self) -> Read<Vec<SyncSourceRow>> {
        state_sync::sync_sources(self.c)
    }

    fn inherited_request(&self, request: RequestRef<'_>) -> Read<Option<InheritedRequest>> {
        self.cache.read(request, Rows::Rare, || state_sync::inherited_request(self.c, request))
    }

    fn synced_name(&self, name: &KeyName) -> Read<Vec<SyncedKeyName>> {
        state_sync::synced_name(self.c, name)
    }

    fn active_bundle(&self) -> Read<Option<ActiveBundle>> {
        read_once(&mut self.memo.borrow_mut().active_bundle, || bundle::active(self.c))
    }

    fn bundle_names(&self) -> Read<Vec<BundleName>> {
        bundle::names(self.c)
    }

    fn bundle_vote(&self, previous: &Digest) -> Read<Option<Digest>> {
        let sql = "SELECT digest FROM bundle_vote WHERE previous = ?1";
        first(self.c, sql, [previous.0], |row| column(row, 0).map(Digest))
    }

    fn vetoed_by(&self, bundle: &Digest) -> Read<Vec<NodeName>> {
        bundle::vetoed_by(self.c, bundle)
    }

    fn incarnation(&self, peer: Option<&NodeName>) -> Read<Option<Incarnation>> {
        read::incarnation(self.c, peer)
    }

    fn peer_head(&self, peer: &NodeName) -> Read<Option<PeerHead>> {
        read::peer_head(self.c, peer)
    }

    fn checkpoint_size(&self) -> Read<Option<u64>> {
        first(self.c, "SELECT size FROM checkpoint", [], |row| number(row, 0))
    }

    fn interrupted_check(&self, key: &KeyName, peer: &NodeName) -> Read<Option<InterruptedCheck>> {
        Ok(checks::all_interrupted(self.c)?.into_iter().find(|row| row.key == *key && row.peer == *peer))
    }
}
