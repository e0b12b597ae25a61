//! One simulated node: its disk and, while it is up, its volatile state.

use crate::drive::Inbox;
use crate::journal::{Journal, RequestKey};
use crate::packet::Body;
use crate::tasks::Task;
use crate::world::{World, machine_identity};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::key::{KeyRecord, KeyState};
use tally_domain::{ClusterId, Incarnation, KeyName, NodeName, SecretBytes, UnixMillis};
use tally_mpc::{KeyShare, Pairings};
use tally_ports::store::{Write, WriteBatch};
use tally_signer::boot::{BootIdentity, UncertifiedBootKey};
pub(crate) use tally_signer::host::SessionKey;
use tally_signer::presign::Pool;
use tally_signer::reservations::holds::Holds;
use tally_signer::state_sync;

/// Names a client's call.
pub(crate) type CallId = u64;

pub(crate) struct Node {
    pub(crate) journal: Journal,
    /// The journal state that survives a crash, if some writes are not flushed.
    pub(crate) flushed: Option<Journal>,
    /// Pairings that survive a crash. There are none, unless a test has switched that guard off.
    stored_pairings: Option<Arc<Pairings>>,
    pub(crate) running: Option<RunningNode>,
}

/// The state that is lost in a crash.
pub(crate) struct RunningNode {
    pub(crate) boot: Arc<BootIdentity>,
    keys: BTreeMap<KeyName, LoadedKey>,
    pub(crate) tasks: Vec<Task>,
    /// Requests that are being worked on, for as long as their guards live.
    guards: BTreeMap<RequestKey, Weak<()>>,
    pub(crate) holds: Arc<Holds>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) pairings: Arc<Pairings>,
    /// Bans imposed since the node last started, which may not be on the disk yet.
    pub(crate) bans: BTreeSet<(KeyName, NodeName)>,
    pub(crate) inboxes: BTreeMap<SessionKey, Weak<Inbox>>,
    /// Messages that arrived before their session began.
    pub(crate) early_messages: BTreeMap<SessionKey, Vec<(NodeName, Vec<u8>)>>,
    /// The first response from each peer to each of this node's requests.
    pub(crate) replies: BTreeMap<(u64, NodeName), Body>,
    /// The peers that failed to respond to a request and have sent nothing since.
    pub(crate) unreachable: BTreeSet<NodeName>,
    /// Whether a state sync task is running.
    pub(crate) is_syncing: bool,
}

/// A key with this node's share; a witness has none.
#[derive(Clone)]
pub(crate) struct LoadedKey {
    pub(crate) record: Arc<KeyRecord>,
    pub(crate) state: KeyState,
    pub(crate) share: Option<Arc<KeyShare>>,
}

impl Node {
    /// A node that has never been up since its journal was written.
    pub(crate) fn new(journal: Journal) -> Self {
        Self { journal, flushed: None, stored_pairings: None, running: None }
    }

    /// Goes down, with all of its tasks.
    pub(crate) fn crash(&mut self, stores_pairings: bool) {
        if let Some(running) = self.running.take().filter(|_| stores_pairings) {
            self.stored_pairings = Some(running.pairings);
        }
        if let Some(flushed) = self.flushed.take() {
            self.journal = flushed;
        }
    }

    /// Starts: a new incarnation, a new boot key, everything else from the journal.
    pub(crate) fn boot(&mut self, world: &World, name: &NodeName, seed: &[u8; 32], now: UnixMillis) {
        let boot = Arc::new(next_incarnation(&mut self.journal, world, name, seed, now));
        self.running = Some(RunningNode {
            boot,
            keys: load_keys(&self.journal),
            tasks: Vec::new(),
            guards: BTreeMap::new(),
            holds: Arc::default(),
            pool: Arc::new(Pool::new(name.clone(), 0)),
            pairings: self.stored_pairings.take().unwrap_or_default(),
            bans: BTreeSet::new(),
            inboxes: BTreeMap::new(),
            early_messages: BTreeMap::new(),
            replies: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            is_syncing: false,
        });
    }

    /// Continues, without a restart, from a disk on which the keys have new shares.
    pub(crate) fn switch_shares(&mut self, journal: Journal, renews_pairings: bool) {
        let running = self.running.as_mut().expect("a node that is up");
        running.keys = load_keys(&journal);
        self.journal = journal;
        if renews_pairings {
            running.keys.keys().for_each(|key| running.pairings.note_new_shares(key));
        }
    }

    /// Whether a peer is banned for a key, on the disk or in memory.
    pub(crate) fn has_banned(&self, key: &KeyName, peer: &NodeName) -> bool {
        let in_memory = |live: &RunningNode| live.bans.iter().any(|(k, p)| (k, p) == (key, peer));
        self.journal.banned(key, peer) || self.running.as_ref().is_some_and(in_memory)
    }
}

impl RunningNode {
    /// Locks a request, unless another task holds its lock.
    pub(crate) fn try_lock(&mut self, request: RequestKey) -> Option<Rc<()>> {
        let holder = self.guards.entry(request).or_default();
        (holder.strong_count() == 0).then(|| Rc::new(())).inspect(|guard| *holder = Rc::downgrade(guard))
    }

    /// Notes a key of which this node has no share.
    pub(crate) fn note_key(&mut self, record: KeyRecord) {
        self.keys
            .insert(record.name.clone(), LoadedKey { record: Arc::new(record), state: KeyState::Active, share: None });
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &LoadedKey> {
        self.keys.values()
    }

    pub(crate) fn key(&self, name: &KeyName) -> Option<LoadedKey> {
        self.keys.get(name).cloned()
    }
}

fn load_keys(journal: &Journal) -> BTreeMap<KeyName, LoadedKey> {
    let load = |record: &[u8], share: &[u8], state| {
        let record = Arc::new(KeyRecord::from_bytes(record).expect("an own record"));
        let decode_share =
            |bytes: &[u8]| KeyShare::from_bytes(&SecretBytes::new(bytes.to_vec())).expect("an own share");
        let share = (!share.is_empty()).then(|| Arc::new(decode_share(share)));
        LoadedKey { record, state, share }
    };
    journal.keys().map(|(name, k)| (name.clone(), load(&k.record, &k.share, k.state))).collect()
}

/// Starts a node's next incarnation and stores it.
pub(crate) fn next_incarnation(
    journal: &mut Journal,
    world: &World,
    name: &NodeName,
    seed: &[u8; 32],
    now: UnixMillis,
) -> BootIdentity {
    let cluster: ClusterId = world.bundle.roster().cluster.clone();
    let incarnation = Incarnation(journal.incarnation().0 + 1);
    let uncertified = UncertifiedBootKey::new(cluster, name.clone(), incarnation, seed);
    let identity = machine_identity(name, journal.machine);
    let bundle = world.active_bundle_on(journal);
    let signature = identity.sign(&uncertified.to_sign());
    let boot = uncertified.certify(identity.verifying_key().to_string(), signature);
    let event = EventBody::Boot {
        boot_cert: boot.cert().clone(),
        bundle: bundle.digest(),
        version: "sim".into(),
        machine: None,
    };
    let writes =
        [Write::Incarnation(incarnation)].into_iter().chain(state_sync::begin(bundle.roster(), name)).collect();
    let batch = WriteBatch { writes, log_entries: vec![boot.log_entry(now, event)] };
    journal.commit(batch).expect("the next start follows the last");
    boot
}
