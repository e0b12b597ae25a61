//! Guards against PAN enumeration. A client that knows the first and last digits, which this product itself shows, must
//! guess only the hidden digits, less one for the Luhn check. For sixteen digits, that is 100,000 guesses with the
//! first six and last four known, or 1,000 with the first eight. At the rates below, either takes seven months.
//!
//! A "bucket" here counts one client's queries for card numbers with the same first and last digits. Queries that
//! concern one subject have buckets of their own. These buckets are unrelated to limit buckets.

use crate::pan::Pan;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::digest::TaggedHash;
use tally_domain::{ClientId, SecretBytes, Subject, UnixMillis};

/// How many card numbers with the same first and last digits a client may ask about within a window.
///
/// A merchant with a million cards in one six-digit BIN has a hundred with the same last four digits. Querying those
/// takes five hours. With eight digits shown, a merchant reaches twenty such cards at 200,000 cards in one BIN. A
/// larger merchant spreads its queries over days, or uses a domain that always issues a new card token, where a query
/// reveals nothing.
pub const DISTINCT_MAX: usize = 20;

/// The window: an hour if at least [`BASELINE_CANDIDATES`] card numbers share the known digits, so that waiting it out
/// is no way around the guard. If fewer do, the window is longer by the same factor.
pub const WINDOW_MS: u64 = 3_600_000;

/// How many card numbers of sixteen digits share the first six and the last four.
const BASELINE_CANDIDATES: u64 = 100_000;

/// The number of leading digits that are commonly known from other sources, such as receipts.
const PUBLIC_PREFIX_DIGITS: usize = 6;

/// Maximum number of tracked buckets (client, first digits, last digits), about 60 MB at worst. A card number counts in
/// up to two.
pub const BUCKETS_MAX: usize = 200_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GuardLimits {
    /// The maximum number of card numbers with the same first and last digits that a client may query.
    pub distinct_max: usize,
    /// The time window. It is extended if few card numbers share those digits.
    pub window_ms: u64,
    /// The maximum number of buckets (client, first digits, last digits) to track.
    pub buckets_max: usize,
}

impl Default for GuardLimits {
    fn default() -> Self {
        Self { distinct_max: DISTINCT_MAX, window_ms: WINDOW_MS, buckets_max: BUCKETS_MAX }
    }
}

/// The client has asked about too many neighbouring card numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many different card numbers with the same first and last digits; wait, or ask an administrator")]
pub struct TooManyQueries {
    /// The moment from which one more is allowed.
    pub retry_at: UnixMillis,
}

/// Tracks the card numbers that clients have queried, as hashes keyed with a per-process secret.
pub struct EnumerationGuard {
    limits: GuardLimits,
    secret: SecretBytes,
    buckets: BTreeMap<Bucket, Vec<Query>>,
    /// The buckets in eviction order: fewest card numbers first, then least recently used. To evict its own bucket, a
    /// client must fill all others to the same level.
    eviction_order: BTreeSet<(usize, UnixMillis, Bucket)>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Bucket {
    client: ClientId,
    /// A hash of the subject, for queries that reveal only that subject's cards.
    subject: Option<[u8; 8]>,
    visible_digits: String,
}

struct Query {
    tag: [u8; 8],
    at: UnixMillis,
}

impl EnumerationGuard {
    /// Creates an empty guard. `secret` is generated for this process and never stored.
    pub fn new(limits: GuardLimits, secret: SecretBytes) -> Self {
        Self { limits, secret, buckets: BTreeMap::new(), eviction_order: BTreeSet::new() }
    }

    /// Counts a client's query for a card number. A repeated query within the window does not count.
    ///
    /// # Errors
    /// [`TooManyQueries`]: the question must not be answered, and does not count.
    pub fn check_query(&mut self, client: &ClientId, pan: &Pan, now: UnixMillis) -> Result<(), TooManyQueries> {
        self.check_query_about(client, None, pan, now)
    }

