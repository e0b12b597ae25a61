//! Finds out who asked for a freeze, and why. Only the node that imposed a freeze has the client's intent, in its audit
//! log.

use crate::features::log::history::first_stored_index_since;
use crate::node::Node;
use tally_audit::event::{Event, EventBody};
use tally_channel::inventory::FreezeOrigin;
use tally_domain::dsse::Envelope;
use tally_domain::intent::PAYLOAD_TYPE;
use tally_domain::{ApproverName, Intent, Refusal, UnixMillis};
use tally_policy::EnrolledPasskey;
use tally_proto::v1;

/// The number of log entries that are read at a time.
const PAGE_ENTRIES: u32 = 32;

/// The maximum number of pages that are searched. One commit separates an intent from its freeze, so even a busy node
/// writes fewer entries between them.
const PAGES_MAX: u32 = 32;

/// The client, user and note of a freeze that this node imposed. `None` if the intent is no longer in the store.
pub fn of(node: &Node, freeze: &v1::Freeze) -> Option<FreezeOrigin> {
    let envelope = find_intent(node, freeze).ok()??;
    let Intent { tenant, client, note, .. } = Intent::read_unverified(&envelope).ok()?;
    let person = node.bundle().console().and_then(|console| signer(&console.passkeys, &envelope));
    Some(FreezeOrigin { tenant, client, person, note })
}

/// Only the signature identifies a user. A client can put any name into its note, and any key ID beside its signature.
fn signer(passkeys: &[EnrolledPasskey], envelope: &Envelope) -> Option<ApproverName> {
    passkeys.iter().find(|one| one.passkey.verify_sole(envelope, PAYLOAD_TYPE).is_some()).map(|one| one.user.clone())
}

/// Searches the log backwards from the time of the freeze. The store has no index by an intent's digest.
fn find_intent(node: &Node, freeze: &v1::Freeze) -> Result<Option<Envelope>, Refusal> {
    let first = node.audit_log.first_stored()?;
    let size = node.store.log_size()?;
    let intent = |entry: &Vec<u8>| match Event::from_entry(entry).ok()?.body {
        EventBody::IntentReceived { envelope, digest, .. } if freeze.intent_digest == digest.0 => Some(envelope),
        _ => None,
    };
    // Concurrent requests can commit their entries slightly out of order.
    let mut end =
        size.min(first_stored_index_since(node, UnixMillis(freeze.time_ms).plus(1))? + u64::from(PAGE_ENTRIES));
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

#[cfg(test)]
mod tests {
    use super::*;
    use tally_domain::dsse::SigningKey;
    use tally_domain::passkey::{Passkey, RelyingParty};

    #[test]
    fn a_client_cannot_attribute_its_freeze_to_a_person() {
        let party = RelyingParty { id: "localhost".into(), consoles: Default::default(), consoles_needed: 1 };
        let key = SigningKey::p256(&[1; 32]).unwrap().verifying_key().into();
        let passkey =
            Passkey { id: vec![1], key, synced: false, relying_party: party.into(), rules: Default::default() };
        let mut envelope = SigningKey::p256(&[2; 32]).unwrap().seal(PAYLOAD_TYPE, b"freeze".into());
        envelope.signatures[0].key_id = passkey.to_string();
        let alice = EnrolledPasskey { user: "alice".parse().unwrap(), admin: false, label: String::new(), passkey };
        assert_eq!(signer(&[alice], &envelope), None);
    }
}
