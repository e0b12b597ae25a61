//! Readable names for limit buckets. Votes identify a bucket only by its hash, but users need to see its limit and whom
//! it applies to.

use crate::ids::LimitId;
use crate::limit::BucketId;

/// A limit bucket with its limit's name and the field values that select it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedBucket {
    /// The bucket's ID.
    pub bucket: BucketId,
    /// The limit.
    pub limit: LimitId,
    /// The fields of `limits.toml` that the limit counts separately by, with their values, in the order of the limit's
    /// `by`.
    pub by: Vec<(String, String)>,
}
