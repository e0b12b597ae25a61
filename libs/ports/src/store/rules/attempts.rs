//! A node votes once in an attempt, and then releases one partial signature or promises never to.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edits, Tables, store_as_given, unchanged};
use crate::store::{AttemptId, AttemptState, Conflict};
use tally_domain::Digest;

pub fn vote(tables: &dyn Tables, attempt: &AttemptId, message: &[u8]) -> Edits<'static> {
    tables.request_blockers((&attempt.tenant, &attempt.request))?.require_none()?;
    match tables.attempt(attempt)? {
        None => store_as_given(),
        Some(stored) if matches!(stored.row.state, AttemptState::Abandoned(_)) => Err(Conflict::Abandoned.into()),
        Some(stored) if stored.message.as_deref() == Some(message) => unchanged(),
        Some(_) => Err(Conflict::Voted.into()),
    }
}

pub fn spend(tables: &dyn Tables, presignature: &Digest) -> Edits<'static> {
    if tables.is_spent(presignature)? { Err(Conflict::Spent.into()) } else { store_as_given() }
}

pub fn release(tables: &dyn Tables, attempt: &AttemptId, partial: &[u8]) -> Edits<'static> {
    tables.request_blockers((&attempt.tenant, &attempt.request))?.require_none()?;
    match tables.attempt(attempt)?.ok_or(Conflict::NotVoted)?.row.state {
        AttemptState::Voted(_) => store_as_given(),
        AttemptState::Abandoned(_) => Err(Conflict::Abandoned.into()),
        AttemptState::Released { partial: released, .. } if released == partial => unchanged(),
        AttemptState::Released { .. } => Err(Conflict::Released.into()),
    }
}

pub fn abandon(tables: &dyn Tables, attempt: &AttemptId) -> Edits<'static> {
    match tables.attempt(attempt)?.map(|stored| stored.row.state) {
        None | Some(AttemptState::Voted(_)) => store_as_given(),
        Some(AttemptState::Abandoned(_)) => unchanged(),
        Some(AttemptState::Released { .. }) => Err(Conflict::Released.into()),
    }
}
