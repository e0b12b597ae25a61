//! Asks every node in the profile for its status.

use super::health::{HealthReports, NodeResponse, findings};
use crate::hsm::notes::HsmNotes;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_client::{Client, NodeInfo, PeerInfo};
use tally_domain::health::FindingKind;
use tally_domain::time::median_offset;
use tally_domain::{Digest, NodeName, UnixMillis};

/// Two heartbeats and a margin. Nodes that still disagree after this time have a real problem.
const SETTLE_MAX: Duration = Duration::from_secs(5);

const SETTLE_PAUSE: Duration = Duration::from_millis(250);

/// The responses of all endpoints.
#[derive(Default)]
pub struct Survey<'a> {
    pub responses: Vec<NodeResponse<'a>>,
    pub reports: HealthReports,
    pub hsm_notes: BTreeMap<NodeName, HsmNotes>,
    /// The digest of each node's program, if the node has logged it.
    pub programs: BTreeMap<NodeName, Digest>,
    /// The nodes that logged a TPM quote at their start.
    pub quoted: BTreeSet<NodeName>,
    /// For each node, whether each peer answered its last call.
    pub answers: BTreeMap<NodeName, BTreeMap<NodeName, bool>>,
    /// The offset of this machine's clock from most nodes' clocks.
    pub local_offset_ms: i64,
}

impl<'a> Survey<'a> {
    /// Asks the nodes, and asks again for a few seconds while news of a policy change or a restart is spreading.
    pub async fn settled(client: &'a Client) -> Self {
        let started = Instant::now();
        loop {
            let survey = Self::take(client, Client::pinned).await;
            if !survey.is_settling() || started.elapsed() >= SETTLE_MAX {
                return survey;
            }
            tokio::time::sleep(SETTLE_PAUSE).await;
        }
    }

    /// Asks each endpoint once, through the client that `select` returns for its index.
    pub async fn take(client: &'a Client, select: fn(&Client, usize) -> Option<Client>) -> Self {
        let queries = client.endpoints().enumerate().filter_map(|(i, endpoint)| Some((endpoint, select(client, i)?)));
        let queries = queries.map(async |(endpoint, node_client)| (endpoint, node_client.node_status().await, now()));
        let mut survey = Self::default();
        let mut offsets = Vec::new();
        for (endpoint, response, received_at) in join_all(queries).await {
            let response = response.map(|status| {
                offsets.push(clock_offset(status.info.time, received_at));
                survey.hsm_notes.insert(status.info.node.clone(), HsmNotes::of(&status));
                survey.reports.extend(status.health.map(|health| (status.info.node.clone(), health)));
                survey.programs.extend(status.program_sha256.map(|digest| (status.info.node.clone(), digest)));
                survey.quoted.extend(status.has_tpm_quote.then(|| status.info.node.clone()));
                survey.answers.insert(status.info.node.clone(), status.answers);
                status.info
            });
            survey.responses.push((endpoint, response));
        }
        Self { local_offset_ms: median_offset(offsets.into_iter()).saturating_neg(), ..survey }
    }

    /// Whether the cluster looks unhealthy only for reasons that the next heartbeat may remove.
    fn is_settling(&self) -> bool {
        let nodes = || self.responses.iter().filter_map(|(_, response)| response.as_ref().ok());
        let is_outdated = |viewer: &NodeInfo, peer: &PeerInfo| match peer.reachable {
            true => peer.bundle_digest != Some(viewer.bundle_digest),
            false => nodes().any(|node| node.node == peer.node),
        };
        let mut problems = findings(&self.responses, &self.reports);
        problems.retain(|finding| finding.is_critical());
        let has = |kind| problems.iter().any(|finding| finding.kind == kind);
        let may_pass = [FindingKind::BundlesDiffer, FindingKind::KeySigners, FindingKind::Voters];
        let has_outdated_view = nodes().any(|node| node.peers.iter().any(|peer| is_outdated(node, peer)));
        has(FindingKind::BundlesDiffer)
            || has_outdated_view && !problems.is_empty() && problems.iter().all(|one| may_pass.contains(&one.kind))
    }
}

/// A node's clock minus this machine's.
fn clock_offset(node_time: UnixMillis, local_time: UnixMillis) -> i64 {
    i64::try_from(i128::from(node_time.0) - i128::from(local_time.0)).unwrap_or(i64::MAX)
}
