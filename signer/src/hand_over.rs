//! State sync: a new machine votes only after it has copied the commitments of enough remaining nodes, its sync sources
//! (`docs/operate/state-sync.md`). Each quorum certificate is known to at least one honest source, so the machine never
//! votes against one.
//!
//! ```text
//! sync source: build_page
//! new machine: begin (at each start) -> sync_page (until enough sources are done) -> finish (resolves key names)
//! ```

mod names;
pub mod page;
mod take;
mod tell;

pub use names::CertifiedKey;
pub use take::Stop;
pub use tell::{PAGE_ROWS, tell};

use crate::boot::BootIdentity;
use std::collections::BTreeSet;
use std::sync::Arc;
use tally_audit::event::What;
use tally_domain::ports::store::{HandOverWrite, Step, Store, TellerRow, Write};
use tally_domain::quorum::{self, Quorum};
use tally_domain::roster::Roster;
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;

/// The node services that a new machine needs for state sync.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait LearnerHost {
    /// This node's identity for the current start.
    fn boot(&self) -> &BootIdentity;
    /// This node's clock.
    fn now(&self) -> UnixMillis;
    /// The active bundle.
    fn bundle(&self) -> Arc<Bundle>;
    /// Reads this node's disk.
    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T;
    /// Makes a write batch durable.
    async fn commit(&self, step: Step) -> Result<(), Refusal>;
    /// Asks a sync source for the page that begins at `cursor`. See [`tell`].
    async fn fetch(&self, teller: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal>;
    /// Verifies and stores a signed message, as if the sync source had announced it.
    async fn keep(&self, teller: &NodeName, stop: Stop) -> Result<(), Refusal>;
    /// A key's record has become durable.
    fn note_key(&self, key: CertifiedKey);
    /// Warns operators that the sync sources' certificates prove no record for a key name. The name stays taken.
    fn note_disputed(&self, name: &KeyName);
}

/// Returns the write to include in the first write batch of each start, or `None` for a founding node. Only the signed
/// roster decides, so neither configuration nor an empty disk lets a new machine pass for a founder.
pub fn begin(roster: &Roster, me: &NodeName) -> Option<Write> {
    let needed = u32::try_from(quorum::tellers(roster, me)?.votes()).unwrap_or(u32::MAX);
    Some(Write::HandOver(HandOverWrite::Begin { needed }))
}

/// A new machine's state sync progress.
#[derive(Debug, Clone)]
pub struct Progress {
    /// The progress of each eligible sync source.
    pub tellers: Vec<TellerRow>,
    /// The quorum of sources that must complete.
    pub quorum: Quorum,
    /// The sources that are signers. All of them must complete, because a request that is charged to no limit is known
    /// only to its signers.
    pub signers: BTreeSet<NodeName>,
}

impl Progress {
    /// Reads the progress. Returns `None` for a founding node, or if state sync has finished.
    ///
    /// # Errors
    /// `STORAGE`; `TAMPERED` if the store is a new machine's, and the roster lists a founder.
    pub fn read(store: &dyn Store, roster: &Roster, me: &NodeName) -> Result<Option<Self>, Refusal> {
        if store.hand_over()?.is_none_or(|row| row.finished) {
            return Ok(None);
        }
        Self::of_new_machine(store, roster, me).map(Some)
    }

    /// Reads the progress of a machine that is not a founder, even if state sync has finished.
    ///
    /// # Errors
    /// As [`Progress::read`].
    pub fn of_new_machine(store: &dyn Store, roster: &Roster, me: &NodeName) -> Result<Self, Refusal> {
        let (quorum, rows) = (quorum::tellers(roster, me).ok_or(Reason::Tampered)?, store.tellers()?);
        let row = |name: &NodeName| {
            rows.iter().find(|row| row.teller == *name).cloned().unwrap_or_else(|| TellerRow::new(name.clone()))
        };
        let tellers = quorum.voters().iter().map(row).collect();
        let signers = roster.signers().map(|n| n.name.clone()).filter(|n| quorum.voters().contains(n)).collect();
        Ok(Self { tellers, quorum, signers })
    }

    /// The sync sources that have sent all their pages.
    pub fn done(&self) -> BTreeSet<NodeName> {
        self.tellers.iter().filter(|row| row.is_done()).map(|row| row.teller.clone()).collect()
    }

    /// Whether enough sources have completed.
    pub fn is_enough(&self) -> bool {
        let done = self.done();
        self.quorum.reached(&done) && self.signers.is_subset(&done)
    }
}

fn progress(host: &impl LearnerHost) -> Result<Option<Progress>, Refusal> {
    let bundle = host.bundle();
    host.read(|store| Progress::read(store, bundle.roster(), &host.boot().node))
}

/// Fetches a sync source's next page, and stores it in one write batch with the next cursor. Returns false and does
/// nothing if no more is needed from this source.
///
/// # Errors
/// The source's error, `PROTOCOL_VIOLATION`, `CLOCK_SKEW` or `STORAGE`. A retry resumes at the same page.
pub async fn learn_page(host: &impl LearnerHost, teller: &NodeName) -> Result<bool, Refusal> {
    let wanted = || -> Result<_, Refusal> {
        let open = progress(host)?.filter(|progress| !progress.is_enough());
        Ok(open.and_then(|progress| progress.tellers.into_iter().find(|row| row.teller == *teller)))
    };
    let Some(cursor) = wanted()?.and_then(|row| row.next) else { return Ok(false) };
    let page = host.fetch(teller, cursor.clone()).await?;
    // Another machine may have replaced the sync source in the meantime.
    let Some(before) = wanted()?.filter(|row| row.next == Some(cursor)) else { return Ok(false) };
    let (stops, writes) = take::take(&page, before, &host.bundle(), host.now())?;
    for stop in stops {
        host.keep(teller, stop).await?;
    }
    host.commit(Step { writes, leaves: Vec::new() }).await?;
    Ok(true)
}

/// If enough sync sources have completed, stores the keys that they prove and lets the store accept votes. Returns
/// whether this machine may now vote.
///
/// # Errors
/// `STORAGE`, `TAMPERED`. A retry continues with the remaining keys.
pub async fn finish(host: &impl LearnerHost) -> Result<bool, Refusal> {
    let Some(progress) = progress(host)? else { return Ok(true) };
    if !progress.is_enough() {
        return Ok(false);
    }
    let tellers = progress.done();
    names::settle(host, &tellers).await?;
    let leaf = host.boot().leaf(host.now(), What::HandedOver { tellers: tellers.into_iter().collect() });
    host.commit(Step { writes: vec![Write::HandOver(HandOverWrite::Finish)], leaves: vec![leaf] }).await?;
    Ok(true)
}
