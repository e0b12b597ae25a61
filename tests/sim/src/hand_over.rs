//! The simulator's side of state sync (`tally_signer::hand_over`), including malicious sync sources.

use crate::cluster::Cluster;
use crate::guards::Guard;
use crate::packet::Body;
use crate::tasks::SimHost;
use crate::world::machine_identity;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::ports::store::{Step, Store};
use tally_domain::{Freeze, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_signer::boot::BootIdentity;
use tally_signer::freeze::{Frozen, lift_step};
use tally_signer::hand_over::page::Page;
use tally_signer::hand_over::{self, CertifiedKey, LearnerHost, Stop};
use tally_signer::host::Host;

/// The rows per page, few enough that a run's requests need several pages.
const PAGE_ROWS: u32 = 2;

/// Tampers with each page that a sync source sends.
pub(crate) type Tale = Box<dyn Fn(&mut Page)>;

impl Cluster {
    /// Makes a node tamper with each page that it sends from now on.
    pub fn falsify_pages(&mut self, teller: &NodeName, tale: impl Fn(&mut Page) + 'static) {
        self.tales.insert(teller.clone(), Box::new(tale));
    }

    /// Runs state sync to completion. The new machine queries each sync source until it finishes or fails. Returns
    /// whether the machine may now vote.
    pub fn learn(&mut self, at: &NodeName) -> bool {
        self.begin_learning(at);
        self.run_tasks();
        self.run();
        !self.journal(at).is_learning()
    }

    pub(crate) fn begin_learning(&mut self, at: &NodeName) {
        if !self.journal(at).is_learning() || std::mem::replace(&mut self.live(at).learns, true) {
            return;
        }
        let peers = self.world.names.clone();
        self.spawn(at, async move |host| {
            for peer in &peers {
                while hand_over::learn_page(&host, peer).await == Ok(true) {}
            }
            // If the disk is full, the next round tries again.
            let _ = hand_over::finish(&host).await;
            host.with(|cluster, at| cluster.live(at).learns = false);
        });
    }

    /// Returns a sync source's response.
    pub(crate) fn tell(&mut self, at: &NodeName, asker: &NodeName, cursor: &[u8]) -> Result<Vec<u8>, Refusal> {
        let bundle = self.bundle_at(if self.off == Some(Guard::TellAfterChange) { asker } else { at });
        let identity = machine_identity(asker, self.journal(asker).machine).verifying_key().to_string();
        let store = self.journal(at).as_store();
        let bytes = hand_over::tell(&store, bundle.roster(), (asker, &identity), cursor, PAGE_ROWS, self.clock(at))?;
        let mut page = Page::decode(bytes.as_slice()).expect("an own page");
        self.tales.get(at).into_iter().for_each(|tale| tale(&mut page));
        if !page.claims.is_empty() {
            self.history.count("page with reservations");
        }
        Ok(page.encode_to_vec())
    }
}

impl LearnerHost for SimHost {
    fn boot(&self) -> &BootIdentity {
        &self.boot
    }

    fn now(&self) -> UnixMillis {
        Host::now(self)
    }

    fn bundle(&self) -> Arc<Bundle> {
        Host::bundle(self)
    }

    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T {
        read(&self.with(|cluster, at| cluster.journal(at).as_store()))
    }

    async fn commit(&self, step: Step) -> Result<(), Refusal> {
        Host::commit(self, step).await
    }

    async fn fetch(&self, teller: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        if self.with(|cluster, _| cluster.passes_over(teller)) {
            return Ok(Page { time_ms: Host::now(self).0, ..Page::default() }.encode_to_vec());
        }
        let read = |reply| match reply {
            Body::HandedOver { answer, .. } => answer,
            _ => panic!("unexpected response type"),
        };
        let question = |rpc| Body::HandOver { rpc, cursor: cursor.clone() };
        self.call(std::slice::from_ref(teller), question, read).await.remove(0)
    }

    async fn keep(&self, _: &NodeName, stop: Stop) -> Result<(), Refusal> {
        let (bundle, now) = (Host::bundle(self), Host::now(self));
        let step = match stop {
            Stop::Freeze(statement) => {
                let opened = bundle.roster().open_past(|then| Freeze::open(&statement, then));
                opened.ok().map(|(by, freeze)| Frozen { by, freeze, statement }.step(&self.boot, now))
            }
            Stop::Lift(certificate) => {
                let opened = bundle.roster().open_past(|then| certificate.open(then));
                opened.ok().map(|unfreeze| lift_step(&unfreeze, &certificate, &self.boot, now))
            }
            // No key is retired or destroyed in a run.
            Stop::KeyEnd(_) => None,
        };
        Host::commit(self, step.ok_or(Reason::ProtocolViolation)?).await
    }

    fn note_key(&self, key: CertifiedKey) {
        let CertifiedKey::Threshold(record, _) = key else { panic!("a run has no key in an HSM") };
        self.with(|cluster, at| cluster.live(at).note_key(record));
    }

    fn note_disputed(&self, _: &KeyName) {
        self.with(|cluster, _| cluster.history.count("disputed key"));
    }
}
