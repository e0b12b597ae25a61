//! The fullest limit buckets, as this node has recorded them. It may have missed reservations while it was unreachable.

use crate::api::console::response::ApiResult;
use crate::api::console::sessions::ConsoleUser;
use crate::api::visibility::tenant_for_field;
use crate::clock::now;
use crate::node::Node;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::reservation::{BucketLedger, Claimant};
use tally_domain::{Digest, Refusal, RequestId};
use tally_policy::{Bundle, LimitSummary};
use tally_ports::store::NamedBucket;

/// Maximum buckets examined, taken from all limits in turn. A limit per payee can have any number.
const BUCKETS_MAX: u32 = 2_048;

/// Maximum buckets returned: what fits on the first screen.
const BUCKETS_SHOWN: usize = 6;

/// Buckets are ranked by the used part of their budget, in this many steps.
const RANK_STEPS: u128 = 1_000_000;

/// Stands for no request, so that every reservation counts as another request's.
const NOBODY: Claimant = Claimant { exclusion_key: Digest([0; 32]), request: RequestId([0; 16]) };

struct Usage<'a> {
    limit: &'a LimitSummary,
    bucket: &'a NamedBucket,
    used: u128,
}

/// Lists the fullest of the buckets that the user may see, overall and for each limit. Amounts are in the asset's
/// smallest unit.
pub fn limit_use(node: &Node, user: &ConsoleUser) -> ApiResult {
    crate::blocking::run(|| {
        let (summaries, at) = (user.bundle.limit_summaries(), now());
        let limits: BTreeMap<_, _> = summaries.iter().map(|limit| (&limit.id, limit)).collect();
        let sees_all = user.sees_every_tenant();
        let buckets = node.store.named_buckets(BUCKETS_MAX).map_err(Refusal::from)?;
        let mut all = Vec::new();
        for bucket in &buckets {
            // An earlier bundle may have grouped a limit of this name by other fields.
            let is_current =
                |limit: &&LimitSummary| limit.by.iter().copied().eq(bucket.by.iter().map(|(field, _)| field.as_str()));
            let Some(limit) = limits.get(&bucket.limit).copied().filter(is_current) else { continue };
            if sees_bucket(node, user, limit, bucket).unwrap_or(sees_all) {
                let reserved = |ledger: &BucketLedger| ledger.reserved_by_others(&NOBODY, at, limit.window_ms);
                let used = node.buckets.with_bucket(&*node.store, bucket.bucket, reserved).map_err(Refusal::from)?;
                all.extend((used > 0).then_some(Usage { limit, bucket, used }));
            }
        }
        all.sort_by_key(|usage| Reverse(rank(usage.used, usage.limit.max)));
        let fullest: Vec<_> = all.iter().take(BUCKETS_SHOWN).map(|usage| to_json(&user.bundle, usage)).collect();
        let mut seen = BTreeSet::new();
        let per_limit = all.iter().filter(|usage| seen.insert(&usage.limit.id));
        let per_limit: Vec<_> = per_limit.map(|usage| to_json(&user.bundle, usage)).collect();
        let is_complete = u32::try_from(buckets.len()).is_ok_and(|count| count < BUCKETS_MAX);
        Ok(json!({ "buckets": fullest, "per_limit": per_limit, "in_use": all.len(), "complete": is_complete }))
    })
}

fn rank(used: u128, max: u128) -> u128 {
    match used.checked_mul(RANK_STEPS) {
        Some(scaled) => scaled.checked_div(max),
        None => used.checked_div(max / RANK_STEPS),
    }
    .unwrap_or(u128::MAX)
}

/// Whether the user sees all requests that count in a bucket. `None` if tenants share the bucket.
fn sees_bucket(node: &Node, user: &ConsoleUser, limit: &LimitSummary, bucket: &NamedBucket) -> Option<bool> {
    let value_of = |names: &[&str]| {
        let scope = limit.scope.iter().map(|(field, value)| (*field, value.as_str()));
        let mut fields = scope.chain(bucket.by.iter().map(|(field, value)| (field.as_str(), value.as_str())));
        fields.find(|(field, value)| names.contains(field) && !value.is_empty()).map(|(_, value)| value)
    };
    let sees_client =
        |id: &str| tenant_for_field(node, "client", id).is_some_and(|tenant| user.sees_whole_tenant(&tenant));
    let sees_key = value_of(&["key", "domain"]).map(|name| user.sees_key_named(node, name));
    sees_key.or_else(|| value_of(&["client"]).map(sees_client))
}

fn to_json(bundle: &Bundle, Usage { limit, bucket, used }: &Usage<'_>) -> Value {
    let mut fields: BTreeMap<_, _> = limit.scope.iter().map(|(field, value)| (*field, value.as_str())).collect();
    // A card token can have the form of a card number, so only the field's presence is shown.
    let by =
        bucket.by.iter().map(|(field, value)| (field.as_str(), if field == "token" { "" } else { value.as_str() }));
    fields.extend(by);
    json!({
        "limit": limit.id.as_str(), "used": used.to_string(), "max": limit.max.to_string(), "decimals": limit.decimals,
        "window": limit.window_ms, "payee": fields.get("to").and_then(|to| payee_name(bundle, to)), "fields": fields,
    })
}

fn payee_name(bundle: &Bundle, address: &str) -> Option<String> {
    let similar = bundle.listed_lookalikes(&BTreeSet::from([tally_policy::lookalike_key(address)?]));
    let is_same = |listed: &str| listed == address || address.starts_with("0x") && listed.eq_ignore_ascii_case(address);
    similar.into_iter().find(|payee| is_same(&payee.address))?.name
}
