//! Simulates refresh, repair and reshare from a seed. Admission, planning, the session, votes, the epoch switch and the
//! store's rules are the shipped code.
//!
//! The seed determines the order of events, so it includes behaviour that no honest leader has. There are votes for any
//! record that was ever prepared, and quorum certificates that are withheld and shown to some nodes much later.

use crate::genesis::reserve_id;
use crate::journal::Journal;
use crate::node::next_incarnation;
use crate::world::{START_OF_TIME as NOW, World};
use crate::{Cluster, Genesis, Guard};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{ShareChange, ShareChangeParams};
use tally_domain::{NodeName, SecretBytes};
use tally_mpc::BareShare;
use tally_ports::store::{EpochWrite, Store as _, Write, WriteBatch};
use tally_signer::admit;
use tally_signer::boot::BootIdentity;
use tally_signer::evaluate::KeyView;
use tally_signer::freeze::Freezes;
use tally_signer::keygen_session::CreatedKey;
use tally_signer::request::ClearedPermit;
use tally_signer::session::Action;
use tally_signer::shares::plan::{NextAction, Report, Reports};
use tally_signer::shares::session::{PreparedRecord, SharesInputs, SharesSession};
use tally_signer::shares::switch::CertifiedEpoch;
use tally_signer::shares::{ChangeShares, admit_change};
use tally_signer::sign_session::Event;

/// The probability that a node misses a call (`MISS_RATE`), and that a session's message or write is lost or corrupted
/// (`FAULT_RATE`).
const MISS_RATE: f64 = 0.06;
const FAULT_RATE: f64 = 0.01;

/// The ID of the request that changes shares between a cluster's signatures.
pub(crate) const CHANGE_ID: u8 = u8::MAX;

type Packet = (NodeName, NodeName, Vec<u8>);

/// One run. The first node is restored from older disks. The last one corrupts messages, hides its votes and votes
/// twice.
pub struct ShareChangeRun {
    world: Arc<World>,
    disks: BTreeMap<NodeName, Journal>,
    boots: BTreeMap<NodeName, Arc<BootIdentity>>,
    first_record: KeyRecord,
    disk_copies: Vec<Journal>,
    request_count: u8,
    prepared: Vec<(Envelope, KeyRecord)>,
    is_healed: bool,
    rng: StdRng,
    /// Injects a bug that the checks must detect: no node stores its vote.
    pub forgets_votes: bool,
    /// Every quorum certificate that was made, whether or not a node has seen it.
    pub certified: Vec<CertifiedEpoch>,
}

/// The present disks of a cluster that began with `genesis`.
fn snapshot(genesis: &Genesis, cluster: &Cluster) -> Genesis {
    let journals = cluster.world.names.iter().map(|name| (name.clone(), cluster.copy_disk(name))).collect();
    let record = genesis.created.record.clone();
    let certificate = genesis.created.certificate.clone();
    Genesis { world: cluster.world.clone(), journals, created: CreatedKey { record, certificate } }
}

impl ShareChangeRun {
    /// Begins with the key of a [`World::with_new_shares`].
    pub fn new(genesis: &Genesis, seed: u64) -> Self {
        let world = genesis.world.clone();
        let mut disks = genesis.journals.clone();
        let mut rng = StdRng::seed_from_u64(seed);
        let boot = |(name, disk): (&NodeName, _)| {
            (name.clone(), Arc::new(next_incarnation(disk, &world, name, &rng.random(), NOW)))
        };
        let boots = disks.iter_mut().map(boot).collect();
        let first = genesis.created.record.clone();
        let disk_copies = vec![disks[&world.names[0]].clone()];
        let prepared = Vec::new();
        let certified = Vec::new();
        Self {
            world,
            disks,
            boots,
            first_record: first,
            disk_copies,
            request_count: 0,
            prepared,
            is_healed: false,
            rng,
            forgets_votes: false,
            certified,
        }
    }

