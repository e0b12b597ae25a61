//! Runs attempts in sequence until there is a result, a refusal, or no further signer set to try.

use super::assemble::{AttemptParams, Exclusions};
use super::attempt::{AttemptError, attempt_once};
use super::direct::{self, DirectAttempt};
use super::epochs::in_any_epoch;
use super::recover::{self, RecoveryState};
use super::voters;
use super::{Audience, LeaderHost};
use crate::direct::concerns_only_signers;
use crate::member::{check_inherited_attempts, check_still_active};
use crate::recovery::RecoveryAction;
use crate::reservations::{BudgetSearch, buckets};
use crate::result;
use crate::sign_permit::Permit;
use prost::Message as _;
use std::collections::BTreeSet;
use tally_audit::event::IntentSender;
use tally_domain::boot::SignedMessage;
use tally_domain::{Attempt, Intent, NodeName, Reason, Refusal};

/// Maximum number of attempts in one call. Each uses up at most one vote per signer, and after three failures a fourth
/// attempt is unlikely to work.
const ATTEMPTS_MAX: u32 = 3;

/// The leader's next step.
enum State {
    /// This node has voted in attempt 1: ask the peer to sign without a session.
    Direct(Box<DirectAttempt>),
    /// Nothing shows an earlier attempt: start attempt 1 without asking the peers.
    First,
    /// There may be earlier attempts: ask the peers, then complete one or start the next.
    Recover,
    /// No attempt can start: ask the peers, complete an earlier one if possible, and otherwise return this error.
    RecoverOnly(Refusal),
    /// The peers have proved that no earlier attempt can complete: start this one.
    Retry { attempt: Attempt, abandonments: Vec<SignedMessage> },
    /// The result is on this node's disk.
    Done(Vec<u8>),
}

/// One call's attempts, and what the leader has learned from them.
struct Attempts<'a, H> {
    host: &'a H,
    permit: &'a Permit,
    origin: &'a IntentSender,
    budget_search: &'a mut BudgetSearch,
    exclusions: Exclusions,
    /// Attempts whose stored partials do not combine into a valid signature.
    uncombinable: BTreeSet<Attempt>,
    last_failure: Option<Refusal>,
    attempt_count: u32,
}

/// Whether nothing at this node shows an earlier attempt.
pub(super) fn has_no_earlier_attempt(host: &impl LeaderHost, intent: &Intent) -> Result<bool, Refusal> {
    Ok(host.attempts(intent)?.is_empty()
        && host.former_holders(intent)?.is_empty()
        && host.inherited_request(intent)?.is_none())
}

