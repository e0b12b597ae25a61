//! Handles quorum certificates from peers that were signed under earlier rosters. Decommissioned machines accumulate
//! over the years, and anyone with their keys can forge such a certificate. A node therefore acts on one only when more
//! than f current machines have signed or sent it, so that one of them is honest. Here f is the number of faulty nodes
//! that the roster tolerates. Such a machine is said to vouch for the certificate.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::boot::{BadSignedMessage, BootCert, SignedMessage};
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
    /// Verifies a certificate that `from` has sent. `verify` must verify all its `messages` and check that they agree.
    /// Returns `None` while too few nodes vouch for it.
    ///
    /// # Errors
    /// Fails if the certificate verifies under no current or earlier roster, or if the peer has sent too many
    /// certificates.
    pub fn verify<T>(
        &self,
        roster: &Roster,
        from: &NodeName,
        messages: &[SignedMessage],
        verify: impl Fn(&Roster) -> Result<T, BadSignedMessage>,
    ) -> Result<Option<T>, BadSignedMessage> {
        if let Ok(verified) = verify(roster) {
            return Ok(Some(verified));
        }
        let verified = roster.verify_with_history(verify)?;
        let content = messages.first().and_then(|first| first.signed.as_ref()).ok_or(BadSignedMessage::Malformed)?;
        let content = content_digest(content);
        let current_signers = messages.iter().filter_map(|one| BootCert::verify(one.boot_cert.as_ref()?, roster).ok());
        let mut vouchers: BTreeSet<_> = current_signers.map(|cert| cert.node).collect();
        let mut sent = self.0.lock();
        let peer_digests = sent.entry(from.clone()).or_default();
        if peer_digests.len() >= VOUCHED_MAX {
            return Err(BadSignedMessage::Malformed);
        }
        peer_digests.insert(content);
        vouchers.extend(sent.iter().filter(|(_, all)| all.contains(&content)).map(|(peer, _)| peer.clone()));
        Ok((vouchers.len() > usize::from(roster.tolerance.faulty)).then_some(verified))
    }

    /// Forgets the certificates sent by a machine that is no longer a member.
    pub fn forget(&self, peer: &NodeName) {
        self.0.lock().remove(peer);
    }
}
