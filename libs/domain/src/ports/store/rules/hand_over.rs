//! State sync rules. A new machine makes no commitment until enough peers have sent it theirs. After that, it makes no
//! commitment that contradicts the synced state.

use super::{Edit, Edits, Objections, Read, RequestRef, Tables, require, store, unchanged};
use crate::bound::BoundRequest;
use crate::claim::Voted;
use crate::key::KeyRecord;
use crate::ports::store::{ApprovalWrite, Conflict, FreezeWrite, HandOverWrite, KeyEndWrite, ToldName, Write};
use crate::{Action, KeyName};

/// Rejects a write that must wait for state sync to finish, or that contradicts the synced state.
pub fn gate(tables: &dyn Tables, write: &Write) -> Read<()> {
    if !is_gated(write) {
        return Ok(());
    }
    let Some(hand_over) = tables.hand_over()? else { return Ok(()) };
    require(hand_over.finished, Conflict::Learning)?;
    match write {
        Write::ReserveId(id) => {
            let bound = tables.bound_request((&id.tenant, &id.request))?;
            Ok(require(bound.is_none_or(|bound| bound.intent == Some(id.intent_digest)), Conflict::RequestDigest)?)
        }
        Write::Vote { attempt, .. } => {
            let bound = require_open(tables, (&attempt.tenant, &attempt.request))?;
            Ok(require(!bound.is_some_and(|bound| bound.has_used(attempt.attempt)), Conflict::Voted)?)
        }
        // This node's previous machine may have released its partial signature.
        Write::Abandon { attempt, .. } => {
            let bound = tables.bound_request((&attempt.tenant, &attempt.request))?;
            Ok(require(!bound.is_some_and(|bound| bound.has_used(attempt.attempt)), Conflict::Released)?)
        }
        Write::Claim { tenant, by, .. } => require_open(tables, (tenant, &by.request)).map(drop),
        Write::Approval(ApprovalWrite::NotRejected { tenant, request }) => {
            require_open(tables, (tenant, request)).map(drop)
        }
        Write::Approval(ApprovalWrite::Await(row)) => require_open(tables, (&row.tenant, &row.request)).map(drop),
        Write::PutHsmKey { name, record, .. } => require_name(tables, name, |told| told.record == *record),
        // A retried key generation produces a different record.
        Write::PutPendingKey { name, request, .. } => require_name(tables, name, |told| {
            told.certificate.is_empty() && KeyRecord::from_bytes(&told.record).is_ok_and(|r| r.request_id == *request)
        }),
        _ => Ok(()),
    }
}

fn is_gated(write: &Write) -> bool {
    match write {
        // Freezes and vetoes only block operations, so they need not wait for state sync.
        Write::ReserveId(id) => !matches!(id.action, Action::Freeze | Action::VetoPolicy),
        Write::Vote { .. }
        | Write::Claim { .. }
        | Write::Abandon { .. }
        | Write::PutPendingKey { .. }
        | Write::PutHsmKey { .. }
        | Write::Approval(ApprovalWrite::NotRejected { .. } | ApprovalWrite::Await(_))
        | Write::Freeze(FreezeWrite::Unfrozen { .. })
        | Write::KeyEnd(_, KeyEndWrite::Destroyable | KeyEndWrite::EraseShare) => true,
        _ => false,
    }
}

/// Returns the synced state of a request. Fails if that state includes a rejection or a cancellation.
fn require_open(tables: &dyn Tables, request: RequestRef<'_>) -> Read<Option<BoundRequest>> {
    let bound = tables.bound_request(request)?;
    if let Some(objection) = bound.as_ref().and_then(|bound| bound.objection.as_ref()) {
        let rejected_by = objection.rejected_by.clone();
        Objections { cancelled: rejected_by.is_none(), rejected_by }.require_none()?;
    }
    Ok(bound)
}

fn require_name(tables: &dyn Tables, name: &KeyName, is_same: impl Fn(&ToldName) -> bool) -> Read<()> {
    Ok(require(tables.told_name(name)?.iter().all(is_same), Conflict::KeyExists)?)
}

pub fn edits(tables: &dyn Tables, write: &HandOverWrite) -> Edits<'static> {
    match write {
        HandOverWrite::Begin { .. } if tables.hand_over()?.is_some() => unchanged(),
        HandOverWrite::Progress(row) => {
            let learns = tables.hand_over()?.is_some_and(|hand_over| !hand_over.finished);
            let before = tables.tellers()?.into_iter().find(|known| known.teller == row.teller);
            let follows = before.map_or(row.pages == 1, |before| !before.is_done() && row.pages == before.pages + 1);
            require(learns && follows, Conflict::Backwards)?;
            store()
        }
        HandOverWrite::Request(told) => {
            let known = tables.bound_request((&told.tenant, &told.request))?;
            let merged = known.clone().map_or_else(|| told.clone(), |known| known.merge(told));
            if known.as_ref() == Some(&merged) { unchanged() } else { Ok(vec![Edit::Bind(merged)]) }
        }
        HandOverWrite::AdoptHsmKey { name, row, .. } => match tables.hsm_key(name)? {
            Some(known) if known.record == row.record && known.certificate.is_some() => unchanged(),
            Some(known) if known.record == row.record => store(),
            None if tables.key(name)?.is_none() => store(),
            Some(_) | None => Err(Conflict::KeyExists.into()),
        },
        HandOverWrite::Finish => {
            let done = tables.tellers()?.iter().filter(|row| row.is_done()).count();
            require(tables.hand_over()?.is_some_and(|row| done >= row.needed as usize), Conflict::Learning)?;
            store()
        }
        HandOverWrite::Begin { .. }
        | HandOverWrite::Claim(..)
        | HandOverWrite::Forgotten(..)
        | HandOverWrite::Name(_) => store(),
    }
}

/// Returns the record to store for a [`HandOverWrite::Claim`], given the claimant's existing reservations on the limit
/// bucket. A reservation that several sync sources report is stored once.
pub fn told_claim(known: &[Voted], told: &Voted) -> Voted {
    let own = || known.iter().filter(|known| known.by == told.by);
    match own().find(|known| known.intervals == told.intervals) {
        Some(same) => Voted { first: same.first.min(told.first), last: same.last.max(told.last), ..same.clone() },
        None => Voted { nth: own().map(|known| known.nth).max().unwrap_or(0).saturating_add(1), ..told.clone() },
    }
}
