//! The hand-over: a new machine votes only after enough of the nodes that stay have told it what binds them
//! (`docs/operate/state-sync.md`). One of them is honest and knows of each certificate, so the machine never votes against one.
//!
//! ```text
//! teller:  tell -> page
//! new one: begin, at each start;  learn_page, until enough tellers are done;  finish, which settles names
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

/// The node on which a new machine learns.
#[expect(async_fn_in_trait, reason = "the node's futures are `Send`, the simulator's are not")]
pub trait LearnerHost {
    /// This start of this node.
    fn boot(&self) -> &BootIdentity;
    /// This node's clock.
    fn now(&self) -> UnixMillis;
    /// The active bundle.
    fn bundle(&self) -> Arc<Bundle>;
    /// Reads this node's disk.
    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T;
    /// Makes a step durable.
    async fn commit(&self, step: Step) -> Result<(), Refusal>;
    /// Asks a teller for the page that begins at `cursor`; see [`tell`].
    async fn fetch(&self, teller: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal>;
    /// Checks and stores a statement, as if the teller had announced it.
    async fn keep(&self, teller: &NodeName, stop: Stop) -> Result<(), Refusal>;
    /// A key's record has become durable.
    fn note_key(&self, key: CertifiedKey);
    /// For operators: the tellers' certificates for a name prove no record. The name stays taken.
    fn note_disputed(&self, name: &KeyName);
}

/// The write that belongs into the first step of each start; none for a founder. The signed roster alone decides, so
/// no configuration and no empty disk lets a new machine pass for one.
pub fn begin(roster: &Roster, me: &NodeName) -> Option<Write> {
    let needed = u32::try_from(quorum::tellers(roster, me)?.votes()).unwrap_or(u32::MAX);
    Some(Write::HandOver(HandOverWrite::Begin { needed }))
}

/// How far a machine that learns has come.
#[derive(Debug, Clone)]
pub struct Progress {
    /// Each node that may tell.
    pub tellers: Vec<TellerRow>,
    /// How many of them must.
    pub quorum: Quorum,
    /// The signers among them. Each must tell: only its signers know of a request that no limit counts.
    pub signers: BTreeSet<NodeName>,
}

impl Progress {
    /// Reads it; none for a founder, and for a machine that has learnt.
    ///
    /// # Errors
    /// `STORAGE`; `TAMPERED` if the store is a new machine's, and the roster lists a founder.
    pub fn read(store: &dyn Store, roster: &Roster, me: &NodeName) -> Result<Option<Self>, Refusal> {
        if store.hand_over()?.is_none_or(|row| row.finished) {
            return Ok(None);
        }
        Self::of_new_machine(store, roster, me).map(Some)
    }

    /// Reads it for a machine that is no founder, even if the hand-over is finished.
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

    /// The nodes that have told all.
    pub fn done(&self) -> BTreeSet<NodeName> {
        self.tellers.iter().filter(|row| row.is_done()).map(|row| row.teller.clone()).collect()
    }

    /// Whether they are enough.
    pub fn is_enough(&self) -> bool {
        let done = self.done();
        self.quorum.reached(&done) && self.signers.is_subset(&done)
    }
}

fn progress(host: &impl LearnerHost) -> Result<Option<Progress>, Refusal> {
    let bundle = host.bundle();
    host.read(|store| Progress::read(store, bundle.roster(), &host.boot().node))
}

/// Fetches a teller's next page, and stores it in one step with the place of the page after it. Gives false, and does
/// nothing, if no more is needed of this teller.
///
/// # Errors
/// The teller's refusal; `PROTOCOL_VIOLATION`, `CLOCK_SKEW`, `STORAGE`. Another call goes on at the same page.
pub async fn learn_page(host: &impl LearnerHost, teller: &NodeName) -> Result<bool, Refusal> {
    let wanted = || -> Result<_, Refusal> {
        let open = progress(host)?.filter(|progress| !progress.is_enough());
        Ok(open.and_then(|progress| progress.tellers.into_iter().find(|row| row.teller == *teller)))
    };
    let Some(cursor) = wanted()?.and_then(|row| row.next) else { return Ok(false) };
    let page = host.fetch(teller, cursor.clone()).await?;
    // Meanwhile another machine may have taken the teller's seat.
    let Some(before) = wanted()?.filter(|row| row.next == Some(cursor)) else { return Ok(false) };
    let (stops, writes) = take::take(&page, before, &host.bundle(), host.now())?;
    for stop in stops {
        host.keep(teller, stop).await?;
    }
    host.commit(Step { writes, leaves: Vec::new() }).await?;
    Ok(true)
}

/// If enough nodes have told all, stores the keys that they prove and opens the store's gate. Gives whether this
/// machine votes now.
///
/// # Errors
/// `STORAGE`, `TAMPERED`. Another call goes on with the keys that are left.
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
