//! Reads a log page by page, and gives its events.

use crate::event::{CloudEvent, Told};
use crate::filter::Filter;
use crate::position::Position;
use crate::{cluster, freezes, request};
use std::sync::Arc;
use tally_audit::event::Event;
use tally_audit::merkle::leaf_hash;
use tally_domain::facts::Facts;
use tally_domain::ports::store::RequestOrigin;
use tally_domain::{
    ClusterId, Digest, Edition, FreezeName, Intent, KeyName, Reason, Refusal, RequestId, Scope, Tenant, UnixMillis,
};
use tally_policy::{Bundle, Need};

/// Leaves of a page: a millisecond or two of reading, and at most 16 MiB.
pub const PAGE_LEAVES: u32 = 256;

/// A node's log, and what never changes about the things that it names. An error is a [`Refusal`] such as `STORAGE`.
#[expect(clippy::missing_errors_doc, reason = "all methods fail alike")]
pub trait Log {
    /// Leaves from an index on, at most `limit`.
    fn leaves(&self, from: u64, limit: u32) -> Result<Vec<Vec<u8>>, Refusal>;

    /// What a request id was taken for, and where.
    fn origin(&self, tenant: &Tenant, request: RequestId) -> Result<Option<RequestOrigin>, Refusal>;

    /// The tenants that have a request of this id.
    fn tenants_with(&self, request: RequestId) -> Result<Vec<Tenant>, Refusal>;

    /// The bundle of this digest; without one, the bundle that was active at that time.
    fn bundle(&mut self, digest: Option<Digest>, at: UnixMillis) -> Result<Option<Arc<Bundle>>, Refusal>;

    /// What a request to sign does, if it can be decoded.
    fn facts(&self, intent: &Intent, edition: Edition) -> Result<Option<Facts>, Refusal>;

    /// The approvals that a request needs while it has none.
    fn needs(&self, intent: &Intent, bundle: &Bundle, at: UnixMillis) -> Result<Vec<Need>, Refusal>;

    /// The id on its chain of a signed transaction.
    fn transaction_id(&self, tenant: &Tenant, request: RequestId) -> Result<Option<String>, Refusal>;

    /// What a freeze has stopped, if that is known.
    fn freeze_scope(&self, name: &FreezeName) -> Result<Option<Scope>, Refusal>;

    /// Whose key it is.
    fn owner(&self, key: &KeyName) -> Option<Tenant>;
}

/// The events of some leaves.
#[derive(Debug, Clone, PartialEq)]
pub struct Page {
    /// In the order of the log.
    pub events: Vec<CloudEvent>,
    /// Where the next page begins; where this one did, if the log has no more.
    pub next: Position,
}

/// A reader of one log.
pub struct Reader<L> {
    pub(crate) log: L,
    pub(crate) filter: Filter,
    pub(crate) known: request::Known,
    cluster: ClusterId,
}

impl<L: Log> Reader<L> {
    /// A reader of the events that a filter takes.
    pub fn new(log: L, cluster: ClusterId, filter: Filter) -> Self {
        Self { log, filter, known: request::Known::default(), cluster }
    }

    /// The next events from a place on, of leaves before `end`. A page may have none, although the log goes on.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn page(&mut self, from: Position, end: u64) -> Result<Page, Refusal> {
        let wanted = u32::try_from(end.saturating_sub(from.leaf)).unwrap_or(PAGE_LEAVES).min(PAGE_LEAVES);
        let mut page = Page { events: Vec::new(), next: from };
        for (index, bytes) in (from.leaf..).zip(self.log.leaves(from.leaf, wanted)?) {
            let leaf = read(&bytes)?;
            let told = self.told(index, &leaf)?;
            let hash = (!told.is_empty()).then(|| leaf_hash(&bytes));
            let events = told.into_iter().zip(hash.into_iter().cycle());
            let events = events.map(|(told, hash)| CloudEvent::new(told, &self.cluster, (index, hash), &leaf));
            page.events.extend(events.filter(|event| event.position >= from && self.filter.takes(event)));
            page.next = Position::at(index + 1);
        }
        Ok(page)
    }

    fn told(&mut self, index: u64, leaf: &Event) -> Result<Vec<Told>, Refusal> {
        match freezes::told(&self.log, leaf)?.or_else(|| cluster::told(&self.log, index, leaf)) {
            Some(told) => Ok(Vec::from_iter(self.filter.wants(told.kind).then_some(told))),
            None => self.of_request(index, leaf),
        }
    }
}

pub(crate) fn read(leaf: &[u8]) -> Result<Event, Refusal> {
    Event::from_leaf(leaf).map_err(|_| Reason::Tampered.into())
}
