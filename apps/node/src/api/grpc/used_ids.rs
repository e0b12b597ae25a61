//! Tells a client which request IDs are used, and which nodes it must ask to be sure that the others were never signed.

use crate::node::Node;
use tally_domain::{KeyName, Reason, Refusal, RequestId, Tenant};
use tally_proto::v1;

/// Maximum request IDs in one call. Looking them up takes a few milliseconds.
const IDS_MAX: usize = 128;

/// Answers `ListUsedIds`.
///
/// # Errors
/// `RECOVERING`, `LEARNING`, `MALFORMED`, `OVERSIZED`, `STORAGE`, `TAMPERED`.
pub fn list(node: &Node, tenant: &Tenant, params: &v1::ListUsedIdsRequest) -> Result<v1::ListUsedIdsResponse, Refusal> {
    node.check_can_participate()?;
    if params.request_ids.len() > IDS_MAX {
        return Err(Refusal::new(Reason::Oversized).with("field", "request_ids"));
    }
    let key = KeyName::parse(&params.key).map_err(|_| Refusal::malformed("key"))?;
    // This comes first, so that a copy of request IDs that ends meanwhile cannot hide one.
    let holder_sets = holder_sets(node, tenant, &key)?;
    let mut used = Vec::new();
    for bytes in &params.request_ids {
        let id = RequestId::from_slice(bytes).ok_or_else(|| Refusal::malformed("request_ids"))?;
        used.extend(look_up(node, tenant, id)?);
    }
    let restored = node.fences.restored_at().is_some();
    Ok(v1::ListUsedIdsResponse { node: node.name().to_string(), used, restored, holder_sets })
}

fn look_up(node: &Node, tenant: &Tenant, id: RequestId) -> Result<Option<v1::UsedId>, Refusal> {
    let digest = if let Some(row) = node.store.request(tenant, &id)? {
        Some(row.reserved_id.intent_digest)
    } else if let Some(inherited) = node.store.inherited_request((tenant, &id))? {
        inherited.intent
    } else if let Some(tombstone) = node.store.tombstone((tenant, &id))? {
        Some(tombstone.reserved_id.intent_digest)
    } else {
        return Ok(None);
    };
    let intent_digest = digest.map(|digest| digest.0.to_vec()).unwrap_or_default();
    Ok(Some(v1::UsedId { request_id: id.0.to_vec(), intent_digest }))
}

/// Only a holder names the holders, because another node's key record may be out of date.
fn holder_sets(node: &Node, tenant: &Tenant, key: &KeyName) -> Result<Vec<v1::HolderSet>, Refusal> {
    if node.hsm_keys.get_for_tenant(tenant, key).is_some_and(|entry| entry.record.home == *node.name()) {
        return Ok(vec![v1::HolderSet { nodes: vec![node.name().to_string()], needed: 1, former: false }]);
    }
    let active = node.keys.get(key).map(|entry| entry.record);
    let Some(active) = active.filter(|record| record.tenant == *tenant && record.party(node.name()).is_some()) else {
        return Ok(Vec::new());
    };
    let bundle = node.bundle();
    let former_records = node.past_epochs.not_copied(key, &*node.store)?;
    let sets = former_records.iter().chain([&*active]).map(|record| {
        let remaining = record.participants.iter().filter(|holder| bundle.roster().node(holder).is_some());
        v1::HolderSet {
            nodes: remaining.map(ToString::to_string).collect(),
            needed: u32::try_from(record.blocking_set_size()).unwrap_or(u32::MAX),
            former: record.epoch != active.epoch,
        }
    });
    Ok(sets.collect())
}
