//! The leader's logic. It decides on a request, resumes earlier attempts, chooses the signers, runs the session and
//! announces the result, or fails with a reason. All side effects go through [`LeaderHost`].
//!
//! ```text
//! sign -> attempts -> recover           resumes earlier attempts
//!                  -> direct            no session, with a presignature that was made ahead of time
//!                  -> attempt -> voters, budget, assemble, session
//!      -> inquiry                       asks the other holders before a denial
//! ```
//!
//! The other nodes do not trust the leader. It chooses the signers, the attempt's number and the ranges of a limit's
//! budget, but each [member](crate::member) checks these choices before it votes. As a signer, the leader needs the
//! same [certificate](crate::reservations::ballot) as any other member.

mod assemble;
mod attempt;
mod attempts;
mod direct;
mod epochs;
mod host;
mod inquiry;
mod partitions;
mod recover;
mod rivals;
mod voters;

pub use assemble::signer_set;
pub use host::{Audience, LeaderHost};
pub use inquiry::{Inquiry, needs_warning};
pub use voters::{NoVote, read_vote};

use crate::admit;
use crate::intent::VerifiedIntent;
use crate::member::{admit_locally, check_still_active};
use crate::recovery::RecoveryAction;
use crate::reservations::{BudgetSearch, Partition};
use crate::result;
use crate::session::concat_batches;
use crate::sign_permit::Permit;
use direct::DirectAttempt;
use inquiry::Finding;
use rand_core::Rng as _;
use recover::RecoveryState;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tally_audit::event::IntentSender;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_ports::store::{AttemptState, Write, WriteBatch};

/// Maximum number of tries when another leader of the same request is faster. A random pause separates the tries.
const CONTENTION_TRIES_MAX: u32 = 8;
const CONTENTION_PAUSE_MS: Range<u64> = 20..160;

/// Why [`lead`] has no result.
enum Stop {
    /// This node would deny the request, and has not logged that.
    Deferred(Refusal),
    Refused(Refusal),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// Leads a signature with a threshold key and returns the result's bytes. The same intent gets the same bytes, for
/// ever.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
) -> Result<Vec<u8>, Refusal> {
    crate::member::check_signer(host.bundle().roster(), host.name())?;

    let stop = match lead(host, verified, origin, Inquiry::NotMade).await {
        Ok(bytes) => return Ok(bytes),
        Err(Stop::Refused(refusal)) if !inquiry::is_denial(&refusal) => return Err(refusal),
        Err(stop) => stop,
    };

    // Boxed, so that a signature does not carry the state of a denial.
    Box::pin(deny_unless_signed(host, verified, origin, stop)).await
}

/// Returns the result if another holder has it, and otherwise the denial.
async fn deny_unless_signed(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
    stop: Stop,
) -> Result<Vec<u8>, Refusal> {
    let doubt = match inquiry::ask_holders(host, verified, origin).await? {
        Finding::Signed(bytes) => return Ok(bytes),
        Finding::Doubt(doubt) => Some(doubt),
        Finding::NotSigned => None,
    };

    let outcome = match stop {
        // The answers can take seconds, and the logged decision must hold at the time of its entry.
        Stop::Deferred(_) => Box::pin(lead(host, verified, origin, Inquiry::Made)).await,
        Stop::Refused(_) => Err(stop),
    };
    outcome.map_err(|(Stop::Deferred(refusal) | Stop::Refused(refusal))| inquiry::with_doubt(refusal, doubt))
}

/// Decides on the request, and makes attempts at it.
async fn lead(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
    inquiry: Inquiry,
) -> Result<Vec<u8>, Stop> {
    let intent = verified.intent();

    // The search is kept with the permit. Otherwise each try would collide with the same reservations again.
    let mut earlier_try = None;
    for _ in 0..CONTENTION_TRIES_MAX {
        let guard = host.lock(intent).await;
        // A denial is logged even if its caller has given up during the inquiry. Each attempt checks again.
        if inquiry == Inquiry::NotMade {
            host.check_deadline()?;
        }

        // A stored result comes before any decision, so that a retry gets the same bytes whatever the policy says now
        // (invariant 8).
        match host.stored_result(verified) {
            Ok(Some(bytes)) => return Ok(bytes),
            Ok(None) => {}
            Err(refusal) if inquiry.defers(&refusal) => return Err(Stop::Deferred(refusal)),
            Err(refusal) => {
                return match recover::result_despite_conflict(host, verified).await {
                    Some(bytes) => Ok(bytes),
                    None => Err(host.log_refusal(verified, origin, refusal).await.into()),
                };
            }
        }

        // A frozen key does not even finish an earlier attempt; `decide` below then refuses with the freeze.
        if host.freezes().check(&intent.key).is_ok()
            && let Some(bytes) = complete_unfinished(host, verified, origin).await?
        {
            return Ok(bytes);
        }

        let (permit, mut budget_search, direct_attempt) = match earlier_try.take() {
            Some((permit, budget_search)) => (permit, budget_search, None),
            None => decide(host, verified, origin, inquiry).await?,
        };

        match attempts::run(host, &permit, origin, &mut budget_search, direct_attempt).await {
            // The key has new shares, so decide again immediately.
            Err(_) if check_still_active(host, &permit).is_err() => continue,
            Err(refusal) if refusal.reason == Reason::Contention => earlier_try = Some((permit, budget_search)),
            Err(refusal) if refusal.reason == Reason::VelocityLimit => {
                return Err(host.log_budget_exhausted(&permit, origin, &budget_search, refusal).await.into());
            }
            Err(refusal) if refusal.reason == Reason::RequestIdConflict && host.former_holders(intent)?.is_empty() => {
                // Other nodes have bound this request ID to a different intent, which may already have a result.
                // Free the ID for that intent. It stays bound if this node has voted, or if its row records that
                // holders of earlier shares may have signed the request.
                let release_id = Write::FreeId { tenant: intent.tenant.clone(), request: intent.request_id };
                host.commit(WriteBatch { writes: vec![release_id], log_entries: Vec::new() }).await?;
                return Err(refusal.into());
            }
            outcome => return outcome.map_err(Stop::Refused),
        }

        drop(guard);
        let Range { start, end } = CONTENTION_PAUSE_MS;
        let pause = start + host.rng().next_u64() % (end - start);
        host.pause(Duration::from_millis(pause)).await;
    }
    Err(Stop::Refused(Reason::Contention.into()))
}

