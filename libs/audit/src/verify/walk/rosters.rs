//! Selects the roster for verifying a signed message when the cluster's membership has changed.

use super::Walk;
use crate::event::{Event, EventBody};
use crate::verify::TrustedInputs;
use crate::verify::machines::Machine;
use crate::verify::warning::WarningKind;
use tally_domain::roster::Roster;
use tally_domain::vote::{QuorumCertificate, VoteBody};
use tally_domain::{Digest, NodeName};

/// The roster of the bundle under which a log's machine first started.
pub(super) fn initial_roster<'a>(trusted: TrustedInputs<'a>, entries: &[Vec<u8>]) -> &'a Roster {
    match entries.first().and_then(|entry| Event::from_entry(entry).ok()).map(|event| event.body) {
        Some(EventBody::Boot { bundle, .. }) => {
            trusted.bundles.get(&bundle).map_or(trusted.roster, |facts| &facts.roster)
        }
        _ => trusted.roster,
    }
}

impl<'a> Walk<'a> {
    fn roster_for_bundle(&self, bundle: &Digest) -> &'a Roster {
        self.signed_bundles.get(bundle).map_or(self.roster, |facts| &facts.roster)
    }

    /// The machine that had a name under the bundle of a vote.
    pub(in crate::verify) fn machine_at_vote(&self, vote: &VoteBody, node: &NodeName) -> Machine {
        Machine::in_roster(self.roster_for_bundle(&vote.bundle), node)
    }

    /// The roster of the bundle that the votes name: they may be older than the last change of nodes.
    pub(super) fn roster_for_certificate(&self, certificate: &QuorumCertificate) -> &'a Roster {
        let first_vote =
            certificate.votes.first().and_then(|vote| VoteBody::from_bytes(&vote.signed.as_ref()?.payload).ok());
        first_vote.map_or(self.roster, |vote| self.roster_for_bundle(&vote.bundle))
    }

    /// Verifies a message that the voters of an earlier roster may have signed, and also returns that roster. A new
    /// machine receives such messages normally. A machine that was in that roster should have known earlier, so it gets
    /// a warning.
    pub(super) fn verify_with_history<T, E>(
        &mut self,
        verify: impl Fn(&Roster) -> Result<T, E>,
    ) -> Result<(T, &'a Roster), E> {
        let (verified, roster) =
            self.roster.verify_with_history(|roster| verify(roster).map(|verified| (verified, roster)))?;
        if !std::ptr::eq(roster, self.roster) && self.machine.is_in(roster) {
            self.warn(WarningKind::EarlierRoster);
        }
        Ok((verified, roster))
    }
}
