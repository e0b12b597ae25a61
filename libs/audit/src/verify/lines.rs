//! Finds overlapping reservations in limit buckets. Within the time horizon of a limit, each unit may be reserved by
//! only one claimant. This must hold across all certificates, and across the votes of any one node.

use super::ledger::{LeafPosition, Request};
use std::collections::BTreeMap;
use std::rc::Rc;
use tally_domain::claim::horizon_ms;
use tally_domain::vote::VoteBody;
use tally_domain::{Digest, Interval, LineId, UnixMillis};

/// The reservations in each limit bucket, unordered.
#[derive(Default)]
pub(super) struct Lines(BTreeMap<LineId, Vec<Taken>>);

/// Two requests that reserved the same unit and could both take effect, with the log position of the later one.
pub(super) struct Overlap {
    pub(super) place: LeafPosition,
    pub(super) line: LineId,
    pub(super) request: Request,
    pub(super) other: Request,
}

#[derive(Clone)]
struct Taken {
    interval: Interval,
    issued_at: UnixMillis,
    window_ms: u64,
    once: Digest,
    request: Rc<Request>,
    place: LeafPosition,
}

impl Lines {
    /// Adds the reservations of a vote or a certificate.
    pub(super) fn add(&mut self, body: &VoteBody, place: &LeafPosition) {
        let Some(claims) = &body.claims else { return };
        let request = Rc::new((body.tenant.clone(), body.request_id));
        let once = body.claimant().once;
        for claim in claims.lines() {
            let taken = claim.intervals().iter().map(|interval| Taken {
                interval: *interval,
                issued_at: claims.issued_at(),
                window_ms: claim.window_ms(),
                once,
                request: Rc::clone(&request),
                place: place.clone(),
            });
            self.0.entry(claim.line()).or_default().extend(taken);
        }
    }

    /// Returns all overlaps between different claimants within the time horizon.
    pub(super) fn overlaps(self) -> Vec<Overlap> {
        self.0.into_iter().flat_map(|(line, taken)| sweep(line, taken)).collect()
    }
}

/// Processes reservations in time order and tracks the latest one for each unit. That is sufficient: if any earlier
/// reservation conflicts with a new one, so does the latest, because it is closest in time.
fn sweep(line: LineId, mut all: Vec<Taken>) -> Vec<Overlap> {
    all.sort_by(|a, b| (a.issued_at, &a.request, a.once).cmp(&(b.issued_at, &b.request, b.once)));
    let mut last: BTreeMap<u128, Taken> = BTreeMap::new();
    let mut found = Vec::new();
    for taken in all {
        for before in carve(&mut last, taken.interval) {
            let apart = taken.issued_at.0.saturating_sub(before.issued_at.0);
            // A voter applies the window of the request that it votes for last, which may be the one issued first.
            let horizon = horizon_ms(taken.window_ms.min(before.window_ms));
            if before.once != taken.once && apart < horizon {
                let (request, other) = ((*taken.request).clone(), (*before.request).clone());
                found.push(Overlap { place: taken.place.clone(), line, request, other });
            }
        }
        last.insert(taken.interval.from(), taken);
    }
    found
}

/// Removes the range `hole` from the reservations that overlap it, and returns those reservations.
fn carve(last: &mut BTreeMap<u128, Taken>, hole: Interval) -> Vec<Taken> {
    let from = last.range(..hole.from()).next_back().filter(|(_, t)| t.interval.overlaps(hole)).map(|(from, _)| *from);
    let starts: Vec<u128> = last.range(from.unwrap_or(hole.from())..hole.to()).map(|(from, _)| *from).collect();
    let holders: Vec<Taken> = starts.iter().filter_map(|from| last.remove(from)).collect();
    for holder in &holders {
        let rests = [(holder.interval.from(), hole.from()), (hole.to(), holder.interval.to())];
        for rest in rests.into_iter().filter_map(|(from, to)| Interval::new(from, to)) {
            last.insert(rest.from(), Taken { interval: rest, ..holder.clone() });
        }
    }
    holders
}
