//! Only archived entries leave the log, only finished requests shrink, and a tombstone closes its request ID.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{
    Edit, Edits, ExpiryEdit, Read, RequestRef, Tables, expiry, require, state_sync, store_as_given, unchanged,
};
use crate::store::{
    ApprovalWrite, ArchiveWrite, Conflict, Cutoff, DROP_ENTRIES_MAX, ExpiryRow, ReserveId, ShrinkCandidate,
    StateSyncWrite, Tombstone, TombstoneOutcome, Write,
};
use tally_domain::inherited::InheritedRequest;
use tally_domain::intent::Effect;
use tally_domain::time::APPROVED_INTENT_VALIDITY_MAX_MS;
use tally_domain::{Action, ActionKind};

/// How long a request without a result stays whole after its last change: the week that an intent can be valid, and a
/// day for wrong clocks. Before that, a final answer from this node could be followed by a signature from the others.
pub const UNFINISHED_KEPT_MS: u64 = tally_domain::approval::APPROVAL_WINDOW_MAX_MS + APPROVED_INTENT_VALIDITY_MAX_MS;

/// Rejects every write for a request that has a tombstone. This includes a promise to abandon an attempt and a
/// cancellation, because the node no longer knows what it has released.
pub fn check_not_tombstoned(tables: &dyn Tables, write: &Write) -> Read<()> {
    let request = match write {
        Write::ReserveId(id) => {
            let tombstone = tables.tombstone((&id.tenant, &id.request))?;
            return tombstone.map_or(Ok(()), |tombstone| Err(tombstone.conflict_with(id.intent_digest).into()));
        }
        Write::Vote { attempt, .. } | Write::Release { attempt, .. } | Write::Abandon { attempt, .. } => {
            (&attempt.tenant, &attempt.request)
        }
        Write::Refuse { tenant, request, .. }
        | Write::Complete { tenant, request, .. }
        | Write::Finalize { tenant, request, .. }
        | Write::Approval(ApprovalWrite::NotRejected { tenant, request }) => (tenant, request),
        Write::ReserveBudget { tenant, claimant, .. } => (tenant, &claimant.request),
        Write::Approval(ApprovalWrite::MarkPending(row)) => (&row.tenant, &row.request),
        Write::Approval(ApprovalWrite::Put(row)) => (&row.tenant, &row.request),
        Write::Approval(ApprovalWrite::Cancel(row)) => (&row.tenant, &row.request),
        _ => return Ok(()),
    };
    tables.tombstone(request)?.map_or(Ok(()), |tombstone| Err(Conflict::Tombstoned(Box::new(tombstone)).into()))
}

pub fn edits<'a>(tables: &dyn Tables, write: &'a ArchiveWrite) -> Edits<'a> {
    match write {
        ArchiveWrite::PutKey(key) => match tables.archive_key()? {
            None => store_as_given(),
            Some(stored) if stored == *key => unchanged(),
            Some(_) => Err(Conflict::KeyExists.into()),
        },
        ArchiveWrite::Mark(segment) => {
            let entries = &segment.entries;
            if tables
                .segment_containing(entries.start)?
                .is_some_and(|s| s.entries == *entries && s.root == segment.root)
            {
                return unchanged();
            }
            let is_next = entries.start == tables.archive_marks()?.archived && !entries.is_empty();
            require(is_next && entries.end <= tables.log_size()?, Conflict::Backwards)?;
            store_as_given()
        }
        ArchiveWrite::Drop { before, announced_by } => {
            let marks = tables.archive_marks()?;
            if *before <= marks.first_stored {
                return unchanged();
            }
            require(*before <= marks.archived.min(marks.first_stored + DROP_ENTRIES_MAX), Conflict::Backwards)?;
            require((*before..tables.log_size()?).contains(announced_by), Conflict::Backwards)?;
            store_as_given()
        }
        ArchiveWrite::Shrink { tenant, request, cutoff } => shrink(tables, (tenant, request), *cutoff),
        ArchiveWrite::Inherit(reported) => inherit(tables, reported),
        ArchiveWrite::Expire { now, period_ms } => expiry::expire(tables, *now, *period_ms),
        ArchiveWrite::InheritExpiryMark(mark) => expiry::raise_mark(tables, *mark),
    }
}

