//! Tells a home node of the keys that the cluster records for it. A node asks each peer once after its start, because
//! a restored store lacks the keys that were created after the copy.

use super::HeartbeatContext;
use crate::clock::now;
use crate::state::disk::commit;
use crate::state::hsm_keys::HsmKeyEntry;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::HashMap;
use std::sync::Arc;
use tally_audit::EventBody;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::{KeyName, NodeName, Reason, Refusal};
use tally_ports::store::{HsmKeyRow, StateSyncWrite, Write, WriteBatch};
use tally_proto::v1;

/// The size of a page: dozens of keys, and half of a peer message.
const PAGE_MAX_BYTES: usize = crate::net::links::PEER_MESSAGE_MAX_BYTES / 2;

/// How far this node has read each peer's list.
#[derive(Default)]
pub struct HomeKeyLists {
    /// The last name received, or `None` at the end of the list.
    positions: Mutex<HashMap<NodeName, Option<String>>>,
    /// Several peers report the same key at once.
    adoption_lock: tokio::sync::Mutex<()>,
}

impl HomeKeyLists {
    /// The position to ask this peer for, unless its list has ended.
    pub fn position(&self, peer: &NodeName) -> Option<String> {
        self.positions.lock().get(peer).cloned().unwrap_or(Some(String::new()))
    }
}

/// The next active keys whose home node is `peer`.
pub fn page(ctx: &HeartbeatContext, peer: &NodeName, after: Option<String>) -> Result<Vec<v1::HomeKeyRecord>, Refusal> {
    let Some(after) = after else { return Ok(Vec::new()) };
    let mut page = Vec::new();
    let mut bytes = 0;
    for entry in ctx.hsm_keys.all() {
        let name = &entry.record.name;
        if entry.record.home != *peer || name.as_str() <= after.as_str() || ctx.retirements.get(name).is_some() {
            continue;
        }
        let row = ctx.store.hsm_key(name)?.ok_or(Reason::Tampered)?;
        let Some(certificate) = row.certificate else { continue };
        let key = v1::HomeKeyRecord { name: name.to_string(), intent: row.intent, certificate };
        bytes += key.encoded_len();
        if bytes > PAGE_MAX_BYTES {
            break;
        }
        page.push(key);
    }
    Ok(page)
}

/// Stores the records in a peer's page that this node has forgotten. After a failure, it asks for the page again.
pub async fn receive(ctx: &HeartbeatContext, peer: &NodeName, page: Vec<v1::HomeKeyRecord>) {
    let position = page.last().map(|key| key.name.clone());
    let _adopting = ctx.home_keys.adoption_lock.lock().await;
    for key in page {
        if let Err(refusal) = adopt(ctx, key).await {
            return tracing::warn!(%peer, %refusal, "cannot store the record of a key that this node has forgotten");
        }
    }
    ctx.home_keys.positions.lock().insert(peer.clone(), position);
}

async fn adopt(ctx: &HeartbeatContext, key: v1::HomeKeyRecord) -> Result<(), Refusal> {
    let name = KeyName::parse(&key.name).map_err(|_| Reason::ProtocolViolation)?;
    if ctx.hsm_keys.get(&name).is_some_and(|entry| entry.certificate.is_some()) {
        return Ok(());
    }
    let bundle = ctx.bundle();
    let certificate = HsmKeyCertificate::decode(key.certificate.as_slice()).map_err(|_| Reason::ProtocolViolation)?;
    // This also fails until the node has the bundle that lists the certificate's machines.
    let record = bundle.roster().verify_with_history(|roster| certificate.verify(roster)).ok();
    let record = record.filter(|record| record.name == name && record.home == *ctx.name());
    let record = record.ok_or(Reason::ProtocolViolation)?;
    // One peer's word suffices only with this machine's own signature. State sync brings the keys of former machines.
    let entry = HsmKeyEntry { record: Arc::new(record.clone()), certificate: Some(Arc::new(certificate.clone())) };
    if !entry.is_of_present_machine(bundle.roster()) {
        return Ok(());
    }
    let row = HsmKeyRow { record: record.to_bytes(), intent: key.intent, certificate: Some(key.certificate) };
    let writes = vec![Write::StateSync(StateSyncWrite::AdoptHsmKey { name, row, at: now() })];
    let log_entries = vec![ctx.log_entry(EventBody::HsmKeyActive { certificate: certificate.clone() })];
    commit(ctx, WriteBatch { writes, log_entries }).await?;
    tracing::warn!(key = %record.name, "the cluster records a key of this node that its store had lost");
    ctx.hsm_keys.put(record, Some(certificate));
    Ok(())
}
