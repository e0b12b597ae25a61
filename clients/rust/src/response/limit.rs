//! The usage of velocity limits.
//!
//! A bucket's budget is a range of numbered *accounting units*: the asset's smallest units, such as wei, or single
//! operations. Each request reserves a subrange, so a reservation that several nodes report is counted only once.

use super::BadField;
use std::collections::BTreeMap;
use tally_domain::{BucketId, Digest, Interval, LimitId, NodeName, UnixMillis};
use tally_proto::v1;

/// The usage of each velocity limit, according to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitsInfo {
    /// The reporting node.
    pub node: NodeName,
    /// Its clock.
    pub time: UnixMillis,
    /// Its policy bundle.
    pub bundle_digest: Digest,
    /// All limits of the bundle, in the order of the file.
    pub limits: Vec<LimitInfo>,
}

/// One limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitInfo {
    /// Its id.
    pub id: LimitId,
    /// The maximum of each limit bucket within the window, in accounting units.
    pub max: u128,
    /// The asset's decimal places: with 6, a `max` of 1,500,000 means 1.5. `None` if the limit counts operations.
    pub decimals: Option<u8>,
    /// The window, in milliseconds.
    pub window_ms: u64,
    /// The scope of the limit: fields of `limits.toml` and their values.
    pub scope: Vec<(String, String)>,
    /// The limit buckets that have reservations.
    pub lines: Vec<BucketInfo>,
}

/// A limit bucket: the separately counted budget for one set of field values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketInfo {
    /// The bucket's ID, a hash of the limit's ID and the values in `by`.
    pub line: BucketId,
    /// The field values that identify the bucket.
    pub by: Vec<(String, String)>,
    /// The reserved ranges, ascending and disjoint. Each has the time at which its first part becomes available again.
    pub taken: Vec<(Interval, UnixMillis)>,
    /// Whether the node has more reserved ranges than it listed.
    pub more: bool,
}

impl BucketInfo {
    /// Returns the number of reserved units.
    pub fn used(&self) -> u128 {
        self.taken.iter().map(|(range, _)| range.units()).sum()
    }

    /// Returns when the first reserved unit becomes available again.
    pub fn next_free(&self) -> Option<UnixMillis> {
        self.taken.iter().map(|(_, free_at)| *free_at).min()
    }
}

/// Combines the reports of several nodes. A unit counts as reserved if any node would vote against reserving it again.
/// The result is never too small if a quorum responded. It can be too large, because failed attempts also reserve
/// units.
pub fn together(reports: &[LimitsInfo]) -> Vec<LimitInfo> {
    let mut limits: Vec<LimitInfo> = Vec::new();
    for limit in reports.iter().flat_map(|report| &report.limits) {
        match limits.iter_mut().find(|existing| existing.id == limit.id) {
            Some(existing) => existing.lines.extend(limit.lines.iter().cloned()),
            None => limits.push(limit.clone()),
        }
    }
    for limit in &mut limits {
        let mut buckets: BTreeMap<BucketId, BucketInfo> = BTreeMap::new();
        for bucket in std::mem::take(&mut limit.lines) {
            match buckets.get_mut(&bucket.line) {
                Some(existing) => {
                    existing.taken = union(existing.taken.iter().chain(&bucket.taken).copied().collect());
                    existing.more |= bucket.more;
                }
                None => drop(buckets.insert(bucket.line, bucket)),
            }
        }
        limit.lines = buckets.into_values().collect();
    }
    limits
}

/// Merges intervals that overlap or touch. A merged interval gets the earliest expiry time of its parts.
fn union(mut ranges: Vec<(Interval, UnixMillis)>) -> Vec<(Interval, UnixMillis)> {
    ranges.sort_unstable();
    let mut merged: Vec<(Interval, UnixMillis)> = Vec::new();
    for (range, free_at) in ranges {
        if let Some((last, last_free_at)) = merged.last_mut()
            && range.from() <= last.to()
            && let Some(longer) = Interval::new(last.from(), last.to().max(range.to()))
        {
            *last = longer;
            *last_free_at = free_at.min(*last_free_at);
        } else {
            merged.push((range, free_at));
        }
    }
    merged
}

pub(crate) fn limits(r: v1::GetLimitsResponse) -> Result<LimitsInfo, BadField> {
    Ok(LimitsInfo {
        node: NodeName::parse(&r.node).map_err(|_| BadField("node"))?,
        time: UnixMillis(r.time_ms),
        bundle_digest: Digest::from_slice(&r.bundle_digest).ok_or(BadField("bundle_digest"))?,
        limits: r.limits.into_iter().map(limit).collect::<Result<_, _>>()?,
    })
}

fn limit(l: v1::Limit) -> Result<LimitInfo, BadField> {
    let decimals = match l.counts.ok_or(BadField("limits.counts"))? {
        v1::limit::Counts::Count(_) => None,
        v1::limit::Counts::Amount(amount) => {
            Some(u8::try_from(amount.decimals).map_err(|_| BadField("limits.decimals"))?)
        }
    };
    Ok(LimitInfo {
        id: LimitId::parse(&l.id).map_err(|_| BadField("limits.id"))?,
        max: number(&l.max).ok_or(BadField("limits.max"))?,
        decimals,
        window_ms: l.window_ms,
        scope: fields(l.scope),
        lines: l.lines.into_iter().map(line).collect::<Result<_, _>>()?,
    })
}

fn line(l: v1::LimitLine) -> Result<BucketInfo, BadField> {
    let range = |t: v1::Taken| {
        let range = Interval::new(number(&t.from)?, number(&t.to)?)?;
        Some((range, UnixMillis(t.free_at_ms)))
    };
    let taken = l.taken.into_iter().map(|t| range(t).ok_or(BadField("lines.taken"))).collect::<Result<Vec<_>, _>>()?;
    Ok(BucketInfo {
        line: BucketId(Digest::from_slice(&l.line).ok_or(BadField("lines.line"))?),
        by: fields(l.by),
        taken: union(taken),
        more: l.more,
    })
}

fn fields(fields: Vec<v1::Field>) -> Vec<(String, String)> {
    fields.into_iter().map(|f| (f.name, f.value)).collect()
}

fn number(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits_info(taken: &[(u128, u128, u64)]) -> LimitsInfo {
        let range =
            |(from, to, free_at): &(u128, u128, u64)| (Interval::new(*from, *to).unwrap(), UnixMillis(*free_at));
        let taken = taken.iter().map(range).collect();
        let line = BucketInfo { line: BucketId(Digest::of(b"line")), by: Vec::new(), taken, more: false };
        let limit = LimitInfo {
            id: LimitId::parse("day").unwrap(),
            max: 100,
            decimals: None,
            window_ms: 1,
            scope: Vec::new(),
            lines: vec![line],
        };
        LimitsInfo {
            node: NodeName::parse("node-1").unwrap(),
            time: UnixMillis(0),
            bundle_digest: Digest::of(b"bundle"),
            limits: vec![limit],
        }
    }

    #[test]
    fn reservations_from_all_nodes_are_merged_without_double_counting() {
        let all = together(&[
            limits_info(&[(0, 10, 7), (50, 60, 3)]),
            limits_info(&[(5, 20, 9)]),
            limits_info(&[(20, 25, 8)]),
        ]);
        let line = &all[0].lines[0];
        assert_eq!((all.len(), all[0].lines.len(), line.used(), line.next_free()), (1, 1, 35, Some(UnixMillis(3))));
        assert_eq!(line.taken.len(), 2);
        assert_eq!(together(&[]), []);
    }
}
