//! Generates request IDs.

use super::now;
use crate::error::ClientError;
use tally_domain::{RequestId, UnixMillis};

/// How long new IDs share their first two bytes. A busy node receives about one index page of IDs in this time.
const TICK_MS: u64 = 16;

/// Generates a request ID from two bytes of the clock and 14 random bytes.
///
/// Concurrent requests are then neighbours in a node's indexes, so that one commit writes fewer pages. A whole
/// timestamp would leave fewer random bits, and would make the IDs of one day look alike.
pub(crate) fn new_request_id() -> Result<RequestId, ClientError> {
    request_id_at(now())
}

fn request_id_at(time: UnixMillis) -> Result<RequestId, ClientError> {
    let mut id = random_id()?;
    [.., id.0[0], id.0[1]] = (time.0 / TICK_MS).to_be_bytes();
    Ok(id)
}

/// Generates an ID from 16 random bytes.
pub(crate) fn random_id() -> Result<RequestId, ClientError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|_| ClientError::Randomness)?;
    Ok(RequestId(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_one_moment_share_only_two_bytes() {
        let ids: Vec<_> = (0..128).map(|_| u128::from_be_bytes(request_id_at(UnixMillis(5)).unwrap().0)).collect();
        let varying_bits = ids.iter().fold(0, |bits, id| bits | (id ^ ids[0]));
        assert_eq!(varying_bits, u128::MAX >> 16);
    }

    #[test]
    fn ids_of_successive_ticks_ascend() {
        assert!((0..1_000).map(|tick| request_id_at(UnixMillis(tick * TICK_MS)).unwrap().0).is_sorted());
    }
}
