//! The wire format of a state sync page. Its contents are unverified.

/// One page of the state that a sync source sends to a new machine.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Page {
    /// The sync source's clock.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// Where the next page begins; none after the last.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub next: Option<Vec<u8>>,
    /// Each is an encoded [`InheritedRequest`](tally_domain::inherited::InheritedRequest).
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub requests: Vec<Vec<u8>>,
    #[prost(message, repeated, tag = "4")]
    pub reservations: Vec<Reservation>,
    #[prost(message, repeated, tag = "5")]
    pub buckets: Vec<Bucket>,
    #[prost(message, repeated, tag = "6")]
    pub names: Vec<KeyEntry>,
    /// Encoded certificates that lift freezes.
    #[prost(bytes = "vec", repeated, tag = "7")]
    pub unfreezes: Vec<Vec<u8>>,
    /// Encoded signed messages of the active freezes.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub freezes: Vec<Vec<u8>>,
    /// Encoded certificates that retire or destroy keys.
    #[prost(bytes = "vec", repeated, tag = "9")]
    pub retirements: Vec<Vec<u8>>,
    /// [Encoded tombstones](crate::tombstones::encode). They exist only from bundle edition 3.
    #[prost(bytes = "vec", repeated, tag = "10")]
    pub tombstones: Vec<Vec<u8>>,
    /// The source's expiry mark, in the page after its last tombstone. It exists only from bundle edition 4.
    #[prost(uint64, optional, tag = "11")]
    pub expiry_mark_ms: Option<u64>,
}

/// A reservation (`VotedReservation`) with its limit bucket.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reservation {
    /// The limit bucket's ID.
    #[prost(bytes = "vec", tag = "1")]
    pub bucket: Vec<u8>,
    /// The ID of the one-time effect that the reservation is for, such as an EVM transaction with a given nonce.
    #[prost(bytes = "vec", tag = "2")]
    pub exclusion_key: Vec<u8>,
    /// The request that made the reservation.
    #[prost(bytes = "vec", tag = "3")]
    pub request: Vec<u8>,
    /// The reserved ranges, encoded as in votes.
    #[prost(bytes = "vec", repeated, tag = "4")]
    pub intervals: Vec<Vec<u8>>,
    /// When it was first issued.
    #[prost(uint64, tag = "5")]
    pub first_ms: u64,
    /// When it was last issued.
    #[prost(uint64, tag = "6")]
    pub last_ms: u64,
}

/// A limit bucket ([`BucketRow`](tally_ports::store::BucketRow)).
#[derive(Clone, PartialEq, prost::Message)]
pub struct Bucket {
    #[prost(bytes = "vec", tag = "1")]
    pub bucket: Vec<u8>,
    /// Reservations last issued before this time may have been pruned.
    #[prost(uint64, tag = "2")]
    pub pruned_before_ms: u64,
    /// The bucket's limit, or empty if the sync source does not know it.
    #[prost(string, tag = "3")]
    pub limit: String,
    /// The fields that the limit counts by.
    #[prost(string, repeated, tag = "4")]
    pub fields: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub values: Vec<String>,
}

/// A [`SyncedKeyName`](tally_ports::store::SyncedKeyName).
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyEntry {
    #[prost(string, tag = "1")]
    pub name: String,
    /// Encoded record.
    #[prost(bytes = "vec", tag = "2")]
    pub record: Vec<u8>,
    /// Encoded certificate.
    #[prost(bytes = "vec", tag = "3")]
    pub certificate: Vec<u8>,
    /// Encoded envelope of the intent that made a key in an HSM.
    #[prost(bytes = "vec", tag = "4")]
    pub intent: Vec<u8>,
}
