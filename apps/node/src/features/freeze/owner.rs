//! Finds the tenant of a key that a client wants to freeze, even if this node has no record of the key. A witness loses
//! its records of threshold keys when it restarts, and any node may have missed the announcement of an HSM key.

use super::FreezeContext;
use crate::net::wire;
use crate::pipeline::request::get_or_fetch_key;
use crate::pipeline::request::tenants::key_tenant;
use crate::timings::timings;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tally_domain::hsm_key::HsmKeyCertificate;
use tally_domain::{KeyName, NodeName, Tenant};
use tally_proto::v1;

/// The tenant of a key, KEK or token domain. The first peer that proves it ends the search, so that a hung peer does not
/// delay the freeze.
pub async fn find(ctx: &FreezeContext, key: &KeyName) -> Option<Tenant> {
    if let Some(tenant) = key_tenant(ctx, key) {
        return Some(tenant);
    }
    let mut answers: FuturesUnordered<_> =
        ctx.peers.by_reachability().into_iter().map(|peer| ask(ctx, peer, key)).collect();
    let first_proof = async {
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    };
    tokio::time::timeout(timings().key_lookup, first_proof).await.ok()?
}

async fn ask(ctx: &FreezeContext, peer: NodeName, key: &KeyName) -> Option<Tenant> {
    if let Some((record, _)) = get_or_fetch_key(&ctx.pipeline, &peer, key).await {
        return Some(record.tenant.clone());
    }
    let request = v1::FetchKeyRequest { name: key.to_string() };
    let response = ctx.peers.call(&peer, |mut p| async move { p.fetch_key(request).await }).await.ok()?;
    let signed_records = response.certificate.into_iter().map(wire::signed_message_from_proto).collect();
    let certificate = HsmKeyCertificate { signed_records };
    let record = ctx.bundle().roster().verify_with_history(|past_roster| certificate.verify(past_roster)).ok()?;
    (record.name == *key).then_some(record.tenant)
}
