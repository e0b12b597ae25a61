//! Charges: the amount that a request uses of each matching velocity limit. The bundle's `limits.toml` determines which
//! limits match. Reservations ensure that no limit is exceeded (`docs/adr/0009`).

use crate::base::digest::{Digest, TaggedHash};
use crate::base::ids::LimitId;

/// Deprecated name of [`BucketId`].
pub use self::BucketId as LineId;

/// Identifies a limit bucket: a velocity limit, together with one value for each field in its `by` list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketId(pub Digest);

impl BucketId {
    /// The bucket of this limit for these (field, value) pairs, in the order of the limit's `by`.
    pub fn of(limit: &LimitId, by: &[(&str, &str)]) -> Self {
        let hash = TaggedHash::new("tally/v1/line").field(limit.as_str().as_bytes());
        let hash = by.iter().fold(hash, |hash, (field, value)| hash.field(field.as_bytes()).field(value.as_bytes()));
        Self(hash.finish())
    }
}

/// One request's charge to one limit bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Charge {
    /// The limit, by its id in `limits.toml`.
    pub limit: LimitId,
    /// The limit bucket. A request has at most one charge per bucket.
    pub bucket: BucketId,
    /// The bucket's budget per window, in accounting units.
    pub max: u128,
    /// The window, in milliseconds.
    pub window_ms: u64,
    /// The charged amount, in accounting units: more than zero and at most `max`.
    pub amount: u128,
}

/// A limit bucket with its limit's name and the field values that select it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedBucket {
    pub bucket: BucketId,
    pub limit: LimitId,
    /// The fields of `limits.toml` that the limit counts separately by, with their values, in the order of the limit's
    /// `by`.
    pub by: Vec<(String, String)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_buckets_differ_by_limit_field_and_value() {
        let a = LimitId::parse("a").unwrap();
        let b = LimitId::parse("b").unwrap();
        let buckets = [
            BucketId::of(&a, &[]),
            BucketId::of(&b, &[]),
            BucketId::of(&a, &[("key", "hot")]),
            BucketId::of(&a, &[("client", "hot")]),
            BucketId::of(&a, &[("key", "cold")]),
            BucketId::of(&a, &[("key", "h"), ("client", "ot")]),
        ];
        let distinct: std::collections::BTreeSet<_> = buckets.iter().collect();
        assert_eq!(distinct.len(), buckets.len());
    }
}
