//! In-memory holds on the limit budget that this node is about to vote for.
//!
//! Any two signer sets share a node. Two requests that want the same range of a limit bucket collide on that node
//! before anyone has voted, so neither reserves budget that it then cannot use. A hold lasts as long as its session.
//! Holds only save leaders failed attempts; votes alone enforce limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tally_domain::claim::Claimant;
use tally_domain::{Claims, Interval, LineId};

/// The held ranges of each limit bucket, with their owners.
type Held = BTreeMap<LineId, Vec<(Claimant, Interval)>>;

/// All ranges held by this node's sessions. Their number is bounded by the number of sessions.
#[derive(Default)]
pub struct Holds(Mutex<Held>);

/// The ranges held by one session, released on drop.
pub struct Hold {
    holds: Arc<Holds>,
    by: Claimant,
    lines: Vec<LineId>,
}

impl Holds {
    /// Holds the ranges in `claims`, unless another request holds part of them.
    pub(crate) fn take(self: &Arc<Self>, by: &Claimant, claims: Option<&Claims>) -> Option<Hold> {
        self.reserve(by, |held| {
            let free = claims.is_none_or(|claims| {
                claims.lines().iter().all(|l| l.intervals().iter().all(|i| !held.of(l.line()).any(|h| h.overlaps(*i))))
            });
            free.then(|| claims.cloned())
        })
        .map(|(_, hold)| hold)
    }

    /// Atomically holds the ranges that `choose` picks. `choose` receives the ranges that other requests hold.
    pub(crate) fn reserve(
        self: &Arc<Self>,
        by: &Claimant,
        choose: impl FnOnce(&Others<'_>) -> Option<Option<Claims>>,
    ) -> Option<(Option<Claims>, Hold)> {
        let mut held = self.lock();
        let claims = choose(&Others { by, held: &held })?;
        let lines = claims.as_ref().map(Claims::lines).unwrap_or_default();
        for line in lines {
            let pieces = line.intervals().iter().map(|i| (by.clone(), *i));
            held.entry(line.line()).or_default().extend(pieces);
        }
        let lines = lines.iter().map(tally_domain::LineClaim::line).collect();
        Some((claims, Hold { holds: self.clone(), by: by.clone(), lines }))
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The ranges that other requests hold.
pub(crate) struct Others<'a> {
    by: &'a Claimant,
    held: &'a Held,
}

impl Others<'_> {
    /// The ranges of one limit bucket that other requests hold.
    pub(crate) fn of(&self, line: LineId) -> impl Iterator<Item = Interval> {
        let pieces = self.held.get(&line).into_iter().flatten();
        pieces.filter(|(by, _)| !by.is_same(self.by)).map(|(_, piece)| *piece)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut held = self.holds.lock();
        for line in &self.lines {
            if let Some(pieces) = held.get_mut(line) {
                pieces.retain(|(by, _)| *by != self.by);
                if pieces.is_empty() {
                    held.remove(line);
                }
            }
        }
    }
}
