//! Finds overlapping reservations in limit buckets. Within the time horizon of a limit, each unit may be reserved by
//! only one claimant. This must hold across all certificates, and across the votes of any one node.
//!
//! A bucket's budget is modelled as the range of units `[0, max)`, and a reservation takes subranges of it. The horizon
//! is the limit's window plus a margin for clock skew and for the lifetime of a quorum certificate.
//!
//! A *sweep* visits a bucket's reservations in time order and tracks the latest one for each unit. That is sufficient:
//! if any earlier reservation conflicts with a new one, so does the latest, because it is closest in time. If a
//! reservation turns up behind the sweep, the sweep starts again one horizon before it.

use super::conclusion::{Conclusion, Stage};
use super::context::Context;
use super::finding::Problem;
use super::ledger::{Ballot, Position, RequestKey};
use super::machines::MachineId;
use super::state::{Table, Tables, Tag, codec, encode};
use super::warning::WarningKind;
use tally_domain::reservation::horizon_ms;
use tally_domain::{Digest, UnixMillis};

/// How far the saved sweep stays behind the logs. A reservation is logged within a minute or two of its time, so few
/// turn up behind the sweep.
pub(super) const SWEEP_LAG_MS: u64 = 10 * 60 * 1_000;

/// The machine that voted for a reservation, or `None` for a certificate. Each is checked separately.
type Grantor = Option<MachineId>;

/// The reservations, each with the first position at which each grantor has it.
const RESERVATIONS: Table<Reservation, Vec<(Grantor, Position)>> = Table::new(Tag::Reservations);
const SWEEPS: Table<Digest, Sweep> = Table::new(Tag::Sweep);

/// The buckets that have reservations ahead of their sweep.
const UNSWEPT: Table<Digest, ()> = Table::new(Tag::Unswept);

/// The latest reservations of each range of units, by bucket and by the end of the range.
const UNITS: Table<(Digest, u128), Units> = Table::new(Tag::Units);

/// Each reservation that overlaps one of an earlier request, with the time at which the earlier one was issued.
const OVERLAPS: Table<(Reservation, RequestKey, Grantor), (Position, UnixMillis)> = Table::new(Tag::Overlaps);

#[derive(Clone)]
struct Reservation {
    bucket: Digest,
    claimant: Claimant,
    from: u128,
    to: u128,
}
codec!(struct Reservation { bucket, claimant, from, to });

#[derive(Clone, PartialEq, Eq)]
struct Claimant {
    issued_at: UnixMillis,
    request: RequestKey,
    exclusion_key: Digest,
    window_ms: u64,
}
codec!(struct Claimant { issued_at, request, exclusion_key, window_ms });

/// The progress of a bucket's sweep, in milliseconds since 1970.
#[derive(Default)]
struct Sweep {
    /// The reservations before this time have been visited.
    next: u64,
    /// The overlaps before this time are known. It is later than `next` while a sweep is repeated.
    checked: u64,
    window_max_ms: u64,
}
codec!(struct Sweep { next, checked, window_max_ms });

/// A range of units with the same latest reservations.
#[derive(Clone)]
struct Units {
    from: u128,
    to: u128,
    /// Each grantor appears at most once.
    holders: Vec<(Claimant, Vec<Grantor>)>,
}
codec!(struct Units { from, to, holders });

/// Adds the reservations of a vote or a certificate.
pub(super) fn add(cx: &Context<'_>, grantor: Grantor, ballot: &Ballot, position: Position) {
    let Some(reservations) = &ballot.body.reservations else { return };
    let issued_at = reservations.issued_at();
    let exclusion_key = ballot.body.claimant().exclusion_key;
    for reserved in reservations.buckets() {
        let bucket = reserved.bucket().0;
        let window_ms = reserved.window_ms();
        for interval in reserved.intervals() {
            let claimant = Claimant { issued_at, request: ballot.request.clone(), exclusion_key, window_ms };
            let reservation = Reservation { bucket, claimant, from: interval.from(), to: interval.to() };
            let mut grants = RESERVATIONS.get(&cx.db, &reservation).unwrap_or_default();
            match grants.iter_mut().find(|(known, _)| *known == grantor) {
                Some((_, first)) if cx.compare(position, *first).is_lt() => *first = position,
                Some(_) => continue,
                None => grants.push((grantor, position)),
            }
            RESERVATIONS.set(&cx.db, &reservation, &grants);
            schedule(&cx.db, &reservation);
        }
    }
}

/// Ensures that the bucket's sweep will visit a new reservation.
fn schedule(db: &Tables<'_>, Reservation { bucket, claimant, .. }: &Reservation) {
    let mut sweep = SWEEPS.get(db, bucket).unwrap_or_default();
    let time = claimant.issued_at.0;
    sweep.window_max_ms = sweep.window_max_ms.max(claimant.window_ms);
    if time < sweep.checked {
        UNITS.scan(db, *bucket).for_each(|(key, _)| UNITS.remove(db, &key));
        OVERLAPS.scan_from(db, *bucket, time).for_each(|(key, _)| OVERLAPS.remove(db, &key));
        sweep.next = time.saturating_sub(horizon_ms(sweep.window_max_ms));
        sweep.checked = time;
    }
    SWEEPS.set(db, bucket, &sweep);
    UNSWEPT.set(db, bucket, &());
}

