//! Finds out what earlier attempts at a request left behind, and stores the result if they left one.

use super::epochs::{check_former_holders, in_any_epoch};
use super::{Audience, LeaderHost};
use crate::admit;
use crate::freeze::unless_frozen;
use crate::intent::VerifiedIntent;
use crate::member::own_reports;
use crate::recovery::{AttemptReport, RecoveryAction, is_proved, next_action, next_action_without};
use crate::reservations::BudgetSearch;
use crate::result::{SignResult, check, complete_batch};
use crate::sign_permit::SignRequest;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::{Attempt, NodeName, Reason, Refusal};
use tally_ports::store::{AttemptState, Tombstone};

/// The state of a request after the peers have been asked.
pub(super) enum RecoveryState {
    /// It is completed; these are the result's bytes.
    Completed(Vec<u8>),
    /// It is not completed, and this is the next step.
    Next(RecoveryAction),
}

/// Abandons the attempts in which this node voted but released no partial signature, asks every share-holder of the
/// key, and decides on the next step. `uncombinable` attempts, whose stored partials make no signature, are left out.
///
/// `budget_search` learns what earlier attempts have reserved. Fails with `CONTENTION` if only a busy rival can tell.
pub(super) async fn choose_next_step(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    uncombinable: &BTreeSet<Attempt>,
    budget_search: Option<&mut BudgetSearch>,
) -> Result<RecoveryState, Refusal> {
    let mut reports = own_reports(host, sign_request.intent()).await?;
    if reports.is_empty()
        && host
            .inherited_request(sign_request.intent())?
            .is_some_and(|b| b.intent != Some(sign_request.verified().digest()))
    {
        return Err(Reason::RequestIdConflict.into());
    }

    let bundle = host.bundle();
    let former_records = host.former_holders(sign_request.intent())?;
    let holders: BTreeSet<_> =
        former_records.iter().chain([sign_request.record()]).flat_map(|record| &record.participants).collect();
    let others = holders.into_iter().filter(|p| *p != host.name() && bundle.roster().node(p).is_some());
    let others: Vec<_> = others.cloned().collect();
    let responses = host.request_reports(&others, sign_request.verified()).await;

    let holders_check = check_former_holders(host, &former_records, &others, &responses);
    let is_peer_busy =
        responses.iter().any(|response| response.as_ref().is_err_and(|r| r.reason == Reason::Contention));
    let mut storage_errors = Vec::new();
    let mut archived_at = Vec::new();
    for (peer, response) in others.iter().zip(responses) {
        let response = match response {
            Ok(response) => response,
            Err(refusal) => {
                let is_archived = refusal.reason == Reason::AlreadySigned && Tombstone::is_source_of(&refusal);
                archived_at.extend(is_archived.then_some(peer));
                storage_errors.extend((refusal.reason == Reason::Storage).then_some((peer, refusal)));
                continue;
            }
        };
        if let Some(result) = response.result.filter(|result| verify_result(host, sign_request, result).is_ok()) {
            return Ok(RecoveryState::Completed(result));
        }
        // A report counts only with the promise or certificate that proves it (section 10.3 of the specification).
        reports.extend(
            response.attempts.into_iter().filter(|report| is_proved(report, peer, sign_request, bundle.roster())),
        );
    }

    check_not_archived(host, sign_request, &reports, &archived_at)?;
    holders_check?;

    if let Some(search) = budget_search {
        match reports.iter().max_by_key(|report| report.vote.attempt) {
            Some(latest) => search.note_earlier(latest.vote.reservations.clone()),
            None if search.has_rival && is_peer_busy && search.give_way() => return Err(Reason::Contention.into()),
            None => {}
        }
    }

    Ok(RecoveryState::Next(match next_action_without(reports, uncombinable) {
        // The attempt is in doubt because a member cannot store its promise. `IN_DOUBT` would suggest that it is
        // unreachable.
        RecoveryAction::InDoubt { attempt, missing } => {
            match storage_errors.into_iter().find(|(peer, _)| missing.contains(peer)) {
                Some((_, refusal)) => return Err(refusal),
                None => RecoveryAction::InDoubt { attempt, missing },
            }
        }
        action => action,
    }))
}

/// Fails with `IN_DOUBT` if a peer says that it has archived the result, and this node has its own evidence that there
/// may be one. The request would otherwise end as `EXPIRED`, and its client might pay again. A peer's word alone proves
/// nothing, and must not stop other signers.
fn check_not_archived(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    reports: &[AttemptReport],
    archived_at: &[&NodeName],
) -> Result<(), Refusal> {
    let Some(peer) = archived_at.first() else { return Ok(()) };
    let intent = sign_request.intent();

    let may_be_signed = match next_action(reports) {
        RecoveryAction::InDoubt { .. } => true,
        RecoveryAction::Combine { .. } => false,
        RecoveryAction::Start { attempt, .. } => {
            host.inherited_request(intent)?.is_some_and(|inherited| inherited.has_used_attempt(attempt))
        }
    };

    if !may_be_signed {
        return Ok(());
    }

    let id = intent.request_id;
    let detail = format!("{peer} reports that the request was signed and archived; see `tally request proof {id}`");
    Err(Refusal::new(Reason::InDoubt).with("node", peer.as_str()).with("detail", detail))
}

/// Fetches the peers' result when this node has bound the request ID to another intent, but has abandoned all attempts
/// at it. A leader that [votes before it asks](crate::direct) finds out too late that the ID is taken, and can no
/// longer free the ID. Unlike the [inquiry](super::inquiry), this also works with peers of 0.3.0.
pub(super) async fn result_despite_conflict(host: &impl LeaderHost, verified: &VerifiedIntent) -> Option<Vec<u8>> {
    let rows = host.attempts(verified.intent()).ok()?;
    if rows.is_empty() || !rows.iter().all(|row| matches!(row.state, AttemptState::Abandoned(_))) {
        return None;
    }

    let (record, state) = host.key(&verified.intent().key)?;
    let sign_request = admit::decode_sign_request(verified.clone(), Some((&*record, state))).ok()?;
    let others: Vec<_> = record.participants.iter().filter(|holder| *holder != host.name()).cloned().collect();
    let responses = host.request_reports(&others, verified).await;
    responses
        .into_iter()
        .filter_map(|response| response.ok()?.result)
        .find(|result| verify_result(host, &sign_request, result).is_ok())
}

pub(super) fn verify_result(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    result: &[u8],
) -> Result<SignResult, Refusal> {
    in_any_epoch(host, sign_request, |sign_request| check(result, sign_request, host.bundle().roster()))
}

/// Checks a result that a peer has sent, and stores it.
pub(super) async fn adopt(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    bytes: Vec<u8>,
) -> Result<Vec<u8>, Refusal> {
    let result = verify_result(host, sign_request, &bytes)?;
    host.commit(complete_batch(sign_request, &result, host.boot(), host.now())).await?;
    host.note_adopted(&sign_request.intent().key);
    Ok(bytes)
}

/// Stores a result that was combined from stored partials, unless the key has been frozen meanwhile, and announces it.
pub(super) async fn finish(
    host: &impl LeaderHost,
    sign_request: &SignRequest,
    result: &SignResult,
) -> Result<Vec<u8>, Refusal> {
    host.commit(unless_frozen(
        complete_batch(sign_request, result, host.boot(), host.now()),
        &sign_request.intent().key,
    ))
    .await?;

    let bytes = result.encode_to_vec();
    host.announce(Audience::All, sign_request, &bytes);
    Ok(bytes)
}
