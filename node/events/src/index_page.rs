//! Pages for the search index. Unlike a sink's pages, they include notes and all payments.

use crate::{CloudEvent, Kind, Log, Position, Reader, RequestDetails};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use tally_domain::{Digest, Refusal, RequestId, Tenant};

/// A page ends with the entry that brings it to about this size, so that a run of large payment files fits a message.
const PAGE_BYTES: usize = 8 * 1024 * 1024;

/// A generous estimate of an encoded payment.
const PAYMENT_BYTES: usize = 256;

/// The part of a log that an index has yet to read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Unread {
    pub entries: Range<u64>,
    /// The hash of the entry before them, if the index has read that one.
    pub last_hash: Option<[u8; 32]>,
}

/// The events of some whole entries.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct IndexPage {
    /// The events, in log order.
    pub events: Vec<CloudEvent>,
    /// The details of their requests, by the events' field `intent`.
    pub details: BTreeMap<String, RequestDetails>,
    /// The approvers' reasons for rejections, by entry.
    pub reasons: BTreeMap<u64, String>,
    /// The first entry of the next page.
    pub next: u64,
    /// The hash of the entry before `next`, if it has been read.
    pub last_hash: Option<[u8; 32]>,
}

impl<L: Log> Reader<L> {
    /// Returns the first page of the unread entries, or `None` if the index was made from a different log.
    ///
    /// # Errors
    /// `STORAGE`, `TAMPERED`.
    pub fn index_page(&mut self, Unread { entries, last_hash }: Unread) -> Result<Option<IndexPage>, Refusal> {
        if entries.start > entries.end || last_hash.is_some() && self.hash_before(entries.start)? != last_hash {
            return Ok(None);
        }
        let read = self.page(Position::at(entries.start), entries.end)?;
        let mut page = IndexPage { next: read.next.entry, last_hash, ..IndexPage::default() };
        let mut bytes = 0;
        for event in read.events {
            if event.position.entry >= page.next {
                break;
            }
            bytes += event.body.len() + self.add_details(&mut page, &event)?;
            if bytes >= PAGE_BYTES {
                page.next = event.position.entry + 1;
            }
            page.events.push(event);
        }
        if page.next > entries.start {
            page.last_hash = self.hash_before(page.next)?;
        }
        Ok(Some(page))
    }

    fn hash_before(&self, entry: u64) -> Result<Option<[u8; 32]>, Refusal> {
        Ok(self.entry_hash(entry.saturating_sub(1))?.map(|hash| hash.0))
    }

    /// Adds what the event omits, and returns its approximate size.
    fn add_details(&mut self, page: &mut IndexPage, event: &CloudEvent) -> Result<usize, Refusal> {
        if event.kind == Kind::Rejected {
            page.reasons.insert(event.position.entry, self.rejection_reason(event)?);
        }
        let Ok(Body { data: RequestName { tenant, request, intent } }) = serde_json::from_str(&event.body) else {
            return Ok(0);
        };
        // A reported outcome never adds a request to the index.
        let is_needed = event.kind != Kind::Reported && !page.details.contains_key(&intent);
        let digest = hex::FromHex::from_hex(&intent).ok().map(Digest);
        let Some((id, digest)) = RequestId::from_hex(&request).zip(digest).filter(|_| is_needed) else { return Ok(0) };
        let Some(details) = self.details(&tenant, id, digest, event)? else { return Ok(0) };
        let payments =
            details.payouts.len() + details.side_effects.consolidations.len() + details.side_effects.uncounted.len();
        let bytes = details.summary.len() + payments * PAYMENT_BYTES;
        page.details.insert(intent, details);
        Ok(bytes)
    }
}

/// The body of an event that is about a request.
#[derive(Deserialize)]
struct Body {
    data: RequestName,
}

#[derive(Deserialize)]
struct RequestName {
    tenant: Tenant,
    request: String,
    intent: String,
}
