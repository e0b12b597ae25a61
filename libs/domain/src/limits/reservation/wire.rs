//! The canonical encoding of reservations in votes.

use super::{BadReservation, BucketReservation, Interval, Reservations};
use crate::base::digest::Digest;
use crate::base::time::UnixMillis;
use crate::limits::limit::BucketId;
use crate::request::intent::decode_canonical;
use prost::Message as _;
use tally_formats::{BucketReservationBody, ReservationsBody};

impl Reservations {
    /// Canonical bytes; never empty.
    pub fn to_bytes(&self) -> Vec<u8> {
        let bucket = |reservation: &BucketReservation| BucketReservationBody {
            bucket: reservation.bucket.0.0.to_vec(),
            max: reservation.max.to_be_bytes().to_vec(),
            window_ms: reservation.window_ms,
            intervals: reservation.intervals.iter().map(|range| range.to_bytes()).collect(),
        };
        ReservationsBody { issued_at_ms: self.issued_at.0, buckets: self.buckets.iter().map(bucket).collect() }
            .encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadReservation`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadReservation> {
        let body: ReservationsBody = decode_canonical(bytes).map_err(|_| BadReservation::Malformed)?;
        let buckets = body.buckets.iter().map(read_bucket).collect::<Result<_, _>>()?;
        Self::from_sorted(UnixMillis(body.issued_at_ms), buckets)
    }
}

fn read_bucket(body: &BucketReservationBody) -> Result<BucketReservation, BadReservation> {
    let bucket = Digest::from_slice(&body.bucket).map(BucketId).ok_or(BadReservation::Malformed)?;
    let max = number(&body.max).ok_or(BadReservation::Malformed)?;
    let intervals = body
        .intervals
        .iter()
        .map(|b| Interval::from_bytes(b).ok_or(BadReservation::Malformed))
        .collect::<Result<_, _>>()?;
    BucketReservation::from_parts(bucket, max, body.window_ms, intervals)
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