    /// Runs `events` events, then heals the cluster and changes the shares once more.
    ///
    /// # Errors
    /// The invariant that was broken.
    pub fn run(&mut self, events: usize) -> Result<(), String> {
        for _ in 0..events {
            self.event();
            self.check()?;
        }
        self.is_healed = true;
        let names = self.world.names.clone();
        let before = self.certified.len();
        names.iter().for_each(|name| self.catch_up(name));
        // The cluster must make progress whether or not the withheld certificates appear.
        if self.rng.random() {
            self.certified.clone().iter().for_each(|hidden| self.switch(&names[1], hidden));
            names.iter().for_each(|name| self.catch_up(name));
        }
        let last = self.prepare(&names[1]).ok_or("the healed cluster makes no new shares")?;
        self.vote(&last);
        let certified = self.certified.get(before).cloned().ok_or("the healed cluster certifies nothing")?;
        names.iter().for_each(|name| self.switch(name, &certified));
        let is_done =
            |name| self.active(name) == last.1 && self.share(name, &last.1).is_some() == last.1.party(name).is_some();
        if names.iter().all(is_done) { self.check() } else { Err("a node is behind, or without its share".into()) }
    }

    /// Reshares the key without faults, starting from a cluster's disks. Returns the disks after the switch.
    pub fn reshare(genesis: &Genesis, cluster: &Cluster, t: u32, nodes: &[NodeName]) -> Genesis {
        let before = snapshot(genesis, cluster);
        let change = ShareChange::Reshare { t, nodes: nodes.iter().cloned().collect() };
        Genesis { journals: Self::new(&before, 0).change_without_faults(&nodes[0], change), ..before }
    }

    /// Refreshes the key without faults, in a cluster whose nodes are all up and idle. They do not restart.
    pub fn refresh(genesis: &Genesis, cluster: &mut Cluster) {
        let before = snapshot(genesis, cluster);
        let names = &before.world.names;
        let boots = names.iter().map(|name| (name.clone(), cluster.running_node(name).boot.clone())).collect();
        let run = Self { disks: before.journals.clone(), boots, ..Self::new(&before, 0) };
        let renews_pairings = cluster.disabled_guard != Some(Guard::RenewedPairings);
        for (name, disk) in run.change_without_faults(&names[0], ShareChange::Refresh) {
            cluster.nodes.get_mut(&name).expect("a node").switch_shares(disk, renews_pairings);
            cluster.history.end_pairings(&name, "a refresh");
        }
    }

    /// Returns the disks after the switch.
    fn change_without_faults(mut self, leader: &NodeName, change: ShareChange) -> BTreeMap<NodeName, Journal> {
        self.is_healed = true;
        let key = self.active(leader);
        let request = self.world.new_shares(CHANGE_ID, &key.name, &ShareChangeParams { from: key.epoch, change });
        let prepared = self.deal(leader, request).expect("new shares");
        self.vote(&prepared);
        let certified = self.certified.pop().expect("a quorum certificate");
        self.world.names.clone().iter().for_each(|name| self.switch(name, &certified));
        self.disks
    }

    fn event(&mut self) {
        let node = self.world.names.choose(&mut self.rng).expect("nodes").clone();
        let recent = self.prepared[self.prepared.len().saturating_sub(2)..].choose(&mut self.rng).cloned();
        let restored = self.world.names[0].clone();
        match (self.rng.random_range(0..12), recent, self.certified.choose(&mut self.rng).cloned()) {
            (0..=3, Some(prepared), _) => self.vote(&prepared),
            (4..=6, _, Some(certified)) => self.switch(&node, &certified),
            (7, Some((_, record)), _) => {
                let writes = vec![Write::Epoch(Box::new(record), EpochWrite::Discard)];
                self.commit(&node, WriteBatch { writes, log_entries: Vec::new() });
            }
            (8, ..) => {
                let older = self.disk_copies.choose(&mut self.rng).expect("a copy").clone();
                self.disk_copies.extend(self.disks.insert(restored, older));
            }
            _ => {
                let prepared = self.prepare(&node);
                self.prepared.extend(prepared);
            }
        }
    }

    /// Checks that each epoch has one record, and that the latest epoch's shares reconstruct the key without the
    /// restored node's share.
    fn check(&self) -> Result<(), String> {
        let records = || self.certified.iter().map(CertifiedEpoch::record).chain([&self.first_record]);
        if records().any(|one| records().any(|other| one.epoch == other.epoch && one != other)) {
            return Err("two records of one epoch are certified".into());
        }
        let latest = records().max_by_key(|record| record.epoch).expect("the first");
        let holders = latest.participants.iter().filter(|holder| **holder != self.world.names[0]);
        let shares: Option<Vec<_>> = holders.map(|holder| self.share(holder, latest)).collect();
        tally_mpc::reconstruct_key(latest, &shares.ok_or("a holder has lost its share of the latest epoch")?)
            .map_err(|e| e.to_string())?;
        if latest.identity() == self.first_record.identity() {
            Ok(())
        } else {
            Err("the key's identity has changed".into())
        }
    }

