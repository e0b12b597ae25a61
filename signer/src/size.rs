//! The allowances for requests that take longer than one signature: those with large content, which every node must
//! fetch and decode, and those with several signatures.

use crate::sign_permit::Permit;
use std::time::Duration;
use tally_domain::reservation::BUCKETS_MAX;
use tally_domain::signatures::SIGNATURES_MAX;
use tally_domain::{EditionRule, Intent};

/// Content up to this size is decoded and decided within milliseconds. An intent has room for four times as much, which
/// is a Bitcoin transaction with 500 inputs or a batch of 500 payments.
const SMALL_CONTENT_MAX_BYTES: usize = 16 * 1024;

/// Fetching, logging and decoding the largest content takes a second or two. This leaves room for a busy machine.
pub const LARGE_STEP_TIME: Duration = Duration::from_secs(15);

/// The time for each further signature. ECDSA needs a round trip for every four, so this suffices between continents.
/// The largest request then ends within five minutes, the default validity of an intent.
const SIGNATURE_TIME: Duration = Duration::from_millis(150);

/// Whether decoding and deciding a request may take long enough to delay other work.
pub fn is_large(intent: &Intent) -> bool {
    intent.detached.is_some() || intent.content.len() > SMALL_CONTENT_MAX_BYTES
}

/// How much longer than usual a node waits for one step of a peer, such as its vote.
pub fn extra_step_time(intent: &Intent) -> Duration {
    if is_large(intent) { LARGE_STEP_TIME } else { Duration::ZERO }
}

/// How much longer than one signature this many may take.
pub fn extra_signing_time(signatures: usize) -> Duration {
    SIGNATURE_TIME.saturating_mul(u32::try_from(signatures.saturating_sub(1)).unwrap_or(u32::MAX))
}

/// Whether a request has so many signatures that it occupies a core for seconds.
pub fn is_long(signatures: usize) -> bool {
    signatures > SIGNATURES_MAX
}

/// Whether the partial signatures or the votes of a request may exceed the size of an ordinary peer message.
pub(crate) fn needs_large_messages(permit: &Permit) -> bool {
    is_long(permit.subject().jobs().count()) || permit.charges().len() > BUCKETS_MAX
}

/// Whether the leader issues a request's limit reservations again when its presignatures are ready. Voters may find the
/// time of the proposal too old by then. All signers must expect the message, so the edition decides.
pub(crate) fn reissues_reservations(permit: &Permit) -> bool {
    let request = permit.subject();
    let is_always_slow = request.jobs().count() > 1 || is_large(request.intent());
    let rule =
        if is_always_slow { EditionRule::LargeRequestsReserveAgain } else { EditionRule::AllRequestsReserveAgain };
    request.verified().edition().has(rule) && !permit.charges().is_empty()
}
