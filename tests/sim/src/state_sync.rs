//! The simulator's side of state sync (`tally_signer::state_sync`), including malicious sync sources.

use crate::cluster::Cluster;
use crate::guards::Guard;
use crate::packet::Body;
use crate::tasks::SimHost;
use crate::world::machine_identity;
use prost::Message as _;
use std::sync::Arc;
use tally_domain::{Freeze, KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{Store, WriteBatch};
use tally_signer::boot::BootIdentity;
use tally_signer::freeze::{SignedFreeze, unfreeze_batch};
use tally_signer::host::Host;
use tally_signer::state_sync::page::Page;
use tally_signer::state_sync::{self, CertifiedKey, KeyControl, SyncHost};

/// The rows per page, few enough that a run's requests need several pages.
const PAGE_ROWS: u32 = 2;

/// The room on a new machine's disk, for far more request IDs than a run has.
const SPARE_BYTES: u64 = 1 << 20;

/// Tampers with each page that a sync source sends.
pub(crate) type PageTamper = Box<dyn Fn(&mut Page)>;

impl Cluster {
    /// Makes a node tamper with each page that it sends from now on.
    pub fn falsify_pages(&mut self, sync_source: &NodeName, tamper: impl Fn(&mut Page) + 'static) {
        self.page_tampers.insert(sync_source.clone(), Box::new(tamper));
    }

    /// Runs state sync to completion. The new machine queries each sync source until it finishes or fails. Returns
    /// whether the machine may now vote.
    pub fn sync_state(&mut self, node: &NodeName) -> bool {
        self.begin_sync(node);
        self.run_tasks();
        self.run();
        !self.journal(node).is_syncing()
    }

    pub(crate) fn begin_sync(&mut self, node: &NodeName) {
        if !self.journal(node).is_syncing() || std::mem::replace(&mut self.running_node(node).is_syncing, true) {
            return;
        }
        let peers = self.world.names.clone();
        self.spawn(node, async move |host| {
            for peer in &peers {
                while state_sync::sync_page(&host, peer).await == Ok(true) {}
            }
            // If the disk is full, the next round tries again.
            let _ = state_sync::finish(&host).await;
            host.with(|cluster, node| cluster.running_node(node).is_syncing = false);
        });
    }

    /// Returns a sync source's response.
    pub(crate) fn serve_page(
        &mut self,
        node: &NodeName,
        requester: &NodeName,
        cursor: &[u8],
    ) -> Result<Vec<u8>, Refusal> {
        let bundle =
            self.bundle_at(if self.disabled_guard == Some(Guard::SyncAfterActivation) { requester } else { node });
        let identity = machine_identity(requester, self.journal(requester).machine).verifying_key().to_string();
        let store = self.journal(node).as_store();
        let bytes = state_sync::build_page(
            &store,
            bundle.roster(),
            (requester, &identity),
            cursor,
            PAGE_ROWS,
            self.clock(node),
        )?;
        let mut page = Page::decode(bytes.as_slice()).expect("an own page");
        self.page_tampers.get(node).into_iter().for_each(|tamper| tamper(&mut page));
        if !page.reservations.is_empty() {
            self.history.count("page with reservations");
        }
        Ok(page.encode_to_vec())
    }
}

impl SyncHost for SimHost {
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
        read(&self.with(|cluster, node| cluster.journal(node).as_store()))
    }

    fn spare_bytes(&self) -> Result<u64, Refusal> {
        Ok(SPARE_BYTES)
    }

    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal> {
        Host::commit(self, batch).await
    }

    async fn fetch(&self, sync_source: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        if self.with(|cluster, _| cluster.skips_source(sync_source)) {
            return Ok(Page { time_ms: Host::now(self).0, ..Page::default() }.encode_to_vec());
        }
        let read = |reply| match reply {
            Body::SyncPageReply { response, .. } => response,
            _ => panic!("unexpected response type"),
        };
        let request = |rpc| Body::SyncPage { rpc, cursor: cursor.clone() };
        self.call(std::slice::from_ref(sync_source), request, read).await.remove(0)
    }

    async fn store_control(&self, _: &NodeName, control: KeyControl) -> Result<(), Refusal> {
        let bundle = Host::bundle(self);
        let now = Host::now(self);
        let batch = match control {
            KeyControl::Freeze(message) => {
                let verified = bundle.roster().verify_with_history(|past_roster| Freeze::verify(&message, past_roster));
                verified
                    .ok()
                    .map(|(by, freeze)| SignedFreeze { imposed_by: by, freeze, message }.batch(&self.boot, now))
            }
            KeyControl::Unfreeze(certificate) => {
                let verified = bundle.roster().verify_with_history(|past_roster| certificate.verify(past_roster));
                verified.ok().map(|unfreeze| unfreeze_batch(&unfreeze, &certificate, &self.boot, now))
            }
            // No key is retired or destroyed in a run.
            KeyControl::Retirement(_) => None,
        };
        Host::commit(self, batch.ok_or(Reason::ProtocolViolation)?).await
    }

    fn note_key(&self, key: CertifiedKey) {
        let CertifiedKey::Threshold(record, _) = key else { panic!("a run has no key in an HSM") };
        self.with(|cluster, node| cluster.running_node(node).note_key(record));
    }

    fn note_disputed(&self, _: &KeyName) {
        self.with(|cluster, _| cluster.history.count("disputed key"));
    }
}
