//! Feeds the search index, which the console process keeps.

use crate::clock::now;
use crate::features::events::{NodeLog, reader};
use crate::features::log;
use crate::node::Node;
use crate::telemetry::causes::tampered;
use crate::timings::timings;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tally_audit::checkpoint::{self, origin};
use tally_channel::search::{Checkpoint, GetLogState, INDEX_FILE, LogState, ReadIndexPage};
use tally_domain::quorum::sync_sources;
use tally_domain::roster::{NodeRole, Roster};
use tally_domain::{Reason, Refusal};
use tally_events::{Filter, IndexPage, Reader};

/// How often the node checks whether an unused index has become subject to the retention.
const RETENTION_CHECK: Duration = Duration::from_secs(5);

struct Feed {
    node: Arc<Node>,
    /// The reader is kept while the index lags, because it caches former bundles, which are slow to load.
    reader: Mutex<Option<Reader<NodeLog>>>,
}

/// Serves the index's calls. This starts no process.
pub fn register(node: &Arc<Node>) {
    let handlers = node.helpers.console.handlers();
    handlers.on_blocking(node, |node, GetLogState| check_disk(node).and_then(|()| log_state(node)));
    handlers.on_blocking(&Arc::new(Feed { node: node.clone(), reader: Mutex::default() }), read_page);
}

/// Starts the console process if an index exists and the node has dropped entries. The rows of an unused index must not
/// outlive the retention period.
pub async fn apply_retention(node: Arc<Node>) {
    // Release 0.3.0 kept the index in the data directory, from where the process's start moves it.
    let paths = ["console", ""].map(|folder| node.config.data_dir.join(folder).join(INDEX_FILE));
    let has_index = || paths.iter().any(|path| path.symlink_metadata().is_ok());
    while !crate::blocking::run(|| has_index() && node.audit_log.first_stored().is_ok_and(|first| first > 0)) {
        tokio::time::sleep(RETENTION_CHECK).await;
    }
    node.helpers.console.connected().await;
}

/// Refuses a call that would wait for a hung disk. Such calls would use up the channel, which the metrics and the
/// Operations screen need most at that time.
pub(super) fn check_disk(node: &Node) -> Result<(), Refusal> {
    if node.disk.status().is_unresponsive { Err(Reason::Storage.into()) } else { Ok(()) }
}

/// The extent of the audit log.
pub fn log_state(node: &Node) -> Result<LogState, Refusal> {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let mut later_machines = roster.nodes.iter().filter(|one| roster.history().any(|past| !past.has_machine(one)));
    let restored_at = node.fences.restored_at();
    let is_witness_in = |roster: &Roster| roster.node(node.name()).is_some_and(|own| own.role == NodeRole::Witness);
    Ok(LogState {
        end: node.events.sinks().outbox.log_end()?,
        retained_from: node.audit_log.retained_from()?,
        missing_until: if node.check_can_participate().is_ok() { restored_at } else { Some(now()) },
        is_new_or_restored: restored_at.is_some() || later_machines.clone().any(|one| one.name == *node.name()),
        // Only in a rebuild does a machine enter the roster without a state sync.
        is_rebuilt: later_machines.any(|one| sync_sources(roster, &one.name).is_none()),
        node: node.name().clone(),
        is_witness: roster.history().any(is_witness_in),
        signers: roster.signers().map(|signer| signer.name.clone()).collect(),
        catch_up: timings().index_catch_up,
    })
}

fn read_page(feed: &Arc<Feed>, ReadIndexPage(mut unread): ReadIndexPage) -> Result<Option<IndexPage>, Refusal> {
    let end = unread.entries.end.min(feed.node.events.sinks().outbox.log_end()?);
    unread.entries.end = end;
    let all_events = Filter::new(&[], &[]).map_err(|_| Reason::Bug)?;
    let mut reader = feed.reader.lock().take().unwrap_or_else(|| reader(&feed.node.events, all_events));
    let page = reader.index_page(unread)?;
    *feed.reader.lock() = page.as_ref().is_some_and(|page| page.next < end).then_some(reader);
    Ok(page)
}

/// The signed checkpoint at the end of the log.
pub async fn checkpoint(node: &Node) -> Result<Checkpoint, Refusal> {
    let (size, note) = log::checkpoint::note(&node.log).await?;
    let name = origin(&node.boot.cluster, node.name());
    let signed = checkpoint::Checkpoint::verify(&note, &name, &name, &node.hsm.identity())
        .map_err(tampered("the checkpoint"))?;
    Ok(Checkpoint { node: node.name().clone(), size, root: signed.root.0, note })
}
