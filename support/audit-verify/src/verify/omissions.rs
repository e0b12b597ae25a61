//! Finds events that a log leaves out. A node signs its own checkpoints, so it can sign one over a shortened log too.
//! However, its peers' logs record the votes and signatures that it took part in, and its own log must record them too
//! (S-5.1).
//!
//! To "release" is to send a partial signature.

use super::conclusion::{Conclusion, Stage};
use super::context::Context;
use super::finding::{EntryRef, Problem};
use super::ledger::{Evidence, RequestKey};
use super::machines::MachineId;
use super::state::{Field, List, Tag, codec, encode};
use super::walk::Walk;
use super::warning::WarningKind;
use tally_domain::Attempt;

/// A log that continues this long past an event is certain to cover it. The value is five times the allowed clock skew
/// ([`tally_domain::time::CLOCK_TOLERANCE_MS`]), and longer than an entry waits for its disk write.
pub const CLOCK_SLACK_MS: u64 = 5_000;

/// Maximum time between the ends of the logs in one export of running nodes. All checkpoints are taken before any log
/// is read.
pub const EXPORT_SLACK_MS: u64 = 60_000;

/// What each machine did in each attempt, according to its own log.
const LOGGED: Field<RequestKey, (Attempt, MachineId, Participation), ()> = Field::new(Tag::Participation);

/// The attempts in which any node has released, each with its signers.
const ATTEMPTS: List<RequestKey, (Attempt, Vec<MachineId>)> = List::new(Tag::Attempts);
const ATTEMPT_SEEN: Field<RequestKey, (Attempt, Vec<MachineId>), ()> = Field::new(Tag::AttemptSeen);

/// The earliest entry with a request's signature.
const SIGNED_AT: Field<RequestKey, (), Evidence> = Field::new(Tag::SignedAt);

/// A node's part in an attempt.
#[derive(Clone, Copy)]
pub(super) enum Participation {
    Vote,
    Release,
}
codec!(enum Participation { 0 Vote {}, 1 Release {} });

/// Why a log lacks an event.
pub(super) enum Gap {
    LostInRestore,
    /// The event precedes an accepted restore, but the clocks put it outside the period that the restore has erased.
    BeforeRestore,
    /// The log continues past the event.
    Removed,
    /// The log ends long before the others.
    EndsEarly,
    /// The log was exported just before the event.
    NotYet,
}

impl Gap {
    /// Explains why `log` lacks the event of `evidence`. Returns `None` if it is a former machine's log that ends before
    /// the event, because no later export can exist.
    pub(super) fn of(out: &Conclusion<'_, '_>, log: &Walk<'_>, evidence: Evidence) -> Option<Self> {
        let time = evidence.time;
        if log.is_in_lost_period(time) {
            Some(Self::LostInRestore)
        } else if log.is_accepted_after(evidence) {
            Some(Self::BeforeRestore)
        } else if log.size() == 0 || log.state.time > time.plus(CLOCK_SLACK_MS) {
            // A node logs its start first, so a log without entries must have been emptied.
            Some(Self::Removed)
        } else if !log.machine.is_in(&out.latest_roster) {
            None
        } else if out.walks.iter().any(|other| other.state.time > time.plus(out.end_tolerance_ms)) {
            Some(Self::EndsEarly)
        } else {
            Some(Self::NotYet)
        }
    }
}

pub(super) fn record(cx: &Context<'_>, request: &RequestKey, attempt: Attempt, log: MachineId, part: Participation) {
    LOGGED.set(&cx.db, request, &(attempt, log, part), &());
}

pub(super) fn is_logged(
    cx: &Context<'_>,
    request: &RequestKey,
    attempt: Attempt,
    log: MachineId,
    part: Participation,
) -> bool {
    LOGGED.has(&cx.db, request, &(attempt, log, part))
}

/// Records an attempt with a release. Returns whether the request now has both that and a signature for the first time.
pub(super) fn record_attempt(
    cx: &Context<'_>,
    request: &RequestKey,
    attempt: Attempt,
    signers: Vec<MachineId>,
) -> bool {
    let attempt = (attempt, signers);
    if ATTEMPT_SEEN.has(&cx.db, request, &attempt) {
        return false;
    }
    ATTEMPT_SEEN.set(&cx.db, request, &attempt, &());
    ATTEMPTS.push(&cx.db, request, &attempt);
    SIGNED_AT.has(&cx.db, request, &()) && ATTEMPTS.count(&cx.db, request) == 1
}

