//! A key's epoch only increases. A node that has voted for an epoch keeps its share until that epoch or a later one is
//! certified. Every honest holder of the latest certified epoch therefore has its share, regardless of which nodes have
//! seen the quorum certificate.
//!
//! These functions validate a write against the stored rows, inside the transaction of its write batch. They return the
//! edits to apply, or a `Conflict` that rolls the whole batch back.

use super::{Edit, Edits, Tables, require, unchanged};
use crate::store::{Conflict, EpochRow, EpochState, EpochWrite, KeyRow, StoreError, UNTIL_COPIED};
use tally_domain::Epoch;
use tally_domain::key::KeyRecord;

pub fn edits<'a>(tables: &dyn Tables, record: &'a KeyRecord, write: &EpochWrite) -> Edits<'a> {
    let rows = tables.key_epochs(&record.name)?;
    let epoch_row = rows.iter().find(|row| row.record == *record);
    let share = epoch_row.and_then(EpochRow::pending_share).unwrap_or_default();
    let state = match (write.clone(), epoch_row.map(|row| &row.state)) {
        (EpochWrite::Prepare { .. }, Some(EpochState::Voted { .. })) => return Err(Conflict::EpochTaken.into()),
        (EpochWrite::Prepare { active_epoch: from, request, expires_at, sealed_share }, _) => {
            require_next(tables, &rows, from, record)?;
            EpochState::Prepared { request, expires_at, sealed_share }
        }
        (EpochWrite::Vote { active_epoch: from, is_holder }, _) => {
            require_next(tables, &rows, from, record)?;
            require(!is_holder || !share.is_empty(), Conflict::EpochTaken)?;
            EpochState::Voted { sealed_share: share.to_vec() }
        }
        (EpochWrite::Switch { key_certificate: holders, certificate, at }, _) => {
            let mut edits = replace(tables, &rows, record)?;
            let key = KeyRow::active(record.to_bytes(), record.request_id, &holders, share, at);
            edits.extend([Edit::PutKey(&record.name, key), put(record, EpochState::Active { certificate })]);
            // New shares come with new secrets for the checks, so what a peer has learned of the old ones is worthless.
            edits.push(Edit::ResetInterrupted(&record.name));
            return Ok(edits);
        }
        (EpochWrite::Discard, Some(EpochState::Prepared { .. })) => EpochState::Discarded,
        (EpochWrite::Erased, Some(EpochState::Discarded)) => {
            return Ok(vec![Edit::DeleteEpoch(&record.name, record.epoch)]);
        }
        (EpochWrite::Erased, Some(&EpochState::Replaced { query_until, .. })) => {
            EpochState::Replaced { erased: true, query_until }
        }
        (EpochWrite::IdsCopied { at }, Some(&EpochState::Replaced { erased, query_until: Some(UNTIL_COPIED) })) => {
            EpochState::Replaced { erased, query_until: Some(at) }
        }
        (EpochWrite::Discard | EpochWrite::Erased | EpochWrite::IdsCopied { .. }, _) => return unchanged(),
    };
    Ok(vec![put(record, state)])
}

/// Requires that `next` may follow the active epoch `from`, given the epochs that this node has already voted for.
fn require_next(tables: &dyn Tables, rows: &[EpochRow], from: Epoch, next: &KeyRecord) -> Result<(), StoreError> {
    require(tables.retirement_state(&next.name)?.is_none(), Conflict::Retired)?;
    require(preceding_record(tables, next)?.is_some_and(|active| active.epoch == from), Conflict::StaleEpoch)?;
    let mut voted = rows.iter().filter(|row| matches!(row.state, EpochState::Voted { .. }));
    Ok(require(voted.all(|row| row.record.epoch < next.epoch || row.record == *next), Conflict::EpochTaken)?)
}

/// Marks the active epoch as replaced, and discards every pending epoch that `next` supersedes.
fn replace(tables: &dyn Tables, rows: &[EpochRow], next: &KeyRecord) -> Edits<'static> {
    let superseded = rows.iter().filter(|row| row.record.epoch < next.epoch && row.pending_share().is_some());
    let replaced = preceding_record(tables, next)?.map(|active| {
        let query_until = (!active.has_same_signer_sets(next)).then_some(UNTIL_COPIED);
        put(&active, EpochState::Replaced { erased: false, query_until })
    });
    Ok(superseded.map(|row| discard(&row.record)).chain(replaced).collect())
}

/// The record in the key's row, which must be of the same key as `next`, and of an earlier epoch.
fn preceding_record(tables: &dyn Tables, next: &KeyRecord) -> Result<Option<KeyRecord>, StoreError> {
    require(tables.hsm_key(&next.name)?.is_none(), Conflict::KeyExists)?;
    let Some(row) = tables.key(&next.name)? else { return Ok(None) };
    let active = KeyRecord::from_bytes(&row.record)
        .map_err(|_| StoreError::Damaged { detail: format!("table key: record of {}", next.name) })?;
    require(active.identity() == next.identity(), Conflict::KeyExists)?;
    require(active.epoch < next.epoch, Conflict::StaleEpoch)?;
    Ok(Some(active))
}

pub(super) fn discard(record: &KeyRecord) -> Edit<'static> {
    put(record, EpochState::Discarded)
}

fn put(record: &KeyRecord, state: EpochState) -> Edit<'static> {
    Edit::PutEpoch(Box::new(EpochRow { record: record.clone(), state }))
}