/// Visits the reservations that were issued up to and including `until`.
pub(super) fn sweep(db: &Tables<'_>, until: UnixMillis) {
    for (bucket, ()) in UNSWEPT.scan(db, ()) {
        let mut sweep = SWEEPS.get(db, &bucket).unwrap_or_default();
        let mut ahead = RESERVATIONS.scan_from(db, bucket, sweep.next).peekable();
        while let Some((reservation, grants)) = ahead.next_if(|(next, _)| next.claimant.issued_at <= until) {
            let time = reservation.claimant.issued_at.0;
            visit(db, &reservation, &grants, time >= sweep.checked);
            sweep.next = time.saturating_add(1);
        }
        sweep.checked = sweep.checked.max(sweep.next);
        SWEEPS.set(db, &bucket, &sweep);
        if ahead.peek().is_none() {
            UNSWEPT.remove(db, &bucket);
        }
    }
}

/// Makes a reservation the latest one of its units, and records the overlaps if `is_unchecked`.
fn visit(db: &Tables<'_>, reservation: &Reservation, grants: &[(Grantor, Position)], is_unchecked: bool) {
    let Reservation { bucket, claimant: new, .. } = reservation;
    let mut from = reservation.from;
    let mut previous = None::<Units>;
    while from < reservation.to {
        let mut units = take_units(db, *bucket, from, reservation.to);
        from = units.to;
        units.holders.retain_mut(|(earlier, grantors)| {
            let gap_ms = new.issued_at.0.saturating_sub(earlier.issued_at.0);
            // A voter applies the window of the request that it votes for last, which may be the one issued first.
            let horizon = horizon_ms(new.window_ms.min(earlier.window_ms));
            if is_unchecked && earlier.exclusion_key != new.exclusion_key && gap_ms < horizon {
                for (grantor, position) in grants.iter().filter(|(grantor, _)| grantors.contains(grantor)) {
                    OVERLAPS.set(
                        db,
                        &(reservation.clone(), earlier.request.clone(), *grantor),
                        &(*position, earlier.issued_at),
                    );
                }
            }
            grantors.retain(|known| grants.iter().all(|(grantor, _)| grantor != known));
            !grantors.is_empty() && gap_ms < horizon_ms(earlier.window_ms)
        });
        units.holders.push((new.clone(), grants.iter().map(|(grantor, _)| *grantor).collect()));
        if let Some(same) = previous.filter(|previous| previous.holders == units.holders) {
            UNITS.remove(db, &(*bucket, same.to));
            units.from = same.from;
        }
        UNITS.set(db, &(*bucket, units.to), &units);
        previous = Some(units);
    }
}

/// Returns the range that starts at `from` and ends no later than `to`. Splits it off a stored range if necessary. The
/// caller must store it.
fn take_units(db: &Tables<'_>, bucket: Digest, from: u128, to: u128) -> Units {
    let stored = match UNITS.scan_from(db, bucket, from + 1).next() {
        Some((_, stored)) if stored.from <= from => stored,
        next => return Units { from, to: next.map_or(to, |(_, next)| next.from.min(to)), holders: Vec::new() },
    };
    if stored.from < from {
        UNITS.set(db, &(bucket, from), &Units { to: from, ..stored.clone() });
    }
    if to < stored.to {
        UNITS.set(db, &(bucket, stored.to), &Units { from: to, ..stored.clone() });
    }
    Units { from, to: stored.to.min(to), ..stored }
}

/// Reports certified reservations that overlap (invariant I4), and the nodes that voted for overlapping ones.
pub(super) fn report_overlaps(out: &mut Conclusion<'_, '_>) {
    let cx = out.cx;
    sweep(&cx.db, UnixMillis(u64::MAX));
    for ((reservation, earlier, grantor), (position, issued_at)) in OVERLAPS.scan(&cx.db, ()) {
        let other = earlier.1;
        let voter = grantor.and_then(|voter| cx.machine(voter));
        let request = reservation.claimant.request.1;
        let problem = match &voter {
            None => Problem::ReservationsOverlap { bucket: reservation.bucket, request, other },
            Some(voter) => Problem::ReservedTwice { voter: voter.node.clone(), request, other },
        };
        let order = encode(&(Stage::Overlaps, voter, reservation, other));
        // The quorum allows for a voter that has forgotten a vote. Overlapping certificates are a fault regardless.
        let restored =
            grantor.and_then(|voter| out.walk(voter)).filter(|log| log.may_have_lost_vote(&earlier, issued_at));
        match restored.map(|log| log.machine.node.clone()) {
            Some(node) => out.warn(order, position, WarningKind::ReservedAgainAfterRestore { node, request, other }),
            None => out.find(order, position.log, Some(position.entry_index), problem),
        }
    }
}
