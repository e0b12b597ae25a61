//! A follower's link to the owner replica. It carries the write batches that the follower has prepared, and
//! the calls that it forwards.
//!
//! Both ends present the node's TLS key, but that is not sufficient: a stolen TLS key must not allow writing to the
//! store or impersonating a client. A follower therefore encrypts its write batches and callers' identities with the
//! journal key, which only the node's HSM can decrypt.

use crate::clock::now;
use crate::net::caller::Caller;
use crate::net::tls::Tls;
use crate::net::wire::write_batch::{BatchGroup, PreparedBatch};
use crate::net::{forwarded_caller, links};
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tally_domain::Digest;
use tally_domain::roster::{Roster, RosterNode};
use tally_ports::store::WriteBatch;
use tally_proto::v1;
use tally_proto::v1::replica_service_client::ReplicaServiceClient;
use tally_store_replica::JournalKey;
use tokio::sync::{mpsc, oneshot};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

/// Number of connections for forwarded calls. The owner accepts 100 calls on each.
const CONNECTIONS: usize = 8;

/// Maximum write batches in one call, and maximum size of one batch. The owner does larger work itself.
pub const BATCHES_PER_CALL_MAX: usize = 64;
pub const BATCH_BYTES_MAX: usize = 32 * 1024;

/// The encryption context of write batches.
pub const BATCHES_CONTEXT: &[u8] = b"tally/v1/steps";

/// Returns the encryption context of the response to these encrypted write batches.
pub fn response_context(sealed: &[u8]) -> Vec<u8> {
    [b"tally/v1/steps-taken", &Digest::of(sealed).0[..]].concat()
}

type QueuedBatch = (PreparedBatch, oneshot::Sender<()>);

pub struct OwnerLink {
    key: Arc<JournalKey>,
    call_channels: Vec<Channel>,
    next: AtomicUsize,
    batches: mpsc::Sender<QueuedBatch>,
}

impl OwnerLink {
    /// Prepares the link to the replica of `node` at `address`; connects when it is needed.
    ///
    /// # Errors
    /// When an address is not `host:port`.
    pub fn new(
        node: &RosterNode,
        address: &str,
        roster: &Arc<Roster>,
        tls: &Tls,
        key: Arc<JournalKey>,
    ) -> anyhow::Result<Self> {
        let channel = || links::channel(node, address, roster, tls);
        let (batches, waiting) = mpsc::channel(4 * BATCHES_PER_CALL_MAX);
        crate::lifecycle::spawn("link to the owner", send_loop(channel()?, key.clone(), waiting));
        let calls = (0..CONNECTIONS).map(|_| channel()).collect::<Result<_, _>>()?;
        Ok(Self { key, call_channels: calls, next: AtomicUsize::new(0), batches })
    }

    /// Asks the owner to commit a write batch prepared at `revision`, the store's change counter for keys, freezes and
    /// bundles. Returns whether it is known to be durable.
    pub async fn commit(&self, batch: &WriteBatch, revision: u64) -> bool {
        let Some(batch) =
            PreparedBatch::from_batch(batch, revision).filter(|batch| batch.encoded_len() <= BATCH_BYTES_MAX)
        else {
            return false;
        };
        let (durable, ack) = oneshot::channel();
        self.batches.send((batch, durable)).await.is_ok() && ack.await.is_ok()
    }

    /// Forwards a call to the owner on behalf of `caller`. Returns `None` if the owner is unreachable.
    pub async fn forward(&self, caller: &Caller, mut call: http::Request<Body>) -> Option<http::Response<Body>> {
        call.headers_mut().insert(forwarded_caller::HEADER, forwarded_caller::header(&self.key, caller)?);
        let channel = self.call_channels.get(self.next.fetch_add(1, Ordering::Relaxed) % CONNECTIONS)?.clone();
        channel.oneshot(call).await.ok()
    }
}

/// Sends one call at a time, with all write batches queued meanwhile. The owner commits them as one group.
async fn send_loop(channel: Channel, key: Arc<JournalKey>, mut waiting: mpsc::Receiver<QueuedBatch>) {
    let mut gathered = Vec::new();
    while waiting.recv_many(&mut gathered, BATCHES_PER_CALL_MAX).await > 0 {
        let (batches, acks): (Vec<_>, Vec<_>) = gathered.drain(..).filter(|(_, ack)| !ack.is_closed()).unzip();
        let group = BatchGroup { time_ms: now().0, version: env!("CARGO_PKG_VERSION").into(), batches };
        let committed = tokio::time::timeout(links::CALL_TIMEOUT, commit_group(channel.clone(), &key, &group)).await;
        for (ack, _) in
            acks.into_iter().zip(committed.ok().flatten().unwrap_or_default()).filter(|(_, committed)| *committed == 1)
        {
            let _send_result = ack.send(());
        }
    }
}

async fn commit_group(channel: Channel, key: &JournalKey, group: &BatchGroup) -> Option<Vec<u8>> {
    let sealed = key.seal(BATCHES_CONTEXT, group.encode_to_vec()).ok()?;
    let context = response_context(&sealed);
    let response = ReplicaServiceClient::new(channel).commit_steps(v1::CommitStepsRequest { sealed }).await.ok()?;
    key.open(&context, response.into_inner().sealed)
}
