//! Presignatures that are made ahead of time, by the shipped pool and sessions. Only in runs that ask for it.

use crate::cluster::Cluster;
use crate::drive::{InboxHandle, drive_presigning};
use crate::faults::Faults;
use crate::packet::Body;
use crate::tasks::SimHost;
use std::sync::Arc;
use tally_domain::{NodeName, Refusal};
use tally_signer::host::Host as _;
use tally_signer::lead::LeaderHost as _;
use tally_signer::presign::{self, Pool, PresignHost, PresignInputs, PresignParams};
use tally_signer::session::FailedSession;

/// Presignatures of a key at each leader: few, so that pools run empty and are filled again within a run.
const PER_KEY_MAX: usize = 2;

impl Cluster {
    /// From now on nodes make presignatures after each call. Each signer that is up fills its pool now, undisturbed.
    pub fn presign(&mut self) {
        self.presigning_enabled = true;
        let faults = std::mem::replace(&mut self.faults, Faults::NONE);
        let names = self.world.names.clone();
        let up: Vec<_> = names.into_iter().filter(|name| self.is_up(name)).collect();
        up.iter().for_each(|name| self.init_pool(name));
        for name in &up {
            let now = self.clock(name);
            let live = self.running_node(name);
            for loaded_key in live.keys().filter(|loaded_key| loaded_key.share.is_some()) {
                (0..PER_KEY_MAX).for_each(|_| live.pool.note_demand(&loaded_key.record, now));
            }
            self.spawn(name, async |host| host.refill().await);
        }
        self.run_tasks();
        self.run();
        self.faults = faults;
    }

    /// How many presignatures a node has for its own requests, and for other leaders.
    pub fn presignatures(&mut self, node: &NodeName) -> (usize, usize) {
        let levels = self.running_node(node).pool.levels();
        levels.values().fold((0, 0), |(own, others), level| (own + level.ready, others + level.for_peers))
    }

    /// The pool of a running node.
    pub fn pool_of(&mut self, node: &NodeName) -> Arc<Pool> {
        self.running_node(node).pool.clone()
    }

    /// Gives a node that has started its empty pool.
    pub(crate) fn init_pool(&mut self, node: &NodeName) {
        let per_key_max = if self.presigning_enabled { PER_KEY_MAX } else { 0 };
        self.running_node(node).pool = Arc::new(Pool::new(node.clone(), per_key_max));
    }
}

impl SimHost {
    /// Requests one batch for each key that lacks presignatures.
    pub(crate) async fn refill(&self) {
        presign::drop_unusable(self);
        for (key, count) in self.pool().shortfalls(self.now()) {
            let Ok(record) = presign::signing_key(self, &key) else { continue };
            let mut peers = self.peers();
            peers.retain(|peer| presign::can_request(self, &record, peer));
            let Some(peers) = peers.get(..usize::from(record.threshold.t()) - 1) else { continue };
            if presign::generate(self, record, peers, count).await.is_ok() {
                self.with(|cluster, _| cluster.history.count("order of presignatures"));
            }
        }
    }
}

impl PresignHost for SimHost {
    async fn request_presignatures(&self, peers: &[NodeName], params: &PresignParams) -> Vec<Result<(), Refusal>> {
        let read = |reply| match reply {
            Body::PresignReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        self.call(peers, |rpc| Body::Presign { rpc, params: params.clone() }, read).await
    }

    async fn run_presigning(&self, inbox: InboxHandle, start: PresignInputs) -> Result<(), FailedSession> {
        drive_presigning(self, inbox, start).await
    }
}
