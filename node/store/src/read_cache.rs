//! Remembers two kinds of answers that requests need again and again:
//!
//! - Which tables have no row for a recent request. A node looks up a request in up to seven tables, and the rules do so
//!   again for each write. The first lookup asks them all in one statement, and the others are answered from memory.
//! - The backup copy of a key, whose state is checked before each wrap.
//!
//! An answer is forgotten before a write that may change it, and is not remembered again until that write's transaction
//! has ended. It is therefore always the answer that the file would give, inside that transaction and outside it. This
//! relies on the store's lock, which makes this process the only writer.

use crate::routine::{Rows, added_rows, is_routine};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tally_domain::{RequestId, Tenant};
use tally_ports::store::Write;
use tally_ports::store::hsm_backup::KeyCopy;
use tally_ports::store::rules::{Read, RequestRef};

/// Few KEKs are busy at once.
const KEY_COPIES_MAX: usize = 32;

/// Far more than the requests in progress, so that one seldom displaces another. A prime, so that every byte of an ID
/// affects its slot.
const REQUEST_SLOTS: u16 = 1021;

#[derive(Default)]
pub struct ReadCache(Mutex<State>);

#[derive(Default)]
struct State {
    /// By [`slot`].
    requests: BTreeMap<u16, RecentRequest>,
    /// Each with whether it has been verified.
    key_copies: Vec<(KeyCopy, bool)>,
    /// What the open transaction may change, if there is one.
    writing: Option<Affected>,
    finished_writes: u64,
}

/// A request that had no rows when it was looked up. Only routine writes have followed, which may have been rolled back.
struct RecentRequest {
    tenant: Tenant,
    id: RequestId,
    may_be_reserved: bool,
    may_have_attempts: bool,
}

fn slot(request: &RequestId) -> u16 {
    (u128::from_be_bytes(request.0) % u128::from(REQUEST_SLOTS)) as u16
}

/// The answers that a transaction may change.
pub enum Affected {
    /// It may store a first row for these requests.
    Only(Vec<RequestId>),
    Any,
}

impl Affected {
    pub fn by<'a>(writes: impl Iterator<Item = &'a Write> + Clone) -> Self {
        match writes.clone().all(is_routine) {
            true => Self::Only(writes.filter_map(added_rows).map(|(request, _)| request).collect()),
            false => Self::Any,
        }
    }

    fn includes(&self, request: &RequestId) -> bool {
        match self {
            Self::Only(requests) => requests.contains(request),
            Self::Any => true,
        }
    }
}

/// The moment before a lookup.
pub struct LookupStart(u64);

impl ReadCache {
    /// Whether it is certain that the request has no such rows.
    fn lacks(&self, request: RequestRef<'_>, rows: Rows) -> bool {
        let state = self.0.lock();
        let recent = state.requests.get(&slot(request.1)).filter(|recent| (&recent.tenant, &recent.id) == request);
        recent.is_some_and(|recent| match rows {
            Rows::Request => !recent.may_be_reserved,
            Rows::Attempts => !recent.may_have_attempts,
            Rows::Rare => true,
        })
    }

    /// Reads rows of one request, unless it is known to have none.
    pub fn read<T: Default>(&self, request: RequestRef<'_>, rows: Rows, read: impl FnOnce() -> Read<T>) -> Read<T> {
        if self.lacks(request, rows) { Ok(T::default()) } else { read() }
    }

    /// The writer calls this after the rules have allowed a write, and before it changes any row.
    pub fn before_edits(&self, write: &Write) {
        let Some((request, rows)) = added_rows(write) else { return };
        if let Some(recent) = self.0.lock().requests.get_mut(&slot(&request)) {
            recent.may_be_reserved |= rows == Rows::Request;
            recent.may_have_attempts |= rows == Rows::Attempts;
        }
    }

    pub fn begin_lookup(&self) -> LookupStart {
        LookupStart(self.0.lock().finished_writes)
    }

    /// Remembers that a lookup found no row, unless a transaction may have stored one since it began.
    pub fn insert_new(&self, start: LookupStart, (tenant, request): RequestRef<'_>) {
        let mut state = self.0.lock();
        let is_being_written = state.writing.as_ref().is_some_and(|affected| affected.includes(request));
        if state.finished_writes == start.0 && !is_being_written {
            let new = RecentRequest {
                tenant: tenant.clone(),
                id: *request,
                may_be_reserved: false,
                may_have_attempts: false,
            };
            state.requests.insert(slot(request), new);
        }
    }

    pub fn key_copy(&self, object: &[u8; 16]) -> Option<(KeyCopy, bool)> {
        self.0.lock().key_copies.iter().find(|(copy, _)| copy.object == object).cloned()
    }

    /// Remembers what a lookup found, unless a transaction may have changed it since the lookup began.
    pub fn insert_key_copy(&self, start: LookupStart, found: &(KeyCopy, bool)) {
        let mut state = self.0.lock();
        if state.finished_writes == start.0 && !matches!(state.writing, Some(Affected::Any)) {
            state.key_copies.truncate(KEY_COPIES_MAX - 1);
            state.key_copies.insert(0, found.clone());
        }
    }

    /// Call this with the write connection locked, and drop the result before unlocking it.
    pub fn begin_write(&self, affected: Affected) -> Writing<'_> {
        let mut state = self.0.lock();
        if matches!(affected, Affected::Any) {
            state.requests.clear();
            state.key_copies.clear();
        }
        state.writing = Some(affected);
        Writing(self)
    }
}

/// A use of the write connection.
pub struct Writing<'a>(&'a ReadCache);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.writing = None;
        state.finished_writes += 1;
    }
}
