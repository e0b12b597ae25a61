//! Reports the usage of each velocity limit, as recorded by this node. This is informational, because votes enforce the
//! limits.
//!
//! A bucket's budget is a range of units from zero to the limit's maximum, and each reservation takes parts of that
//! range. In the API, a bucket is a `LimitLine` and a reserved range is a `Taken`.

use super::service::service;
use super::visibility::{tenant_for_field, visibility};
use crate::blocking;
use crate::clock::now;
use crate::net::wire::reply::status;
use crate::node::Node;
use std::sync::Arc;
use tally_domain::reservation::{BucketLedger, VotedReservation, horizon_ms};
use tally_domain::{Interval, UnixMillis};
use tally_policy::LimitSummary;
use tally_ports::store::NamedBucket;
use tally_proto::v1;
use tally_proto::v1::limit_service_server::{LimitService, LimitServiceServer};
use tonic::{Request, Response, Status};

/// Maximum number of limit buckets shown: those of a few of the largest batches. A limit per payee can have any number.
const BUCKETS_MAX: u32 = 2_048;

/// Maximum number of reserved ranges shown per bucket. A bucket usually has one or two.
const RANGES_MAX: usize = 512;

/// After this many ranges, each further bucket shows only one. The response then stays below the 4 MiB that clients
/// accept.
const ALL_RANGES_MAX: usize = 64 * 1024;

pub struct LimitApi(Arc<Node>);

pub fn service(node: Arc<Node>, limit: usize) -> LimitServiceServer<LimitApi> {
    LimitServiceServer::new(LimitApi(node)).max_decoding_message_size(limit)
}

service!(LimitService for LimitApi {
    get_limits(v1::GetLimitsRequest) -> v1::GetLimitsResponse;
});

impl LimitApi {
    async fn get_limits(
        &self,
        request: Request<v1::GetLimitsRequest>,
    ) -> Result<Response<v1::GetLimitsResponse>, Status> {
        blocking::run(|| self.read_limits(&request))
    }

    fn read_limits(&self, request: &Request<v1::GetLimitsRequest>) -> Result<Response<v1::GetLimitsResponse>, Status> {
        let visibility = visibility(&self.0, request)?;
        let node = &self.0;
        let now = now();
        let named = node.store.named_buckets(BUCKETS_MAX).map_err(|e| status(&e.into()))?;
        let mut limits = Vec::new();
        let mut ranges_left = ALL_RANGES_MAX;
        let tenant_for = |field: &str, value: &str| tenant_for_field(node, field, value);
        let all = node.bundle().limit_summaries();
        for info in all.into_iter().filter(|info| visibility.sees_limit(info, tenant_for)) {
            let mut buckets = Vec::new();
            let limit_buckets = named.iter().filter(|named| named.limit == info.id && info.has_bucket(&named.by));
            for named in limit_buckets.filter(|named| visibility.sees_bucket(&info, &named.by, tenant_for)) {
                let state = node.store.bucket(&named.bucket).map_err(|e| status(&e.into()))?;
                let bucket = bucket_to_proto(named, &state, &info, ranges_left.clamp(1, RANGES_MAX), now);
                ranges_left = ranges_left.saturating_sub(bucket.taken.len());
                buckets.push(bucket);
            }
            limits.push(limit(info, buckets));
        }
        Ok(Response::new(v1::GetLimitsResponse {
            node: node.name().to_string(),
            time_ms: now.0,
            bundle_digest: node.bundle().digest().0.to_vec(),
            limits,
        }))
    }
}

fn limit(info: LimitSummary, buckets: Vec<v1::LimitLine>) -> v1::Limit {
    let counts = match info.decimals {
        Some(decimals) => v1::limit::Counts::Amount(v1::limit::Amount { decimals: decimals.into() }),
        None => v1::limit::Counts::Count(v1::limit::Count {}),
    };
    v1::Limit {
        id: info.id.to_string(),
        max: info.max.to_be_bytes().to_vec(),
        window_ms: info.window_ms,
        counts: Some(counts),
        scope: info.scope.into_iter().map(|(name, value)| v1::Field { name: name.into(), value }).collect(),
        lines: buckets,
    }
}

fn bucket_to_proto(
    named: &NamedBucket,
    state: &BucketLedger,
    info: &LimitSummary,
    ranges_max: usize,
    now: UnixMillis,
) -> v1::LimitLine {
    let mut reserved_ranges = reserved_ranges(state, info.window_ms, now);
    let is_truncated = reserved_ranges.len() > ranges_max;
    reserved_ranges.truncate(ranges_max);
    let range = |(range, free_at): (Interval, UnixMillis)| v1::Taken {
        from: range.from().to_be_bytes().to_vec(),
        to: range.to().to_be_bytes().to_vec(),
        free_at_ms: free_at.0,
    };
    let field = |(name, value): &(String, String)| v1::Field { name: name.clone(), value: value.clone() };
    v1::LimitLine {
        line: named.bucket.0.0.to_vec(),
        by: named.by.iter().map(field).collect(),
        taken: reserved_ranges.into_iter().map(range).collect(),
        more: is_truncated,
    }
}

/// Returns the ranges of a limit bucket that are unavailable to a new reservation, and when each becomes free. Adjacent
/// ranges are merged and report the earliest of their times, because a busy bucket would otherwise have thousands.
fn reserved_ranges(state: &BucketLedger, window_ms: u64, now: UnixMillis) -> Vec<(Interval, UnixMillis)> {
    let free_at = |last: UnixMillis| last.plus(horizon_ms(window_ms));
    let live = state.voted().filter(|v| free_at(v.last_issued_at) > now);
    // A range that the same claimant has reserved again stays unavailable until its last reservation expires.
    let last = |v: &VotedReservation, range: Interval| {
        let overlapping =
            state.claimant_reservations(&v.claimant).filter(|own| own.intervals.iter().any(|i| i.overlaps(range)));
        overlapping.map(|own| own.last_issued_at).max().unwrap_or(v.last_issued_at)
    };
    let mut ranges: Vec<_> = live.flat_map(|v| v.intervals.iter().map(move |i| (*i, free_at(last(v, *i))))).collect();
    ranges.sort_unstable();
    let mut merged: Vec<(Interval, UnixMillis)> = Vec::new();
    for (range, free) in ranges {
        if let Some((last, at)) = merged.last_mut()
            && range.from() <= last.to()
            && let Some(joined) = Interval::new(last.from(), last.to().max(range.to()))
        {
            *last = joined;
            *at = free.min(*at);
        } else {
            merged.push((range, free));
        }
    }
    merged
}
