//! Runs attempts in sequence until there is a result, a refusal, or no further signer set to try.

use super::assemble::{Shunned, Try};
use super::attempt::{AttemptError, attempt_once};
use super::direct::{self, Begun};
use super::epochs::in_any_epoch;
use super::recover::{self, Recovered};
use super::voters;
use super::{Audience, LeaderHost};
use crate::admit::Permit;
use crate::claims::{RoomSearch, lines};
use crate::direct::concerns_only_signers;
use crate::member::{check_still_active, check_told_attempts};
use crate::recovery::Next;
use crate::result;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_audit::event::Origin;
use tally_domain::boot::Statement;
use tally_domain::{Attempt, Intent, NodeName, Reason, Refusal};

/// Maximum number of attempts in one call. Each uses up at most one vote per signer, and after three failures a fourth
/// attempt is unlikely to work.
const ATTEMPTS_MAX: u32 = 3;

/// The leader's next step.
enum State {
    /// This node has voted in attempt 1: ask the peer to sign in one call.
    Direct(Box<Begun>),
    /// Nothing shows an earlier attempt: start attempt 1 without asking the peers.
    First,
    /// There may be earlier attempts: ask the peers, then complete one or start the next.
    Recover,
    /// No attempt can start: ask the peers, complete an earlier one if possible, and otherwise return this error.
    RecoverOnly(Refusal),
    /// The peers have proved that no earlier attempt can complete: start this one.
    Retry { attempt: Attempt, abandonments: Vec<Statement> },
    /// The result is on this node's disk.
    Done(Vec<u8>),
}

/// One call's attempts, and what the leader has learned from them.
struct Attempts<'a, H> {
    host: &'a H,
    permit: &'a Permit,
    origin: &'a Origin,
    room_search: &'a mut RoomSearch,
    shunned: Shunned,
    /// Attempts whose stored partials do not combine into a valid signature.
    hopeless: BTreeSet<Attempt>,
    last_failure: Option<Refusal>,
    tried: u32,
}

/// Whether nothing at this node shows an earlier attempt.
pub(super) fn is_new(host: &impl LeaderHost, intent: &Intent) -> Result<bool, Refusal> {
    Ok(host.attempts(intent)?.is_empty() && host.former_holders(intent)?.is_empty() && host.bound(intent)?.is_none())
}

/// Tries to get the request's result.
pub(super) async fn run(
    host: &impl LeaderHost,
    permit: &Permit,
    origin: &Origin,
    room_search: &mut RoomSearch,
    begun: Option<Begun>,
) -> Result<Vec<u8>, Refusal> {
    let (shunned, hopeless) = Default::default();
    let mut attempts = Attempts { host, permit, origin, room_search, shunned, hopeless, last_failure: None, tried: 0 };
    let mut state = match begun {
        Some(begun) => State::Direct(Box::new(begun)),
        None if is_new(host, permit.subject().intent())? => State::First,
        None => State::Recover,
    };
    loop {
        state = match state {
            State::Direct(begun) => attempts.direct(*begun).await?,
            State::First => attempts.first().await?,
            State::Recover => attempts.recover().await?,
            State::RecoverOnly(refusal) => match attempts.recover().await? {
                done @ State::Done(_) => done,
                State::Recover => State::RecoverOnly(refusal),
                _ => return Err(refusal),
            },
            State::Retry { attempt, abandonments } => attempts.retry(attempt, &abandonments).await?,
            State::Done(bytes) => return Ok(bytes),
        };
    }
}

