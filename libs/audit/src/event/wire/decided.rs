//! The protobuf form of a decision.

use super::digest;
use crate::event::{BadLogEntry, BucketSnapshot};
use crate::schema::BucketSnapshotBody;
use tally_domain::{BucketId, LimitId, UnixMillis};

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
