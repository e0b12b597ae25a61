//! Combines the nodes' own health findings with those that only a comparison of all nodes reveals.

use super::signers::{SignerHealth, signer_health};
use std::collections::{BTreeMap, BTreeSet};
use tally_client::{ClientError, NodeHealth, NodeInfo, QuorumInfo};
use tally_domain::NodeName;
use tally_domain::health::{Finding, FindingKind, Outage, clock_skew};
use tally_domain::reservation::ISSUED_AT_TOLERANCE_MS;
use tally_domain::roster::NodeRole;
use tally_domain::time::median_offset;

pub type NodeResponse<'a> = (&'a str, Result<NodeInfo, ClientError>);

/// The health that each node reports. Nodes of version 0.2.0 and older are absent.
pub type HealthReports = BTreeMap<NodeName, NodeHealth>;

/// A node sees only its own side of these, so they are judged from all responses instead.
const COMBINED_KINDS: [FindingKind; 2] = [FindingKind::KeySigners, FindingKind::ClockSkew];

/// Lists the findings of the whole cluster, the most urgent first. One that several nodes report appears once.
pub fn findings(responses: &[NodeResponse<'_>], reports: &HealthReports) -> Vec<Finding> {
    let mut found = BTreeSet::new();
    let mut bundles = BTreeSet::new();
    for (endpoint, response) in responses {
        let Ok(node) = response else {
            let message = format!("{endpoint} does not respond");
            found.insert(Finding::critical(FindingKind::Unreachable, *endpoint, message, "check the node and its log"));
            continue;
        };
        bundles.insert(node.bundle_digest);
        let own = reports.get(&node.node).map_or_else(|| super::older::findings(node), |own| own.findings.clone());
        found.extend(own.into_iter().filter(|finding| !COMBINED_KINDS.contains(&finding.kind)));
    }
    found.extend(signer_health(responses, reports).iter().filter_map(SignerHealth::finding));
    if bundles.len() > 1 {
        let message = "the nodes have different policy bundles";
        let remedy = "check the log of the node that is behind";
        found.insert(Finding::critical(FindingKind::BundlesDiffer, "bundle", message, remedy));
    }
    found.extend(skewed_clocks(responses).iter().map(|(node, offset_ms)| clock_skew(node, *offset_ms)));
    if let Some(votes) = VoterAvailability::from_responses(responses, reports).filter(|votes| !votes.has_quorum()) {
        found.insert(Finding::critical(FindingKind::Voters, "limits", votes.describe(), "bring those nodes back"));
    }
    found.into_iter().collect()
}

/// Says why a node that responds can nevertheless neither sign nor vote.
pub fn incapacity(reports: &HealthReports, node: &NodeName) -> Option<&'static str> {
    reports.get(node)?.findings.iter().find_map(|finding| match (finding.outage()?, finding.kind) {
        (Outage::Store, _) => Some("cannot use its store"),
        (_, FindingKind::BundleExpiry) => Some("has an expired bundle"),
        _ => None,
    })
}

/// Returns the nodes whose clock offset from the majority is too large for votes on limits, with their offsets.
pub fn skewed_clocks(responses: &[NodeResponse<'_>]) -> BTreeMap<NodeName, i64> {
    let mut skewed = BTreeMap::new();
    for node in responses.iter().filter_map(|(_, response)| response.as_ref().ok()) {
        let peer_offsets =
            || node.peers.iter().filter(|p| p.reachable).filter_map(|p| Some((&p.node, p.clock_offset_ms?)));
        let majority_offset = median_offset(peer_offsets().map(|(_, offset)| offset));
        if is_skewed(majority_offset) {
            skewed.insert(node.node.clone(), majority_offset.saturating_neg());
            continue;
        }
        for (peer, offset) in peer_offsets().filter(|(_, offset)| is_skewed(*offset)) {
            skewed.entry(peer.clone()).or_insert(offset);
        }
    }
    skewed
}

/// Returns whether a clock offset exceeds the tolerance.
pub fn is_skewed(offset_ms: i64) -> bool {
    offset_ms.unsigned_abs() > ISSUED_AT_TOLERANCE_MS
}

/// The voters available for velocity limits, according to the signer that reports the fewest unavailable voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterAvailability {
    quorum: QuorumInfo,
    /// The nodes that cannot vote now.
    missing: Vec<NodeName>,
}