impl<H: LeaderHost> Attempts<'_, H> {
    /// Checks that attempts are left, the caller still waits, the bundle is still the one that permitted the request,
    /// and the key has the same shares and is not frozen.
    fn check_may_go_on(&mut self) -> Result<(), Refusal> {
        if self.tried >= ATTEMPTS_MAX {
            let last = self.last_failure.take().unwrap_or_else(|| Reason::SessionAborted.into());
            return Err(self.shunned.explain(last));
        }
        self.host.check_deadline()?;
        if self.host.bundle().digest() != self.permit.bundle() {
            return Err(Reason::BundleMismatch.into());
        }
        check_still_active(self.host, self.permit)?;
        self.host.freezes().check(&self.permit.subject().intent().key)
    }

    /// Runs the direct attempt. It does not count as a try, because a mere peer restart can make it fail.
    async fn direct(&mut self, begun: Begun) -> Result<State, Refusal> {
        self.check_may_go_on()?;
        match direct::finish(self.host, begun).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            Err(error) => self.after(error).await,
        }
    }

    async fn first(&mut self) -> Result<State, Refusal> {
        self.check_may_go_on()?;
        match self.attempt(Attempt(1), &[]).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            // Another leader may have found budget and voters for the request, so ask the peers before refusing.
            Err(AttemptError::NoRoom(_)) => Ok(State::Recover),
            Err(AttemptError::VotersAway(refusal)) => Ok(State::RecoverOnly(refusal)),
            // Nobody has voted, so the attempt's number is still free.
            Err(error @ AttemptError::InTheWay) => self.after(error).await.map(|_| State::First),
            Err(error) => self.after(error).await,
        }
    }

    async fn retry(&mut self, attempt: Attempt, abandonments: &[Statement]) -> Result<State, Refusal> {
        check_told_attempts(self.host, self.permit.subject(), attempt, abandonments)?;
        match self.attempt(attempt, abandonments).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            Err(error) => self.after(error).await,
        }
    }

    async fn recover(&mut self) -> Result<State, Refusal> {
        self.check_may_go_on()?;
        let (host, subject) = (self.host, self.permit.subject());
        match recover::choose_next_step(host, subject, &self.hopeless).await? {
            Recovered::Completed(bytes) => recover::adopt(host, subject, bytes).await.map(State::Done),
            Recovered::Next(Next::Start { attempt, abandonments }) => Ok(State::Retry { attempt, abandonments }),
            Recovered::Next(Next::InDoubt { attempt, missing }) => Err(in_doubt(attempt, &missing)),
            Recovered::Next(Next::Combine { vote, certificate, partials }) => {
                match in_any_epoch(host, subject, |subject| {
                    result::combine(subject, &vote, certificate.clone(), &partials)
                }) {
                    Ok(result) => recover::finish(host, subject, &result).await.map(State::Done),
                    Err(refusal) => {
                        // A partial is invalid, and honest members make no second one: the attempt never completes.
                        host.note_hopeless(vote.attempt, &refusal);
                        self.hopeless.insert(vote.attempt);
                        self.shunned.suspect(&vote.signers);
                        Ok(State::Recover)
                    }
                }
            }
        }
    }

    /// Makes an attempt, and announces its result.
    async fn attempt(&mut self, attempt: Attempt, abandonments: &[Statement]) -> Result<Vec<u8>, AttemptError> {
        self.tried += 1;
        let this = Try { attempt, abandonments };
        let result =
            attempt_once(self.host, self.permit, self.origin, &this, &mut self.shunned, self.room_search).await?;
        let bytes = result.encode_to_vec();
        let audience = if concerns_only_signers(self.permit) { Audience::Signers } else { Audience::All };
        self.host.announce(audience, self.permit.subject(), &bytes);
        Ok(bytes)
    }

    /// Chooses the next state after an attempt that produced no signature. Fails if another attempt would not help.
    async fn after(&mut self, error: AttemptError) -> Result<State, Refusal> {
        let (host, permit) = (self.host, self.permit);
        match error {
            AttemptError::Completed(bytes) => recover::adopt(host, permit.subject(), bytes).await.map(State::Done),
            AttemptError::Prior => Ok(State::Recover),
            AttemptError::VotersAway(refusal) => Err(refusal),
            AttemptError::NoRoom(full) => {
                Err(lines::refuse_full(host.lines(), &permit.claimant(), permit.charges(), full, host.now())?)
            }
            AttemptError::InTheWay => {
                self.last_failure = Some(Reason::Contention.into());
                Ok(State::Recover)
            }
            AttemptError::Refused(refusal) => {
                Err(self.shunned.explain(with_earlier(refusal, self.last_failure.take())))
            }
            AttemptError::Failed(failed) => {
                self.room_search.note_conflicts(&failed.in_the_way);
                // Other signers cannot help a leader whose own store cannot write.
                let is_own_disk = failed.refusal.reason == Reason::Storage && failed.left_out.is_empty();
                if is_own_disk || voters::are_away(&failed.refusal) {
                    return Err(failed.refusal);
                }
                self.shunned.note_refusal(&failed.refusal);
                self.shunned.excluded.extend(failed.left_out);
                self.shunned.suspect(&failed.suspects);
                self.last_failure = Some(failed.refusal);
                // Even if this node has not voted, a peer may have, and then the attempt's number is used up.
                Ok(State::Recover)
            }
        }
    }
}

fn in_doubt(attempt: Attempt, missing: &[NodeName]) -> Refusal {
    let names: Vec<_> = missing.iter().map(NodeName::as_str).collect();
    Refusal::new(Reason::InDoubt).with("attempt", attempt.0.to_string()).with("node", names.join(","))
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
        // No node is at fault for a conflict with another request.
        None => refusal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_explains_a_lack_of_signers_in_any_order_and_hides_no_other_refusal() {
        let full = Refusal::new(Reason::Storage).with("node", "node-2");
        let away = Refusal::new(Reason::Signers).with("node", "node-3");
        let answer = |failures: &[&Refusal], last: Reason| {
            let mut shunned = Shunned::default();
            failures.iter().for_each(|failure| shunned.note_refusal(failure));
            shunned.explain(last.into())
        };
        for failures in [[&full, &away], [&away, &full]] {
            assert_eq!(answer(&failures, Reason::Signers), full);
            assert_eq!(answer(&failures, Reason::SessionAborted), full);
            assert_eq!(answer(&failures, Reason::Frozen).reason, Reason::Frozen);
        }
        assert_eq!(answer(&[&away], Reason::Signers).reason, Reason::Signers);
    }

    #[test]
    fn earlier_failure_is_reported_with_its_node_if_known() {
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
