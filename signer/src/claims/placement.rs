//! Chooses the ranges of a limit bucket that a leader asks to reserve. The leader uses its own view of the bucket
//! ([`room`](super::room)) and the ranges that refusing voters report. This code is untrusted, because every voter
//! checks independently. A bad choice costs a round but never breaks a limit.
//!
//! Each leader starts in its own partition of the bucket, so that leaders with the same view do not collide. It takes
//! the first range there that fits. If the partition is full, or after a collision, it picks a position at random. If
//! no single range is large enough, it takes up to eight.

use crate::claims::room::{LineSearch, LineView, joined, without};
use crate::claims::voter::ClaimConflict;
use rand_core::Rng;
use tally_domain::claim::{BadClaim, INTERVALS_MAX};
use tally_domain::{Charge, Claims, Interval, LimitId, LineClaim, LineId, Refusal, UnixMillis};

/// Maximum number of reserved ranges per bucket that a leader accepts from voters in one call. This stops a malicious
/// voter from exhausting its memory.
pub const HINTS_MAX: usize = 4096;

/// A limit bucket has too little budget left for the charge, as far as the leader knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("limit {limit} has too little budget left")]
pub struct NoRoom {
    /// The limit.
    pub limit: LimitId,
}

/// One request's search for free budget in all its limit buckets.
#[derive(Debug, Clone)]
pub struct RoomSearch {
    lines: Vec<Line>,
    part: LinePart,
    collided: bool,
}

/// The partition of each limit bucket in which a leader starts its search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinePart {
    /// The partition's index, from 0.
    pub number: u8,
    /// The number of equal partitions.
    pub of: u8,
}

impl LinePart {
    /// The whole bucket.
    pub const WHOLE: Self = Self { number: 0, of: 1 };

    fn range(self, max: u128) -> Option<Interval> {
        let length = max.div_ceil(u128::from(self.of.max(1)));
        let from = length.checked_mul(u128::from(self.number))?;
        Interval::new(from, from.saturating_add(length).min(max))
    }
}

#[derive(Debug, Clone)]
struct Line {
    charge: Charge,
    /// Ranges reserved by other requests, as reported by voters.
    hints: Vec<Interval>,
}

impl RoomSearch {
    /// Starts a search for these charges.
    pub fn new(charges: &[Charge]) -> Self {
        let line = |charge: &Charge| Line { charge: charge.clone(), hints: Vec::new() };
        Self { lines: charges.iter().map(line).collect(), part: LinePart::WHOLE, collided: false }
    }

    /// Sets the partition of each bucket to search first.
    #[must_use]
    pub fn beginning_with(self, part: LinePart) -> Self {
        Self { part, ..self }
    }

    /// The charges that need budget.
    pub fn charges(&self) -> impl Iterator<Item = &Charge> {
        self.lines.iter().map(|line| &line.charge)
    }

    /// Records the reserved ranges that a voter reported. From then on, positions are chosen at random.
    pub fn note_taken(&mut self, line: LineId, taken: impl IntoIterator<Item = Interval>) {
        self.collided = true;
        if let Some(line) = self.line(line) {
            let left = HINTS_MAX.saturating_sub(line.hints.len());
            line.hints.extend(taken.into_iter().take(left));
        }
    }

    /// Records all conflicts that a refusing voter reported.
    pub fn note_conflicts(&mut self, found: &[ClaimConflict]) {
        found.iter().for_each(|f| self.note_taken(f.line, f.taken.iter().copied()));
    }

    /// The ranges of a bucket that other requests have reserved, as reported by voters.
    pub fn reported(&self, line: LineId) -> &[Interval] {
        self.lines.iter().find(|l| l.charge.line == line).map_or(&[], |l| &l.hints)
    }

