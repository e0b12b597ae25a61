//! Finds out what earlier attempts at a request left behind, and stores the result if they left one.

use super::epochs::{check_heard, in_any_epoch};
use super::{Audience, LeaderHost};
use crate::admit::{self, Opened, Subject};
use crate::freeze::unless_frozen;
use crate::member::own_reports;
use crate::recovery::{AttemptEnd, AttemptReport, Next, next};
use crate::result::{SignResult, check, complete_step};
use prost::Message as _;
use std::collections::BTreeSet;
use tally_domain::ports::store::AttemptState;
use tally_domain::roster::Roster;
use tally_domain::vote::Abandonment;
use tally_domain::{Attempt, NodeName, Reason, Refusal};

/// The state of a request after the peers have been asked.
pub(super) enum Recovered {
    /// It is completed; these are the result's bytes.
    Completed(Vec<u8>),
    /// It is not completed, and this is the next step.
    Next(Next),
}

/// Abandons this node's unreleased votes, asks every share-holder of the key, and decides on the next step. `hopeless`
/// attempts, whose stored partials make no signature, are left out.
pub(super) async fn choose_next_step(
    host: &impl LeaderHost,
    subject: &Subject,
    hopeless: &BTreeSet<Attempt>,
) -> Result<Recovered, Refusal> {
    let mut reports = own_reports(host, subject.intent()).await?;
    if reports.is_empty() && host.bound(subject.intent())?.is_some_and(|b| b.intent != Some(subject.opened().digest()))
    {
        return Err(Reason::RequestIdConflict.into());
    }
    let (bundle, former) = (host.bundle(), host.former_holders(subject.intent())?);
    let holders: BTreeSet<_> =
        former.iter().chain([subject.record()]).flat_map(|record| &record.participants).collect();
    let others = holders.into_iter().filter(|p| *p != host.name() && bundle.roster().node(p).is_some());
    let others: Vec<_> = others.cloned().collect();
    let answers = host.ask_for_reports(&others, subject.opened()).await;
    let heard = check_heard(host, &former, &others, &answers);
    let mut full_disks = Vec::new();
    for (peer, answer) in others.iter().zip(answers) {
        let answer = match answer {
            Ok(answer) => answer,
            Err(refusal) => {
                full_disks.extend((refusal.reason == Reason::Storage).then_some((peer, refusal)));
                continue;
            }
        };
        if let Some(result) = answer.result.filter(|result| checked(host, subject, result).is_ok()) {
            return Ok(Recovered::Completed(result));
        }
        reports.extend(answer.attempts.into_iter().filter(|report| is_proved(report, peer, subject, bundle.roster())));
    }
    heard?;
    let known = reports.iter().map(|r| r.vote.attempt).max();
    reports.retain(|r| !hopeless.contains(&r.vote.attempt));
    Ok(Recovered::Next(match (next(&reports), known) {
        // Hopeless attempts have used up their numbers all the same.
        (Next::Start { attempt, abandonments }, Some(last)) if attempt <= last => {
            Next::Start { attempt: Attempt(last.0.saturating_add(1)), abandonments }
        }
        // The attempt is in doubt because a member cannot store its promise. `IN_DOUBT` would suggest that it is
        // unreachable.
        (Next::InDoubt { attempt, missing }, _) => {
            match full_disks.into_iter().find(|(peer, _)| missing.contains(peer)) {
                Some((_, refusal)) => return Err(refusal),
                None => Next::InDoubt { attempt, missing },
            }
        }
        (decided, _) => decided,
    }))
}

/// Fetches the peers' result when this node has bound the request ID to another intent, but has abandoned all attempts
/// at it. A leader that [votes before it asks](crate::direct) finds out too late that the ID is taken, and can no
/// longer release it.
pub(super) async fn result_despite_conflict(host: &impl LeaderHost, opened: &Opened) -> Option<Vec<u8>> {
    let rows = host.attempts(opened.intent()).ok()?;
    if rows.is_empty() || !rows.iter().all(|row| matches!(row.state, AttemptState::Abandoned(_))) {
        return None;
    }
    let (record, state) = host.key(&opened.intent().key)?;
    let subject = admit::subject(opened.clone(), Some((&*record, state))).ok()?;
    let others: Vec<_> = record.participants.iter().filter(|holder| *holder != host.name()).cloned().collect();
    let answers = host.ask_for_reports(&others, opened).await;
    answers.into_iter().filter_map(|answer| answer.ok()?.result).find(|result| checked(host, &subject, result).is_ok())
}

/// Whether a peer's report is about its own part in this request, and its signed promise or certificate proves it.
fn is_proved(report: &AttemptReport, peer: &NodeName, subject: &Subject, roster: &Roster) -> bool {
    let (vote, intent) = (&report.vote, subject.intent());
    let about_this = report.node == *peer
        && vote.tenant == intent.tenant
        && vote.request_id == intent.request_id
        && vote.intent_digest == subject.opened().digest()
        && vote.attempt.is_possible()
        && vote.signers.contains(peer);
    about_this
        && match &report.end {
            AttemptEnd::Abandoned(statement) => Abandonment::open(statement, roster).is_ok_and(|(who, promise)| {
                who == *peer
                    && promise.attempt == vote.attempt
                    && promise.request_id == vote.request_id
                    && promise.tenant == vote.tenant
            }),
            AttemptEnd::Released { certificate, .. } => {
                roster.open_past(|then| certificate.open(then)).as_ref() == Ok(vote)
            }
        }
}

fn checked(host: &impl LeaderHost, subject: &Subject, result: &[u8]) -> Result<SignResult, Refusal> {
    in_any_epoch(host, subject, |subject| check(result, subject, host.bundle().roster()))
}

/// Checks a result that a peer has sent, and stores it.
pub(super) async fn adopt(host: &impl LeaderHost, subject: &Subject, bytes: Vec<u8>) -> Result<Vec<u8>, Refusal> {
    let result = checked(host, subject, &bytes)?;
    host.commit(complete_step(subject, &result, host.boot(), host.now())).await?;
    host.note_adopted(&subject.intent().key);
    Ok(bytes)
}

/// Stores a result that was combined from stored partials, unless the key has been frozen meanwhile, and announces it.
pub(super) async fn finish(host: &impl LeaderHost, subject: &Subject, result: &SignResult) -> Result<Vec<u8>, Refusal> {
    host.commit(unless_frozen(complete_step(subject, result, host.boot(), host.now()), &subject.intent().key)).await?;
    let bytes = result.encode_to_vec();
    host.announce(Audience::All, subject, &bytes);
    Ok(bytes)
}
