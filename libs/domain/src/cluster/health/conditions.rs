//! The findings that both nodes and clients produce. A client derives them from the status of a 0.2.0 node, which
//! reports none itself.

use super::{Finding, FindingKind};
use crate::base::ids::{KeyName, LimitId, NodeName};
use crate::base::time::{UnixMillis, format_offset};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// How long before a bundle expires to warn. Somebody who checks once a day still has a full week to renew it.
pub const BUNDLE_WARNING_MS: u64 = 8 * DAY_MS;

/// How long before a TLS certificate of the cluster expires to warn. This leaves time for a manual renewal.
pub const CERTIFICATE_WARNING_MS: u64 = 30 * DAY_MS;

/// Reports a bundle that expires soon or has expired. `renewal_start` is the start of a renewal signed in advance.
pub fn bundle_expiry(not_after: UnixMillis, now: UnixMillis, renewal_start: Option<UnixMillis>) -> Option<Finding> {
    if now.plus(BUNDLE_WARNING_MS) < not_after {
        return None;
    }
    let has_expired = not_after <= now;
    let message = if has_expired {
        format!("the policy bundle EXPIRED at {not_after}, so nothing is signed, unwrapped or revealed")
    } else {
        format!("the policy bundle expires at {not_after}, when signing, unwrapping and card reveals will stop")
    };
    let remedy = match renewal_start {
        Some(start) if start <= now => "run `tally policy status` to see why its renewal is not active yet".into(),
        Some(start) if start <= not_after => format!("keep the nodes running for the renewal scheduled at {start}"),
        _ => "have the admins run `tally policy renew`".into(),
    };
    let finding = Finding::warning(FindingKind::BundleExpiry, "bundle", message, remedy);
    Some(finding.critical_if(has_expired).with_date(not_after))
}

/// Reports a TLS certificate in the status of `node` that expires soon or has expired. `whose` and `name` are the
/// fields of that status. An expired client certificate is only a warning, because the nodes keep working.
pub fn certificate_expiry(
    node: &NodeName,
    whose: &str,
    name: &str,
    not_after: UnixMillis,
    now: UnixMillis,
) -> Option<Finding> {
    if now.plus(CERTIFICATE_WARNING_MS) < not_after {
        return None;
    }
    let holder = match whose {
        "node" => node.to_string(),
        "peer" => name.to_owned(),
        "authority" => format!("the authority of {node}"),
        _ => format!("{whose} {name}"),
    };
    let has_expired = not_after <= now;
    let state = if has_expired { format!("has expired ({not_after})") } else { format!("expires at {not_after}") };
    let message = format!("the TLS certificate of {holder} {state}");
    let remedy = "renew it; see docs/operate/certificates.md";
    let finding = Finding::warning(FindingKind::Certificate, holder, message, remedy);
    Some(finding.critical_if(has_expired && whose != "client").with_date(not_after))
}

/// A limit refuses requests because a node has pruned reservations that may still count.
pub fn limit_blocked(limit: &LimitId, until: UnixMillis) -> Finding {
    let message = format!(
        "limit {limit} is blocked until {until}, because it was used while the clocks ran ahead, or its window was \
         extended"
    );
    let remedy = "wait until then, or have the admins give the limit a new ID; see docs/runbooks/clock-errors.md";
    Finding::critical(FindingKind::LimitBlocked, limit.as_str(), message, remedy).with_date(until)
}

/// A node's clock is `offset_ms` ahead of most others.
pub fn clock_skew(node: &NodeName, offset_ms: i64) -> Finding {
    let message = format!("the clock of {node} is {}, compared with most nodes", format_offset(offset_ms));
    Finding::critical(FindingKind::ClockSkew, node.as_str(), message, "correct it")
}

/// A node was restored from an older copy.
pub fn fenced(node: &NodeName) -> Finding {
    let message = format!("{node} was restored from an older copy, and is inactive until its peers accept it");
    Finding::critical(FindingKind::Fenced, node.as_str(), message, "follow docs/runbooks/restore.md")
}

/// A new machine needs state sync from `needed` nodes. It has `sources` sync sources, including the `unfinished` ones.
pub fn state_sync(node: &NodeName, needed: u32, sources: usize, unfinished: &[&str]) -> Finding {
    let cause = if sources < needed as usize {
        "too few sync sources remain, so it cannot finish state sync and must be replaced".into()
    } else if unfinished.is_empty() {
        "it is storing the keys that it received".into()
    } else {
        format!("it is waiting for state sync from {}", unfinished.join(", "))
    };
    let message = format!("{node} is a new machine and does not vote yet: {cause}");
    Finding::critical(FindingKind::StateSync, node.as_str(), message, "see docs/operate/nodes.md")
}

/// Reports a failed HSM, given whether the node's primary and its standby, if any, work.
pub fn hsm_down(node: &NodeName, primary_works: bool, standby_works: Option<bool>) -> Option<Finding> {
    let kind = match (primary_works, standby_works) {
        (true, None | Some(true)) => return None,
        (false, None | Some(false)) => FindingKind::Hsm,
        _ => FindingKind::HsmRedundancy,
    };
    let message = format!("an HSM of {node} does not work");
    Some(Finding::critical(kind, node.as_str(), message, "run `tally hsm status` for the cause"))
}

/// A node refused the files of its last reload.
pub fn reload_failed(node: &NodeName) -> Finding {
    let remedy = "correct the error that `tally node status --verbose` shows, and send the node SIGHUP";
    Finding::critical(
        FindingKind::ReloadFailed,
        node.as_str(),
        format!("the last reload of {node} was refused"),
        remedy,
    )
}

/// A node has stopped retrying an event sink.
pub fn sink_paused(node: &NodeName, sink: &str) -> Finding {
    let message = format!("sink {sink} of {node} is paused");
    Finding::critical(FindingKind::Sink, sink, message, "fix it, and send the node SIGHUP")
}

pub fn peer_blocked(node: &NodeName, peer: &NodeName, key: &KeyName, interruptions: u32) -> Finding {
    let message = format!("{node} no longer signs with {peer} for key {key} after {interruptions} interrupted checks");
    Finding::critical(FindingKind::PeerBlocked, key.as_str(), message, format!("run `tally key refresh {key}`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity;

    #[test]
    fn expired_certificate_is_critical_for_a_peer_and_a_warning_for_a_client() {
        let node = NodeName::parse("node-1").unwrap();
        let not_after = UnixMillis(90 * DAY_MS);
        let severity =
            |whose, now| certificate_expiry(&node, whose, "other", not_after, now).map(|finding| finding.severity);
        assert_eq!(severity("peer", UnixMillis(0)), None);
        assert_eq!(severity("peer", UnixMillis(not_after.0 - 1)), Some(Severity::Warning));
        assert_eq!(severity("peer", not_after), Some(Severity::Critical));
        assert_eq!(severity("client", not_after), Some(Severity::Warning));
    }
}
