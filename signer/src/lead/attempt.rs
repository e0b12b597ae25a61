//! One signing attempt, from reserving limit budget to the session's result.

use super::assemble::{Assembled, Shunned, Try, assemble};
use super::{LeaderHost, voters};
use crate::admit::Permit;
use crate::checks;
use crate::claims::lines::{self, Reservation};
use crate::claims::{NoRoom, RoomSearch, claim};
use crate::result::SignResult;
use crate::session::Failed;
use crate::sign_session::Start;
use tally_audit::event::Origin;
use tally_domain::ports::store::Step;
use tally_domain::{Reason, Refusal};

/// How an attempt ended without a result.
pub(super) enum AttemptError {
    /// A peer has the result already.
    Completed(Vec<u8>),
    /// There is an earlier attempt to look into: a peer knows of one, or this one ended after the vote.
    Prior,
    /// A limit has too little budget left, as far as this node knows.
    NoRoom(NoRoom),
    /// Too few voters are reachable to certify the limit reservations.
    VotersAway(Refusal),
    /// Reservations of other requests conflicted. Another range of the limit bucket may be free.
    InTheWay,
    /// No further try will help.
    Refused(Refusal),
    /// The session failed.
    Failed(Box<Failed>),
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
    origin: &Origin,
    this: &Try<'_>,
    shunned: &mut Shunned,
    room_search: &mut RoomSearch,
) -> Result<SignResult, AttemptError> {
    let record = permit.subject().record();
    // Load the share first, so that a leader without one does not keep peers waiting.
    let share = host.share(record).await?;
    voters::check_quorum_reachable(host, permit).await.map_err(AttemptError::VotersAway)?;
    let by = permit.claimant();
    let reserved = lines::reserve(host.lines(), &host.holds(), &by, room_search, || host.now(), &mut host.rng())?;
    let (claims, _hold) = match reserved {
        Reservation::Made(claims, hold) => (claims, hold),
        Reservation::Full(no_room) => return Err(AttemptError::NoRoom(no_room)),
        Reservation::HeldByOthers => return Err(AttemptError::Refused(Reason::Contention.into())),
    };
    host.log_room_found(permit, origin).await?;
    let stage = host.begin_stage("propose");
    let Assembled { mut seat, members, signers, presigned } =
        assemble(host, permit, claims.as_ref(), this, shunned, room_search).await?;
    let claimed = claim(permit.clone(), claims, host.now()).map_err(Refusal::from)?;
    if presigned.is_none()
        && let Some(mark) = checks::mark(host, &mut seat, record, &members)?
    {
        host.commit(Step { writes: vec![mark], leaves: Vec::new() }).await?;
    }
    let (boot, bundle, leader) = (host.boot().clone(), host.bundle(), host.name().clone());
    let start = Start { claimed, share, boot, bundle, members, signers, attempt: this.attempt, leader };
    drop(stage);
    host.run_session(seat, start, presigned).await.map_err(|failed| AttemptError::Failed(Box::new(failed)))
}