/// Returns a request's tombstone, or `None` if the request must stay whole.
pub fn tombstone_for(row: &ShrinkCandidate, cutoff: Cutoff) -> Option<Tombstone> {
    let is_archived = row.first_entry.max(row.result_entry).unwrap_or(0) < cutoff.before_entry;
    // A released partial signature without a result is in doubt: a peer may still need it to complete the signature.
    // A home node's own work only stores its limit's certificate there, and cannot take effect without a result.
    let is_home_work = row.reserved_id.action == Action::Reveal || row.reserved_id.expirable_since.is_some();
    let is_in_doubt = row.released && !is_home_work;
    let is_dead = !is_in_doubt && row.updated_at.plus(UNFINISHED_KEPT_MS) < cutoff.now;
    let is_finished = match row.outcome {
        TombstoneOutcome::Completed => is_routine(row.reserved_id.action),
        TombstoneOutcome::Refused(_) => is_dead,
        TombstoneOutcome::Unknown => is_dead && is_routine(row.reserved_id.action),
    };
    (is_archived && is_finished && !row.pending).then(|| Tombstone {
        reserved_id: row.reserved_id.clone(),
        outcome: row.outcome.clone(),
        inherited: false,
        first_entry: row.first_entry,
        result_entry: row.result_entry,
    })
}

/// Whether the action uses a key, rather than administers keys or the cluster. Administrative requests are few, and a
/// peer that was away may need their results at any later time.
fn is_routine(action: Action) -> bool {
    ActionKind::of_category(action).effect() != Effect::Manages
}

fn shrink<'a>(tables: &dyn Tables, request: RequestRef<'a>, cutoff: Cutoff) -> Edits<'a> {
    require(cutoff.before_entry <= tables.archive_marks()?.archived, Conflict::Backwards)?;
    let Some(mut tombstone) = tables.shrink_candidate(request)?.and_then(|row| tombstone_for(&row, cutoff)) else {
        return unchanged();
    };
    // This node's refusal must not suggest that there is no signature if peers have said that there may be one.
    if tombstone.outcome != TombstoneOutcome::Completed
        && tables.inherited_request(request)?.is_some_and(|inherited| inherited.may_be_signed())
    {
        tombstone.outcome = TombstoneOutcome::Unknown;
    }
    let id = &mut tombstone.reserved_id;
    let expiry = id.expirable_since.take().map(|not_before| {
        Edit::Expiry(ExpiryEdit::PutRow(ExpiryRow { not_before, request: id.request, tenant: id.tenant.clone() }))
    });
    Ok([Edit::PutTombstone(Box::new(tombstone)), Edit::DeleteRequest(request)].into_iter().chain(expiry).collect())
}

/// A peer's refusal says nothing about other nodes, so a copy is either completed or of unknown outcome.
fn inherit(tables: &dyn Tables, reported: &Tombstone) -> Edits<'static> {
    let id = &reported.reserved_id;
    let request = (&id.tenant, &id.request);
    let completed = reported.outcome == TombstoneOutcome::Completed;
    let record_report = || {
        let bound = InheritedRequest::new(id.tenant.clone(), id.request, id.intent_digest);
        state_sync::edits(tables, &StateSyncWrite::Request(InheritedRequest { completed, ..bound }))
    };
    if let Some(own) = tables.shrink_candidate(request)? {
        // A result already binds the ID, and one peer's word must not end a request that approvers are reading.
        let is_settled = own.outcome == TombstoneOutcome::Completed || own.pending;
        let own = &own.reserved_id;
        if is_settled && (own.is_lasting_signature() || own.covers_report_of(id.intent_digest)) {
            return unchanged();
        }
        return record_report();
    }

    let stored = tables.tombstone(request)?;
    let stays = |stored: &Tombstone| !completed || stored.outcome == TombstoneOutcome::Completed;
    // The report keeps an own tombstone from expiring. A rewritten one must not, because its expiry row is outdated.
    let needs_report = stored.as_ref().filter(|own| !own.inherited).is_some_and(|own| match stays(own) {
        true => !own.reserved_id.covers_report_of(id.intent_digest),
        false => !own.reserved_id.is_kept_for_ever(),
    });
    let mut edits = if needs_report { record_report()? } else { Vec::new() };

    let tombstone = match stored {
        Some(stored) if stays(&stored) => return Ok(edits),
        Some(own) if !own.inherited => Tombstone { outcome: TombstoneOutcome::Unknown, ..own },
        Some(_) | None => Tombstone {
            reserved_id: ReserveId { expirable_since: None, ..id.clone() },
            outcome: if completed { TombstoneOutcome::Completed } else { TombstoneOutcome::Unknown },
            inherited: true,
            first_entry: None,
            result_entry: None,
        },
    };
    edits.push(Edit::PutTombstone(Box::new(tombstone)));
    Ok(edits)
}
