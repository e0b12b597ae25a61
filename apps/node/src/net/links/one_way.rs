//! Detects a peer that calls this node but cannot be called, as with a wrong address or a closed firewall.

use super::{CONNECT_TIMEOUT, PeerStatus, Peers};
use crate::clock::now;
use tally_domain::{Incarnation, NodeName, Reason, Refusal};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

/// A starting node sends up to two heartbeats before it serves. This is twice as many.
const UNCONFIRMED_RETURNS_MAX: u32 = 4;

/// A peer that has missed five heartbeats no longer calls this node.
const CALLING_MS: u64 = 10_000;

/// The entry of a refusal that names the node which the refusing one cannot call.
const CANNOT_CALL: &str = "cannot_call";

impl PeerStatus {
    pub(super) fn record_call(&mut self, is_answered: bool) {
        self.answers = is_answered;
        self.reachable = is_answered;
        if is_answered {
            self.unconfirmed_returns = 0;
        }
    }

    /// A heartbeat makes a peer reachable immediately, so that a restart heals quickly, unless calls keep failing.
    pub fn record_heartbeat(&mut self, incarnation: Incarnation) {
        if self.incarnation != Some(incarnation) {
            self.unconfirmed_returns = 0;
        } else if !self.reachable {
            self.unconfirmed_returns = self.unconfirmed_returns.saturating_add(1);
        }
        self.incarnation = Some(incarnation);
        self.last_seen = Some(now());
        self.reachable = !self.is_one_way();
    }

    /// Whether the peer's heartbeats keep arriving while every call to it fails.
    pub fn is_one_way(&self) -> bool {
        self.unconfirmed_returns >= UNCONFIRMED_RETURNS_MAX
            && self.last_seen.is_some_and(|at| now() < at.plus(CALLING_MS))
    }
}

impl Peers {
    /// Checks that a session's messages can reach its leader, which would otherwise blame this node for its silence.
    ///
    /// # Errors
    /// `PARTICIPANTS`, which the leader passes to [`name_cause`].
    pub async fn check_can_call(&self, leader: &NodeName) -> Result<(), Refusal> {
        if self.status(leader).answers {
            return Ok(());
        }

        // The leader may have started since the last call.
        let mut health = HealthClient::new(self.link(leader).ok_or(Reason::UnknownNode)?.channel.clone());
        let probe = self.call(leader, |_| async move { health.check(HealthCheckRequest::default()).await });
        match tokio::time::timeout(CONNECT_TIMEOUT, probe).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Refusal::new(Reason::Participants).with(CANNOT_CALL, leader.as_str())),
        }
    }
}

/// Makes a refusal from [`Peers::check_can_call`] name the leader instead of the peer that sent it.
pub fn name_cause(refusal: Refusal, leader: &NodeName) -> Refusal {
    if !refusal.metadata.contains_key(CANNOT_CALL) {
        return refusal;
    }
    let peer = refusal.metadata.get("node").map_or("a peer", String::as_str);
    let detail = format!("{leader} cannot be called by {peer}; run `tally cluster check`");
    Refusal::new(Reason::Participants).with("node", leader.as_str()).with("detail", detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_is_one_way_until_the_peer_answers_restarts_or_stops_calling() {
        let mut one_way = PeerStatus::default();
        for round in 0..=UNCONFIRMED_RETURNS_MAX {
            one_way.record_call(false);
            one_way.record_heartbeat(Incarnation(1));
            assert_eq!(one_way.reachable, round < UNCONFIRMED_RETURNS_MAX);
        }
        assert!(one_way.is_one_way());

        let mut answered = one_way.clone();
        answered.record_call(true);
        assert!(answered.reachable && !answered.is_one_way());

        let mut restarted = one_way.clone();
        restarted.record_heartbeat(Incarnation(2));
        assert!(restarted.reachable && !restarted.answers && !restarted.is_one_way());

        let stopped = PeerStatus { last_seen: Some(now().minus(CALLING_MS)), ..one_way };
        assert!(!stopped.reachable && !stopped.is_one_way());
    }
}
