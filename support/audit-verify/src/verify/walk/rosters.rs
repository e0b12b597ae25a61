//! Selects the roster for verifying a signed message when the cluster's membership has changed.

use super::Walk;
use crate::verify::prepare::{Opened, OpenedCertificate};
use crate::verify::trusted::RosterRef;
use crate::verify::warning::WarningKind;
use tally_domain::Digest;
use tally_domain::roster::Roster;
use tally_domain::vote::{BadCertificate, QuorumCertificate, VoteBody};

impl Walk<'_> {
    fn roster_for_bundle(&self, bundle: &Digest) -> RosterRef {
        self.cx.facts(bundle).map_or_else(|| self.roster.clone(), RosterRef::of_bundle)
    }

    /// Verifies a certificate under the roster of the bundle that its votes name, because they may be older than the
    /// last change of nodes. `opened` is the result under the current roster.
    pub(super) fn open_certificate(
        &self,
        certificate: &QuorumCertificate,
        opened: Opened,
        open: impl FnOnce(&RosterRef) -> Result<OpenedCertificate, BadCertificate>,
    ) -> Result<(OpenedCertificate, RosterRef), BadCertificate> {
        if let Opened::Certificate(opened) = opened
            && self.roster_for_bundle(&opened.body.bundle).bundle() == self.roster.bundle()
        {
            return Ok((opened, self.roster.clone()));
        }
        let first_vote =
            certificate.votes.first().and_then(|vote| VoteBody::from_bytes(&vote.signed.as_ref()?.payload).ok());
        let roster = first_vote.map_or_else(|| self.roster.clone(), |vote| self.roster_for_bundle(&vote.bundle));
        Ok((open(&roster)?, roster))
    }

    /// Verifies a message that the voters of an earlier roster may have signed, and also returns those voters. A new
    /// machine receives such messages normally. A machine that was in that roster should have known earlier, so it gets
    /// a warning.
    pub(super) fn verify_with_history<T, E>(&self, verify: impl Fn(&Roster) -> Result<T, E>) -> Result<(T, Roster), E> {
        let (verified, roster) =
            self.roster.verify_with_history(|roster| verify(roster).map(|verified| (verified, roster)))?;
        if !std::ptr::eq(roster, &*self.roster) && self.machine.is_in(roster) {
            self.warn(WarningKind::EarlierRoster);
        }
        Ok((verified, roster.voters()))
    }
}