    fn happens(&mut self, chance: f64) -> bool {
        !self.is_healed && self.rng.random_bool(chance)
    }

    fn is_malicious(&self, node: &NodeName) -> bool {
        !self.is_healed && self.world.names.last() == Some(node)
    }

    fn commit(&mut self, node: &NodeName, batch: WriteBatch) -> bool {
        self.disks.get_mut(node).expect("a node").commit(batch).is_ok()
    }

    fn active(&self, node: &NodeName) -> KeyRecord {
        KeyRecord::from_bytes(&self.disks[node].keys().next().expect("the key").1.record).expect("a record")
    }

    fn share(&self, node: &NodeName, record: &KeyRecord) -> Option<BareShare> {
        let open = self.disks[node].as_store().key_epochs(&record.name).expect("rows");
        let stored = self.disks[node].keys().map(|(_, key)| key.share);
        let mut stored = stored.chain(open.iter().filter_map(|row| Some(row.pending_share()?.to_vec())));
        stored.find_map(|bytes| BareShare::from_bytes(record, record.party(node)?, &SecretBytes::new(bytes)).ok())
    }

    fn reachable(&mut self) -> Vec<NodeName> {
        self.world.names.clone().into_iter().filter(|_| !self.happens(MISS_RATE)).collect()
    }

    fn reports(&mut self) -> Reports {
        let reachable = self.reachable();
        let report = |node: NodeName| {
            let own = Report::from_store(&self.disks[&node].as_store(), &self.first_record.name, None).expect("rows");
            (
                node.clone(),
                if self.is_malicious(&node) { Report { highest_epoch: 0, has_share: true, ..own } } else { own },
            )
        };
        reachable.into_iter().map(report).collect()
    }

    fn catch_up(&mut self, node: &NodeName) {
        let mut reports = self.reports();
        let own = self.active(node);
        // Skip verifying reports that contain nothing new.
        reports.retain(|_, report| {
            report
                .certificate
                .as_ref()
                .and_then(|certificate| certificate.holders.unverified_record())
                .is_some_and(|record| record != own)
        });
        let rows = self.disks[node].as_store().key_epochs(&own.name).expect("rows");
        if let Some(newest) = CertifiedEpoch::newest(&own.name, &reports, &rows, self.world.bundle.roster()) {
            self.switch(node, &newest);
        }
    }

    fn switch(&mut self, node: &NodeName, certified: &CertifiedEpoch) {
        if let Some(batch) = certified.batch(&self.disks[node].as_store(), &self.boots[node], NOW).expect("rows") {
            assert!(self.commit(node, batch), "a store refuses a certified epoch");
        }
    }

    fn admit(&mut self, node: &NodeName, request: &Envelope) -> Option<Arc<ClearedPermit<ChangeShares>>> {
        let bundle = &self.world.bundle;
        let active = self.active(node);
        let verified = admit::verify_intent(bundle, request.clone()).expect("an honest intent");
        let permit =
            admit_change(verified, KeyView::Threshold(&active), &Freezes::default(), node, bundle, NOW).ok()?;
        self.commit(node, reserve_id(&permit, &self.boots[node]));
        permit.start_uncharged().ok().map(Arc::new)
    }

    /// Builds the request that an operator would make: a repair if one is needed, otherwise a refresh or a reshare that
    /// has more holders than its threshold.
    fn request(&mut self, active: &KeyRecord) -> Envelope {
        let lost: BTreeSet<_> =
            active.participants.iter().filter(|holder| self.share(holder, active).is_none()).cloned().collect();
        let n = self.rng.random_range(3..=self.world.signers);
        let nodes = self.world.names[..self.world.signers].sample(&mut self.rng, n).cloned().collect();
        let change = match self.rng.random() {
            _ if !lost.is_empty() => ShareChange::Repair(lost),
            true => ShareChange::Refresh,
            false => ShareChange::Reshare { t: n as u32 / 2 + 1, nodes },
        };
        self.request_count += 1;
        self.world.new_shares(self.request_count, &active.name, &ShareChangeParams { from: active.epoch, change })
    }

