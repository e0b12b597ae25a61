//! The node's side of state sync (`tally_signer::hand_over`). An existing node serves its used request IDs, limit
//! reservations and key names, and a new machine fetches them.

use super::{greet, key_ends};
use crate::disk::commit;
use crate::freeze;
use crate::node::{Node, now};
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tally_domain::ports::store::{Step, Store};
use tally_domain::{KeyName, NodeName, Reason, Refusal, UnixMillis};
use tally_policy::Bundle;
use tally_proto::v1;
use tally_signer::boot::BootIdentity;
use tally_signer::hand_over::{self, CertifiedKey, LearnerHost, PAGE_ROWS, Progress, Stop};

/// Pause before retrying a sync source or the disk. Requests under velocity limits may be waiting for this machine's
/// vote.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Returns a page of state for a new machine.
///
/// # Errors
/// As [`hand_over::tell`].
pub fn page(node: &Node, asker: &NodeName, request: &v1::HandOverRequest) -> Result<v1::HandOverResponse, Refusal> {
    let (bundle, asker) = (node.bundle(), (asker, request.identity.as_str()));
    let page = hand_over::tell(&*node.store, bundle.roster(), asker, &request.cursor, PAGE_ROWS, now())?;
    Ok(v1::HandOverResponse { page })
}

/// Syncs from all sync sources concurrently, without a timeout. Returns immediately if this machine already votes.
pub async fn learn(node: Arc<Node>) {
    if !node.learning.goes_on() {
        return;
    }
    tracing::info!("this machine is new: it votes after it has copied the used request IDs, limit reservations and key names from its peers");
    tokio::spawn(report_dead_end(node.clone()));
    let host = Learner(&node);
    loop {
        join_all(node.peers.by_reachability().iter().map(|peer| hear(&host, peer))).await;
        // Prevent epoch switches between reading a key's row and updating the in-memory state.
        let switching = node.epochs.switching.lock().await;
        let finished = hand_over::finish(&host).await;
        drop(switching);
        match finished {
            Ok(true) => break,
            Ok(false) => {}
            Err(refusal) => tracing::error!(%refusal, "cannot finish state sync"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    node.lines.clear();
    node.learning.note_over();
    for row in node.store.tellers().unwrap_or_default() {
        tracing::info!(teller = %row.teller, row.ids, row.claims, row.names, all = row.is_done(), "synced from this source");
    }
    tracing::info!("state sync is finished; this node votes now");
    join_all(node.peers.by_reachability().iter().map(|peer| greet(&node, peer))).await;
}

/// Logs once if too few sync sources are left. This may become apparent only from a bundle that arrives later.
async fn report_dead_end(node: Arc<Node>) {
    while node.learning.goes_on() {
        if let Ok(Some(progress)) = Progress::read(&*node.store, node.bundle().roster(), node.name())
            && progress.quorum.spare().is_none()
        {
            let (left, needed) = (progress.tellers.len(), progress.quorum.votes());
            return tracing::error!(
                left,
                needed,
                "too few sync sources are left: this machine cannot finish state sync, and must be replaced (docs/operate/state-sync.md)"
            );
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Fetches pages from one sync source until no more are needed from it.
async fn hear(host: &Learner<'_>, teller: &NodeName) {
    loop {
        let learnt = hand_over::learn_page(host, teller).await;
        let is_news = host.0.learning.note_trouble(teller, learnt.as_ref().err().map(|refusal| refusal.reason));
        match learnt {
            Ok(true) => continue,
            Ok(false) => return,
            Err(refusal) if is_news => tracing::warn!(%teller, %refusal, "state sync is waiting for this sync source"),
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns the progress of each sync source, or `None` if state sync is not running.
///
/// # Errors
/// As [`Progress::read`].
pub fn status(node: &Node) -> Result<Option<v1::Learning>, Refusal> {
    // Use the flag that rejects calls. The store shows state sync as finished slightly earlier.
    if !node.learning.goes_on() {
        return Ok(None);
    }
    let progress = Progress::of_new_machine(&*node.store, node.bundle().roster(), node.name())?;
    let tellers = progress.tellers.iter().map(|row| v1::Teller {
        node: row.teller.to_string(),
        done: row.is_done(),
        ids: row.ids,
        claims: row.claims,
        names: row.names,
        trouble: node.learning.trouble(&row.teller).map_or("", Reason::as_str).into(),
    });
    let needed = u32::try_from(progress.quorum.votes()).unwrap_or(u32::MAX);
    Ok(Some(v1::Learning { needed, tellers: tellers.collect() }))
}

struct Learner<'a>(&'a Arc<Node>);

impl LearnerHost for Learner<'_> {
    fn boot(&self) -> &BootIdentity {
        &self.0.boot
    }

    fn now(&self) -> UnixMillis {
        now()
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.0.bundle()
    }

    fn read<T>(&self, read: impl FnOnce(&dyn Store) -> T) -> T {
        read(&*self.0.store)
    }

    async fn commit(&self, step: Step) -> Result<(), Refusal> {
        commit(self.0, step).await
    }

    async fn fetch(&self, teller: &NodeName, cursor: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        let node = self.0;
        // Require a heartbeat first. It proves the sync source's identity key, and shows its bans and whether it was
        // restored.
        node.peers.status(teller).incarnation.ok_or(Reason::Signers)?;
        node.peers.check_fence(teller)?;
        let request = v1::HandOverRequest { identity: node.hsm.identity().to_string(), cursor };
        Ok(node.peers.call(teller, |mut p| async move { p.hand_over(request).await }).await?.page)
    }

    async fn keep(&self, teller: &NodeName, stop: Stop) -> Result<(), Refusal> {
        let kept = match stop {
            Stop::Lift(certificate) => freeze::gossip::learn_lift(self.0, teller, certificate).await.map(drop),
            Stop::Freeze(statement) => freeze::gossip::learn(self.0, teller, statement).await.map(drop),
            Stop::KeyEnd(certificate) => key_ends::learn_listed(self.0, teller, certificate).await,
        };
        match kept {
            // A third node has too many freezes, or has had one name assigned to two keys. That must not stall this
            // sync source.
            Err(refusal) if matches!(refusal.reason, Reason::Overloaded | Reason::KeyExists) => Ok(()),
            kept => kept,
        }
    }

    fn note_key(&self, key: CertifiedKey) {
        match key {
            CertifiedKey::Threshold(record, _) => self.0.keys.switch(&record),
            CertifiedKey::Hsm(record, certificate) => drop(self.0.hsm_keys.put(record, Some(certificate))),
        }
    }

    fn note_disputed(&self, key: &KeyName) {
        tracing::error!(%key, "too few sync sources agree on this key's record, so only its name is stored; compare `tally key show` on each node");
    }
}
