//! Derives the health findings of a node of version 0.2.0 or older, which reports only its state.

use tally_client::NodeInfo;
use tally_domain::health::{self, Finding, FindingKind};
use tally_ports::store::INTERRUPTIONS_MAX;

pub fn findings(node: &NodeInfo) -> Vec<Finding> {
    let name = &node.node;
    let mut found = Vec::new();
    found.extend(node.bundle_not_after.and_then(|end| health::bundle_expiry(end, node.time, None)));
    found.extend(node.certificates.iter().filter_map(|one| {
        health::certificate_expiry(name, &one.whose, one.name.as_deref().unwrap_or_default(), one.not_after, node.time)
    }));
    found.extend(node.recovering.then(|| health::fenced(name)));
    if let Some(sync) = &node.learning {
        let unfinished: Vec<_> = sync.tellers.iter().filter(|one| !one.done).map(|one| one.node.as_str()).collect();
        found.push(health::state_sync(name, sync.needed, sync.tellers.len(), &unfinished));
    }
    let standby_works = node.hsm.standby.as_ref().map(|standby| standby.error.is_none());
    found.extend(health::hsm_down(name, node.hsm.error.is_none(), standby_works));
    found.extend(matches!(node.work.reload, Some((_, Some(_)))).then(|| health::reload_failed(name)));
    found.extend(node.sinks.iter().filter(|sink| sink.paused).map(|sink| health::sink_paused(name, &sink.name)));
    let blocked = node.suspicions.interrupted_checks.iter().filter(|check| check.times >= INTERRUPTIONS_MAX);
    found.extend(blocked.map(|check| health::peer_blocked(name, &check.node, &check.key, check.times)));
    let replicas =
        |message| Finding::critical(FindingKind::NoFailover, name.as_str(), message, "see docs/operate/replicas.md");
    found.extend(super::replicas::problems(node).into_iter().map(replicas));
    found
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::*;
    use tally_client::CertificateInfo;
    use tally_domain::UnixMillis;

    #[test]
    fn expiry_within_30_days_is_reported_and_expired_node_certificate_is_unhealthy() {
        const DAY_MS: u64 = 86_400_000;
        let certificate = |whose: &str, name: Option<&str>, days: u64| CertificateInfo {
            whose: whose.into(),
            name: name.map(str::to_owned),
            not_after: UnixMillis(days * DAY_MS),
        };
        let certificates = vec![
            certificate("node", None, 103),
            certificate("authority", None, 131),
            certificate("peer", Some("node-2"), 100),
            certificate("client", Some("payouts-1"), 99),
        ];
        let found = findings(&NodeInfo { time: UnixMillis(100 * DAY_MS), certificates, ..node("node-1") });
        let found: Vec<_> = found.iter().map(|one| (one.subject.as_str(), one.is_critical())).collect();
        assert_eq!(found, [("node-1", false), ("node-2", true), ("client payouts-1", false)]);
    }
}
