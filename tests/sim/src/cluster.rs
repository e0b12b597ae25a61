//! The cluster and its scheduler, which runs one event at a time, chosen at random from the seed.

use crate::approve::PendingVerdict;
use crate::byzantine::{MaliciousMember, Message, read};
use crate::drive::Inbound;
use crate::faults::Faults;
use crate::genesis::Genesis;
use crate::guards::Guard;
use crate::history::History;
use crate::journal::Journal;
use crate::malicious_leader::MaliciousLeader;
use crate::node::{CallId, Node};
use crate::packet::{Body, Packet, ReplyTo};
use crate::state_sync::PageTamper;
use crate::tasks::{SharedCluster, Timers};
use crate::world::{START_OF_TIME, World};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::{NodeName, Reason, Refusal, UnixMillis};
use tally_ports::store::{Write, WriteBatch};
use tally_signer::member::ProposalResponse;

/// Events in one run before it counts as stuck: a run of five requests takes some thousands.
const EVENTS_MAX: u32 = 200_000;

/// Why a node stops its work on something.
pub(crate) enum Interruption {
    /// The node is down.
    Crashed,
    /// The node refuses to go on.
    Refused(Refusal),
}

impl From<Refusal> for Interruption {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Reason> for Interruption {
    fn from(reason: Reason) -> Self {
        Self::Refused(reason.into())
    }
}

/// A client's call that has not been made yet.
#[derive(Clone)]
pub(crate) struct ScheduledCall {
    pub(crate) call: CallId,
    pub(crate) node: NodeName,
    pub(crate) envelope: Envelope,
}

pub struct Cluster {
    /// The parts that do not change.
    pub world: Arc<World>,
    /// Everything that has left the nodes so far, and any invariant violations.
    pub history: History,
    pub(crate) nodes: BTreeMap<NodeName, Node>,
    pub(crate) rng: StdRng,
    pub(crate) now: UnixMillis,
    pub(crate) malicious_member: Option<MaliciousMember>,
    pub(crate) attacker: Option<MaliciousLeader>,
    /// Whether nodes exchange heartbeats and keep each other's signatures.
    pub(crate) heartbeats_enabled: bool,
    /// Whether nodes make presignatures ahead of time.
    pub(crate) presigning_enabled: bool,
    /// Whether nodes activate bundles and run state sync on their own.
    pub(crate) catch_up_enabled: bool,
    /// Whether nodes archive and drop their logs on their own.
    pub(crate) retention_enabled: bool,
    /// The nodes that cannot reach their archives.
    pub(crate) archive_outages: BTreeSet<NodeName>,
    /// The disks of machines that were replaced.
    pub(crate) replaced_disks: Vec<(NodeName, Journal)>,
    /// The behaviour of each malicious sync source.
    pub(crate) page_tampers: BTreeMap<NodeName, PageTamper>,
    pub(crate) net: Vec<Packet>,
    pub(crate) shared: SharedCluster,
    /// Whether any task has made progress since all were last polled.
    pub(crate) progress: bool,
    /// The timeouts of tasks that wait for other nodes.
    pub(crate) timeouts: Timers,
    /// The timers of sleeping tasks.
    pub(crate) pauses: Timers,
    arrivals: Vec<ScheduledCall>,
    /// Freezes that clients will ask for, each with the node.
    pub(crate) pending_freezes: Vec<(NodeName, Envelope)>,
    /// Scheduled approvals and rejections, each with its target node.
    pub(crate) pending_verdicts: Vec<PendingVerdict>,
    responses: BTreeMap<CallId, Result<Vec<u8>, Refusal>>,
    pub(crate) faults: Faults,
    /// The safety mechanism that a test has switched off.
    pub(crate) disabled_guard: Option<Guard>,
    partition: BTreeSet<NodeName>,
    pub(crate) skew_ms: BTreeMap<NodeName, u64>,
    /// How far the clocks advance with each message of the offline rounds.
    pub offline_message_ms: u64,
    next_id: u64,
    events: u32,
}

impl Cluster {
    /// All nodes start from their disks after key generation.
    pub fn new(genesis: &Genesis, seed: u64, faults: Faults) -> Self {
        let nodes = genesis.journals.iter().map(|(name, j)| (name.clone(), Node::new(j.clone()))).collect();
        let mut this = Self { nodes, faults, ..Self::without_nodes(genesis.world.clone(), seed) };
        genesis.world.names.iter().for_each(|name| this.start(name));
        this
    }