impl VoterAvailability {
    /// Uses the views of the responding signers, because signers lead requests. `None` if no usable signer responds.
    pub fn from_responses(responses: &[NodeResponse<'_>], reports: &HealthReports) -> Option<Self> {
        let responding_nodes = responses.iter().filter_map(|(_, response)| response.as_ref().ok());
        let leaders = responding_nodes
            .filter(|node| node.role == NodeRole::Signer && !node.recovering && node.learning.is_none());
        let leaders = leaders.filter(|node| incapacity(reports, &node.node).is_none());
        leaders.map(|node| Self::seen_by(node, reports)).min_by_key(|votes| votes.missing.len())
    }

    fn seen_by(node: &NodeInfo, reports: &HealthReports) -> Self {
        let unavailable_peers = node.peers.iter().filter(|p| {
            let other_bundle = p.bundle_digest.is_some_and(|digest| digest != node.bundle_digest);
            !p.reachable
                || p.fenced
                || p.learning
                || other_bundle
                || p.clock_offset_ms.is_some_and(is_skewed)
                || incapacity(reports, &p.node).is_some()
        });
        Self { quorum: node.quorum, missing: unavailable_peers.map(|p| p.node.clone()).collect() }
    }

    fn available_count(&self) -> u32 {
        self.quorum.voters.saturating_sub(u32::try_from(self.missing.len()).unwrap_or(u32::MAX))
    }

    /// Whether enough nodes can vote to sign a request that a velocity limit applies to. Always true if the bundle has
    /// no limits.
    pub fn has_quorum(&self) -> bool {
        !self.quorum.limits || self.available_count() >= self.quorum.votes
    }

    /// Describes how many votes are needed and how many are available.
    pub fn describe(&self) -> String {
        let QuorumInfo { voters, votes, .. } = self.quorum;
        match (self.quorum.limits, voters.saturating_sub(votes)) {
            (false, _) => format!("no limits apply; under a limit {votes} of {voters} voters would have to agree"),
            _ if !self.has_quorum() => {
                let names: Vec<_> = self.missing.iter().map(NodeName::as_str).collect();
                format!(
                    "limits: {votes} of {voters} voters needed, {} can vote: limited requests fail without {}",
                    self.available_count(),
                    names.join(", ")
                )
            }
            (true, 0) => format!(
                "limits apply: all {voters} voters must agree, and none may be unreachable; a request that matches \
                 no limit needs only its key's signers"
            ),
            (true, spare) => format!("limits apply: {votes} of {voters} voters must agree; {spare} may be unreachable"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::*;
    use tally_client::PeerInfo;
    use tally_domain::{Digest, Incarnation, UnixMillis};

    const DAY_MS: i64 = 86_400_000;
    const THREE_VOTERS: QuorumInfo = QuorumInfo { voters: 3, votes: 3, faulty: 1, restored: 1, limits: true };
    const FIVE_VOTERS: QuorumInfo = QuorumInfo { voters: 5, votes: 4, ..THREE_VOTERS };

    fn peer(name: &str, offset_ms: i64, reachable: bool) -> PeerInfo {
        PeerInfo {
            node: NodeName::parse(name).unwrap(),
            address: String::new(),
            reachable,
            incarnation: Incarnation(1),
            bundle_digest: Some(Digest::of(b"bundle")),
            clock_offset_ms: Some(offset_ms),
            fenced: false,
            learning: false,
            edition: Some(2),
            role: NodeRole::Signer,
            last_heard: None,
        }
    }

    /// A node whose peers have these clock offsets.
    fn node_with_peer_offsets(name: &str, others: &[(&str, i64)]) -> NodeInfo {
        NodeInfo { peers: others.iter().map(|(name, off)| peer(name, *off, true)).collect(), ..node(name) }
    }

    /// A node in a cluster of five, with `down` peers unreachable.
    fn node_with_peers_down(down: usize) -> NodeInfo {
        let names = ["node-2", "node-3", "node-4", "node-5"];
        let peers = names.iter().enumerate().map(|(i, name)| peer(name, 0, i < names.len() - down));
        NodeInfo { peers: peers.collect(), quorum: FIVE_VOTERS, ..node("node-1") }
    }

    fn problems(responses: &[NodeResponse<'_>]) -> Vec<String> {
        let found = findings(responses, &HealthReports::new());
        found.iter().filter(|one| one.is_critical()).map(ToString::to_string).collect()
    }

    fn node_problems(node: NodeInfo) -> Vec<String> {
        problems(&[("a", Ok(node))])
    }

    #[test]
    fn status_explains_how_many_voters_a_limit_needs() {
        let describe = |quorum| VoterAvailability { quorum, missing: Vec::new() }.describe();
        assert!(
            describe(THREE_VOTERS).starts_with("limits apply: all 3 voters must agree, and none may be unreachable")
        );
        assert_eq!(describe(FIVE_VOTERS), "limits apply: 4 of 5 voters must agree; 1 may be unreachable");
        let none = QuorumInfo { limits: false, ..FIVE_VOTERS };
        assert_eq!(describe(none), "no limits apply; under a limit 4 of 5 voters would have to agree");
    }

    #[test]
    fn voter_shortage_is_reported_with_names_only_if_limits_apply() {
        assert!(node_problems(node_with_peers_down(1)).is_empty());
        let expected = "limits: 4 of 5 voters needed, 3 can vote: limited requests fail without node-4, node-5: bring \
                        those nodes back";
        assert_eq!(node_problems(node_with_peers_down(2)), [expected]);
        let mut no_limits = node_with_peers_down(2);
        no_limits.quorum.limits = false;
        assert!(node_problems(no_limits).is_empty());
        // Peers that are reachable but cannot vote: with a different bundle, fenced, or with a wrong clock.
        let disqualify: [fn(&mut PeerInfo); 3] = [
            |p| p.bundle_digest = Some(Digest::of(b"another")),
            |p| p.fenced = true,
            |p| p.clock_offset_ms = Some(DAY_MS),
        ];
        for disqualify in disqualify {
            let mut one = node_with_peers_down(1);
            disqualify(&mut one.peers[0]);
            assert!(
                node_problems(one)
                    .iter()
                    .any(|t| t.contains("3 can vote: limited requests fail without node-2, node-5"))
            );
        }
        // It is sufficient for one leader to reach a quorum.
        assert!(problems(&[("a", Ok(node_with_peers_down(2))), ("b", Ok(node_with_peers_down(0)))]).is_empty());
    }

    #[test]
    fn clock_skew_of_a_day_is_reported_whichever_node_is_queried() {
        let off = |responses: &[NodeResponse<'_>]| {
            skewed_clocks(responses).into_iter().map(|(n, ms)| (n.to_string(), ms)).collect()
        };
        let expected: Vec<(String, i64)> = vec![("node-3".into(), DAY_MS)];
        let right = || node_with_peer_offsets("node-1", &[("node-2", 40), ("node-3", DAY_MS)]);
        let wrong = || node_with_peer_offsets("node-3", &[("node-1", -DAY_MS), ("node-2", 40 - DAY_MS)]);
        let found: Vec<_> = off(&[("a", Ok(right()))]);
        assert_eq!(found, expected);
        let found: Vec<_> = off(&[("c", Ok(wrong()))]);
        assert_eq!(found, [("node-3".to_owned(), DAY_MS - 40)]);
        assert_eq!(
            node_problems(right()),
            ["the clock of node-3 is 1 day ahead, compared with most nodes: correct it"]
        );
        assert!(node_problems(node_with_peer_offsets("node-1", &[("node-2", 4_999), ("node-3", -5_000)])).is_empty());
    }

    #[test]
    fn status_shows_bundle_expiry_and_warns_in_advance() {
        let node_with_expiry = |until: Option<u64>| {
            let time = UnixMillis(1_000);
            NodeInfo { time, bundle_not_after: until.map(UnixMillis), ..node("node-1") }
        };
        let lines = |until| {
            let responses = [("a", Ok(node_with_expiry(until))), ("b", Ok(node_with_expiry(until)))];
            findings(&responses, &HealthReports::new()).iter().map(Finding::line).collect::<Vec<_>>()
        };
        assert!(lines(None).is_empty() && lines(Some(9 * DAY_MS as u64)).is_empty());
        let ending = lines(Some(2 * DAY_MS as u64));
        assert!(ending.len() == 1 && ending[0].starts_with("WARNING: the policy bundle expires at 1970-01-03"));
        assert!(lines(Some(1_000))[0].starts_with("UNHEALTHY: the policy bundle EXPIRED at 1970-01-01T00:00:01"));
    }

    #[test]
    fn voter_with_a_full_disk_does_not_count() {
        let mut full = NodeHealth::default();
        full.findings.push(Finding::critical(FindingKind::DiskFull, "node-2", "", ""));
        let reports = HealthReports::from([(NodeName::parse("node-2").unwrap(), full)]);
        let found = findings(&[("a", Ok(node_with_peers_down(1)))], &reports);
        assert!(found[0].message.ends_with("fail without node-2, node-5"), "{found:?}");
    }

    #[test]
    fn cluster_is_healthy_only_if_all_nodes_respond_with_same_bundle_and_working_hsm() {
        let mut other = node("node-2");
        other.bundle_digest = Digest::of(b"another");
        let mut broken = node("node-2");
        broken.hsm.error = Some("the token is gone".into());
        let mut broken_standby = node("node-2");
        broken_standby.hsm.standby = Some(Box::new(broken.hsm.clone()));
        let down = ClientError::Deadline { endpoint: "b".into() };
        let reloaded = |fault: Option<&str>| {
            let mut node = node("node-2");
            node.work.reload = Some((UnixMillis(1), fault.map(str::to_owned)));
            node
        };
        let restored = NodeInfo { recovering: true, ..node("node-2") };
        for (second, problem) in [
            (Ok(node("node-2")), ""),
            (Ok(other), "different policy bundles"),
            (Ok(broken), "an HSM of node-2 does not work"),
            (Ok(broken_standby), "an HSM of node-2 does not work"),
            (Ok(restored), "node-2 was restored"),
            (Ok(reloaded(Some("node.pem is not valid now"))), "the last reload of node-2 was refused"),
            (Ok(reloaded(None)), ""),
            (Err(down), "b does not respond"),
        ] {
            let found = problems(&[("a", Ok(node("node-1"))), ("b", second)]);
            assert_eq!(found.len(), usize::from(!problem.is_empty()), "{found:?}");
            assert!(found.iter().all(|f| f.contains(problem)), "{found:?}");
        }
    }
}
