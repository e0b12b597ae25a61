//! A request id names one intent and has at most one result.

use super::{Edit, Edits, Read, RequestRef, Tables, require, store, unchanged};
use crate::ports::store::{Conflict, RequestState, ReserveId};
use crate::time::UnixMillis;

pub fn reserve<'a>(tables: &dyn Tables, claim: &'a ReserveId) -> Edits<'a> {
    let request = (&claim.tenant, &claim.request);
    let Some(known) = tables.request(request)? else { return store() };
    if known.claim.intent_digest == claim.intent_digest {
        return set_refusal(tables, request, &known.state, None, claim.at);
    }
    require(known.yields_to(&claim.client), Conflict::RequestDigest)?;
    // The previous intent may have progressed further under an earlier bundle.
    let former = tables.activity(request)?;
    require(!(former.voted || former.attempted || former.waited || former.judged), Conflict::RequestDigest)?;
    Ok(vec![Edit::ReplaceIntent(claim)])
}

/// Frees a request ID if no action has been taken for it.
pub fn free<'a>(tables: &dyn Tables, request: RequestRef<'a>) -> Edits<'a> {
    if tables.request(request)?.is_none_or(|known| matches!(known.state, RequestState::Completed(_))) {
        return unchanged();
    }
    let done = tables.activity(request)?;
    if done.voted || done.attempted || done.judged || tables.objections(request)?.any() {
        return unchanged();
    }
    Ok(vec![Edit::Store, Edit::StopWaiting(request)])
}

pub fn refuse<'a>(tables: &dyn Tables, request: RequestRef<'a>, reason: &'a str, at: UnixMillis) -> Edits<'a> {
    set_refusal(tables, request, &state(tables, request)?, Some(reason), at)
}

/// Stores a result even after a rejection or a cancellation, because other nodes have already produced it.
pub fn complete<'a>(tables: &dyn Tables, request: RequestRef<'a>, result: &[u8]) -> Edits<'a> {
    let progress = tables.progress(request)?.ok_or(Conflict::NoRequest)?;
    match progress.result {
        Some(known) if known == result => unchanged(),
        Some(_) => Err(Conflict::Completed.into()),
        None if progress.waited => Ok(vec![Edit::Store, Edit::StopWaiting(request)]),
        None => store(),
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
    if matches!(state, RequestState::Completed(_)) || tables.objections(request)?.any() {
        return unchanged();
    }
    Ok(vec![Edit::SetRefusal { request, reason, at }])
}
