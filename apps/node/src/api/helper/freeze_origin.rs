//! Finds out who asked for a freeze, and why. Only the node that imposed a freeze has the client's intent, in its audit
//! log.

use super::ConsoleUser;
use crate::node::Node;
use serde_json::{Value, json};
use tally_audit::event::{Event, EventBody};
use tally_domain::dsse::Envelope;
use tally_domain::{Freeze, Intent, Reason, Refusal, UnixMillis};

/// The number of log entries that are read at a time.
const PAGE_ENTRIES: u32 = 32;

/// The maximum number of pages that are searched. One commit separates an intent from its freeze, so even a busy node
/// writes fewer entries between them.
const PAGES_MAX: u32 = 32;

/// The client, user and note of a freeze that this node imposed. `None` if the intent is no longer in the store.
pub fn of(node: &Node, user: &ConsoleUser, freeze: &Freeze) -> Option<Value> {
    let envelope = find_intent(node, freeze).ok()??;
    let intent = Intent::read_unverified(&envelope).ok()?;
    if freeze.scope.key().is_none() && !user.sees_whole_tenant(&intent.tenant) {
        return Some(json!({ "hidden": true }));
    }
    // The note is free text, so the user's name comes from the signature, which the node verified on arrival.
    let signer = envelope.signatures.first().map(|signature| &signature.key_id);
    let mut passkeys = user.bundle.console().into_iter().flat_map(|console| &console.passkeys);
    let person = passkeys.find(|one| Some(&one.passkey.to_string()) == signer).map(|one| &one.user);
    Some(json!({ "client": intent.client, "person": person, "note": intent.note }))
}

/// Searches the log backwards from the time of the freeze. The store has no index by an intent's digest.
fn find_intent(node: &Node, freeze: &Freeze) -> Result<Option<Envelope>, Refusal> {
    let (first, size) = (node.audit_log.first_stored()?, node.store.log_size()?);
    let intent = |entry: &Vec<u8>| match Event::from_entry(entry).ok()?.body {
        EventBody::IntentReceived { envelope, digest, .. } if digest == freeze.intent => Some(envelope),
        _ => None,
    };
    // Concurrent requests can commit their entries slightly out of order.
    let mut end = size.min(first_after(node, first, size, freeze.time)? + u64::from(PAGE_ENTRIES));
    for _ in 0..PAGES_MAX {
        if end <= first {
            break;
        }
        end = first.max(end.saturating_sub(PAGE_ENTRIES.into()));
        if let Some(envelope) = node.audit_log.entries(end, PAGE_ENTRIES)?.iter().find_map(intent) {
            return Ok(Some(envelope));
        }
    }
    Ok(None)
}

/// The index of the first entry in `low..high` that was written after `time`, or else `high`.
fn first_after(node: &Node, mut low: u64, mut high: u64, time: UnixMillis) -> Result<u64, Refusal> {
    while low < high {
        let middle = low + (high - low) / 2;
        if Event::from_entry(&node.audit_log.entry(middle)?).map_err(|_| Reason::Tampered)?.time <= time {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
