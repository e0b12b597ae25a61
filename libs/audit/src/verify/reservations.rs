//! Finds overlapping reservations in limit buckets. Within the time horizon of a limit, each unit may be reserved by
//! only one claimant. This must hold across all certificates, and across the votes of any one node.
//!
//! A bucket's budget is modelled as the range of units `[0, max)`, and a reservation takes subranges of it. The horizon
//! is the limit's window plus a margin for clock skew and for the lifetime of a quorum certificate.

use super::ledger::{EntryPosition, RequestKey};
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
    pub(super) request: RequestKey,
    pub(super) other: RequestKey,
}

#[derive(Clone)]
struct ReservedRange {
    interval: Interval,
    issued_at: UnixMillis,
    window_ms: u64,
    exclusion_key: Digest,
    request: Rc<RequestKey>,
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
        self.0.into_iter().flat_map(|(bucket, reserved)| find_overlaps(bucket, reserved)).collect()
    }
}

/// Processes reservations in time order and tracks the latest one for each unit. That is sufficient: if any earlier
/// reservation conflicts with a new one, so does the latest, because it is closest in time.
fn find_overlaps(bucket: BucketId, mut ranges: Vec<ReservedRange>) -> Vec<Overlap> {
    ranges.sort_by(|a, b| (a.issued_at, &a.request, a.exclusion_key).cmp(&(b.issued_at, &b.request, b.exclusion_key)));
    let mut latest_by_start: BTreeMap<u128, ReservedRange> = BTreeMap::new();
    let mut overlaps = Vec::new();
    for reserved in ranges {
        for earlier in remove_range(&mut latest_by_start, reserved.interval) {
            let gap_ms = reserved.issued_at.0.saturating_sub(earlier.issued_at.0);
            // A voter applies the window of the request that it votes for last, which may be the one issued first.
            let horizon = horizon_ms(reserved.window_ms.min(earlier.window_ms));
            if earlier.exclusion_key != reserved.exclusion_key && gap_ms < horizon {
                let (request, other) = ((*reserved.request).clone(), (*earlier.request).clone());
                overlaps.push(Overlap { position: reserved.position.clone(), bucket, request, other });
            }
        }
        latest_by_start.insert(reserved.interval.from(), reserved);
    }
    overlaps
}

/// Removes the range `removed_range` from the reservations that overlap it, and returns those reservations.
fn remove_range(latest_by_start: &mut BTreeMap<u128, ReservedRange>, removed_range: Interval) -> Vec<ReservedRange> {
    let from = latest_by_start
        .range(..removed_range.from())
        .next_back()
        .filter(|(_, t)| t.interval.overlaps(removed_range))
        .map(|(from, _)| *from);
    let starts: Vec<u128> = latest_by_start
        .range(from.unwrap_or(removed_range.from())..removed_range.to())
        .map(|(from, _)| *from)
        .collect();
    let overlapping: Vec<ReservedRange> = starts.iter().filter_map(|from| latest_by_start.remove(from)).collect();
    for reservation in &overlapping {
        let remainders =
            [(reservation.interval.from(), removed_range.from()), (removed_range.to(), reservation.interval.to())];
        for rest in remainders.into_iter().filter_map(|(from, to)| Interval::new(from, to)) {
            latest_by_start.insert(rest.from(), ReservedRange { interval: rest, ..reservation.clone() });
        }
    }
    overlapping
}