    /// As [`Self::check_query`]. With a subject, the query reveals only whether that subject has the card, and is
    /// counted for that subject alone. A full bucket admits only the numbers that it has seen, so one that all customers
    /// of a card form shared would show each of them the others' cards.
    ///
    /// # Errors
    /// [`TooManyQueries`].
    pub fn check_query_about(
        &mut self,
        client: &ClientId,
        subject: Option<&Subject>,
        pan: &Pan,
        now: UnixMillis,
    ) -> Result<(), TooManyQueries> {
        let tag = self.tag(pan.expose());
        let subject = subject.map(|subject| self.tag(subject.as_str().as_bytes()));
        // Receipts of other companies show six digits at most; this product shows up to eight.
        let visible = pan.visible_prefix_len();
        let known = BTreeSet::from([visible.min(PUBLIC_PREFIX_DIGITS), visible]);
        let buckets = known.into_iter().map(|digits| {
            let visible_digits = format!("{}*{}", pan.first_digits(digits), pan.last_four_digits());
            (
                Bucket { client: client.clone(), subject, visible_digits },
                self.limits.window_ms.saturating_mul(window_factor(pan, digits)),
            )
        });
        let buckets: Vec<_> = buckets.collect();
        let mut all: Vec<_> = buckets.into_iter().map(|(bucket, ms)| (self.take(&bucket), bucket, ms)).collect();
        let mut refusal: Option<TooManyQueries> = None;
        for (queries, _, window_ms) in &mut all {
            queries.retain(|s| s.at.plus(*window_ms) > now);
            if queries.len() >= self.limits.distinct_max && queries.iter().all(|s| s.tag != tag) {
                let oldest = queries.iter().map(|s| s.at).min().unwrap_or(now);
                let retry_at = oldest.plus(*window_ms).max(refusal.map_or(now, |refusal| refusal.retry_at));
                refusal = Some(TooManyQueries { retry_at });
            }
        }
        for (mut queries, bucket, _) in all {
            match queries.iter_mut().find(|s| s.tag == tag) {
                _ if refusal.is_some() => {}
                Some(known) => known.at = known.at.max(now),
                None => queries.push(Query { tag, at: now }),
            }
            self.put(bucket, queries);
        }
        refusal.map_or(Ok(()), Err)
    }

    /// How many buckets (client, first digits, last digits) are remembered.
    pub fn buckets(&self) -> usize {
        self.buckets.len()
    }

    fn tag(&self, bytes: &[u8]) -> [u8; 8] {
        let hash = TaggedHash::new("tally/v1/guard").field(self.secret.expose()).field(bytes).finish();
        let mut tag = [0; 8];
        tag.iter_mut().zip(hash.0).for_each(|(to, from)| *to = from);
        tag
    }

    fn take(&mut self, bucket: &Bucket) -> Vec<Query> {
        let queries = self.buckets.remove(bucket).unwrap_or_default();
        self.eviction_order.remove(&eviction_key(bucket.clone(), &queries));
        queries
    }

    fn put(&mut self, bucket: Bucket, queries: Vec<Query>) {
        self.eviction_order.insert(eviction_key(bucket.clone(), &queries));
        self.buckets.insert(bucket, queries);
        while self.buckets.len() > self.limits.buckets_max {
            let Some((.., evicted_bucket)) = self.eviction_order.pop_first() else { break };
            self.buckets.remove(&evicted_bucket);
        }
    }
}

/// The factor by which the window is longer for a card number with so many known first digits, and the last four.
fn window_factor(pan: &Pan, first: usize) -> u64 {
    let hidden = usize::from(pan.digits()).saturating_sub(first + 4);
    // The check digit follows from the others.
    let free_digits = u32::try_from(hidden.saturating_sub(1)).unwrap_or(u32::MAX);
    (BASELINE_CANDIDATES / 10_u64.checked_pow(free_digits).unwrap_or(BASELINE_CANDIDATES)).max(1)
}

fn eviction_key(bucket: Bucket, queries: &[Query]) -> (usize, UnixMillis, Bucket) {
    (queries.len(), queries.iter().map(|s| s.at).max().unwrap_or(UnixMillis(0)), bucket)
}
