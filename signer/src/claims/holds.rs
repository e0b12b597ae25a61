//! Room within limits that this node is about to vote for. Any two signer sets share a node: there, two requests that
//! want the same piece of a line meet before any node has voted, so that neither blocks room that it then cannot use. A
//! hold lives in memory for as long as its session. It only spares leaders failed tries: votes alone enforce limits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tally_domain::claim::Claimant;
use tally_domain::{Claims, Interval, LineId};

/// Who holds which piece.
type Held = BTreeMap<LineId, Vec<(Claimant, Interval)>>;

/// All pieces that sessions of this node hold; their number is bounded by that of the sessions.
#[derive(Default)]
pub struct Holds(Mutex<Held>);

/// The pieces of one session; released on drop.
pub struct Hold {
    holds: Arc<Holds>,
    by: Claimant,
    lines: Vec<LineId>,
}

impl Holds {
    /// Holds the claimed pieces, unless another request holds a part of them.
    pub(crate) fn take(self: &Arc<Self>, by: &Claimant, claims: Option<&Claims>) -> Option<Hold> {
        self.reserve(by, |held| {
            let free = claims.is_none_or(|claims| {
                claims.lines().iter().all(|l| l.intervals().iter().all(|i| !held.of(l.line()).any(|h| h.overlaps(*i))))
            });
            free.then(|| claims.cloned())
        })
        .map(|(_, hold)| hold)
    }

    /// Holds the pieces that `choose` picks; it is given those of other requests. Nobody else takes any meanwhile.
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

/// The pieces that other claimants hold.
pub(crate) struct Others<'a> {
    by: &'a Claimant,
    held: &'a Held,
}

impl Others<'_> {
    /// Pieces of one line that others hold.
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
