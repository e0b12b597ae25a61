//! Handles quorum certificates from peers that were signed under earlier rosters. Decommissioned machines accumulate
//! over the years, and anyone with their keys can forge such a certificate. A node therefore acts on one only when more
//! than f current machines have signed or sent it, so that one of them is honest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use tally_domain::boot::{BadStatement, BootCert, Statement};
use tally_domain::dsse::content_digest;
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};

/// Maximum number of certificates that one peer may vouch for until this node restarts. This is more than a cluster has
/// keys and lifted freezes, and takes 2 MiB.
const VOUCHED_MAX: usize = 65_536;

/// Tracks the certificates of earlier rosters that each peer has sent.
#[derive(Default)]
pub struct Vouchers(Mutex<BTreeMap<NodeName, BTreeSet<Digest>>>);

impl Vouchers {
    /// Verifies a certificate that `from` has sent. `open` must verify all its `statements` and check that they agree.
    /// Returns `None` while too few nodes vouch for it.
    ///
    /// # Errors
    /// When it verifies under no roster, or the peer has sent too many.
    pub fn open<T>(
        &self,
        roster: &Roster,
        from: &NodeName,
        statements: &[Statement],
        open: impl Fn(&Roster) -> Result<T, BadStatement>,
    ) -> Result<Option<T>, BadStatement> {
        if let Ok(opened) = open(roster) {
            return Ok(Some(opened));
        }
        let opened = roster.open_past(open)?;
        let said = statements.first().and_then(|first| first.signed.as_ref()).ok_or(BadStatement::Malformed)?;
        let said = content_digest(said);
        let present = statements.iter().filter_map(|one| BootCert::open(one.boot_cert.as_ref()?, roster).ok());
        let mut vouchers: BTreeSet<_> = present.map(|cert| cert.node).collect();
        let mut sent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let of_peer = sent.entry(from.clone()).or_default();
        if of_peer.len() >= VOUCHED_MAX {
            return Err(BadStatement::Malformed);
        }
        of_peer.insert(said);
        vouchers.extend(sent.iter().filter(|(_, all)| all.contains(&said)).map(|(peer, _)| peer.clone()));
        Ok((vouchers.len() > usize::from(roster.tolerance.faulty)).then_some(opened))
    }

    /// Forgets the certificates sent by a machine that is no longer a member.
    pub fn forget(&self, peer: &NodeName) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(peer);
    }
}
