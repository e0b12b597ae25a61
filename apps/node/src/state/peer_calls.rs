//! Connects calls to peers with the log positions that accompany them.

use super::Core;
use crate::net::links::multiplexer::LogPositions;
use crate::net::links::{Patience, rpc};
use crate::net::wire;
use std::sync::Arc;
use tally_domain::{NodeName, Refusal};
use tally_proto::v1;

impl LogPositions for Core {
    fn own(&self) -> Option<v1::Statement> {
        self.last_log_entry()
    }

    fn record(&self, peer: &NodeName, leaf: Option<v1::Statement>) {
        self.fences.record_last_entry(peer, leaf.map(wire::signed_message_from_proto));
    }
}

impl Core {
    /// Calls a peer. See [`crate::net::links::Peers::call_method`].
    pub fn call_peer<'a, M: rpc::Method>(
        self: &'a Arc<Self>,
        peer: &'a NodeName,
        request: M::Request,
        patience: Patience,
    ) -> impl Future<Output = Result<M::Response, Refusal>> {
        self.peers.call_method::<M>(self, peer, request, patience)
    }

    /// Sends a result to a peer in the background. A peer that misses it gets it when it asks for it.
    pub fn announce_result(self: &Arc<Self>, peer: &NodeName, result: &v1::CompleteRequest) {
        if self.peers.post_result(self, peer, result) {
            return;
        }
        let Some(permit) = self.peers.announcement_permit(peer) else { return };
        let (ctx, peer, result) = (self.clone(), peer.clone(), result.clone());
        tokio::spawn(async move {
            let _ = ctx.call_peer::<rpc::Complete>(&peer, result, Patience::UntilTimeout).await;
            drop(permit);
        });
    }
}