/// Records a signature. Returns whether the request now has both that and a release for the first time.
pub(super) fn record_signature(cx: &Context<'_>, request: &RequestKey, evidence: Evidence) -> bool {
    let known = SIGNED_AT.get(&cx.db, request, &());
    if known.is_none_or(|known| evidence.is_before(known, cx)) {
        SIGNED_AT.set(&cx.db, request, &(), &evidence);
    }
    known.is_none() && ATTEMPTS.count(&cx.db, request) > 0
}

/// Returns each attempt of a request with the signers that have not logged a release.
fn missing_releases(cx: &Context<'_>, request: &RequestKey) -> impl Iterator<Item = (Attempt, Vec<MachineId>)> {
    ATTEMPTS.items(&cx.db, request.clone()).map(|(attempt, mut signers)| {
        signers.retain(|signer| !is_logged(cx, request, attempt, *signer, Participation::Release));
        (attempt, signers)
    })
}

/// Whether all signers of some attempt have logged a release. A certificate alone does not imply releases: a signer may
/// have crashed first, and the request continued with another attempt.
pub(super) fn has_all_releases(cx: &Context<'_>, request: &RequestKey) -> bool {
    missing_releases(cx, request).any(|(_, missing)| missing.is_empty())
}

/// Reports a signature without a complete attempt. The attempt with the fewest missing releases is assumed to have
/// produced it.
pub(super) fn report_releases(out: &mut Conclusion<'_, '_>, request: &RequestKey) {
    let cx = out.cx;
    let likeliest = missing_releases(cx, request).min_by_key(|(attempt, missing)| {
        (missing.len(), *attempt, missing.iter().map(|signer| cx.machine(*signer)).collect::<Vec<_>>())
    });
    let Some(((attempt, missing), evidence)) = cx.db.require(likeliest.zip(SIGNED_AT.get(&cx.db, request, &()))) else {
        return;
    };
    // If the log also lacks the vote, that omission is reported instead.
    for signer in missing.into_iter().filter(|signer| is_logged(cx, request, attempt, *signer, Participation::Vote)) {
        report(out, signer, (request.clone(), attempt), evidence, Participation::Release);
    }
}

/// Reports a vote or a release that is not in the machine's own log. A node logs both before it sends them (S-3.3).
pub(super) fn report(
    out: &mut Conclusion<'_, '_>,
    machine: MachineId,
    key: (RequestKey, Attempt),
    evidence: Evidence,
    omitted: Participation,
) {
    let (Some(log), Some(seen_by)) = (out.walk(machine), out.cx.node(evidence.position.log)) else { return };
    let Some(gap) = Gap::of(out, log, evidence) else { return };
    let node = log.machine.node.clone();
    let ((_, request), attempt) = key.clone();
    let evidence_at = EntryRef { node: seen_by, entry_index: evidence.position.entry_index };
    let order = match omitted {
        Participation::Vote => encode(&(Stage::Votes, log.machine.clone(), key)),
        Participation::Release => encode(&(Stage::Releases, key, log.machine.clone())),
    };
    let problem = match (gap, omitted) {
        (Gap::LostInRestore, _) => {
            return out.warn(order, evidence.position, WarningKind::LostInRestore { node, request, attempt });
        }
        (Gap::BeforeRestore, _) => {
            return out.warn(order, evidence.position, WarningKind::MissingBeforeRestore { node });
        }
        (Gap::NotYet, _) => {
            return out.warn(order, evidence.position, WarningKind::NotYetInOwnLog { node, request, attempt });
        }
        (Gap::Removed, Participation::Vote) => Problem::VoteRemoved { voter: node, request, attempt, evidence_at },
        (Gap::Removed, Participation::Release) => {
            Problem::ReleaseRemoved { signer: node, request, attempt, evidence_at }
        }
        (Gap::EndsEarly, _) => Problem::EndsEarly { node, request, attempt, evidence_at },
    };
    out.find(order, machine, None, problem);
}
