//! One signing attempt, from reserving limit budget to the session's result.

use super::assemble::{AssembledSigners, AttemptParams, Exclusions, assemble};
use super::{LeaderHost, voters};
use crate::checks;
use crate::reservations::buckets::{self, ReserveOutcome};
use crate::reservations::{BudgetExhausted, BudgetSearch, attach_reservations};
use crate::result::SignResult;
use crate::session::FailedSession;
use crate::sign_permit::Permit;
use crate::sign_session::SignInputs;
use crate::size;
use tally_audit::event::IntentSender;
use tally_domain::{Reason, Refusal};
use tally_ports::store::WriteBatch;

/// How an attempt ended without a result.
pub(super) enum AttemptError {
    /// A peer has the result already.
    Completed(Vec<u8>),
    /// The leader must first ask its peers how an earlier attempt ended: a peer knows of one, or this one ended after
    /// the vote.
    CheckEarlierAttempts,
    /// A limit has too little budget left, as far as this node knows.
    BudgetExhausted(BudgetExhausted),
    /// Too few voters are reachable to certify the limit reservations.
    VotersUnreachable(Refusal),
    /// Reservations of other requests conflicted. Another range of the limit bucket may be free.
    ReservationConflict,
    /// No further try will help.
    Refused(Refusal),
    /// The session failed.
    Failed(Box<FailedSession>),
}

impl From<Refusal> for AttemptError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// Reserves budget on the limits, chooses the signers, and runs the session with them.
pub(super) async fn attempt_once(
    host: &impl LeaderHost,
    permit: &Permit,
    origin: &IntentSender,
    params: &AttemptParams<'_>,
    exclusions: &mut Exclusions,
    budget_search: &mut BudgetSearch,
) -> Result<SignResult, AttemptError> {
    let record = permit.subject().record();
    // Load the share first, so that a leader without one does not keep peers waiting.
    let share = host.share(record).await?;
    voters::check_quorum_reachable(host, permit).await.map_err(AttemptError::VotersUnreachable)?;

    let claimant = permit.claimant();
    let outcome =
        buckets::reserve(host.buckets(), &host.holds(), &claimant, budget_search, || host.now(), &mut host.rng())?;
    let (reservations, _hold) = match outcome {
        ReserveOutcome::Reserved(reservations, hold) => (reservations, hold),
        ReserveOutcome::Exhausted(exhausted) => return Err(AttemptError::BudgetExhausted(exhausted)),
        ReserveOutcome::HeldByOthers => return Err(AttemptError::Refused(Reason::Contention.into())),
    };
    let reserved_at = host.now();
    host.log_budget_found(permit, origin).await?;

    let stage = host.begin_stage("propose");
    let AssembledSigners { mut inbox, members, signers, presigned } =
        assemble(host, permit, reservations.as_ref(), params, exclusions, budget_search).await?;

    // Reservations that the session issues again may have aged while the members decoded the request.
    let checked_at = if size::reissues_reservations(permit) { reserved_at } else { host.now() };
    let reserved = attach_reservations(permit.clone(), reservations, checked_at).map_err(Refusal::from)?;

    let bundle = host.bundle();
    if presigned.is_none()
        && let Some(marker_write) =
            checks::mark_check_pending(host, &mut inbox, (record, bundle.ecdsa_engine()), &members)?
    {
        host.commit(WriteBatch { writes: vec![marker_write], log_entries: Vec::new() }).await?;
    }

    let boot = host.boot().clone();
    let pairings = host.pairings();
    let leader = host.name().clone();
    let inputs =
        SignInputs { reserved, share, pairings, boot, bundle, members, signers, attempt: params.attempt, leader };
    drop(stage);
    host.run_session(inbox, inputs, presigned).await.map_err(|failed| AttemptError::Failed(Box::new(failed)))
}
