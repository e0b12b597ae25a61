//! Leads a signature: decides on the request, resumes earlier attempts, chooses the signers, runs the session and
//! announces the result. `join` is the side of a node that another one leads.

pub mod approved;
mod assemble;
mod attempt;
pub mod drive;
pub mod hsm;
pub mod join;
pub mod pending_checks;
pub mod recover;
mod voters;

use crate::approval;
use crate::disk::commit;
use crate::limits;
use crate::net::deadline;
use crate::node::last_signed::Part;
use crate::node::{Node, fresh_rng, now};
use crate::request;
use crate::request::decisions;
use crate::watch::stages::Stages;
use assemble::{Shunned, Try};
use attempt::{AttemptError, attempt_once};
use drive::Machine as _;
use prost::Message as _;
use rand::RngExt as _;
use recover::Recovered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::Origin;
use tally_domain::dsse::Envelope;
use tally_domain::ports::store::{AttemptState, Step, Write};
use tally_domain::{Attempt, ClientId, NodeName, Reason, Refusal};
use tally_signer::admit::{self, Opened, Permit, Subject};
use tally_signer::claims::{NoRoom, RoomSearch};
use tally_signer::freeze::unless_frozen;
use tally_signer::recovery::Next;
use tally_signer::result::{SignResult, check, complete_step};
use tally_signer::sign_session::SignSession;

/// Longest time for one call, all attempts included.
const SIGN_DEADLINE: Duration = Duration::from_secs(20);

/// Attempts in one call: each burns at most one vote per signer, and after three failures a fourth is unlikely to work.
const ATTEMPTS_MAX: u32 = 3;

/// How often a call starts again because another leader of the same request was faster, with a random pause in between.
const CONTENTION_TRIES_MAX: u32 = 8;
const CONTENTION_PAUSE_MS: std::ops::Range<u64> = 20..160;

/// Signs for a client and returns the result's bytes. The same intent gets the same bytes, for ever.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign(node: &Arc<Node>, caller: ClientId, envelope: Envelope) -> Result<Vec<u8>, Refusal> {
    let (opened, origin) = decisions::open_intent(node, caller, envelope).await?;
    sign_opened(node, opened, origin).await
}

/// Signs a request whose intent has been opened: for [`sign`], or, once people have approved it, without its client.
///
/// # Errors
/// A [`Refusal`].
pub async fn sign_opened(node: &Arc<Node>, opened: Opened, origin: Origin) -> Result<Vec<u8>, Refusal> {
    let work = async {
        match node.hsm_keys.of(&opened.intent().tenant, &opened.intent().key) {
            Some(held) => hsm::sign(node, opened, origin, held).await,
            None => {
                node.check_signer()?;
                lead(node, opened, origin).await
            }
        }
    };
    tokio::time::timeout(SIGN_DEADLINE, work).await.unwrap_or(Err(Reason::Deadline.into()))
}

