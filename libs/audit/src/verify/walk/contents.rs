//! Detached content, which is sent alongside an intent. It is reassembled from log entries only while it is checked.

use crate::event::{Event, What};
use crate::verify::finding::Problem;
use std::collections::BTreeMap;
use tally_domain::Intent;
use tally_domain::detached::ContentId;

/// The entries seen so far for each content ID.
#[derive(Default)]
pub(super) struct Contents<'a>(BTreeMap<ContentId, Vec<&'a [u8]>>);

impl<'a> Contents<'a> {
    pub(super) fn add(&mut self, id: ContentId, leaf: &'a [u8]) {
        self.0.entry(id).or_default().push(leaf);
    }

    /// Checks that the log has the detached content of an intent, if that names any.
    pub(super) fn check(&self, intent: &Intent) -> Result<(), Problem> {
        let Some((named, id)) = intent.detached.zip(intent.content_id()) else { return Ok(()) };
        let mut content = Vec::with_capacity(named.size());
        for event in self.0.get(&id).into_iter().flatten().flat_map(|leaf| Event::from_leaf(leaf)) {
            match event.what {
                // A node that missed a write acknowledgement may have logged the content twice.
                What::Content { piece, .. } if content.len() < named.size() => content.extend(piece),
                _ => break,
            }
        }
        if named.matches(&content) { Ok(()) } else { Err(Problem::NoContent { request: intent.request_id }) }
    }
}