    pub(crate) fn without_nodes(world: Arc<World>, seed: u64) -> Self {
        Self {
            history: History::new(world.clone()),
            world,
            nodes: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed),
            now: START_OF_TIME.plus(1),
            malicious_member: None,
            attacker: None,
            heartbeats_enabled: false,
            presigning_enabled: false,
            catch_up_enabled: false,
            retention_enabled: false,
            archive_outages: BTreeSet::new(),
            replaced_disks: Vec::new(),
            page_tampers: BTreeMap::new(),
            net: Vec::new(),
            shared: SharedCluster::default(),
            progress: false,
            timeouts: Timers::default(),
            pauses: Timers::default(),
            arrivals: Vec::new(),
            pending_freezes: Vec::new(),
            pending_verdicts: Vec::new(),
            responses: BTreeMap::new(),
            faults: Faults::NONE,
            disabled_guard: None,
            partition: BTreeSet::new(),
            skew_ms: BTreeMap::new(),
            offline_message_ms: 0,
            next_id: 0,
            events: 0,
        }
    }

    /// Schedules a client's call to `this_node` for a random time. Returns the call's ID.
    pub fn call(&mut self, this_node: &NodeName, envelope: &Envelope) -> CallId {
        let call = self.fresh_id();
        self.arrivals.push(ScheduledCall { call, node: this_node.clone(), envelope: envelope.clone() });
        call
    }

    /// The answer to a call, if there is one: a leader that crashes answers nothing.
    pub fn response(&self, call: CallId) -> Option<&Result<Vec<u8>, Refusal>> {
        self.responses.get(&call)
    }

    /// Sets the fault rates from now on.
    pub fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// Heals the network and the clocks, and starts every node except `stay_down`.
    pub fn heal(&mut self, stay_down: Option<&NodeName>) {
        self.partition.clear();
        self.skew_ms.clear();
        for name in self.world.names.clone() {
            if Some(&name) == stay_down {
                self.crash(&name);
            } else if self.nodes[&name].running.is_none() {
                self.start(&name);
            } else {
                self.running_node(&name).unreachable.clear();
            }
        }
    }

    pub fn is_up(&self, name: &NodeName) -> bool {
        self.nodes[name].running.is_some()
    }

    /// Reintroduces a bug of the first software version, to show that the invariant checks detect it: every node frees
    /// a request ID even after it has voted for the request's limit reservations as a non-signer.
    pub fn forget_votes(&mut self) {
        self.nodes.values_mut().for_each(|node| node.journal.forget_votes());
    }

    /// A node's disk.
    pub fn journal(&self, name: &NodeName) -> &Journal {
        &self.nodes[name].journal
    }

    /// The time of the simulation.
    pub fn now(&self) -> UnixMillis {
        self.now
    }

    /// A node's own clock.
    pub(crate) fn clock(&self, this_node: &NodeName) -> UnixMillis {
        self.now.plus(self.skew_ms.get(this_node).copied().unwrap_or_default())
    }

    /// Advances the clock of all nodes.
    pub fn skip_to(&mut self, moment: UnixMillis) {
        self.now = self.now.max(moment);
    }

    /// Runs until no events are left.
    pub fn run(&mut self) {
        while self.run_event() {
            self.run_tasks();
            self.events += 1;
            if self.events > EVENTS_MAX {
                self.history.record_violation("the run does not terminate".into());
                return;
            }
        }
    }

