//! Detached content, which is sent alongside an intent. It is reassembled from log entries only while it is checked.

use crate::event::{Event, EventBody};
use crate::verify::finding::Problem;
use std::collections::BTreeMap;
use tally_domain::Intent;
use tally_domain::detached::ContentId;

/// The entries seen so far for each content ID.
#[derive(Default)]
pub(super) struct Contents<'a>(BTreeMap<ContentId, Vec<&'a [u8]>>);

impl<'a> Contents<'a> {
    pub(super) fn add(&mut self, id: ContentId, entry: &'a [u8]) {
        self.0.entry(id).or_default().push(entry);
    }

    /// Checks that the log has the detached content of an intent, if that names any.
    pub(super) fn check(&self, intent: &Intent) -> Result<(), Problem> {
        let Some((content_ref, id)) = intent.detached.zip(intent.content_id()) else { return Ok(()) };
        let mut content = Vec::with_capacity(content_ref.size());
        for event in self.0.get(&id).into_iter().flatten().flat_map(|entry| Event::from_entry(entry)) {
            match event.body {
                // A node that missed a write acknowledgement may have logged the content twice.
                EventBody::Content { chunk, .. } if content.len() < content_ref.size() => content.extend(chunk),
                _ => break,
            }
        }
        if content_ref.matches(&content) { Ok(()) } else { Err(Problem::NoContent { request: intent.request_id }) }
    }
}
