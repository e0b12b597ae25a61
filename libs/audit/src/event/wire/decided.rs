//! The protobuf form of a decision.

use super::parse_digest;
use crate::event::{BadLogEntry, BucketSnapshot};
use crate::schema::BucketSnapshotBody;
use tally_domain::{BucketId, LimitId, UnixMillis};

impl From<&BucketSnapshot> for BucketSnapshotBody {
    fn from(snapshot: &BucketSnapshot) -> Self {
        Self {
            limit: snapshot.limit.to_string(),
            bucket: snapshot.bucket.0.0.to_vec(),
            max: snapshot.max.to_be_bytes().to_vec(),
            window_ms: snapshot.window_ms,
            amount: snapshot.amount.to_be_bytes().to_vec(),
            used: snapshot.used.to_be_bytes().to_vec(),
            available_at_ms: snapshot.available_at.map(|at| at.0),
        }
    }
}

impl TryFrom<BucketSnapshotBody> for BucketSnapshot {
    type Error = BadLogEntry;

    fn try_from(snapshot: BucketSnapshotBody) -> Result<Self, BadLogEntry> {
        Ok(Self {
            limit: LimitId::parse(&snapshot.limit).map_err(|_| BadLogEntry::Field("limits.limit"))?,
            bucket: BucketId(parse_digest("limits.line", &snapshot.bucket)?),
            max: parse_units("limits.max", &snapshot.max)?,
            window_ms: snapshot.window_ms,
            amount: parse_units("limits.amount", &snapshot.amount)?,
            used: parse_units("limits.taken", &snapshot.used)?,
            available_at: snapshot.available_at_ms.map(UnixMillis),
        })
    }
}

fn parse_units(field: &'static str, bytes: &[u8]) -> Result<u128, BadLogEntry> {
    bytes.try_into().map(u128::from_be_bytes).map_err(|_| BadLogEntry::Field(field))
}