    fn run_event(&mut self) -> bool {
        self.now = self.now.plus(self.rng.random_range(0..3));
        self.inject_faults();
        let idle = self.net.is_empty();
        if self.maybe_freeze(idle) || self.maybe_deliver_verdict(idle) {
            return true;
        }
        let arrivals = self.arrivals.len();
        let pauses = self.pauses.count();
        // Timeouts are much longer than pauses and network delays.
        let may_time_out = idle && pauses == 0 || self.rng.random_bool(self.faults.early_timeout);
        let timeouts = if may_time_out { self.timeouts.count() } else { 0 };
        let probability = if idle { 0.3 } else { 0.05 };
        if arrivals + pauses > 0 && (idle && timeouts == 0 || self.rng.random_bool(probability)) {
            let index = self.rng.random_range(0..arrivals + pauses);
            if index < arrivals {
                let arrival = self.arrivals.swap_remove(index);
                self.on_client_call(arrival);
            } else {
                self.pauses.fire(index - arrivals);
            }
            return true;
        }
        if timeouts > 0 {
            self.timeouts.fire(self.rng.random_range(0..timeouts));
            return true;
        }
        if idle {
            return !self.pending_freezes.is_empty() || !self.pending_verdicts.is_empty();
        }
        let index = self.rng.random_range(0..self.net.len());
        let packet = self.net.swap_remove(index);
        let crosses_partition = self.partition.contains(&packet.from) != self.partition.contains(&packet.to);
        let partial = match &packet.body {
            Body::Session { bytes, .. } => matches!(read(bytes), Some(Message::Partial(_))),
            Body::Exchange { .. } | Body::ExchangeReply { response: Ok(_), .. } => true,
            body => matches!(body, Body::ProposeReply { response: Ok(ProposalResponse::Signed(_)), .. }),
        };
        let drop = if partial { self.faults.drop_partial } else { self.faults.drop };
        if crosses_partition || self.rng.random_bool(drop) {
            return true;
        }
        if self.rng.random_bool(self.faults.duplicate) {
            self.net.push(packet.clone());
        }
        if matches!(&packet.body, Body::Session { bytes, .. } if matches!(read(bytes), Some(Message::Protocol { .. })))
        {
            self.now = self.now.plus(self.offline_message_ms);
        }
        self.deliver(packet);
        true
    }

    /// Randomly crashes and restarts nodes, and partitions and heals the network.
    fn inject_faults(&mut self) {
        for name in self.world.names.clone() {
            self.maybe_catch_up(&name);
            self.maybe_apply_retention(&name);
            if self.nodes[&name].running.is_some() {
                if self.rng.random_bool(self.faults.crash) {
                    self.crash(&name);
                }
            } else if self.rng.random_bool(self.faults.restart) {
                self.start(&name);
            }
        }
        if self.rng.random_bool(self.faults.heal) {
            self.partition.clear();
        } else if self.rng.random_bool(self.faults.partition) {
            let names = self.world.names.clone();
            self.partition = names.into_iter().filter(|_| self.rng.random_bool(0.4)).collect();
        }
    }

    pub(crate) fn deliver(&mut self, packet: Packet) {
        if self.nodes[&packet.to].running.is_none() || !self.accepts_from(&packet.to, &packet.from) {
            return;
        }
        // State sync skips the simulated TLS check, so that the sync source's own check of the machine must suffice.
        let is_state_sync = matches!(packet.body, Body::SyncPage { .. } | Body::SyncPageReply { .. });
        if !is_state_sync && !self.know_each_other(&packet.from, &packet.to) {
            return;
        }
        let Some(Packet { from, to, mut body }) = self.intercept(packet) else { return };
        if let Some(malicious_member) = self.malicious_member.as_mut().filter(|c| c.node == to) {
            malicious_member.on_receive(&mut body);
        }
        self.running_node(&to).unreachable.remove(&from);
        match body {
            Body::Session { key, bytes } => self.deliver_to_session(&to, from, key, Inbound::Message(bytes)),
            Body::VoteReply { reply_to: ReplyTo::Session(key), response } => {
                self.deliver_to_session(&to, from, key, Inbound::Voted(Box::new(response)))
            }
            Body::Propose { .. }
            | Body::Presign { .. }
            | Body::Vote { .. }
            | Body::Exchange { .. }
            | Body::CheckReservations { .. }
            | Body::Recover { .. }
            | Body::Outcome { .. }
            | Body::Probe { .. }
            | Body::SyncPage { .. }
            | Body::Complete { .. } => {
                self.spawn(&to, async move |host| host.serve_peer(&from, body).await);
            }
            Body::ProposeReply { rpc, .. }
            | Body::PresignReply { rpc, .. }
            | Body::VoteReply { reply_to: ReplyTo::Call(rpc), .. }
            | Body::ExchangeReply { rpc, .. }
            | Body::CheckReservationsReply { rpc, .. }
            | Body::RecoverReply { rpc, .. }
            | Body::OutcomeReply { rpc, .. }
            | Body::ProbeReply { rpc }
            | Body::SyncPageReply { rpc, .. } => {
                self.running_node(&to).replies.entry((rpc, from)).or_insert(body);
            }
            Body::Verdicts { envelope, owner, verdicts } => {
                self.receive_verdicts(&to, &from, envelope, &owner, &verdicts)
            }
            Body::Freeze { message } => self.receive_freeze(&to, &message),
            Body::Unfreeze { certificate } => self.receive_unfreeze(&to, &certificate),
        }
    }

