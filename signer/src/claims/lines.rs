//! Questions to a node's memory of the limits' lines: where a request has room, which claims are in its way, and when a
//! full line has room again.

use super::holds::{Hold, Holds};
use super::{ClaimConflict, LineSearch, NoRoom, Room, RoomSearch, find_conflict};
use rand_core::Rng;
use std::sync::Arc;
use tally_domain::claim::{Claimant, LineMemory};
use tally_domain::{Charge, Claims, Interval, LineId, Refusal, UnixMillis};

/// The claims that a node has voted for. Reading them fails with `STORAGE` or `TAMPERED`.
pub trait Lines {
    /// Gives `look` the claims on a line.
    fn look<T>(&self, line: LineId, look: impl FnOnce(&LineMemory) -> T) -> Result<T, Refusal>;

    /// Gives `look` the claims on a charge's line, and its free room at a time.
    fn room<T>(
        &self,
        charge: &Charge,
        at: UnixMillis,
        look: impl FnOnce(&LineMemory, &mut Room) -> T,
    ) -> Result<T, Refusal>;
}

/// The outcome of [`reserve`].
pub(crate) enum Reservation {
    /// The claims, if any limit applies, and their hold.
    Made(Option<Claims>, Hold),
    /// A line is full, as far as this node knows.
    Full(NoRoom),
    /// Running sessions hold the room that is left, and may yet give it back.
    HeldByOthers,
}

/// Claims room on every line that a request is charged on, and holds it until the session is over. `now` is asked while
/// the holds are locked, so that searches reach a line's [`Room`] in the order of their times.
pub(crate) fn reserve(
    lines: &impl Lines,
    holds: &Arc<Holds>,
    by: &Claimant,
    room_search: &RoomSearch,
    now: impl Fn() -> UnixMillis,
    rng: &mut impl Rng,
) -> Result<Reservation, Refusal> {
    // Read lines that are not in memory yet first: the search below keeps all other requests from the holds.
    room_search.charges().try_for_each(|charge| lines.look(charge.line, |_| ()))?;
    let mut refused = None;
    let placed = holds.reserve(by, |others| {
        let placed = search(lines, by, room_search, |line| others.of(line).collect(), now(), rng);
        placed.map_err(|refusal| refused = Some(refusal)).ok()?.ok()
    });
    match (placed, refused) {
        (Some((claims, hold)), _) => Ok(Reservation::Made(claims, hold)),
        (None, Some(refusal)) => Err(refusal),
        (None, None) => Ok(match find_room(lines, by, room_search, now(), rng)? {
            Ok(_) => Reservation::HeldByOthers,
            Err(full) => Reservation::Full(full),
        }),
    }
}

/// Claims room by this node's memory and the claims that voters have reported to `room_search`. Nothing is held.
///
/// # Errors
/// [`NoRoom`]; those of [`Lines`].
pub fn find_room(
    lines: &impl Lines,
    by: &Claimant,
    room_search: &RoomSearch,
    now: UnixMillis,
    rng: &mut impl Rng,
) -> Result<Result<Option<Claims>, NoRoom>, Refusal> {
    search(lines, by, room_search, |_| Vec::new(), now, rng)
}

fn search<R: Rng>(
    lines: &impl Lines,
    by: &Claimant,
    room_search: &RoomSearch,
    held: impl Fn(LineId) -> Vec<Interval>,
    now: UnixMillis,
    rng: &mut R,
) -> Result<Result<Option<Claims>, NoRoom>, Refusal> {
    let see = |search: &LineSearch<'_>, rng: &mut R| {
        let held = held(search.charge.line).into_iter();
        lines.room(search.charge, now, |memory, room| room.see(memory, by, search, held, rng))
    };
    room_search.find_room(see, now, rng)
}

/// The refusal for a full line: which limit, and in how many seconds there is room for the request (`room_in_s`), if
/// nothing else takes it and as far as this node remembers. If very much has to come free, that is the least time.
///
/// # Errors
/// Those of [`Lines`].
pub fn refuse_full(
    lines: &impl Lines,
    by: &Claimant,
    charges: &[Charge],
    full: NoRoom,
    now: UnixMillis,
) -> Result<Refusal, Refusal> {
    let mut room_at = now;
    for charge in charges {
        room_at = room_at.max(lines.room(charge, now, |memory, room| room.room_at(memory, by, charge))?);
    }
    let seconds = room_at.0.saturating_sub(now.0).div_ceil(1_000);
    // If there is room by this node's memory, others know of more claims, and this node cannot tell when those end.
    Ok(Refusal::over_limit(full.limit, (seconds > 0).then_some(seconds)))
}

/// The claims in this node's memory that conflict with the given ones.
///
/// # Errors
/// `CLOCK_SKEW` or `VELOCITY_LIMIT` when no other place would do either; those of [`Lines`].
pub fn in_the_way(lines: &impl Lines, by: &Claimant, claims: Option<&Claims>) -> Result<Vec<ClaimConflict>, Refusal> {
    let Some(claims) = claims else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for claim in claims.lines() {
        found.extend(lines.look(claim.line(), |memory| find_conflict(by, claim, claims.issued_at(), memory))??);
    }
    Ok(found)
}
