//! Explains why a node rejects an intent as too early or expired, by comparing the node's time in the error with the
//! local clock.

use crate::error::ClientError;
use crate::params::now;
use tally_domain::UnixMillis;
use tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;
use tally_domain::time::describe_offset;

/// Adds the offset between the local clock and the node's clock to an error about the intent's validity period.
pub(crate) fn explain(mut error: ClientError) -> ClientError {
    let ClientError::Refused(refused) = &mut error else { return error };
    if let Some(clock) = refused.node_clock().and_then(|(node, remote)| describe_skew(now(), remote, node)) {
        refused.metadata.insert("clock".into(), clock);
    }
    error
}

/// Describes the offset if it exceeds the skew tolerated between nodes. A smaller offset may just be call latency.
fn describe_skew(local: UnixMillis, remote: UnixMillis, node: &str) -> Option<String> {
    let offset = i64::try_from(i128::from(local.0) - i128::from(remote.0)).ok()?;
    let is_skewed = offset.unsigned_abs() > ISSUED_AT_TOLERANCE_MS;
    is_skewed.then(|| format!("{}; set the clock that is wrong", describe_offset(offset, "this machine", node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_of_minutes_is_reported_and_skew_of_seconds_is_not() {
        let remote = UnixMillis(1_000_000_000);
        let message = |local| describe_skew(local, remote, "node-2");
        let behind = "this machine's clock is 7 min behind node-2's; set the clock that is wrong";
        assert_eq!(message(remote.minus(420_000)).as_deref(), Some(behind));
        assert!(message(remote.plus(420_000)).is_some_and(|message| message.contains("7 min ahead of node-2's")));
        assert_eq!((message(remote), message(remote.plus(ISSUED_AT_TOLERANCE_MS))), (None, None));
    }
}
