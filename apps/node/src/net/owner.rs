//! A follower's link to the owner replica. It carries the write batches that the follower has prepared, and
//! the calls that it forwards.
//!
//! Both ends present the node's TLS key, but that is not sufficient: a stolen TLS key must not allow writing to the
//! store or impersonating a client. A follower therefore encrypts its write batches and callers' identities with the
//! journal key, which only the node's HSM can decrypt.

use crate::clock::now;
use crate::net::caller::Caller;
use crate::net::links;
use crate::net::tls::Tls;
use crate::net::vouched;
use crate::wire::step::{Batch, PreparedStep};
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tally_domain::Digest;
use tally_domain::ports::store::Step;
use tally_domain::roster::{Roster, RosterNode};
use tally_proto::v1;
use tally_proto::v1::replica_service_client::ReplicaServiceClient;
use tally_replica::JournalKey;
use tokio::sync::{mpsc, oneshot};
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;

/// Number of connections for forwarded calls. The owner accepts 100 calls on each.
const CONNECTIONS: usize = 8;

/// Maximum write batches in one call, and maximum size of one batch. The owner does larger work itself.
pub const BATCH_STEPS_MAX: usize = 64;
pub const STEP_BYTES_MAX: usize = 32 * 1024;

/// The encryption context of write batches.
pub const STEPS: &[u8] = b"tally/v1/steps";

/// Returns the encryption context of the response to these encrypted write batches.
pub fn answer_context(sealed: &[u8]) -> Vec<u8> {
    [b"tally/v1/steps-taken", &Digest::of(sealed).0[..]].concat()
}

type Waiting = (PreparedStep, oneshot::Sender<()>);

/// The link to one owner.
pub struct OwnerLink {
    key: Arc<JournalKey>,
    calls: Vec<Channel>,
    next: AtomicUsize,
    steps: mpsc::Sender<Waiting>,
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
        let (steps, waiting) = mpsc::channel(4 * BATCH_STEPS_MAX);
        tokio::spawn(send(channel()?, key.clone(), waiting));
        let calls = (0..CONNECTIONS).map(|_| channel()).collect::<Result<_, _>>()?;
        Ok(Self { key, calls, next: AtomicUsize::new(0), steps })
    }

    /// Asks the owner to commit a write batch prepared at `revision`. Returns whether it is known to be durable.
    pub async fn commit(&self, step: &Step, revision: u64) -> bool {
        let Some(step) = PreparedStep::of(step, revision).filter(|step| step.encoded_len() <= STEP_BYTES_MAX) else {
            return false;
        };
        let (durable, told) = oneshot::channel();
        self.steps.send((step, durable)).await.is_ok() && told.await.is_ok()
    }

    /// Forwards a call to the owner on behalf of `caller`. Returns `None` if the owner is unreachable.
    pub async fn pass_on(&self, caller: &Caller, mut call: http::Request<Body>) -> Option<http::Response<Body>> {
        call.headers_mut().insert(vouched::HEADER, vouched::header(&self.key, caller)?);
        let channel = self.calls.get(self.next.fetch_add(1, Ordering::Relaxed) % CONNECTIONS)?.clone();
        channel.oneshot(call).await.ok()
    }
}

/// Sends one call at a time, with all write batches queued meanwhile. The owner commits them as one group.
async fn send(channel: Channel, key: Arc<JournalKey>, mut waiting: mpsc::Receiver<Waiting>) {
    let mut gathered = Vec::new();
    while waiting.recv_many(&mut gathered, BATCH_STEPS_MAX).await > 0 {
        let (steps, answers): (Vec<_>, Vec<_>) = gathered.drain(..).filter(|(_, answer)| !answer.is_closed()).unzip();
        let batch = Batch { time_ms: now().0, version: env!("CARGO_PKG_VERSION").into(), steps };
        let taken = tokio::time::timeout(links::CALL_TIMEOUT, ask(channel.clone(), &key, &batch)).await;
        for (answer, _) in
            answers.into_iter().zip(taken.ok().flatten().unwrap_or_default()).filter(|(_, taken)| *taken == 1)
        {
            let _gone = answer.send(());
        }
    }
}

async fn ask(channel: Channel, key: &JournalKey, batch: &Batch) -> Option<Vec<u8>> {
    let sealed = key.seal(STEPS, batch.encode_to_vec()).ok()?;
    let context = answer_context(&sealed);
    let answer = ReplicaServiceClient::new(channel).commit_steps(v1::CommitStepsRequest { sealed }).await.ok()?;
    key.open(&context, answer.into_inner().sealed)
}