    /// Runs a session. A node that crashes in it takes no further part.
    fn prepare(&mut self, leader: &NodeName) -> Option<(Envelope, KeyRecord)> {
        self.reachable().iter().for_each(|node| self.catch_up(node));
        let request = self.request(&self.active(leader));
        self.deal(leader, request)
    }

    fn deal(&mut self, leader: &NodeName, request: Envelope) -> Option<(Envelope, KeyRecord)> {
        let reports = self.reports();
        let leader_permit = self.admit(leader, &request)?;
        let next =
            leader_permit.operation().next(leader, &reports, &BTreeSet::new(), self.world.bundle.roster(), NOW).ok()?;
        let NextAction::Deal(mut proposal) = next else { panic!("shares of a new request") };
        if self.is_malicious(leader) {
            proposal.epoch.0 = leader_permit.operation().from().epoch.0 + 1;
        }
        let mut sessions = BTreeMap::new();
        let mut packets = Vec::new();
        let mut ready = None;
        for node in leader_permit.operation().members(&proposal, leader, NOW).expect("a shipped plan").names() {
            let permit = self.admit(&node, &request)?;
            let members = permit.operation().members(&proposal, &node, NOW).ok()?;
            let share = self.share(&node, permit.operation().from()).filter(|_| proposal.dealers.contains(&node));
            let boot = self.boots[&node].clone();
            let engine = self.world.bundle.ecdsa_engine();
            let start = SharesInputs { permit, boot, engine, proposal: proposal.clone(), members, share };
            let (mut session, first) = SharesSession::start(start, &mut self.rng);
            self.run_actions(&node, &mut session, first, &mut packets)?;
            sessions.insert(node, session);
        }
        while !packets.is_empty() {
            let (from, to, bytes) = packets.swap_remove(self.rng.random_range(0..packets.len()));
            let Some(mut session) = sessions.remove(&to).filter(|_| !self.happens(FAULT_RATE / 2.0)) else { continue };
            match session.handle(Event::Message { from: &from, bytes: &bytes }, &mut self.rng) {
                Ok(actions) => {
                    let Some(done) = self.run_actions(&to, &mut session, actions, &mut packets) else { continue };
                    ready = ready.or(done);
                    sessions.insert(to, session);
                }
                Err(error) => {
                    assert!(session.fail(&error, NOW).culprits.iter().all(|c| self.is_malicious(c)), "{error:?}")
                }
            }
        }
        Some((request, ready?))
    }

    /// Carries out a session's actions; `None` if the node crashes, or its store refuses.
    fn run_actions(
        &mut self,
        this_node: &NodeName,
        session: &mut SharesSession,
        first: Vec<Action<PreparedRecord>>,
        packets: &mut Vec<Packet>,
    ) -> Option<PreparedRecord> {
        let mut actions = VecDeque::from(first);
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Send { to, mut bytes } => {
                    let flipped = self.rng.random_range(0..bytes.len());
                    bytes[flipped] ^= u8::from(self.is_malicious(this_node) && self.happens(3.0 * FAULT_RATE));
                    packets.push((this_node.clone(), to, bytes));
                }
                Action::Seal(request) => actions.extend(session.on_sealed(request.share.expose().to_vec(), NOW)),
                Action::Persist { id, batch } => {
                    (!self.happens(FAULT_RATE) && self.commit(this_node, batch) && !self.happens(FAULT_RATE))
                        .then_some(())?;
                    actions.extend(session.handle(Event::Persisted(id), &mut self.rng).ok()?);
                }
                Action::RequestVotes { .. } => panic!("a share change is not charged to a limit"),
                Action::Done(prepared) => return Some(prepared),
            }
        }
        Some(None)
    }

    fn vote(&mut self, (request, record): &(Envelope, KeyRecord)) {
        let mut responses = BTreeMap::new();
        let mut any_permit = None;
        for node in self.reachable() {
            let Some(permit) = self.admit(&node, request) else { continue };
            let Ok((vote, batch)) = permit.sign_vote(record, &self.boots[&node], NOW) else { continue };
            let is_written = if self.forgets_votes {
                self.disks[&node].clone().commit(batch).is_ok()
            } else {
                self.commit(&node, batch)
            };
            if (is_written || (self.is_malicious(&node) && vote.record_signature.is_none())) && !self.happens(MISS_RATE)
            {
                responses.insert(node, vote);
            }
            any_permit = Some(permit);
        }
        self.certified
            .extend(any_permit.and_then(|permit| permit.certify(record, responses, self.world.bundle.roster()).ok()));
    }
}