    /// Returns reservations for all buckets, issued at `now`, or `None` if nothing is charged. `see` returns the view
    /// of one bucket.
    ///
    /// # Errors
    /// [`NoRoom`]; those of `see`.
    pub fn find_room<E, R: Rng>(
        &self,
        mut see: impl FnMut(&LineSearch<'_>, &mut R) -> Result<LineView, E>,
        now: UnixMillis,
        rng: &mut R,
    ) -> Result<Result<Option<Claims>, NoRoom>, E> {
        let mut claims = Vec::new();
        for Line { charge, hints } in &self.lines {
            let no_room = NoRoom { limit: charge.limit.clone() };
            let begin = if self.collided { None } else { self.part.range(charge.max) };
            let seen = see(&LineSearch { charge, begin, hints }, rng)?;
            let claim = match pieces_in(charge, &seen, begin, rng) {
                Some(pieces) => LineClaim::new(charge, pieces),
                None => return Ok(Err(no_room)),
            };
            match claim {
                Ok(claim) => claims.push(claim),
                Err(_) => return Ok(Err(no_room)),
            }
        }
        let Some(last) = self.lines.last() else { return Ok(Ok(None)) };
        // A request that is charged to more buckets than a vote can carry cannot reserve budget at all.
        let no_room = |_: BadClaim| NoRoom { limit: last.charge.limit.clone() };
        Ok(Claims::new(now, claims).map(Some).map_err(no_room))
    }

    fn line(&mut self, line: LineId) -> Option<&mut Line> {
        self.lines.iter_mut().find(|l| l.charge.line == line)
    }
}

impl From<NoRoom> for Refusal {
    fn from(why: NoRoom) -> Self {
        Self::over_limit(why.limit, None)
    }
}

/// Returns the ranges that an earlier attempt reserved, or else free ones.
fn pieces_in<R: Rng>(charge: &Charge, seen: &LineView, begin: Option<Interval>, rng: &mut R) -> Option<Vec<Interval>> {
    if seen.is_overdrawn() {
        return None;
    }
    let kept = seen.kept().map(<[_]>::to_vec);
    let held = kept.or_else(|| covering(charge, seen, begin, rng));
    held.or_else(|| find_pieces(charge, seen.gaps(), begin, rng))
}

/// Reuses the ranges that earlier requests reserved for the same one-time effect. Takes as many of their units as are
/// charged, and adds free units if they are too few. Choosing different ranges would block both sets for all other
/// requests.
fn covering<R: Rng>(charge: &Charge, seen: &LineView, begin: Option<Interval>, rng: &mut R) -> Option<Vec<Interval>> {
    let held = joined(seen.replaced().to_vec());
    let units = held.iter().fold(0u128, |sum, piece| sum.saturating_add(piece.units()));
    let rest = match charge.amount.checked_sub(units) {
        _ if held.is_empty() => return None,
        None | Some(0) => return largest(held, charge.amount),
        Some(amount) => Charge { amount, ..charge.clone() },
    };
    let free: Vec<_> = seen.gaps().iter().flat_map(|gap| without(*gap, &held)).collect();
    let all = joined(held.into_iter().chain(find_pieces(&rest, &free, begin, rng)?).collect());
    (all.len() <= INTERVALS_MAX).then_some(all)
}

/// Finds ranges for a charge in these gaps. Takes the first fit in the partition `begin`, or else a random one. If no
/// single gap is large enough, takes up to eight ranges. Always succeeds if eight gaps together are large enough.
pub fn find_pieces<R: Rng>(
    charge: &Charge,
    gaps: &[Interval],
    begin: Option<Interval>,
    rng: &mut R,
) -> Option<Vec<Interval>> {
    let fits: Vec<Interval> = gaps.iter().copied().filter(|g| g.units() >= charge.amount).collect();
    let in_one = begin.and_then(|part| first(&fits, part, charge.amount)).or_else(|| draw(&fits, charge.amount, rng));
    let scattered = || begin.is_none().then(|| pieces(&shuffled(gaps, rng), charge.amount)).flatten();
    in_one.or_else(scattered).or_else(|| largest(gaps.to_vec(), charge.amount))
}

/// Returns the first fitting range that starts in this partition.
fn first(fits: &[Interval], part: Interval, amount: u128) -> Option<Vec<Interval>> {
    let mut places =
        fits.iter().filter_map(|gap| piece(gap.from().max(part.from()), amount).filter(|p| p.to() <= gap.to()));
    places.find(|place| part.from() <= place.from() && place.from() < part.to()).map(|place| vec![place])
}

/// Picks a random position whose offset from a gap's start is a multiple of the amount. Leaders with similar amounts
/// then rarely collide, and leave no small fragments between their ranges.
fn draw<R: Rng>(fits: &[Interval], amount: u128, rng: &mut R) -> Option<Vec<Interval>> {
    let slots = |gap: &Interval| gap.units().checked_div(amount).unwrap_or(0);
    let all = fits.iter().fold(0u128, |sum, g| sum.saturating_add(slots(g)));
    let mut slot = below(all, rng)?;
    for gap in fits {
        match slot.checked_sub(slots(gap)) {
            Some(rest) => slot = rest,
            None => return piece(gap.from() + slot * amount, amount).map(|piece| vec![piece]),
        }
    }
    None
}

/// Uses as few ranges as possible. If any eight gaps are large enough, the eight largest are.
fn largest(mut gaps: Vec<Interval>, amount: u128) -> Option<Vec<Interval>> {
    gaps.sort_by_key(|g| (std::cmp::Reverse(g.units()), g.from()));
    pieces(&gaps, amount)
}

/// Takes these gaps in their order until the amount is reached; of the last one only as much as is needed.
fn pieces(gaps: &[Interval], amount: u128) -> Option<Vec<Interval>> {
    let mut left = amount;
    let mut taken = Vec::new();
    for gap in gaps.iter().take(INTERVALS_MAX) {
        let Some(piece) = piece(gap.from(), left.min(gap.units())) else { break };
        left -= piece.units();
        taken.push(piece);
    }
    taken.sort_unstable();
    (left == 0 && !taken.is_empty()).then_some(taken)
}

/// Picks random gaps, up to the maximum number of ranges in a reservation.
fn shuffled<R: Rng>(gaps: &[Interval], rng: &mut R) -> Vec<Interval> {
    let mut left = gaps.to_vec();
    let mut drawn = Vec::new();
    while drawn.len() < INTERVALS_MAX && !left.is_empty() {
        let Some(at) = below(left.len() as u128, rng).and_then(|at| usize::try_from(at).ok()) else { break };
        drawn.push(left.swap_remove(at));
    }
    drawn
}

fn piece(from: u128, units: u128) -> Option<Interval> {
    Interval::new(from, from.checked_add(units)?)
}

/// Returns a random number below `n`. The modulo bias is below 2^-64 for any realistic amount of money, and only
/// affects where a leader searches first.
fn below<R: Rng>(n: u128, rng: &mut R) -> Option<u128> {
    let drawn = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
    drawn.checked_rem(n)
}