async fn lead(node: &Arc<Node>, opened: Opened, origin: Origin) -> Result<Vec<u8>, Refusal> {
    let mut permit = None;
    for _ in 0..CONTENTION_TRIES_MAX {
        let intent = opened.intent();
        let guard = node.inflight.take(&intent.tenant, intent.request_id).await;
        deadline::check()?;
        match request::stored_result(node, &opened) {
            Ok(Some(bytes)) => return Ok(bytes),
            Ok(None) => {}
            Err(refusal) => return Err(decisions::log_refusal(node, &opened, origin, refusal).await),
        }
        // A frozen key does not even finish an earlier attempt; `admitted` below then refuses with the freeze.
        if node.freezes.known().check(&intent.key).is_ok()
            && let Some(bytes) = unfinished(node, &opened).await?
        {
            return Ok(bytes);
        }
        let permitted = match permit.take() {
            Some(permit) => permit,
            None => admitted(node, &opened, origin.clone()).await?,
        };
        let mut room_search = limits::room_search(node, &permitted);
        match attempts(node, &permitted, &origin, &mut room_search).await {
            Err(refusal) if refusal.reason == Reason::Contention => permit = Some(permitted),
            Err(refusal) if refusal.reason == Reason::VelocityLimit => {
                let (by, charges) = (permitted.claimant(), permitted.charges());
                let lines = limits::usage::after_refusal(node, &by, charges, &room_search, &refusal);
                return Err(decisions::log_refusal_with_usage(node, &opened, origin, refusal, lines).await);
            }
            Err(refusal) if refusal.reason == Reason::RequestIdConflict => {
                // Other nodes hold this request id for a different intent, which may have its result already. This node
                // has not voted, so it gives the id up.
                let unclaim = Write::Unclaim { tenant: intent.tenant.clone(), request: intent.request_id };
                commit(node, Step { writes: vec![unclaim], leaves: Vec::new() }).await?;
                return Err(refusal);
            }
            outcome => return outcome,
        }
        drop(guard);
        let pause = fresh_rng().random_range(CONTENTION_PAUSE_MS);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    Err(Reason::Contention.into())
}

/// Completes an earlier attempt for which this node released its partial signature, if the peers can be asked now. The
/// signature exists, so neither the intent's expiry nor the policy is checked again.
async fn unfinished(node: &Arc<Node>, opened: &Opened) -> Result<Option<Vec<u8>>, Refusal> {
    let intent = opened.intent();
    let attempts =
        node.store.attempts(&intent.tenant, &intent.request_id).map_err(|e| crate::wire::reply::of_store(&e))?;
    if !attempts.iter().any(|a| matches!(a.state, AttemptState::Released { .. })) {
        return Ok(None);
    }
    let held = node.keys.get(&intent.key);
    let subject = admit::subject(opened.clone(), held.as_ref().map(|h| (&*h.record, h.state)))?;
    match recover::choose_next_step(node, &subject, &BTreeSet::new()).await? {
        Recovered::Completed(bytes) => adopt(node, &subject, bytes).await.map(Some),
        Recovered::Next(Next::Combine { vote, certificate, partials }) => {
            match recover::combine(&subject, &vote, certificate, &partials) {
                Ok(result) => finish(node, &subject, &result).await.map(Some),
                Err(_) => Ok(None),
            }
        }
        Recovered::Next(Next::Start { .. } | Next::InDoubt { .. }) => Ok(None),
    }
}

/// Decides on the request at this node, and logs the decision.
async fn admitted(node: &Arc<Node>, opened: &Opened, origin: Origin) -> Result<Permit, Refusal> {
    let _stage = Stages::begin(&node.metrics, SignSession::NAME, "admit");
    let held = node.keys.get(&opened.intent().key);
    let key = held.as_ref().map(|h| (&*h.record, h.state));
    let bundle = node.bundle();
    let decide = |opened: Opened| {
        let charges = |subject: &Subject| limits::charges(&bundle, subject);
        admit::admit_sign(opened, key, &node.freezes.known(), &bundle, now(), charges)
    };
    match approval::decide_with_approvals(node, opened, decide).await {
        Ok(permit) => {
            let summary = tally_policy::summary(&bundle, permit.subject().facts());
            let usage = || limits::usage::taken(node, &permit.claimant(), permit.charges());
            let named = limits::names(node, &permit);
            decisions::log_permit_with_usage(node, opened, origin, permit.rule(), &summary, named, usage).await?;
            Ok(permit)
        }
        Err(refusal) => Err(approval::wait_or_refuse(node, opened, origin, refusal).await),
    }
}

/// Checks before each attempt that the caller still waits, the bundle is still the one that permitted the request, and
/// the key is not frozen.
fn may_resume(node: &Node, permit: &Permit) -> Result<(), Refusal> {
    deadline::check()?;
    if node.bundle().digest() != permit.bundle() {
        return Err(Reason::BundleMismatch.into());
    }
    node.freezes.known().check(&permit.subject().intent().key)
}

/// One attempt after another, until there is a result, a refusal, or no further signer set to try.
async fn attempts(
    node: &Arc<Node>,
    permit: &Permit,
    origin: &Origin,
    room_search: &mut RoomSearch,
) -> Result<Vec<u8>, Refusal> {
    let subject = permit.subject();
    let intent = subject.intent();
    let mut shunned = Shunned::default();
    let mut last_failure: Option<Refusal> = None;
    let mut voters_away: Option<Refusal> = None;
    let mut hopeless = BTreeSet::new();
    let mut no_earlier_attempt = node
        .store
        .attempts(&intent.tenant, &intent.request_id)
        .map_err(|e| crate::wire::reply::of_store(&e))?
        .is_empty();
    let mut tried = 0;
    while tried < ATTEMPTS_MAX {
        may_resume(node, permit)?;
        let plan = if no_earlier_attempt {
            Recovered::Next(Next::Start { attempt: Attempt(1), abandonments: Vec::new() })
        } else {
            recover::choose_next_step(node, subject, &hopeless).await?
        };
        match plan {
            Recovered::Completed(bytes) => return adopt(node, subject, bytes).await,
            Recovered::Next(Next::InDoubt { attempt, missing }) => return Err(in_doubt(attempt, &missing)),
            Recovered::Next(Next::Combine { vote, certificate, partials }) => {
                match recover::combine(subject, &vote, certificate, &partials) {
                    Ok(result) => return finish(node, subject, &result).await,
                    Err(refusal) => {
                        // A partial is invalid, and honest members make no second one: the attempt never completes.
                        tracing::warn!(attempt = vote.attempt.0, %refusal, "stored partials make no signature");
                        hopeless.insert(vote.attempt);
                        shunned.suspect(&vote.signers);
                    }
                }
            }
            Recovered::Next(Next::Start { attempt, abandonments }) => {
                if let Some(voters_away) = voters_away {
                    return Err(voters_away);
                }
                let this = Try { attempt, abandonments: &abandonments };
                match attempt_once(node, permit, origin, &this, &mut shunned, room_search).await {
                    Ok(result) => return Ok(announce_result(node, subject, &result)),
                    Err(AttemptError::Completed(bytes)) => return adopt(node, subject, bytes).await,
                    Err(AttemptError::Prior) => no_earlier_attempt = false,
                    // The request may have found room earlier: first ask the peers for an attempt or a result.
                    Err(AttemptError::NoRoom(_)) if no_earlier_attempt => no_earlier_attempt = false,
                    Err(AttemptError::Away(refusal)) if no_earlier_attempt => {
                        (no_earlier_attempt, voters_away) = (false, Some(refusal))
                    }
                    Err(AttemptError::Away(refusal)) => return Err(refusal),
                    Err(AttemptError::NoRoom(full)) => return Err(no_room(node, permit, full)?),
                    Err(AttemptError::Met) => last_failure = Some(Reason::Contention.into()),
                    Err(AttemptError::Refused(refusal)) => return Err(with_earlier(refusal, last_failure)),
                    Err(AttemptError::Failed(failed)) => {
                        // Even if this node has not voted, a peer may have, and then the attempt's number is used up.
                        no_earlier_attempt = false;
                        room_search.note_conflicts(&failed.in_the_way);
                        if voters_are_away(&failed.refusal) {
                            return Err(failed.refusal);
                        }
                        shunned.excluded.extend(failed.left_out);
                        shunned.suspect(&failed.members);
                        last_failure = Some(failed.refusal);
                    }
                }
                tried += 1;
            }
        }
    }
    Err(last_failure.unwrap_or_else(|| Reason::SessionAborted.into()))
}

fn no_room(node: &Node, permit: &Permit, full: NoRoom) -> Result<Refusal, Refusal> {
    limits::refuse_full(node, &permit.claimant(), permit.charges(), full)
}

/// Checks a result that a peer has sent, and stores it.
async fn adopt(node: &Arc<Node>, subject: &Subject, bytes: Vec<u8>) -> Result<Vec<u8>, Refusal> {
    let result = check(&bytes, subject, node.bundle().roster())?;
    commit(node, complete_step(subject, &result, &node.boot, now())).await?;
    node.note_signed(&subject.intent().key, Part::Heard);
    Ok(bytes)
}

/// Stores a result that was combined from stored partials, unless the key has been frozen meanwhile, and announces it.
async fn finish(node: &Arc<Node>, subject: &Subject, result: &SignResult) -> Result<Vec<u8>, Refusal> {
    commit(node, unless_frozen(complete_step(subject, result, &node.boot, now()), &subject.intent().key)).await?;
    Ok(announce_result(node, subject, result))
}

/// Announces the result to every other node, in the background; each checks it for itself.
fn announce_result(node: &Arc<Node>, subject: &Subject, result: &SignResult) -> Vec<u8> {
    let bytes = result.encode_to_vec();
    node.note_signed(&subject.intent().key, Part::Led);
    approval::tell_result(node, subject.opened(), &bytes);
    bytes
}

fn in_doubt(attempt: Attempt, missing: &[NodeName]) -> Refusal {
    let names: Vec<_> = missing.iter().map(NodeName::as_str).collect();
    Refusal::new(Reason::InDoubt).with("attempt", attempt.0.to_string()).with("node", names.join(","))
}

/// Whether the votes for a limit failed because voters do not answer: another attempt would wait for the same voters,
/// so the call ends, and the client can ask again with the same request id. A voter that answers but cannot vote yet
/// (`unready`) does not count: it may be able to a moment later.
fn voters_are_away(refusal: &Refusal) -> bool {
    let said = refusal.voter_reason();
    let unready = [Reason::KeyNotFound, Reason::KeyNotActive, Reason::BundleMismatch, Reason::Overloaded];
    refusal.reason == Reason::Voters && !said.is_some_and(|reason| unready.contains(&reason))
}

/// The metadata field for the node that an earlier attempt's failure names.
fn of_whom(reason: Reason) -> &'static str {
    match reason {
        Reason::ProtocolViolation | Reason::PeerBanned => "culprit",
        _ => "missing",
    }
}

/// Adds the earlier failure to a refusal for lack of signers: it tells why too few are left.
fn with_earlier(refusal: Refusal, earlier: Option<Refusal>) -> Refusal {
    let Some(earlier) = earlier.filter(|_| refusal.reason == Reason::Signers) else { return refusal };
    let refusal = refusal.with("earlier", earlier.reason.as_str());
    match earlier.metadata.get("node") {
        Some(node) => refusal.with(of_whom(earlier.reason), node),
        // No node is at fault when another request was in the way.
        None => refusal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_failure_is_told_with_its_node_if_it_names_one() {
        let told = |earlier: Refusal| {
            let refusal = with_earlier(Reason::Signers.into(), Some(earlier));
            refusal.metadata.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>()
        };
        assert_eq!(told(Reason::Contention.into()), ["earlier=CONTENTION"]);
        assert_eq!(told(Refusal::new(Reason::Signers).with("node", "node-2")), ["earlier=SIGNERS", "missing=node-2"]);
        let liar = Refusal::new(Reason::ProtocolViolation).with("node", "node-3");
        assert_eq!(told(liar), ["culprit=node-3", "earlier=PROTOCOL_VIOLATION"]);
    }
}