/// Tries to get the request's result.
pub(super) async fn run(
    host: &impl LeaderHost,
    permit: &Permit,
    origin: &IntentSender,
    budget_search: &mut BudgetSearch,
    direct_attempt: Option<Box<DirectAttempt>>,
) -> Result<Vec<u8>, Refusal> {
    let (exclusions, uncombinable) = Default::default();
    let mut attempts = Attempts {
        host,
        permit,
        origin,
        budget_search,
        exclusions,
        uncombinable,
        last_failure: None,
        attempt_count: 0,
    };

    let mut state = match direct_attempt {
        Some(direct_attempt) => State::Direct(direct_attempt),
        None if attempts.budget_search.has_rival => State::Recover,
        None if has_no_earlier_attempt(host, permit.subject().intent())? => State::First,
        None => State::Recover,
    };

    loop {
        state = match state {
            State::Direct(direct_attempt) => attempts.direct(*direct_attempt).await?,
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
    fn check_can_continue(&mut self) -> Result<(), Refusal> {
        if self.attempt_count >= ATTEMPTS_MAX {
            let last = self.last_failure.take().unwrap_or_else(|| Reason::SessionAborted.into());
            return Err(self.exclusions.client_error(last));
        }

        self.host.check_deadline()?;
        if self.host.bundle().digest() != self.permit.bundle() {
            return Err(Reason::BundleMismatch.into());
        }
        check_still_active(self.host, self.permit)?;
        self.host.freezes().check(&self.permit.subject().intent().key)
    }

    /// Runs the direct attempt. It does not count as a try, because a mere peer restart can make it fail.
    async fn direct(&mut self, direct_attempt: DirectAttempt) -> Result<State, Refusal> {
        self.check_can_continue()?;
        match direct::finish(self.host, direct_attempt).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            Err(error) => self.on_error(error).await,
        }
    }

    async fn first(&mut self) -> Result<State, Refusal> {
        self.check_can_continue()?;
        match self.attempt(Attempt(1), &[]).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            // Another leader may have found budget and voters for the request, so ask the peers before refusing.
            Err(AttemptError::BudgetExhausted(_)) => Ok(State::Recover),
            Err(AttemptError::VotersUnreachable(refusal)) => Ok(State::RecoverOnly(refusal)),
            // Nobody has voted, so the attempt's number is still free.
            Err(error @ AttemptError::ReservationConflict) => self.on_error(error).await.map(|_| State::First),
            Err(error) => self.on_error(error).await,
        }
    }

    async fn retry(&mut self, attempt: Attempt, abandonments: &[SignedMessage]) -> Result<State, Refusal> {
        check_inherited_attempts(self.host, self.permit.subject(), attempt, abandonments)?;
        match self.attempt(attempt, abandonments).await {
            Ok(bytes) => Ok(State::Done(bytes)),
            Err(error) => self.on_error(error).await,
        }
    }

    async fn recover(&mut self) -> Result<State, Refusal> {
        self.check_can_continue()?;
        let host = self.host;
        let sign_request = self.permit.subject();
        match recover::choose_next_step(host, sign_request, &self.uncombinable, Some(self.budget_search)).await? {
            RecoveryState::Completed(bytes) => recover::adopt(host, sign_request, bytes).await.map(State::Done),
            RecoveryState::Next(RecoveryAction::Start { attempt, abandonments }) => {
                Ok(State::Retry { attempt, abandonments })
            }
            RecoveryState::Next(RecoveryAction::InDoubt { attempt, missing }) => Err(in_doubt(attempt, &missing)),
            RecoveryState::Next(RecoveryAction::Combine { vote, certificate, partials }) => {
                match in_any_epoch(host, sign_request, |sign_request| {
                    result::combine(sign_request, &vote, certificate.clone(), &partials)
                }) {
                    Ok(result) => recover::finish(host, sign_request, &result).await.map(State::Done),
                    Err(refusal) => {
                        // A partial is invalid, and honest members never compute a second partial, so the attempt can
                        // never complete.
                        host.note_uncombinable(vote.attempt, &refusal);
                        self.uncombinable.insert(vote.attempt);
                        self.exclusions.mark_suspects(&vote.signers);
                        Ok(State::Recover)
                    }
                }
            }
        }
    }

    /// Makes an attempt, and announces its result.
    async fn attempt(&mut self, attempt: Attempt, abandonments: &[SignedMessage]) -> Result<Vec<u8>, AttemptError> {
        self.attempt_count += 1;
        let params = AttemptParams { attempt, abandonments };
        let session =
            attempt_once(self.host, self.permit, self.origin, &params, &mut self.exclusions, self.budget_search);
        // Boxed, so that a direct signature does not carry the state of a session.
        let result = Box::pin(session).await?;

        let bytes = result.encode_to_vec();
        let audience = if concerns_only_signers(self.permit) { Audience::Signers } else { Audience::All };
        self.host.announce(audience, self.permit.subject(), &bytes);
        Ok(bytes)
    }

    /// Chooses the next state after an attempt that produced no signature. Fails if another attempt would not help.
    async fn on_error(&mut self, error: AttemptError) -> Result<State, Refusal> {
        let host = self.host;
        let permit = self.permit;
        match error {
            AttemptError::Completed(bytes) => recover::adopt(host, permit.subject(), bytes).await.map(State::Done),
            AttemptError::CheckEarlierAttempts => Ok(State::Recover),
            AttemptError::VotersUnreachable(refusal) => Err(refusal),
            AttemptError::BudgetExhausted(exhausted) => {
                let payments = permit.payments_in_bucket(&host.bundle(), exhausted.bucket);
                let claimant = permit.claimant();
                let charges = permit.charges();
                let refusal = buckets::exhausted_refusal(host.buckets(), &claimant, charges, exhausted, host.now())?;
                Err(payments.into_iter().fold(refusal, |refusal, payments| refusal.with("payment", payments)))
            }
            AttemptError::ReservationConflict => {
                self.last_failure = Some(Reason::Contention.into());
                Ok(State::Recover)
            }
            AttemptError::Refused(refusal) => {
                Err(self.exclusions.client_error(with_earlier_failure(refusal, self.last_failure.take())))
            }
            AttemptError::Failed(failed) => {
                self.budget_search.note_conflicts(&failed.conflicts);
                // Other signers cannot help a leader whose own store cannot write.
                let is_own_disk = failed.refusal.reason == Reason::Storage && failed.excluded.is_empty();
                if is_own_disk || voters::are_unreachable(&failed.refusal) {
                    return Err(failed.refusal);
                }

                self.exclusions.note_refusal(&failed.refusal);
                self.exclusions.excluded.extend(failed.excluded);
                self.exclusions.mark_suspects(&failed.suspects);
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
fn node_field(reason: Reason) -> &'static str {
    match reason {
        Reason::ProtocolViolation | Reason::PeerBanned => "culprit",
        _ => "missing",
    }
}

/// Adds the earlier failure to a refusal for lack of signers: it tells why too few are left.
fn with_earlier_failure(refusal: Refusal, earlier: Option<Refusal>) -> Refusal {
    let Some(earlier) = earlier.filter(|_| refusal.reason == Reason::Signers) else { return refusal };
    let refusal = refusal.with("earlier", earlier.reason.as_str());
    match earlier.metadata.get("node") {
        Some(node) => refusal.with(node_field(earlier.reason), node),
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
        let unreachable = Refusal::new(Reason::Signers).with("node", "node-3");
        let response = |failures: &[&Refusal], last: Reason| {
            let mut exclusions = Exclusions::default();
            failures.iter().for_each(|failure| exclusions.note_refusal(failure));
            exclusions.client_error(last.into())
        };
        for failures in [[&full, &unreachable], [&unreachable, &full]] {
            assert_eq!(response(&failures, Reason::Signers), full);
            assert_eq!(response(&failures, Reason::SessionAborted), full);
            assert_eq!(response(&failures, Reason::Frozen).reason, Reason::Frozen);
        }
        assert_eq!(response(&[&unreachable], Reason::Signers).reason, Reason::Signers);
    }

    #[test]
    fn earlier_failure_is_reported_with_its_node_if_known() {
        let metadata = |earlier: Refusal| {
            let refusal = with_earlier_failure(Reason::Signers.into(), Some(earlier));
            refusal.metadata.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>()
        };
        assert_eq!(metadata(Reason::Contention.into()), ["earlier=CONTENTION"]);
        assert_eq!(
            metadata(Refusal::new(Reason::Signers).with("node", "node-2")),
            ["earlier=SIGNERS", "missing=node-2"]
        );
        let violation = Refusal::new(Reason::ProtocolViolation).with("node", "node-3");
        assert_eq!(metadata(violation), ["culprit=node-3", "earlier=PROTOCOL_VIOLATION"]);
    }
}
