//! Finds overlapping reservations in limit buckets. Within the time horizon of a limit, each unit may be reserved by
//! only one claimant. This must hold across all certificates, and across the votes of any one node.
//!
//! A bucket's budget is modelled as the range of units `[0, max)`, and a reservation takes subranges of it. The horizon
//! is the limit's window plus a margin for clock skew and for the lifetime of a quorum certificate.

use super::ledger::{EntryPosition, Request};
use std::collections::BTreeMap;
use std::rc::Rc;
use tally_domain::reservation::horizon_ms;
use tally_domain::vote::VoteBody;
use tally_domain::{BucketId, Digest, Interval, UnixMillis};

/// The reservations in each limit bucket, unordered.
#[derive(Default)]
pub(super) struct BucketReservations(BTreeMap<BucketId, Vec<ReservedRange>>);

/// Two requests that reserved the same unit and could both take effect, with the log position of the later one.
pub(super) struct Overlap {
    pub(super) position: EntryPosition,
    pub(super) bucket: BucketId,
    pub(super) request: Request,
    pub(super) other: Request,
}

#[derive(Clone)]
struct ReservedRange {
    interval: Interval,
    issued_at: UnixMillis,
    window_ms: u64,
    exclusion_key: Digest,
    request: Rc<Request>,
    position: EntryPosition,
}

impl BucketReservations {
    /// Adds the reservations of a vote or a certificate.
    pub(super) fn add(&mut self, body: &VoteBody, position: &EntryPosition) {
        let Some(reservations) = &body.reservations else { return };
        let request = Rc::new((body.tenant.clone(), body.request_id));
        let exclusion_key = body.claimant().exclusion_key;
        for reservation in reservations.buckets() {
            let reserved = reservation.intervals().iter().map(|interval| ReservedRange {
                interval: *interval,
                issued_at: reservations.issued_at(),
                window_ms: reservation.window_ms(),
                exclusion_key,
                request: Rc::clone(&request),
                position: position.clone(),
            });
            self.0.entry(reservation.bucket()).or_default().extend(reserved);
        }
    }

    /// Returns all overlaps between different claimants within the time horizon.
    pub(super) fn overlaps(self) -> Vec<Overlap> {
        self.0.into_iter().flat_map(|(bucket, reserved)| sweep(bucket, reserved)).collect()
    }
}

/// Processes reservations in time order and tracks the latest one for each unit. That is sufficient: if any earlier
/// reservation conflicts with a new one, so does the latest, because it is closest in time.
fn sweep(bucket: BucketId, mut all: Vec<ReservedRange>) -> Vec<Overlap> {
    all.sort_by(|a, b| (a.issued_at, &a.request, a.exclusion_key).cmp(&(b.issued_at, &b.request, b.exclusion_key)));
    let mut last: BTreeMap<u128, ReservedRange> = BTreeMap::new();
    let mut found = Vec::new();
    for reserved in all {
        for before in remove_range(&mut last, reserved.interval) {
            let apart = reserved.issued_at.0.saturating_sub(before.issued_at.0);
            // A voter applies the window of the request that it votes for last, which may be the one issued first.
            let horizon = horizon_ms(reserved.window_ms.min(before.window_ms));
            if before.exclusion_key != reserved.exclusion_key && apart < horizon {
                let (request, other) = ((*reserved.request).clone(), (*before.request).clone());
                found.push(Overlap { position: reserved.position.clone(), bucket, request, other });
            }
        }
        last.insert(reserved.interval.from(), reserved);
    }
    found
}

/// Removes the range `hole` from the reservations that overlap it, and returns those reservations.
fn remove_range(last: &mut BTreeMap<u128, ReservedRange>, hole: Interval) -> Vec<ReservedRange> {
    let from = last.range(..hole.from()).next_back().filter(|(_, t)| t.interval.overlaps(hole)).map(|(from, _)| *from);
    let starts: Vec<u128> = last.range(from.unwrap_or(hole.from())..hole.to()).map(|(from, _)| *from).collect();
    let holders: Vec<ReservedRange> = starts.iter().filter_map(|from| last.remove(from)).collect();
    for holder in &holders {
        let remainders = [(holder.interval.from(), hole.from()), (hole.to(), holder.interval.to())];
        for rest in remainders.into_iter().filter_map(|(from, to)| Interval::new(from, to)) {
            last.insert(rest.from(), ReservedRange { interval: rest, ..holder.clone() });
        }
    }
    holders
}
