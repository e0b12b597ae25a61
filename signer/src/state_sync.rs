//! State sync: a new machine votes only after it has copied the used request IDs, limit reservations, key names and
//! freezes of enough remaining nodes, its sync sources (`docs/operate/nodes.md`). Each quorum certificate is known
//! to at least one honest source, so the machine never votes against one.
//!
//! ```text
//! sync source: build_page
//! new machine: begin (at each start) -> sync_page (until enough sources are done) -> finish (resolves key names)
//! ```

mod names;
pub mod page;
mod receive;
mod send;

pub use names::CertifiedKey;
pub use receive::KeyControl;
pub use send::{PAGE_ROWS, build_page};

use crate::boot::BootIdentity;
use crate::tombstones;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::EventBody;
use tally_domain::quorum::{self, Quorum};
use tally_domain::roster::Roster;
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_ports::store::{StateSyncWrite, Store, SyncSourceRow, Write, WriteBatch};

/// The node services that a new machine needs for state sync.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait SyncHost {
    /// This node's identity for the current start.
    fn boot(&self) -> &BootIdentity;
    fn now(&self) -> UnixMillis;
    /// The active bundle.
    fn bundle(&self) -> Arc<Bundle>;
    /// Reads this node's disk.
    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T;
    /// The disk space that copied state may still take.
    fn spare_bytes(&self) -> Result<u64, Refusal>;
    async fn commit(&self, batch: WriteBatch) -> Result<(), Refusal>;
    /// Asks a sync source for the page that begins at `cursor`. See [`build_page`].
    async fn fetch(&self, sync_source: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal>;
    /// Verifies and stores a signed message, as if the sync source had announced it.
    async fn store_control(&self, sync_source: &NodeName, control: KeyControl) -> Result<(), Refusal>;
    /// A key's record has become durable.
    fn note_key(&self, key: CertifiedKey);
    /// Warns operators that the sync sources' certificates prove no record for a key name. The name stays taken.
    fn note_disputed(&self, name: &KeyName);
}

/// Returns the write that blocks voting until state sync has finished. The node includes it in its first write batch
/// whenever it starts. Returns `None` for a founder, a machine that has belonged to the cluster from the beginning.
/// Only the signed roster decides, so neither configuration nor an empty disk lets a new machine pass for a founder.
pub fn begin(roster: &Roster, me: &NodeName) -> Option<Write> {
    let needed = u32::try_from(quorum::sync_sources(roster, me)?.votes()).unwrap_or(u32::MAX);
    Some(Write::StateSync(StateSyncWrite::Begin { sources_needed: needed }))
}

/// A new machine's state sync progress.
#[derive(Debug, Clone)]
pub struct SyncProgress {
    /// The progress of each eligible sync source.
    pub sync_sources: Vec<SyncSourceRow>,
    /// The quorum of sources that must complete.
    pub quorum: Quorum,
    /// The sources that are signers. All of them must complete, because a request that is charged to no limit is known
    /// only to its signers.
    pub signers: BTreeSet<NodeName>,
}

impl SyncProgress {
    /// Reads the progress. Returns `None` for a founding node, or if state sync has finished.
    ///
    /// # Errors
    /// `STORAGE`; `TAMPERED` if the database records an unfinished state sync, but the roster lists this machine as a
    /// founder.
    pub fn read(store: &dyn Store, roster: &Roster, me: &NodeName) -> Result<Option<Self>, Refusal> {
        if store.state_sync()?.is_none_or(|row| row.finished) {
            return Ok(None);
        }
        Self::for_new_machine(store, roster, me).map(Some)
    }

    /// Reads the progress of a machine that is not a founder, even if state sync has finished.
    ///
    /// # Errors
    /// As [`SyncProgress::read`].
    pub fn for_new_machine(store: &dyn Store, roster: &Roster, me: &NodeName) -> Result<Self, Refusal> {
        let quorum = quorum::sync_sources(roster, me).ok_or(Reason::Tampered)?;
        let rows = store.sync_sources()?;
        let row = |name: &NodeName| {
            rows.iter()
                .find(|row| row.sync_source == *name)
                .cloned()
                .unwrap_or_else(|| SyncSourceRow::new(name.clone()))
        };
        let sync_sources = quorum.voters().iter().map(row).collect();
        let signers = roster.signers().map(|n| n.name.clone()).filter(|n| quorum.voters().contains(n)).collect();
        Ok(Self { sync_sources, quorum, signers })
    }

    /// The sync sources that have sent all their pages.
    pub fn completed_sources(&self) -> BTreeSet<NodeName> {
        self.sync_sources.iter().filter(|row| row.is_done()).map(|row| row.sync_source.clone()).collect()
    }

    /// Whether enough sources have completed.
    pub fn is_complete(&self) -> bool {
        let completed_sources = self.completed_sources();
        self.quorum.is_reached_by(&completed_sources) && self.signers.is_subset(&completed_sources)
    }
}

fn progress(host: &impl SyncHost) -> Result<Option<SyncProgress>, Refusal> {
    let bundle = host.bundle();
    host.read(|store| SyncProgress::read(store, bundle.roster(), &host.boot().node))
}

/// Fetches a sync source's next page, and stores it in one write batch with the next cursor. Returns false and does
/// nothing if no more is needed from this source.
///
/// # Errors
/// The source's error, `PROTOCOL_VIOLATION`, `CLOCK_SKEW` or `STORAGE`. A retry resumes at the same page.
pub async fn sync_page(host: &impl SyncHost, sync_source: &NodeName) -> Result<bool, Refusal> {
    let pending_source = || -> Result<_, Refusal> {
        let unfinished = progress(host)?.filter(|progress| !progress.is_complete());
        Ok(unfinished
            .and_then(|progress| progress.sync_sources.into_iter().find(|row| row.sync_source == *sync_source)))
    };
    let Some(cursor) = pending_source()?.and_then(|row| row.next_cursor) else { return Ok(false) };
    let page = host.fetch(sync_source, cursor.clone()).await?;
    // Another machine may have replaced the sync source in the meantime.
    let Some(source_progress) = pending_source()?.filter(|row| row.next_cursor == Some(cursor)) else {
        return Ok(false);
    };
    tombstones::check_room(sync_source, source_progress.ids, host.spare_bytes()?)?;
    let (controls, writes) = receive::decode_page(&page, source_progress, &host.bundle(), host.now())?;
    for control in controls {
        host.store_control(sync_source, control).await?;
    }
    host.commit(WriteBatch { writes, log_entries: Vec::new() }).await?;
    Ok(true)
}

/// If enough sync sources have completed, stores the keys that they prove and lets the store accept votes. Returns
/// whether this machine may now vote.
///
/// # Errors
/// `STORAGE`, `TAMPERED`. A retry continues with the remaining keys.
pub async fn finish(host: &impl SyncHost) -> Result<bool, Refusal> {
    let Some(progress) = progress(host)? else { return Ok(true) };
    if !progress.is_complete() {
        return Ok(false);
    }
    let sync_sources = progress.completed_sources();
    names::resolve(host, &sync_sources).await?;
    let entry =
        host.boot().log_entry(host.now(), EventBody::StateSynced { sync_sources: sync_sources.into_iter().collect() });
    host.commit(WriteBatch { writes: vec![Write::StateSync(StateSyncWrite::Finish)], log_entries: vec![entry] })
        .await?;
    Ok(true)
}
