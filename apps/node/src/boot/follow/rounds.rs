//! The thread on which a follower reads the journal.

use super::Listeners;
use anyhow::Context as _;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use tally_replica::{Follower, Following, Ownership, ReplicaError, Turn};
use tally_store::replica::Term;
use tokio::sync::{oneshot, watch};

/// The pause between rounds when no read is waiting. It barely delays a takeover, and lets journal entries arrive in
/// batches.
const PAUSE: Duration = Duration::from_millis(100);

/// Maximum reads waiting for a round. Further reads go to the owner.
const READS_MAX: usize = 1_024;

/// The owner, if there is one.
pub type Owner = Option<(Term, Listeners)>;

type Owned = oneshot::Receiver<Result<Ownership, ReplicaError>>;

/// A handle to the thread, which exits when the last handle is dropped.
#[derive(Clone)]
pub struct Rounds {
    owner: watch::Receiver<Owner>,
    reads: SyncSender<oneshot::Sender<()>>,
}

impl Rounds {
    /// Starts the thread for the replica at `own`. The thread also exits when this replica becomes the owner or has a
    /// local error.
    pub fn start(follower: Follower, own: String) -> anyhow::Result<(Self, Owned)> {
        let ((found, owner), (reads, waiting), (end, ended)) =
            (watch::channel(None), sync_channel(READS_MAX), oneshot::channel());
        let work = move || follow(follower, &own, &found, &waiting).map(|outcome| drop(end.send(outcome)));
        std::thread::Builder::new().name("tally-follow".into()).spawn(work).context("cannot start a thread")?;
        Ok((Self { owner, reads }, ended))
    }

    /// Subscribes to changes of the owner.
    pub fn owner(&self) -> watch::Receiver<Owner> {
        self.owner.clone()
    }

    /// Waits until the local copy has everything that was durable before this call. Returns `false` if that cannot be
    /// confirmed.
    pub async fn level(&self) -> bool {
        let (level, told) = oneshot::channel();
        self.reads.try_send(level).is_ok() && told.await.is_ok()
    }
}

fn follow(
    mut follower: Follower,
    own: &str,
    owner: &watch::Sender<Owner>,
    waiting: &Receiver<oneshot::Sender<()>>,
) -> Option<Result<Ownership, ReplicaError>> {
    let (mut pause, mut said) = (Duration::ZERO, String::new());
    loop {
        let reads: Vec<_> = match waiting.recv_timeout(pause) {
            Err(RecvTimeoutError::Disconnected) => return None,
            first => first.into_iter().chain(waiting.try_iter()).collect(),
        };
        pause = PAUSE;
        let following = match follower.round() {
            Ok(Turn::Owns(ownership)) => return Some(Ok(ownership)),
            Ok(Turn::Follows(following)) => following,
            // Keep relaying to the last known owner, because only this replica may have lost the database.
            Err(error) if error.is_of_database() => {
                if std::mem::replace(&mut said, error.to_string()) != said {
                    tracing::warn!(%error, "cannot follow the journal");
                }
                drop(reads);
                std::thread::sleep(PAUSE);
                continue;
            }
            Err(error) => return Some(Err(error)),
        };
        let holder = following
            .holder()
            .and_then(|holder| Some((holder.term, serde_json::from_slice::<Listeners>(&holder.listeners).ok()?)));
        // After a crash, the lease still names this replica's own address.
        let holder = holder.filter(|(_, listeners)| listeners.grpc != own);
        owner.send_if_modified(|known| std::mem::replace(known, holder.clone()) != holder);
        let says = match &following {
            Following::Behind(_) => {
                pause = Duration::ZERO;
                continue;
            }
            Following::Level(holder) if holder.address == own => {
                "waiting for the lease from this replica's previous run to expire".into()
            }
            Following::Level(holder) => format!("follows {}", holder.address),
            Following::Vacant => "there is no owner".into(),
            Following::Shorter(replica) => ReplicaError::Longer { replica: replica.clone() }.to_string(),
            Following::TooOld => ReplicaError::TooOld.to_string(),
        };
        if matches!(following, Following::Level(_)) {
            reads.into_iter().for_each(|read| read.send(()).unwrap_or_default());
        }
        if says != said {
            tracing::info!("{says}");
            said = says;
        }
    }
}
