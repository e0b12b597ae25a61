//! The protobuf form of a decision.

use super::digest;
use super::verdict::Verdict_;
use crate::event::{BadLogEntry, BucketSnapshot};
use tally_domain::{BucketId, LimitId, UnixMillis};

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DecidedBody {
    #[prost(string, tag = "1")]
    pub(super) tenant: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) request_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(super) intent_digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) bundle: Vec<u8>,
    #[prost(string, tag = "5")]
    pub(super) summary: String,
    #[prost(oneof = "Verdict_", tags = "6, 7")]
    pub(super) verdict: Option<Verdict_>,
    /// Only where a limit applies.
    #[prost(message, repeated, tag = "8")]
    pub(super) limits: Vec<BucketSnapshotBody>,
}

/// The usage of a limit bucket. Amounts are 16 bytes, big-endian.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct BucketSnapshotBody {
    #[prost(string, tag = "1")]
    limit: String,
    #[prost(bytes = "vec", tag = "2")]
    bucket: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    max: Vec<u8>,
    #[prost(uint64, tag = "4")]
    window_ms: u64,
    #[prost(bytes = "vec", tag = "5")]
    amount: Vec<u8>,
    #[prost(bytes = "vec", tag = "6")]
    used: Vec<u8>,
    /// Set only if the remaining budget was insufficient.
    #[prost(uint64, optional, tag = "7")]
    available_at_ms: Option<u64>,
}

impl From<&BucketSnapshot> for BucketSnapshotBody {
    fn from(l: &BucketSnapshot) -> Self {
        Self {
            limit: l.limit.to_string(),
            bucket: l.bucket.0.0.to_vec(),
            max: l.max.to_be_bytes().to_vec(),
            window_ms: l.window_ms,
            amount: l.amount.to_be_bytes().to_vec(),
            used: l.used.to_be_bytes().to_vec(),
            available_at_ms: l.available_at.map(|at| at.0),
        }
    }
}

impl TryFrom<BucketSnapshotBody> for BucketSnapshot {
    type Error = BadLogEntry;

    fn try_from(l: BucketSnapshotBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            limit: LimitId::parse(&l.limit).map_err(|_| BadLogEntry::Field("limits.limit"))?,
            bucket: BucketId(digest("limits.line", &l.bucket)?),
            max: units("limits.max", &l.max)?,
            window_ms: l.window_ms,
            amount: units("limits.amount", &l.amount)?,
            used: units("limits.taken", &l.used)?,
            available_at: l.available_at_ms.map(UnixMillis),
        })
    }
}

fn units(field: &'static str, bytes: &[u8]) -> Result<u128, BadLogEntry> {
    bytes.try_into().map(u128::from_be_bytes).map_err(|_| BadLogEntry::Field(field))
}
