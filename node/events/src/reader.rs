//! Reads an audit log page by page, and returns its events.

use crate::event::{CloudEvent, EventDraft};
use crate::filter::Filter;
use crate::position::{CursorForm, Position};
use crate::{cluster, freezes, request};
use std::sync::Arc;
use tally_audit::event::{Event, LoggedSignature};
use tally_audit::merkle::leaf_hash;
use tally_domain::facts::Facts;
use tally_domain::{
    ClusterId, Digest, Edition, FreezeName, Intent, KeyName, Reason, Refusal, RequestId, Scope, Tenant, UnixMillis,
};
use tally_policy::{ApprovalRequirement, Bundle};
use tally_ports::store::RequestOrigin;

/// Audit log entries per page. A page takes a millisecond or two to read, and is at most 16 MiB.
pub const PAGE_ENTRIES: u32 = 256;

/// Access to a node's audit log, and to immutable data about the objects that it refers to. Every error is a
/// [`Refusal`] such as `STORAGE`.
#[expect(clippy::missing_errors_doc, reason = "all methods fail alike")]
pub trait Log {
    /// Returns up to `limit` log entries, starting at index `from`.
    fn entries(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, Refusal>;

    /// The first entry that can be read without the archive.
    fn first_stored(&self) -> Result<u64, Refusal>;

    /// The intent that a request ID is reserved for, and its position in the log.
    fn origin(&self, tenant: &Tenant, request: RequestId) -> Result<Option<RequestOrigin>, Refusal>;

    /// The tenants that have a request of this id.
    fn tenants_with(&self, request: RequestId) -> Result<Vec<Tenant>, Refusal>;

    /// Returns the bundle with this digest or, if `digest` is `None`, the bundle that was active at time `at`.
    fn bundle(&mut self, digest: Option<Digest>, at: UnixMillis) -> Result<Option<Arc<Bundle>>, Refusal>;

    /// The effects of a signing request, if it can be decoded.
    fn facts(&self, intent: &Intent, edition: Edition) -> Result<Option<Facts>, Refusal>;

    /// The approvals that a request needs before any has been given.
    fn required_approvals(
        &self,
        intent: &Intent,
        bundle: &Bundle,
        at: UnixMillis,
    ) -> Result<Vec<ApprovalRequirement>, Refusal>;

    /// The on-chain ID of a signed transaction. If the result is no longer stored, the ID is computed from the
    /// signatures and the intent.
    fn transaction_id(
        &self,
        request: (&Tenant, RequestId),
        signatures: &[LoggedSignature],
        intent: impl FnOnce() -> Result<Option<Intent>, Refusal>,
    ) -> Result<Option<String>, Refusal>;

    /// The scope of a freeze, if known.
    fn freeze_scope(&self, name: &FreezeName) -> Result<Option<Scope>, Refusal>;

    fn key_tenant(&self, key: &KeyName) -> Option<Tenant>;
}

/// The events from a range of audit log entries.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Page {
    /// The events, in log order.
    pub events: Vec<CloudEvent>,
    /// The start of the next page. It equals this page's start if the log has no more entries.
    pub next: Position,
}

impl Page {
    /// Ends the page with the event whose body brings it to `max_bytes`. The next page has the rest.
    pub fn truncate(&mut self, max_bytes: usize) {
        let mut bytes = 0;
        for (count, event) in self.events.iter().enumerate() {
            if bytes >= max_bytes {
                self.next = event.position;
                self.events.truncate(count);
                return;
            }
            bytes += event.body.len();
        }
    }
}

pub struct Reader<L> {
    pub(crate) log: L,
    pub(crate) filter: Filter,
    pub(crate) cache: request::ContextCache,
    cluster: ClusterId,
    cursor_form: CursorForm,
}

impl<L: Log> Reader<L> {
    /// Creates a reader of the events that match a filter.
    pub fn new(log: L, cluster: ClusterId, filter: Filter) -> Self {
        Self { log, filter, cache: request::ContextCache::default(), cluster, cursor_form: CursorForm::Plain }
    }

    /// Sets the form of the events' cursors, which are plain by default.
    #[must_use]
    pub fn with_cursor_form(self, cursor_form: CursorForm) -> Self {
        Self { cursor_form, ..self }
    }

    /// Returns the next page of events from position `from`, reading only log entries before `end`. An empty page does
    /// not mean that the log has ended.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn page(&mut self, from: Position, end: u64) -> Result<Page, Refusal> {
        let entry_count = u32::try_from(end.saturating_sub(from.entry)).unwrap_or(PAGE_ENTRIES).min(PAGE_ENTRIES);
        let mut page = Page { events: Vec::new(), next: from };
        for (index, bytes) in (from.entry..).zip(self.log.entries(from.entry, entry_count)?) {
            let entry = parse_entry(&bytes)?;
            let draft = self.drafts(index, &entry)?;
            let hash = (!draft.is_empty()).then(|| leaf_hash(&bytes));
            let events = draft.into_iter().zip(hash.into_iter().cycle());
            let events = events
                .map(|(draft, hash)| CloudEvent::new(draft, &self.cluster, (index, hash), &entry, self.cursor_form));
            page.events.extend(events.filter(|event| event.position >= from && self.filter.matches(event)));
            page.next = Position::at(index + 1);
        }
        Ok(page)
    }

    fn drafts(&mut self, index: u64, entry: &Event) -> Result<Vec<EventDraft>, Refusal> {
        match freezes::draft(&self.log, entry)?.or_else(|| cluster::draft(&self.log, index, entry)) {
            Some(draft) => Ok(Vec::from_iter(self.filter.selects(draft.kind).then_some(draft))),
            None => self.request_drafts(index, entry),
        }
    }
}

pub(crate) fn parse_entry(entry: &[u8]) -> Result<Event, Refusal> {
    Event::from_entry(entry).map_err(|_| Reason::Tampered.into())
}
