//! Simulates refresh, repair and reshare from a seed. Admission, planning, the session, votes, the epoch switch and the
//! store's rules are the shipped code.
//!
//! The seed determines the order of events, so it includes behaviour that no honest leader has. There are votes for any
//! record that was ever prepared, and quorum certificates that are withheld and shown to some nodes much later.

use crate::Genesis;
use crate::genesis::claim;
use crate::journal::Journal;
use crate::node::incarnate;
use crate::world::{START_OF_TIME as NOW, World};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::key::KeyRecord;
use tally_domain::key::change::{ShareChange, ShareOrder};
use tally_domain::ports::store::{EpochWrite, Step, Store as _, Write};
use tally_domain::{NodeName, SecretBytes};
use tally_mpc::BareShare;
use tally_signer::admit;
use tally_signer::boot::BootIdentity;
use tally_signer::freeze::Freezes;
use tally_signer::judge::KeyView;
use tally_signer::request::Started;
use tally_signer::session::Action;
use tally_signer::shares::plan::{Next, Report, Reports};
use tally_signer::shares::session::{Prepared, SharesSession, Start};
use tally_signer::shares::switch::Certified;
use tally_signer::shares::{ChangeShares, admit_change};
use tally_signer::sign_session::Event;

/// The probability that a node misses a call (`AWAY`), and that a session's message or write is lost or corrupted
/// (`MISHAP`).
const AWAY: f64 = 0.06;
const MISHAP: f64 = 0.01;

type Letter = (NodeName, NodeName, Vec<u8>);

/// One run. The first node is restored from older disks. The last one corrupts messages, hides its votes and votes
/// twice.
pub struct Changes {
    world: Arc<World>,
    disks: BTreeMap<NodeName, Journal>,
    boots: BTreeMap<NodeName, Arc<BootIdentity>>,
    first: KeyRecord,
    copies: Vec<Journal>,
    orders: u8,
    prepared: Vec<(Envelope, KeyRecord)>,
    is_healed: bool,
    rng: StdRng,
    /// Disables the guard, so that no node stores its vote.
    pub forgets_votes: bool,
    /// Every quorum certificate that was made, whether or not a node has seen it.
    pub certified: Vec<Certified>,
}

