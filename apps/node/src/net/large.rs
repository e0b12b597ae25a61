//! The allowances of calls between nodes about a large request: a higher limit on the message, and a longer timeout.
//!
//! The caller marks a call whose message exceeds the ordinary limit. Marked calls have a small quota of their own
//! (`load`), so the higher limit does not multiply the memory that a caller can occupy.

use std::time::Duration;

/// Largest message about a large request. The largest real one reports an attempt of sixteen signers, with 1.9 MiB of
/// partial signatures for Taproot inputs and 2.7 MiB of votes.
pub const LARGE_MESSAGE_MAX_BYTES: usize = 6 * 1024 * 1024;

/// The header that marks a call.
const HEADER: &str = "tally-large";

/// A stream carries any number of calls, so its messages always have the ordinary limit.
const STREAM_PATH: &str = "/tally.v1.PeerService/Multiplex";

tokio::task_local! {
    static EXTRA_TIME: Duration;
}

/// Marks a call whose message exceeds the ordinary limit.
pub fn mark<T>(request: &mut tonic::Request<T>) {
    request.metadata_mut().insert(HEADER, tonic::metadata::MetadataValue::from_static("1"));
}

/// Whether a call may have a message of [`LARGE_MESSAGE_MAX_BYTES`].
pub fn is_marked<B>(request: &http::Request<B>) -> bool {
    request.headers().contains_key(HEADER) && request.uri().path() != STREAM_PATH
}

/// Lengthens the timeout of the calls to peers that `work` makes. The caller's deadline still applies.
pub fn with_extra_time<T>(extra: Duration, work: impl Future<Output = T>) -> impl Future<Output = T> {
    EXTRA_TIME.scope(extra, work)
}

/// The time that [`with_extra_time`] has added.
pub fn extra_time() -> Duration {
    EXTRA_TIME.try_with(|extra| *extra).unwrap_or_default()
}
