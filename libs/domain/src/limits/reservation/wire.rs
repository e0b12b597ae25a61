//! The canonical encoding of reservations in votes.

use super::{BadReservation, BucketReservation, Interval, Reservations};
use crate::base::digest::Digest;
use crate::base::time::UnixMillis;
use crate::limits::limit::BucketId;
use crate::request::intent::decode_canonical;
use prost::Message as _;

#[derive(Clone, PartialEq, prost::Message)]
struct Body {
    #[prost(uint64, tag = "1")]
    issued_at_ms: u64,
    #[prost(message, repeated, tag = "2")]
    buckets: Vec<BucketBody>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct BucketBody {
    #[prost(bytes = "vec", tag = "1")]
    bucket: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    max: Vec<u8>,
    #[prost(uint64, tag = "3")]
    window_ms: u64,
    /// The start and end of each range, sixteen big-endian bytes each.
    #[prost(bytes = "vec", repeated, tag = "4")]
    intervals: Vec<Vec<u8>>,
}

impl Reservations {
    /// Canonical bytes; never empty.
    pub fn to_bytes(&self) -> Vec<u8> {
        let bucket = |l: &BucketReservation| BucketBody {
            bucket: l.bucket.0.0.to_vec(),
            max: l.max.to_be_bytes().to_vec(),
            window_ms: l.window_ms,
            intervals: l.intervals.iter().map(|range| range.to_bytes()).collect(),
        };
        Body { issued_at_ms: self.issued_at.0, buckets: self.buckets.iter().map(bucket).collect() }.encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadReservation`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadReservation> {
        let body: Body = decode_canonical(bytes).map_err(|_| BadReservation::Malformed)?;
        let buckets = body.buckets.iter().map(BucketBody::read).collect::<Result<_, _>>()?;
        Self::from_sorted(UnixMillis(body.issued_at_ms), buckets)
    }
}

impl BucketBody {
    fn read(&self) -> Result<BucketReservation, BadReservation> {
        let bucket = Digest::from_slice(&self.bucket).map(BucketId).ok_or(BadReservation::Malformed)?;
        let max = number(&self.max).ok_or(BadReservation::Malformed)?;
        let intervals = self
            .intervals
            .iter()
            .map(|b| Interval::from_bytes(b).ok_or(BadReservation::Malformed))
            .collect::<Result<_, _>>()?;
        BucketReservation::of_bucket(bucket, max, self.window_ms, intervals)
    }
}

impl Interval {
    /// Its two ends, sixteen big-endian bytes each.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.from.to_be_bytes(), self.to.to_be_bytes()].concat()
    }

    /// Reads the bytes of [`Interval::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (from, to) = bytes.split_at_checked(16)?;
        Self::new(number(from)?, number(to)?)
    }
}

fn number(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}
