//! The thread on which a follower reads the journal.
//!
//! The journal is the sequence of changes that the owner appends to PostgreSQL. In each round, the follower applies new
//! entries to its local copy of the store and checks whether it can take over.

use super::Listeners;
use anyhow::Context as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use tally_store::replica::Term;
use tally_store_replica::{CopyState, Follower, FollowerState, Ownership, PollOutcome, ReplicaError};
use tokio::sync::{oneshot, watch};

/// The pause between rounds when no read is waiting. It barely delays a takeover, and lets journal entries arrive in
/// batches.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum reads waiting for a round. Further reads go to the owner.
const READS_MAX: usize = 1_024;

pub type Owner = Option<(Term, Listeners)>;

type TakeoverReceiver = oneshot::Receiver<Result<Ownership, ReplicaError>>;

/// A handle to the thread, which exits when the last handle is dropped.
#[derive(Clone)]
pub struct JournalPoller {
    owner: watch::Receiver<Owner>,
    reads: SyncSender<oneshot::Sender<()>>,
    copy_differs: Arc<AtomicBool>,
}

impl JournalPoller {
    /// Starts the thread for the replica with the given gRPC address. The thread also exits when this replica becomes
    /// the owner or has a local error.
    pub fn start(follower: Follower, own_address: String) -> anyhow::Result<(Self, TakeoverReceiver)> {
        let (owner_sender, owner) = watch::channel(None);
        let (reads, waiting) = sync_channel(READS_MAX);
        let (end, ended) = oneshot::channel();
        let copy_differs = Arc::new(AtomicBool::new(false));
        let differs = copy_differs.clone();
        let work = move || {
            follow(follower, &own_address, &owner_sender, &waiting, &differs).map(|outcome| drop(end.send(outcome)))
        };
        std::thread::Builder::new().name("tally-follow".into()).spawn(work).context("cannot start a thread")?;
        Ok((Self { owner, reads, copy_differs }, ended))
    }

    /// Whether the local copy is known to differ from the owner's. It must then answer no call.
    pub fn copy_differs(&self) -> bool {
        self.copy_differs.load(Ordering::Relaxed)
    }

    /// Subscribes to changes of the owner.
    pub fn owner(&self) -> watch::Receiver<Owner> {
        self.owner.clone()
    }

    /// Waits until the local copy has everything that was durable before this call. Returns `false` if that cannot be
    /// confirmed.
    pub async fn catch_up(&self) -> bool {
        let (sender, receiver) = oneshot::channel();
        self.reads.try_send(sender).is_ok() && receiver.await.is_ok()
    }
}

fn follow(
    mut follower: Follower,
    own_address: &str,
    owner: &watch::Sender<Owner>,
    waiting: &Receiver<oneshot::Sender<()>>,
    copy_differs: &AtomicBool,
) -> Option<Result<Ownership, ReplicaError>> {
    let mut pause = Duration::ZERO;
    let mut last_message = String::new();
    loop {
        let reads: Vec<_> = match waiting.recv_timeout(pause) {
            Err(RecvTimeoutError::Disconnected) => return None,
            first => first.into_iter().chain(waiting.try_iter()).collect(),
        };
        pause = POLL_INTERVAL;
        let outcome = follower.poll();
        copy_differs.store(follower.copy_state() == CopyState::Differs, Ordering::Relaxed);
        let following = match outcome {
            Ok(PollOutcome::Owns(ownership)) => return Some(Ok(ownership)),
            Ok(PollOutcome::Follows(following)) => following,
            // Keep relaying to the last known owner, because only this replica may have lost the database.
            Err(error) if error.is_database_error() => {
                if std::mem::replace(&mut last_message, error.to_string()) != last_message {
                    tracing::warn!(%error, "cannot follow the journal");
                }
                drop(reads);
                std::thread::sleep(POLL_INTERVAL);
                continue;
            }
            Err(error) => return Some(Err(error)),
        };
        let holder = following
            .holder()
            .and_then(|holder| Some((holder.term, serde_json::from_slice::<Listeners>(&holder.listeners).ok()?)));
        // After a crash, the lease still names this replica's own address.
        let holder = holder.filter(|(_, listeners)| listeners.grpc != own_address);
        owner.send_if_modified(|current| std::mem::replace(current, holder.clone()) != holder);
        let message = match &following {
            FollowerState::Behind(_) => {
                pause = Duration::ZERO;
                continue;
            }
            FollowerState::CaughtUp(holder) if holder.address == own_address => {
                "waiting for the lease from this replica's previous run to expire".into()
            }
            FollowerState::CaughtUp(holder) => format!("follows {}", holder.address),
            FollowerState::Vacant => "there is no owner".into(),
            FollowerState::OtherReplicaAhead(replica) => {
                ReplicaError::ReplicaAhead { replica: replica.clone() }.to_string()
            }
            FollowerState::CopyDiffers => ReplicaError::CopyDiffers.to_string(),
            FollowerState::Waits(wait) => wait.to_string(),
            FollowerState::TooOld => ReplicaError::TooOld.to_string(),
        };
        if matches!(following, FollowerState::CaughtUp(_)) {
            reads.into_iter().for_each(|read| read.send(()).unwrap_or_default());
        }
        if message != last_message {
            tracing::info!("{message}");
            last_message = message;
        }
    }
}
