//! Guards that a test switches off, to show that the checks of a run notice it. The switches are on the simulator's side
//! of the ports: no shipped program has one.

use crate::cluster::Cluster;
use tally_domain::{KeyName, NodeName};

impl Cluster {
    /// Whether a node compares claims with those that it has voted for or holds.
    pub(crate) fn checks_claims(&self, at: &NodeName) -> bool {
        !self.votes_for_all(at)
    }

    /// Whether a node keeps a peer out of new sessions with a key.
    pub(crate) fn heeds_ban(&self, at: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        self.nodes[at].has_banned(key, peer)
    }

    /// As [`Self::heeds_ban`], for sessions that are open.
    pub(crate) fn heeds_ban_in_session(&self, at: &NodeName, key: &KeyName, peer: &NodeName) -> bool {
        !self.faults.lax_bans && self.heeds_ban(at, key, peer)
    }
}
