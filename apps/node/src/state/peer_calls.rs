//! Connects calls to peers with the log positions that accompany them.

use super::Core;
use crate::net::links::multiplexer::{BATCH_BYTES_MAX, LogPositions};
use crate::net::links::{Patience, rpc};
use crate::net::{large, wire};
use std::sync::Arc;
use tally_domain::{NodeName, Refusal};
use tally_proto::v1;
use tally_signer::size::LARGE_STEP_TIME;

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
        let ctx = self.clone();
        let peer = peer.clone();
        let result = result.clone();
        tokio::spawn(async move {
            // A result that is too large for the stream has many signatures to verify.
            let extra = if result.result.len() > BATCH_BYTES_MAX { LARGE_STEP_TIME } else { Default::default() };
            let call = ctx.call_peer::<rpc::Complete>(&peer, result, Patience::UntilTimeout);
            let _ = large::with_extra_time(extra, call).await;
            drop(permit);
        });
    }
}
