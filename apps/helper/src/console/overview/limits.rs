//! The fullest limit buckets, as this node has recorded them. It may have missed reservations while it was unreachable.

use crate::console::Console;
use crate::console::keys::VisibleKeys;
use crate::console::response::ApiResult;
use crate::console::sessions::ConsoleUser;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_channel::inventory::{Bucket, Buckets, ListBuckets};
use tally_domain::LimitId;
use tally_policy::{Bundle, LimitSummary, Payer};

/// Maximum buckets returned: what fits on the first screen.
const BUCKETS_SHOWN: usize = 6;

/// Buckets are ranked by the used part of their budget, in this many steps.
const RANK_STEPS: u128 = 1_000_000;

struct Usage<'a> {
    limit: &'a LimitSummary,
    bucket: &'a Bucket,
}

#[derive(Serialize)]
pub struct LimitUse {
    buckets: Vec<ShownBucket>,
    per_limit: Vec<ShownBucket>,
    in_use: usize,
    complete: bool,
}

#[derive(Serialize)]
struct ShownBucket {
    limit: LimitId,
    used: String,
    max: String,
    decimals: Option<u8>,
    window: u64,
    payee: Option<String>,
    fields: BTreeMap<String, String>,
}

/// Lists the fullest of the buckets that the user may see, overall and for each limit. Amounts are in the asset's
/// smallest unit.
pub async fn limit_use(console: &Arc<Console>, user: &ConsoleUser) -> ApiResult<LimitUse> {
    let Buckets { in_use, is_complete } = console.node.call(ListBuckets).await?;
    let keys = VisibleKeys::read(console, user).await?;
    crate::blocking::run(|| {
        let summaries = user.bundle.limit_summaries();
        let limits: BTreeMap<_, _> = summaries.iter().map(|limit| (&limit.id, limit)).collect();
        let sees_all = user.sees_every_tenant();
        let mut all = Vec::new();
        for bucket in &in_use {
            // An earlier bundle may have grouped a limit of this name by other fields, or counted another currency.
            let is_current = |limit: &&LimitSummary| limit.has_bucket(&bucket.by);
            let Some(limit) = limits.get(&bucket.limit).copied().filter(is_current) else { continue };
            if sees_bucket(&keys, user, limit, bucket).unwrap_or(sees_all) {
                all.push(Usage { limit, bucket });
            }
        }
        all.sort_by_key(|usage| Reverse(rank(usage.bucket.used, usage.limit.max)));
        let buckets = all.iter().take(BUCKETS_SHOWN).map(|usage| show(&user.bundle, &keys, usage)).collect();
        let mut seen = BTreeSet::new();
        let per_limit = all.iter().filter(|usage| seen.insert(&usage.limit.id));
        let per_limit = per_limit.map(|usage| show(&user.bundle, &keys, usage)).collect();
        Ok(LimitUse { buckets, per_limit, in_use: all.len(), complete: is_complete })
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
fn sees_bucket(keys: &VisibleKeys, user: &ConsoleUser, limit: &LimitSummary, bucket: &Bucket) -> Option<bool> {
    let value_of = |names: &[&str]| {
        let scope = limit.scope.iter().map(|(field, value)| (*field, value.as_str()));
        let mut fields = scope.chain(bucket.by.iter().map(|(field, value)| (field.as_str(), value.as_str())));
        fields.find(|(field, value)| names.contains(field) && !value.is_empty()).map(|(_, value)| value)
    };
    let sees_key = value_of(&["key", "domain"]).map(|name| keys.contains(name));
    sees_key.or_else(|| value_of(&["client"]).map(|id| user.sees_client(id)))
}

fn show(bundle: &Bundle, keys: &VisibleKeys, Usage { limit, bucket }: &Usage<'_>) -> ShownBucket {
    let scope = limit.scope.iter().map(|(field, value)| ((*field).to_owned(), value.clone()));
    let fields: BTreeMap<_, _> = scope.chain(bucket.by.iter().cloned()).collect();
    ShownBucket {
        limit: limit.id.clone(),
        used: bucket.used.to_string(),
        max: limit.max.to_string(),
        decimals: limit.decimals,
        window: limit.window_ms,
        payee: fields.get("to").and_then(|to| payee_name(bundle, keys, fields.get("key"), to)),
        fields,
    }
}

/// A bucket that several keys share has no name, because a name counts only for the keys that use its list.
fn payee_name(bundle: &Bundle, keys: &VisibleKeys, key: Option<&String>, address: &str) -> Option<String> {
    let key = key?.parse().ok()?;
    bundle.payee_name(Payer { key: &key, tenant: keys.tenant(&key) }, address).map(String::from)
}
