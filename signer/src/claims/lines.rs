//! Queries on a node's limit buckets: which ranges a request can reserve, which reservations conflict with it, and when
//! an exhausted bucket has budget again.

use super::holds::{Hold, Holds};
use super::{ClaimConflict, LineSearch, NoRoom, Room, RoomSearch, find_conflict};
use rand_core::Rng;
use std::sync::Arc;
use tally_domain::claim::{Claimant, LineMemory};
use tally_domain::{Charge, Claims, Interval, LineId, Refusal, UnixMillis};

/// The reservations that a node has voted for, by limit bucket. Reads can fail with `STORAGE` or `TAMPERED`.
pub trait Lines {
    /// Calls `look` with the reservations in a limit bucket.
    fn look<T>(&self, line: LineId, look: impl FnOnce(&LineMemory) -> T) -> Result<T, Refusal>;

    /// Calls `look` with the reservations in a charge's limit bucket and the ranges that are free at `at`.
    fn room<T>(
        &self,
        charge: &Charge,
        at: UnixMillis,
        look: impl FnOnce(&LineMemory, &mut Room) -> T,
    ) -> Result<T, Refusal>;
}

/// The outcome of [`reserve`].
pub(crate) enum Reservation {
    /// The reservations, if any limit applies, and the local hold on their ranges.
    Made(Option<Claims>, Hold),
    /// A limit bucket is exhausted, as far as this node knows.
    Full(NoRoom),
    /// Running sessions hold the remaining budget and may still release it.
    HeldByOthers,
}

/// Reserves budget in every limit bucket that a request is charged to, and holds it until the session ends. `now` is
/// called while the holds are locked, so that searches reach a bucket's [`Room`] in time order.
pub(crate) fn reserve(
    lines: &impl Lines,
    holds: &Arc<Holds>,
    by: &Claimant,
    room_search: &RoomSearch,
    now: impl Fn() -> UnixMillis,
    rng: &mut impl Rng,
) -> Result<Reservation, Refusal> {
    // Load uncached buckets first, because the search below locks all other requests out of the holds.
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

/// Finds ranges to reserve, avoiding this node's known reservations and those that voters have reported to
/// `room_search`. Takes no hold.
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

/// Builds the denial for an exhausted limit bucket. It names the limit and the seconds until the request fits
/// (`room_in_s`). The estimate uses this node's records and assumes that no other request takes the budget. If very
/// many reservations must expire first, it is only a lower bound.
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
    // If this node's records show free budget, peers know of more reservations, whose expiry is unknown here.
    Ok(Refusal::over_limit(full.limit, (seconds > 0).then_some(seconds)))
}

/// Returns the reservations known to this node that conflict with the given ones.
///
/// # Errors
/// `CLOCK_SKEW` or `VELOCITY_LIMIT` if no other range would be accepted either; those of [`Lines`].
pub fn in_the_way(lines: &impl Lines, by: &Claimant, claims: Option<&Claims>) -> Result<Vec<ClaimConflict>, Refusal> {
    let Some(claims) = claims else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for claim in claims.lines() {
        found.extend(lines.look(claim.line(), |memory| find_conflict(by, claim, claims.issued_at(), memory))??);
    }
    Ok(found)
}
