//! Remembers two kinds of answers that requests need again and again:
//!
//! - That no table has a row for a request ID. A node looks up a new request in up to seven tables. The first lookup
//!   asks them all in one statement, and the others are answered from memory.
//! - The backup copy of a key, whose state is checked before each wrap.
//!
//! An answer is forgotten before a transaction that may change it begins, and is not remembered again until that
//! transaction has ended. It is therefore always the answer that the file would give. This relies on the store's lock,
//! which makes this process the only writer.

use crate::routine::{added_request, is_routine};
use parking_lot::Mutex;
use tally_domain::{RequestId, Tenant};
use tally_ports::store::Write;
use tally_ports::store::hsm_backup::KeyCopy;
use tally_ports::store::rules::RequestRef;

/// The most answers of each kind. The lookups for one request follow each other closely, and few KEKs are busy at once.
const REMEMBERED_MAX: usize = 32;

#[derive(Default)]
pub struct ReadCache(Mutex<State>);

#[derive(Default)]
struct State {
    new_requests: Vec<(Tenant, RequestId)>,
    /// Each with whether it has been verified.
    key_copies: Vec<(KeyCopy, bool)>,
    /// What the open transaction may change, if there is one.
    writing: Option<Affected>,
    finished_writes: u64,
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
            true => Self::Only(writes.filter_map(added_request).collect()),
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
    /// Whether it is certain that no table has a row for the request.
    pub fn is_new(&self, (tenant, request): RequestRef<'_>) -> bool {
        self.0.lock().new_requests.iter().any(|(new_tenant, new)| new == request && new_tenant == tenant)
    }

    pub fn begin_lookup(&self) -> LookupStart {
        LookupStart(self.0.lock().finished_writes)
    }

    /// Remembers that a lookup found no row, unless a transaction may have stored one since it began.
    pub fn insert_new(&self, start: LookupStart, (tenant, request): RequestRef<'_>) {
        let mut state = self.0.lock();
        let is_being_written = state.writing.as_ref().is_some_and(|affected| affected.includes(request));
        if state.finished_writes == start.0 && !is_being_written {
            remember(&mut state.new_requests, (tenant.clone(), *request));
        }
    }

    pub fn key_copy(&self, object: &[u8; 16]) -> Option<(KeyCopy, bool)> {
        self.0.lock().key_copies.iter().find(|(copy, _)| copy.object == object).cloned()
    }

    /// Remembers what a lookup found, unless a transaction may have changed it since the lookup began.
    pub fn insert_key_copy(&self, start: LookupStart, found: &(KeyCopy, bool)) {
        let mut state = self.0.lock();
        if state.finished_writes == start.0 && !matches!(state.writing, Some(Affected::Any)) {
            remember(&mut state.key_copies, found.clone());
        }
    }

    /// Call this with the write connection locked, and drop the result before unlocking it.
    pub fn begin_write(&self, affected: Affected) -> Writing<'_> {
        let mut state = self.0.lock();
        state.new_requests.retain(|(_, request)| !affected.includes(request));
        if matches!(affected, Affected::Any) {
            state.key_copies.clear();
        }
        state.writing = Some(affected);
        Writing(self)
    }
}

fn remember<T>(answers: &mut Vec<T>, answer: T) {
    if answers.len() == REMEMBERED_MAX {
        answers.remove(0);
    }
    answers.push(answer);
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
