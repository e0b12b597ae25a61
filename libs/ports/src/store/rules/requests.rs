//! A request id names one intent and has at most one result.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edit, Edits, Read, RequestRef, Tables, expiry, require, store_as_given, unchanged};
use crate::store::{Conflict, RequestState, ReserveId};
use tally_domain::Action;
use tally_domain::time::UnixMillis;

pub fn reserve<'a>(tables: &dyn Tables, id: &'a ReserveId) -> Edits<'a> {
    let request = (&id.tenant, &id.request);
    let Some(stored) = tables.request(request)? else { return expiry::admit(tables, id, Edit::Store) };
    if stored.reserved_id.intent_digest == id.intent_digest {
        // A cancellation or a former holder names only a digest, which may be that of a forgotten call. Their record has
        // another category than that call, or that of a signature without the time that a JWT's own record has.
        let lacks_time = id.action == Action::Sign && stored.reserved_id.expirable_since.is_none();
        if stored.reserved_id.action != id.action || lacks_time {
            expiry::check_after_mark(tables, id)?;
        }
        return set_refusal(tables, request, &stored.state, None, id.at);
    }
    require(stored.is_reusable_by(&id.client), Conflict::RequestDigest)?;
    // The previous intent may have progressed further under an earlier bundle.
    let previous_activity = tables.activity(request)?;
    require(
        !(previous_activity.voted
            || previous_activity.attempted
            || previous_activity.awaited_approval
            || previous_activity.has_verdict),
        Conflict::RequestDigest,
    )?;
    expiry::admit(tables, id, Edit::ReplaceIntent(id))
}

/// Frees a request ID if no action has been taken for it.
pub fn free<'a>(tables: &dyn Tables, request: RequestRef<'a>) -> Edits<'a> {
    if tables.request(request)?.is_none_or(|stored| matches!(stored.state, RequestState::Completed(_))) {
        return unchanged();
    }
    let activity = tables.activity(request)?;
    if activity.voted || activity.attempted || activity.has_verdict || tables.request_blockers(request)?.any() {
        return unchanged();
    }
    Ok(vec![Edit::Store, Edit::ClearPending(request)])
}

pub fn refuse<'a>(tables: &dyn Tables, request: RequestRef<'a>, reason: &'a str, at: UnixMillis) -> Edits<'a> {
    set_refusal(tables, request, &state(tables, request)?, Some(reason), at)
}

/// Stores a result even after a rejection or a cancellation, because other nodes have already produced it.
pub fn complete<'a>(tables: &dyn Tables, request: RequestRef<'a>, result: &[u8]) -> Edits<'a> {
    let progress = tables.progress(request)?.ok_or(Conflict::NoRequest)?;
    match progress.result {
        Some(stored) if stored == result => unchanged(),
        Some(_) => Err(Conflict::Completed.into()),
        None if progress.awaited_approval => Ok(vec![Edit::Store, Edit::ClearPending(request)]),
        None => store_as_given(),
    }
}

pub fn finalize<'a>(tables: &dyn Tables, request: RequestRef<'a>, provisional: &[u8], result: &[u8]) -> Edits<'a> {
    match tables.progress(request)?.ok_or(Conflict::NoRequest)?.result {
        Some(stored) if stored == result => unchanged(),
        Some(stored) if stored == provisional => store_as_given(),
        Some(_) | None => Err(Conflict::Completed.into()),
    }
}

/// The state of a request whose id must be reserved.
pub fn state(tables: &dyn Tables, request: RequestRef<'_>) -> Read<RequestState> {
    Ok(tables.request(request)?.ok_or(Conflict::NoRequest)?.state)
}

/// Sets or clears the failure reason. Never overwrites a result, a rejection or a cancellation.
fn set_refusal<'a>(
    tables: &dyn Tables,
    request: RequestRef<'a>,
    state: &RequestState,
    reason: Option<&'a str>,
    at: UnixMillis,
) -> Edits<'a> {
    if matches!(state, RequestState::Completed(_)) || tables.request_blockers(request)?.any() {
        return unchanged();
    }
    Ok(vec![Edit::SetRefusal { request, reason, at }])
}
