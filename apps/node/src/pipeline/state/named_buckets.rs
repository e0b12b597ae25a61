//! Tracks which limit buckets have a readable name in the store.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use tally_domain::BucketId;

/// Buckets whose names have been stored since startup. A limit has a few, or one per destination.
#[derive(Default)]
pub struct NamedBuckets(Mutex<BTreeSet<BucketId>>);

/// Maximum buckets tracked. Beyond that, names are stored again, which is harmless.
const NAMED_MAX: usize = 10_000;

impl NamedBuckets {
    /// Whether a bucket's name is stored.
    pub fn contains(&self, bucket: &BucketId) -> bool {
        self.0.lock().contains(bucket)
    }

    /// Records that a bucket's name is stored. Returns `true` the first time.
    pub fn insert(&self, bucket: BucketId) -> bool {
        let mut buckets = self.0.lock();
        if buckets.len() >= NAMED_MAX {
            buckets.clear();
        }
        buckets.insert(bucket)
    }
}
