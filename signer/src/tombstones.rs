//! Copies tombstones to other nodes: all of them to a new machine, and those of a key after a reshare. The sender must
//! list its whole requests first. A request only moves from that list to this one, so the receiver misses none.

use prost::Message as _;
use tally_domain::key::KeyRecord;
use tally_domain::{Action, ClientId, Digest, KeyName, NodeName, Reason, Refusal, RequestId, Tenant, UnixMillis};
use tally_ports::store::{ArchiveWrite, ReserveId, Store, Tombstone, TombstoneOutcome, Write};

/// Maximum tombstones in a page of a reshare. The receiver writes a page in one batch, while its votes wait.
const PAGE_TOMBSTONES: usize = 256;

/// Tombstones of all keys that are read for one such page. This takes about a millisecond.
pub const PAGE_ROWS: u32 = 1_024;

/// The disk space of a copied request ID: a tombstone of about 100 bytes, in a partly filled database page.
const STORED_ID_BYTES: u64 = 128;

/// Checks that a source may have sent `ids` request IDs in all, if the receiver's disk has `spare_bytes` left.
///
/// Tombstones cannot be verified, and honest sources differ in how many they have, so only the disk can bound them. A
/// source must leave as much space as it has taken. Invented tombstones thus take about half of the space at most.
///
/// # Errors
/// `STORAGE`.
pub fn check_room(source: &NodeName, ids: u64, spare_bytes: u64) -> Result<(), Refusal> {
    if ids.saturating_mul(STORED_ID_BYTES) < spare_bytes {
        return Ok(());
    }
    let detail = format!(
        "the data disk has too little free space for more from {source}, which has sent {ids} request IDs; enlarge \
         the disk if that number is plausible, and otherwise treat {source} as compromised"
    );
    Err(Refusal::new(Reason::Storage).with("detail", detail))
}

/// A tombstone between nodes. Log positions and reasons for refusal mean nothing at another node, and are left out.
#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(string, tag = "1")]
    tenant: String,
    #[prost(bytes = "vec", tag = "2")]
    request: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    intent_digest: Vec<u8>,
    #[prost(string, tag = "4")]
    client: String,
    #[prost(string, tag = "5")]
    key: String,
    #[prost(uint32, tag = "6")]
    action: u32,
    #[prost(uint64, tag = "7")]
    received_at_ms: u64,
    #[prost(bool, tag = "8")]
    completed: bool,
}

pub fn encode(Tombstone { reserved_id: id, outcome, .. }: &Tombstone) -> Vec<u8> {
    Body {
        tenant: id.tenant.to_string(),
        request: id.request.0.to_vec(),
        intent_digest: id.intent_digest.0.to_vec(),
        client: id.client.to_string(),
        key: id.key.to_string(),
        action: id.action.number(),
        received_at_ms: id.at.0,
        completed: *outcome == TombstoneOutcome::Completed,
    }
    .encode_to_vec()
}

/// Decodes a peer's tombstone from canonical bytes.
pub fn decode(bytes: &[u8]) -> Option<Tombstone> {
    let body = Body::decode(bytes).ok().filter(|body| body.encode_to_vec() == bytes)?;
    let reserved_id = ReserveId {
        tenant: Tenant::parse(&body.tenant).ok()?,
        request: RequestId::from_slice(&body.request)?,
        intent_digest: Digest::from_slice(&body.intent_digest)?,
        client: ClientId::parse(&body.client).ok()?,
        key: KeyName::parse(&body.key).ok()?,
        action: Action::from_number(body.action)?,
        at: UnixMillis(body.received_at_ms),
        expirable_since: None,
    };
    let outcome = if body.completed { TombstoneOutcome::Completed } else { TombstoneOutcome::Unknown };
    Some(Tombstone { reserved_id, outcome, inherited: true, first_entry: None, result_entry: None })
}

/// Some of a key's tombstones. A page can be empty without being the last.
#[derive(Debug, Default)]
pub struct KeyPage {
    /// The encoded tombstones.
    pub tombstones: Vec<Vec<u8>>,
    /// The cursor of the next page: the last tombstone that was read. Empty after the last page.
    pub next: Vec<u8>,
}

impl KeyPage {
    /// Reads up to `rows` tombstones after `cursor`, which is empty at first, and keeps those of the key.
    ///
    /// # Errors
    /// `MALFORMED`, `STORAGE`, `TAMPERED`.
    pub fn read(store: &dyn Store, key: &KeyRecord, cursor: &[u8], rows: u32) -> Result<Self, Refusal> {
        let after = match cursor {
            [] => None,
            cursor => Some(decode(cursor).ok_or_else(|| Refusal::malformed("after"))?.reserved_id),
        };
        let mut tombstones = Vec::new();
        let mut last = None;
        for row in store.list_tombstones(after.as_ref().map(|id| (&id.tenant, &id.request)), rows)? {
            tombstones.extend(is_signature_with(&row, key).then(|| encode(&row)));
            last = Some(row);
            if tombstones.len() == PAGE_TOMBSTONES {
                break;
            }
        }
        Ok(Self { tombstones, next: last.as_ref().map(encode).unwrap_or_default() })
    }

    /// The writes that store a former holder's page.
    ///
    /// # Errors
    /// `PROTOCOL_VIOLATION` if the page is too long, malformed, or about another key.
    pub fn writes(&self, key: &KeyRecord) -> Result<Vec<Write>, Refusal> {
        if self.tombstones.len() > PAGE_TOMBSTONES {
            return Err(Reason::ProtocolViolation.into());
        }
        let write = |bytes: &Vec<u8>| decode(bytes).filter(|tombstone| is_signature_with(tombstone, key)).map(inherit);
        self.tombstones.iter().map(write).collect::<Option<_>>().ok_or_else(|| Reason::ProtocolViolation.into())
    }
}

pub(crate) fn inherit(tombstone: Tombstone) -> Write {
    Write::Archive(ArchiveWrite::Inherit(Box::new(tombstone)))
}

fn is_signature_with(Tombstone { reserved_id: id, .. }: &Tombstone, key: &KeyRecord) -> bool {
    id.action == Action::Sign && id.key == key.name && id.tenant == key.tenant
}
