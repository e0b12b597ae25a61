//! Selects the roster for verifying a signed message when the cluster's membership has changed.

use super::Walk;
use crate::event::{Event, What};
use crate::verify::Basis;
use crate::verify::machines::Machine;
use crate::verify::warning::Oddity;
use tally_domain::roster::Roster;
use tally_domain::vote::{Certificate, VoteBody};
use tally_domain::{Digest, NodeName};

/// The roster of the bundle under which a log's machine first started.
pub(super) fn first<'a>(basis: Basis<'a>, entries: &[Vec<u8>]) -> &'a Roster {
    match entries.first().and_then(|leaf| Event::from_leaf(leaf).ok()).map(|event| event.what) {
        Some(What::Boot { bundle, .. }) => basis.bundles.get(&bundle).map_or(basis.roster, |facts| &facts.roster),
        _ => basis.roster,
    }
}

impl<'a> Walk<'a> {
    fn roster_of(&self, bundle: &Digest) -> &'a Roster {
        self.known.get(bundle).map_or(self.roster, |facts| &facts.roster)
    }

    /// The machine that had a name under the bundle of a vote.
    pub(in crate::verify) fn machine_of(&self, vote: &VoteBody, node: &NodeName) -> Machine {
        Machine::of(self.roster_of(&vote.bundle), node)
    }

    /// The roster of the bundle that the votes name: they may be older than the last change of nodes.
    pub(super) fn roster_of_votes(&self, certificate: &Certificate) -> &'a Roster {
        let first =
            certificate.votes.first().and_then(|vote| VoteBody::from_bytes(&vote.signed.as_ref()?.payload).ok());
        first.map_or(self.roster, |vote| self.roster_of(&vote.bundle))
    }

    /// Verifies a message that the voters of an earlier roster may have signed, and also returns that roster. A new
    /// machine receives such messages normally. A machine that was in that roster should have known earlier, so it gets
    /// a warning.
    pub(super) fn open_past<T, E>(&mut self, open: impl Fn(&Roster) -> Result<T, E>) -> Result<(T, &'a Roster), E> {
        let (opened, then) = self.roster.open_past(|then| open(then).map(|opened| (opened, then)))?;
        if !std::ptr::eq(then, self.roster) && self.machine.is_in(then) {
            self.warn(Oddity::OfEarlierVoters);
        }
        Ok((opened, then))
    }
}