    /// Sends a packet, after comparing it with the sender's disk.
    pub(crate) fn send(&mut self, from: &NodeName, to: &NodeName, body: Body) {
        self.send_last_entry(from, to, &body);
        let bodies = match self.malicious_member.take() {
            Some(mut malicious_member) if malicious_member.node == *from => {
                let bodies = malicious_member.send(self, to, body);
                self.malicious_member = Some(malicious_member);
                bodies
            }
            other => {
                self.malicious_member = other;
                if !self.is_malicious(from) {
                    self.history.check_secret_uses(from, to, &body);
                    self.history.check_outgoing(from, &self.nodes[from], &body);
                    self.history.check_not_banned(from, to, &self.nodes[from], &body);
                }
                vec![body]
            }
        };
        self.net.extend(bodies.into_iter().map(|body| Packet { from: from.clone(), to: to.clone(), body }));
    }

    /// Sends a packet to every other node.
    pub(crate) fn gossip(&mut self, this_node: &NodeName, body: &Body) {
        for peer in self.world.names.clone().iter().filter(|n| *n != this_node) {
            self.send(this_node, peer, body.clone());
        }
    }

    /// Sends a malicious node's packet, unchecked.
    pub(crate) fn send_unchecked(&mut self, from: &NodeName, to: &NodeName, body: Body) {
        self.net.push(Packet { from: from.clone(), to: to.clone(), body });
    }

    /// Commits a write batch. May inject a crash before or after it, or a full disk.
    pub(crate) fn commit(&mut self, this_node: &NodeName, mut batch: WriteBatch) -> Result<(), Interruption> {
        if self.votes_for_all(this_node) {
            batch.writes.retain(|write| !matches!(write, Write::ReserveBudget { .. }));
        }
        let crash = self.rng.random_bool(self.faults.crash_at_write);
        let before = self.rng.random_bool(0.5);
        if crash && before {
            self.crash(this_node);
            return Err(Interruption::Crashed);
        }
        if self.rng.random_bool(self.faults.storage) {
            return Err(Interruption::Refused(Reason::Storage.into()));
        }
        let releases = self.history.releases_in(&batch, self.now);
        let released = batch.writes.iter().find_map(|write| match write {
            Write::Release { attempt, .. } => Some((attempt.tenant.clone(), attempt.request)),
            _ => None,
        });
        let outcome = self.write(this_node, batch);
        if outcome.is_ok() && !self.is_malicious(this_node) {
            self.history.record_releases(releases);
            if let Some(request) = released {
                self.history.check_approved(this_node, &self.nodes[this_node], &request);
            }
        }
        match outcome {
            Ok(()) if crash => {
                self.crash(this_node);
                Err(Interruption::Crashed)
            }
            Ok(()) => Ok(()),
            Err(conflict) => {
                self.history.record_conflict(this_node, &conflict);
                Err(Interruption::Refused(conflict.into()))
            }
        }
    }

    /// Whether this node is one of those that cheat.
    pub(crate) fn is_malicious(&self, this_node: &NodeName) -> bool {
        let attacker = self.attacker.as_ref().is_some_and(|attacker| attacker.node == *this_node);
        attacker || self.malicious_member.as_ref().is_some_and(|malicious_member| malicious_member.node == *this_node)
    }

    pub fn crash(&mut self, this_node: &NodeName) {
        self.nodes.get_mut(this_node).expect("a node").crash(self.disabled_guard == Some(Guard::VolatilePairings));
    }

    pub(crate) fn start(&mut self, this_node: &NodeName) {
        let seed = self.rng.random();
        let node = self.nodes.get_mut(this_node).expect("a node");
        node.boot(&self.world, this_node, &seed, self.now);
        self.init_pool(this_node);
        self.history.end_pairings(this_node, "a restart");
    }

    /// Records the response to a call.
    pub(crate) fn record_response(&mut self, call: CallId, response: Result<Vec<u8>, Refusal>) {
        self.responses.insert(call, response);
    }

    pub(crate) fn fresh_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    pub(crate) fn running_node(&mut self, this_node: &NodeName) -> &mut crate::node::RunningNode {
        self.nodes.get_mut(this_node).and_then(|n| n.running.as_mut()).expect("a node that acts is up")
    }
}