impl Changes {
    /// Begins with the key of a [`World::with_new_shares`].
    pub fn new(genesis: &Genesis, seed: u64) -> Self {
        let (world, mut disks, mut rng) =
            (genesis.world.clone(), genesis.journals.clone(), StdRng::seed_from_u64(seed));
        let boot =
            |(name, disk): (&NodeName, _)| (name.clone(), Arc::new(incarnate(disk, &world, name, &rng.random(), NOW)));
        let (boots, first) = (disks.iter_mut().map(boot).collect(), genesis.created.record.clone());
        let (copies, prepared, certified) = (vec![disks[&world.names[0]].clone()], Vec::new(), Vec::new());
        Self {
            world,
            disks,
            boots,
            first,
            copies,
            orders: 0,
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
        let (names, before) = (self.world.names.clone(), self.certified.len());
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

    fn event(&mut self) {
        let node = self.world.names.choose(&mut self.rng).expect("nodes").clone();
        let recent = self.prepared[self.prepared.len().saturating_sub(2)..].choose(&mut self.rng).cloned();
        let restored = self.world.names[0].clone();
        match (self.rng.random_range(0..12), recent, self.certified.choose(&mut self.rng).cloned()) {
            (0..=3, Some(prepared), _) => self.vote(&prepared),
            (4..=6, _, Some(certified)) => self.switch(&node, &certified),
            (7, Some((_, record)), _) => {
                let writes = vec![Write::Epoch(Box::new(record), EpochWrite::Discard)];
                self.commit(&node, Step { writes, leaves: Vec::new() });
            }
            (8, ..) => {
                let older = self.copies.choose(&mut self.rng).expect("a copy").clone();
                self.copies.extend(self.disks.insert(restored, older));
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
        let records = || self.certified.iter().map(Certified::record).chain([&self.first]);
        if records().any(|one| records().any(|other| one.epoch == other.epoch && one != other)) {
            return Err("two records of one epoch are certified".into());
        }
        let latest = records().max_by_key(|record| record.epoch).expect("the first");
        let holders = latest.participants.iter().filter(|holder| **holder != self.world.names[0]);
        let shares: Option<Vec<_>> = holders.map(|holder| self.share(holder, latest)).collect();
        tally_mpc::join(latest, &shares.ok_or("a holder has lost its share of the latest epoch")?)
            .map_err(|e| e.to_string())?;
        if latest.identity() == self.first.identity() { Ok(()) } else { Err("the key's identity has changed".into()) }
    }

    fn happens(&mut self, chance: f64) -> bool {
        !self.is_healed && self.rng.random_bool(chance)
    }

    fn lies(&self, node: &NodeName) -> bool {
        !self.is_healed && self.world.names.last() == Some(node)
    }

    fn commit(&mut self, node: &NodeName, step: Step) -> bool {
        self.disks.get_mut(node).expect("a node").commit(step).is_ok()
    }

    fn active(&self, node: &NodeName) -> KeyRecord {
        KeyRecord::from_bytes(&self.disks[node].keys().next().expect("the key").1.record).expect("a record")
    }

    fn share(&self, node: &NodeName, record: &KeyRecord) -> Option<BareShare> {
        let open = self.disks[node].as_store().key_epochs(&record.name).expect("rows");
        let stored = self.disks[node].keys().map(|(_, key)| key.share);
        let mut stored = stored.chain(open.iter().filter_map(|row| Some(row.open_share()?.to_vec())));
        stored.find_map(|bytes| BareShare::from_bytes(record, record.party(node)?, &SecretBytes::new(bytes)).ok())
    }

    fn reachable(&mut self) -> Vec<NodeName> {
        self.world.names.clone().into_iter().filter(|_| !self.happens(AWAY)).collect()
    }

    fn reports(&mut self) -> Reports {
        let reachable = self.reachable();
        let report = |node: NodeName| {
            let own = Report::own(&self.disks[&node].as_store(), &self.first.name, None).expect("rows");
            (node.clone(), if self.lies(&node) { Report { last: 0, has_share: true, ..own } } else { own })
        };
        reachable.into_iter().map(report).collect()
    }

    fn catch_up(&mut self, node: &NodeName) {
        let (mut reports, own) = (self.reports(), self.active(node));
        // Skip verifying reports that contain nothing new.
        reports.retain(|_, report| {
            report.certificate.as_ref().and_then(|shown| shown.holders.claimed()).is_some_and(|record| record != own)
        });
        let rows = self.disks[node].as_store().key_epochs(&own.name).expect("rows");
        if let Some(newest) = Certified::newest(&own.name, &reports, &rows, self.world.bundle.roster()) {
            self.switch(node, &newest);
        }
    }

    fn switch(&mut self, node: &NodeName, certified: &Certified) {
        if let Some(step) = certified.step(&self.disks[node].as_store(), &self.boots[node], NOW).expect("rows") {
            assert!(self.commit(node, step), "a store refuses a certified epoch");
        }
    }

    fn admit(&mut self, node: &NodeName, order: &Envelope) -> Option<Arc<Started<ChangeShares>>> {
        let (bundle, active) = (&self.world.bundle, self.active(node));
        let opened = admit::open(bundle, order.clone()).expect("an honest intent");
        let permit = admit_change(opened, KeyView::Threshold(&active), &Freezes::default(), node, bundle, NOW).ok()?;
        self.commit(node, claim(&permit, &self.boots[node]));
        permit.start_uncharged().ok().map(Arc::new)
    }

    /// Builds the request that an operator would make: a repair if one is needed, otherwise a refresh or a reshare that
    /// leaves a share to spare.
    fn order(&mut self, active: &KeyRecord) -> Envelope {
        let lost: BTreeSet<_> =
            active.participants.iter().filter(|holder| self.share(holder, active).is_none()).cloned().collect();
        let n = self.rng.random_range(3..=self.world.signers);
        let nodes = self.world.names[..self.world.signers].sample(&mut self.rng, n).cloned().collect();
        let change = match self.rng.random() {
            _ if !lost.is_empty() => ShareChange::Repair(lost),
            true => ShareChange::Refresh,
            false => ShareChange::Reshare { t: n as u32 / 2 + 1, nodes },
        };
        self.orders += 1;
        self.world.new_shares(self.orders, &active.name, &ShareOrder { from: active.epoch, change })
    }

    /// Runs a session. A node that crashes in it takes no further part.
    fn prepare(&mut self, leader: &NodeName) -> Option<(Envelope, KeyRecord)> {
        self.reachable().iter().for_each(|node| self.catch_up(node));
        let (order, reports) = (self.order(&self.active(leader)), self.reports());
        let led = self.admit(leader, &order)?;
        let next = led.ask().next(leader, &reports, &BTreeSet::new(), self.world.bundle.roster(), NOW).ok()?;
        let Next::Deal(mut proposal) = next else { panic!("shares of a new request") };
        if self.lies(leader) {
            proposal.epoch.0 = led.ask().from().epoch.0 + 1;
        }
        let (mut sessions, mut letters, mut ready) = (BTreeMap::new(), Vec::new(), None);
        for node in led.ask().members(&proposal, leader, NOW).expect("a shipped plan").names() {
            let permit = self.admit(&node, &order)?;
            let members = permit.ask().members(&proposal, &node, NOW).ok()?;
            let share = self.share(&node, permit.ask().from()).filter(|_| proposal.dealers.contains(&node));
            let start = Start { permit, boot: self.boots[&node].clone(), proposal: proposal.clone(), members, share };
            let (mut session, first) = SharesSession::start(start, &mut self.rng);
            self.act(&node, &mut session, first, &mut letters)?;
            sessions.insert(node, session);
        }
        while !letters.is_empty() {
            let (from, to, bytes) = letters.swap_remove(self.rng.random_range(0..letters.len()));
            let Some(mut session) = sessions.remove(&to).filter(|_| !self.happens(MISHAP / 2.0)) else { continue };
            match session.handle(Event::Message { from: &from, bytes: &bytes }, &mut self.rng) {
                Ok(actions) => {
                    let Some(done) = self.act(&to, &mut session, actions, &mut letters) else { continue };
                    ready = ready.or(done);
                    sessions.insert(to, session);
                }
                Err(error) => assert!(session.fail(&error, NOW).culprits.iter().all(|c| self.lies(c)), "{error:?}"),
            }
        }
        Some((order, ready?))
    }

    /// Carries out a session's actions; `None` if the node crashes, or its store refuses.
    fn act(
        &mut self,
        at: &NodeName,
        session: &mut SharesSession,
        first: Vec<Action<Prepared>>,
        letters: &mut Vec<Letter>,
    ) -> Option<Prepared> {
        let mut actions = VecDeque::from(first);
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Send { to, mut bytes } => {
                    let spoilt = self.rng.random_range(0..bytes.len());
                    bytes[spoilt] ^= u8::from(self.lies(at) && self.happens(3.0 * MISHAP));
                    letters.push((at.clone(), to, bytes));
                }
                Action::Seal(request) => actions.extend(session.sealed(request.share.expose().to_vec(), NOW)),
                Action::Persist { id, step } => {
                    (!self.happens(MISHAP) && self.commit(at, step) && !self.happens(MISHAP)).then_some(())?;
                    actions.extend(session.handle(Event::Persisted(id), &mut self.rng).ok()?);
                }
                Action::Canvass { .. } => panic!("a share change is not charged to a limit"),
                Action::Done(prepared) => return Some(prepared),
            }
        }
        Some(None)
    }

    fn vote(&mut self, (order, record): &(Envelope, KeyRecord)) {
        let (mut answers, mut any) = (BTreeMap::new(), None);
        for node in self.reachable() {
            let Some(permit) = self.admit(&node, order) else { continue };
            let Ok((assent, step)) = permit.assent(record, &self.boots[&node], NOW) else { continue };
            let is_written = if self.forgets_votes {
                self.disks[&node].clone().commit(step).is_ok()
            } else {
                self.commit(&node, step)
            };
            if (is_written || (self.lies(&node) && assent.holder.is_none())) && !self.happens(AWAY) {
                answers.insert(node, assent);
            }
            any = Some(permit);
        }
        self.certified.extend(any.and_then(|permit| permit.certify(record, answers, self.world.bundle.roster()).ok()));
    }
}
