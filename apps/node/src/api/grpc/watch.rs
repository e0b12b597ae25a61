//! Streams a tenant's requests as they change. The changes are read from this node's own log, so that a cursor stays
//! valid across restarts and nothing is missed between two streams. The state of a request is read from the store.

use super::requests;
use crate::lifecycle::stop_requested;
use crate::net::caller::Caller;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::request::tenants::{self, may_take_slot};
use crate::telemetry::causes::tampered;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tally_audit::event::Event;
use tally_domain::{Reason, Refusal, RequestId, Tenant};
use tally_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Maximum watchers per node, shared between tenants. Each reads the whole log as it grows.
const WATCHERS_MAX: usize = 64;

/// The tenants of the present watchers, one entry for each watcher.
static WATCHERS: Mutex<Vec<Tenant>> = Mutex::new(Vec::new());

/// A watcher's slot; freed on drop.
struct WatcherSlot(Tenant);

impl WatcherSlot {
    fn take(tenant: &Tenant, tenants: &BTreeSet<Tenant>) -> Option<Self> {
        let mut watchers = WATCHERS.lock();
        may_take_slot(WATCHERS_MAX, &*watchers, tenant, tenants).then(|| {
            watchers.push(tenant.clone());
            Self(tenant.clone())
        })
    }
}

impl Drop for WatcherSlot {
    fn drop(&mut self) {
        let mut watchers = WATCHERS.lock();
        if let Some(index) = watchers.iter().position(|tenant| *tenant == self.0) {
            watchers.swap_remove(index);
        }
    }
}

/// Pause before a log that has not grown is read again: too short for a person to notice.
const PAUSE: Duration = Duration::from_millis(200);

/// The number of audit log entries per read.
const ENTRIES_MAX: u32 = 256;

/// The number of messages buffered for a slow watcher. Reading pauses when the buffer is full, which bounds memory use.
const SEND_BUFFER: usize = 2;

pub type RequestStream = ReceiverStream<Result<v1::WatchRequestsResponse, Status>>;

/// Starts a watcher at a cursor.
///
/// # Errors
/// `PARAMETER_RANGE` when the cursor is not one of this node's; `OVERLOADED`.
pub fn watch(node: Arc<Node>, caller: Caller, tenant: Tenant, cursor: &str) -> Result<RequestStream, Refusal> {
    let next = start_index(&node, cursor)?;
    let slot = WatcherSlot::take(&tenant, &tenants::in_roster(node.bundle().roster())).ok_or(Reason::Overloaded)?;
    let (out, stream) = mpsc::channel(SEND_BUFFER);
    tokio::spawn(Watcher { node, caller, tenant, next, out, _slot: slot }.run());
    Ok(ReceiverStream::new(stream))
}

fn start_index(node: &Node, cursor: &str) -> Result<u64, Refusal> {
    let size = node.store.log_size()?;
    parse_cursor(node.name().as_str(), cursor, size).ok_or_else(|| {
        let detail = format!(
            "the cursor was not issued by {0}; use the node that it names, or start again without a cursor or with \
             {0}/0",
            node.name()
        );
        Refusal::new(Reason::ParameterRange).with("detail", detail)
    })
}

/// Returns the audit log index that a cursor of this node points at. An empty cursor means the next entry to be
/// written.
pub fn parse_cursor(node: &str, cursor: &str, size: u64) -> Option<u64> {
    if cursor.is_empty() {
        return Some(size);
    }
    let (_, index) = cursor.rsplit_once('/').filter(|(name, _)| *name == node)?;
    index.parse().ok().filter(|index| *index <= size)
}

/// Keeps only the last audit log entry of each request, in log order. A client that resumes after one of them has seen
/// all earlier ones and receives all later ones.
fn last_entry_per_request(request_entries: Vec<(u64, RequestId)>) -> Vec<(u64, RequestId)> {
    let last: HashMap<RequestId, u64> = request_entries.iter().map(|(index, id)| (*id, *index)).collect();
    request_entries.into_iter().filter(|(index, id)| last.get(id) == Some(index)).collect()
}

struct Watcher {
    node: Arc<Node>,
    caller: Caller,
    tenant: Tenant,
    /// The index of the first unread audit log entry.
    next: u64,
    out: mpsc::Sender<Result<v1::WatchRequestsResponse, Status>>,
    _slot: WatcherSlot,
}

impl Watcher {
    async fn run(mut self) {
        let mut stop = std::pin::pin!(stop_requested());
        let first = v1::WatchRequestsResponse { request: None, cursor: self.cursor() };
        tokio::select! {
            // `stop` listens for the signal from its first poll on, which must come before the client sees the stream.
            biased;
            () = &mut stop => return,
            sent = self.out.send(Ok(first)) => drop(sent),
        }
        loop {
            let batch = tokio::select! {
                () = &mut stop => return,
                batch = self.batch() => batch,
            };
            let pause = match batch {
                Ok(0) => PAUSE,
                Ok(_) => Duration::ZERO,
                Err(refusal) => {
                    drop(self.out.send(Err(status(&refusal))).await);
                    return;
                }
            };
            tokio::select! {
                () = &mut stop => return,
                () = self.out.closed() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Sends the requests that the next audit log entries refer to. Returns the number of entries read.
    async fn batch(&mut self) -> Result<usize, Refusal> {
        // Use the current roster, because a stream can outlive a bundle.
        let bundle = self.node.bundle();
        let client = self.caller.client(bundle.roster()).filter(|client| client.tenant == self.tenant);
        let client = client.ok_or_else(|| self.caller.unknown_caller_error(Reason::UnknownClient))?.id.clone();
        let entries = self.node.audit_log.entries(self.next, ENTRIES_MAX)?;
        let end = self.next.saturating_add(entries.len() as u64);
        let mut request_entries = Vec::new();
        for (index, entry) in (self.next..).zip(&entries) {
            let event = Event::from_entry(entry).map_err(tampered("a log entry"))?;
            let tenant_request =
                event.request().filter(|(tenant, _)| tenant.as_ref().is_none_or(|t| *t == self.tenant));
            request_entries.extend(tenant_request.map(|(_, id)| (index, id)));
        }
        for (index, id) in last_entry_per_request(request_entries) {
            if let Some(request) = requests::get(&self.node, &client, &self.tenant, id).await? {
                self.next = index.saturating_add(1);
                // A watcher names no schemes.
                self.send(requests::without_unreadable_result(&self.node, request, &[])).await;
            }
        }
        self.next = end;
        Ok(entries.len())
    }

    async fn send(&self, request: v1::Request) {
        let response = v1::WatchRequestsResponse { request: Some(request), cursor: self.cursor() };
        // The loop in `run` notices a watcher that has gone.
        drop(self.out.send(Ok(response)).await);
    }

    fn cursor(&self) -> String {
        format!("{}/{}", self.node.name(), self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cursor_in_a_page_separates_sent_from_unsent_events() {
        let id = |n: u8| RequestId([n; 16]);
        let request_entries: Vec<_> =
            [1, 2, 1, 3, 2, 1].into_iter().map(id).zip(10..).map(|(id, index)| (index, id)).collect();
        let sent = last_entry_per_request(request_entries.clone());
        assert_eq!(sent, [(13, id(3)), (14, id(2)), (15, id(1))]);
        for (nth, (index, _)) in sent.iter().enumerate() {
            let rest = request_entries.iter().filter(|(entry, _)| entry > index).copied().collect();
            assert_eq!(
                last_entry_per_request(rest),
                sent[nth + 1..],
                "resuming from a cursor sends exactly the remaining events"
            );
        }
    }
}
