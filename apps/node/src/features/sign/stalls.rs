//! Decides when a signature continues without a node whose disk is stalled. Skipping a node is only a shortcut: to the
//! protocol it looks like an unreachable node, and if the shortcut fails, the leader tries again and waits.

use crate::features::sign::SignContext;
use crate::timings::timings;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tally_domain::{NodeName, Quorum, Reason, Refusal, RequestId, Tenant};
use tally_signer::admit::Permit;
use tally_signer::session::RELEASED_STAGE;

/// The peer that a leader has skipped in one call. It skips only one, because all disks may be slow together.
#[derive(Default)]
pub struct SkippedPeer(Mutex<Skipping>);

#[derive(Default)]
enum Skipping {
    #[default]
    Available,
    Used(NodeName),
    Disabled,
}

impl SkippedPeer {
    /// Whether this call may still skip `peer`.
    pub fn allows(&self, peer: &NodeName) -> bool {
        match &*self.0.lock() {
            Skipping::Available => true,
            Skipping::Used(skipped) => skipped == peer,
            Skipping::Disabled => false,
        }
    }

    /// As [`Self::allows`], if enough signers and voters are reachable without `peer`.
    pub fn can_replace(&self, ctx: &SignContext, permit: &Permit, peer: &NodeName) -> bool {
        let record = permit.subject().record();
        let bundle = ctx.bundle();
        let is_ready = |node: &&NodeName| {
            let status = ctx.peers.status(node);
            *node == ctx.name() || *node != peer && status.reachable && !status.fenced && !status.syncing
        };
        let has_quorum = || {
            let quorum = Quorum::for_roster(bundle.roster());
            quorum.is_reached_by(&quorum.voters().iter().filter(is_ready).cloned().collect::<BTreeSet<_>>())
        };
        let signers =
            record.participants.iter().filter(is_ready).filter(|node| !ctx.bans.is_banned(&record.name, node));
        self.allows(peer)
            && signers.count() >= usize::from(record.threshold.t())
            && (permit.charges().is_empty() || has_quorum())
    }

    /// Records that the call did not wait for `peer`.
    pub fn record(&self, peer: &NodeName) {
        let mut state = self.0.lock();
        if matches!(*state, Skipping::Available) {
            *state = Skipping::Used(peer.clone());
        }
    }

    /// Ends skipping, and returns whether it may have caused `refusal`.
    pub fn disable_after(&self, refusal: &Refusal) -> bool {
        let was_used = matches!(std::mem::replace(&mut *self.0.lock(), Skipping::Disabled), Skipping::Used(_));
        let lacks_peer = [Reason::InDoubt, Reason::SessionAborted, Reason::Voters, Reason::Contention];
        was_used && (refusal.reason.is_of_the_node() || lacks_peer.contains(&refusal.reason))
    }
}

/// When a session ends early because a node that it waits for has a stalled disk.
pub enum OnStall {
    /// Never: the session waits until its timeout.
    Wait,
    /// The leader has replacements for these members.
    Replace { members: Vec<NodeName>, skipped: std::sync::Arc<SkippedPeer> },
    /// A member leaves the session if the client has failed over to it, so that it can lead the request itself.
    TakeOver { leader: NodeName, tenant: Tenant, request: RequestId },
}

impl OnStall {
    /// Completes with the node among `missing` for which the session should no longer wait. A node that has
    /// released its partial signature keeps waiting, because leaving would put the attempt in doubt.
    pub async fn wait(&self, ctx: &SignContext, stage: &str, missing: &[NodeName]) -> NodeName {
        let delay = timings().disk_stalled;
        match self {
            Self::Replace { members, skipped } if stage != RELEASED_STAGE => {
                let members: Vec<_> = members.iter().filter(|member| missing.contains(member)).cloned().collect();
                let member = ctx.peers.wait_for_stall(&members, delay, || true).await;
                skipped.record(&member);
                member
            }
            Self::TakeOver { leader, tenant, request } if stage != RELEASED_STAGE && missing.contains(leader) => {
                let has_failed_over = || ctx.inflight().has_waiter(tenant, *request);
                ctx.peers.wait_for_stall(std::slice::from_ref(leader), delay, has_failed_over).await
            }
            _ => std::future::pending().await,
        }
    }
}