/// Completes an earlier attempt, if the peers are reachable. This applies if this node released its partial signature,
/// or received the attempt in state sync. The signature exists, so neither the intent's expiry nor the policy is
/// checked again.
async fn complete_unfinished(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
) -> Result<Option<Vec<u8>>, Refusal> {
    let has_released =
        host.attempts(verified.intent())?.iter().any(|a| matches!(a.state, AttemptState::Released { .. }));
    let inherited = host
        .inherited_request(verified.intent())?
        .is_some_and(|b| b.intent == Some(verified.digest()) && b.may_be_signed());
    if !has_released && !inherited {
        return Ok(None);
    }

    if !has_released {
        host.log_received(verified, origin).await?;
    }

    let key = host.key(&verified.intent().key);
    let sign_request =
        admit::decode_sign_request(verified.clone(), key.as_ref().map(|(record, state)| (&**record, *state)))?;

    match recover::choose_next_step(host, &sign_request, &BTreeSet::new(), None).await? {
        RecoveryState::Completed(bytes) => recover::adopt(host, &sign_request, bytes).await.map(Some),
        RecoveryState::Next(RecoveryAction::Combine { vote, certificate, partials }) => {
            match epochs::in_any_epoch(host, &sign_request, |sign_request| {
                result::combine(sign_request, &vote, certificate.clone(), &partials)
            }) {
                Ok(result) => recover::finish(host, &sign_request, &result).await.map(Some),
                Err(_) => Ok(None),
            }
        }
        RecoveryState::Next(RecoveryAction::Start { .. } | RecoveryAction::InDoubt { .. }) => Ok(None),
    }
}

/// Decides on the request and logs the decision. If a direct attempt is possible, its vote goes in the same write
/// batch.
async fn decide(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
    inquiry: Inquiry,
) -> Result<(Permit, BudgetSearch, Option<Box<DirectAttempt>>), Stop> {
    let _stage = host.begin_stage("admit");
    let mut permit = admit_now(host, verified, origin, inquiry).await?;

    let mut has_rival = false;
    if rivals::are_possible(host, &permit) {
        has_rival = rivals::exist(host, &permit).await;
        // The answers can take seconds, and the logged decision must hold at the time of its entry.
        permit = admit_now(host, verified, origin, inquiry).await?;
    }

    let mut search = budget_search(host, &permit);
    search.has_rival = has_rival;
    if permit.subject().jobs().count() == 1 {
        host.pool().note_demand(permit.subject().record(), host.now());
    }

    let is_direct = crate::direct::is_eligible(&permit) && attempts::has_no_earlier_attempt(host, verified.intent())?;
    let direct_start = if is_direct && !has_rival { direct::begin(host, &permit).await } else { None };
    if let Some((direct_attempt, vote)) = direct_start {
        let has_limit = !permit.charges().is_empty();
        if has_limit {
            host.log_budget_found(&permit, origin).await?;
        }
        // The vote leaves this node only in `direct::finish`, after this commit (invariant 5).
        let batch = concat_batches(host.permit_batch(&permit, origin, Vec::new()), vote);
        match host.commit_permit(&permit, origin, batch).await {
            // This node has voted for another leader's reservation meanwhile. A session finds other ranges.
            Err(refusal) if has_limit && refusal.reason == Reason::Contention => {}
            Err(refusal) => return Err(refusal.into()),
            Ok(()) => return Ok((permit, search, Some(direct_attempt))),
        }
    }

    host.commit_permit(&permit, origin, host.permit_batch(&permit, origin, Vec::new())).await?;
    Ok((permit, search, None))
}

/// Admits the request under the present bundle and key record. Logs only a refusal that is not deferred.
async fn admit_now(
    host: &impl LeaderHost,
    verified: &VerifiedIntent,
    origin: &IntentSender,
    inquiry: Inquiry,
) -> Result<Permit, Stop> {
    let key = host.key(&verified.intent().key);
    let bundle = host.bundle();
    let admit = |verified| admit_locally(host, verified, key.as_ref(), &bundle);
    let decision = host.decide_with_approvals(verified, origin, inquiry, admit).await;
    decision.map_err(|refusal| if inquiry.defers(&refusal) { Stop::Deferred(refusal) } else { Stop::Refused(refusal) })
}

/// Starts a search for free budget. Each node starts in its own partition of a limit bucket, to avoid colliding with
/// other leaders.
fn budget_search(host: &impl LeaderHost, permit: &Permit) -> BudgetSearch {
    BudgetSearch::new(permit.charges()).starting_in(Partition::of_holder(permit.subject().record(), host.name()))
}

/// Whether a leader would sign with this peer now.
pub(crate) fn is_ready(host: &impl LeaderHost, key: &KeyName, peer: &NodeName) -> bool {
    host.is_reachable(peer) && !host.is_syncing(peer) && !host.is_banned(key, peer) && !host.is_fenced(peer)
}
