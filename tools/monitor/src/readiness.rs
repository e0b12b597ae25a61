//! Asks the nodes whether keys and token domains can be used. These calls only read, so no audit log records them.

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};
use tally_client::{Client, ClientError, ExactBacking, Exit, KeySigner, KeySigners, NodeStatus};
use tally_domain::health::FindingKind;
use tally_domain::share::ShareState;
use tally_domain::{KeyName, NodeName, Reason};
use tokio::time::{Instant, timeout_at};

/// A node reports a silent HSM after four seconds, and Prometheus gives up after ten.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

/// The wait for nodes that the keys do not need. A kubelet gives up after one second by default.
const SPARE_NODE_TIMEOUT: Duration = Duration::from_millis(500);

/// Concurrent calls to one node, which leave most of the connection's streams to real requests.
const LOOKUPS_MAX: usize = 8;

/// Why a program is not ready. The more specific cause sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unready {
    CertificateExpired,
    /// A freeze covers a key or a token domain.
    KeyFrozen,
    /// A key or a token domain is missing, retired or otherwise inactive, or does not fit the configuration.
    KeyUnusable,
    /// The active policy bundle has expired.
    BundleExpired,
    /// A node that is needed has no working HSM.
    HsmUnavailable,
    /// The nodes do not accept this client.
    ClientRefused,
    /// The home node, or too many signers, are silent or cannot serve.
    NodesUnavailable,
    /// A risk provider may not know all payments of a key.
    LogsIncomplete,
    /// The bundle does not accept a risk provider's attestations.
    NotAdmitted,
}

impl Unready {
    /// The stable name, which anybody may see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::CertificateExpired => "certificate_expired",
            Self::KeyFrozen => "key_frozen",
            Self::KeyUnusable => "key_unusable",
            Self::BundleExpired => "bundle_expired",
            Self::HsmUnavailable => "hsm_unavailable",
            Self::ClientRefused => "client_refused",
            Self::NodesUnavailable => "nodes_unavailable",
            Self::LogsIncomplete => "logs_incomplete",
            Self::NotAdmitted => "not_admitted",
        }
    }

    /// Adds the details for the log.
    pub fn because(self, detail: impl Into<String>) -> Fault {
        Fault { reason: self, detail: detail.into() }
    }
}

/// A reason, with details that only the log may show.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fault {
    pub(crate) reason: Unready,
    pub(crate) detail: String,
}

/// One node's answers.
struct Report {
    status: NodeStatus,
    /// The keys and token domains about which the node has answered.
    items: BTreeMap<KeyName, Item>,
}

enum Item {
    Missing,
    /// The node is the home node.
    AtHome {
        state: String,
        /// Only KEKs and token domains fail over to a standby HSM.
        needs_primary_hsm: bool,
    },
    Threshold {
        state: String,
    },
    Elsewhere,
}

/// Checks that a node serves this client, and that all these keys and token domains can be used.
///
/// # Errors
/// The first fault.
pub async fn check_cluster(client: &Client, keys: &[KeyName], domains: &[KeyName]) -> Result<(), Fault> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    if let Some(expiry) = client.certificate_expiry().filter(|expiry| Duration::from_millis(expiry.0) < now) {
        return Err(Unready::CertificateExpired.because(format!("the profile's certificate expired at {expiry}")));
    }
    let started = Instant::now();
    let nodes = (0..).map_while(|index| client.pinned(index));
    let mut calls: FuturesUnordered<_> = nodes.map(|node| ask(node, keys, domains)).collect();
    let mut reports = Vec::new();
    let mut silence = Unready::NodesUnavailable.because("no node has answered; run `tally node status`");
    loop {
        let any_node = best(reports.iter().map(Report::check_serving)).unwrap_or(Err(silence.clone()));
        let verdict = any_node.and_then(|()| keys.iter().chain(domains).try_for_each(|name| judge(name, &reports)));
        let patience = if verdict.is_ok() { SPARE_NODE_TIMEOUT } else { CHECK_TIMEOUT };
        match timeout_at(started + patience, calls.next()).await {
            Ok(Some(Ok(report))) => reports.push(report),
            Ok(Some(Err(error))) if error.exit() == Exit::Denied => {
                // The order of the answers must not change the verdict, or each check would be logged.
                silence = silence.min(Unready::ClientRefused.because(error.to_string()));
            }
            Ok(Some(Err(_))) => (),
            Ok(None) | Err(_) => return verdict,
        }
    }
}

async fn ask(node: Client, keys: &[KeyName], domains: &[KeyName]) -> Result<Report, ClientError> {
    let status = node.node_status().await?;
    let mut answers = Vec::new();
    for names in keys.chunks(LOOKUPS_MAX) {
        answers.extend(join_all(names.iter().map(|name| key_at(&node, &status.info.node, name))).await);
    }
    for name in domains {
        answers
            .push(node.domain(name).await.map(|domain| Item::AtHome { state: domain.state, needs_primary_hsm: false }));
    }
    let mut items = BTreeMap::new();
    for (name, answer) in keys.iter().chain(domains).zip(answers) {
        let item = match answer.map_err(|error| error.refused().map(|refused| refused.reason)) {
            Ok(item) => item,
            Err(Some(Reason::HomeNode)) => Item::Elsewhere,
            Err(Some(Reason::KeyNotFound | Reason::DomainNotFound | Reason::KeyPurpose | Reason::NotASigner)) => {
                Item::Missing
            }
            Err(_) => continue,
        };
        items.insert(name.clone(), item);
    }
    Ok(Report { status, items })
}

async fn key_at(node: &Client, own_name: &NodeName, name: &KeyName) -> Result<Item, ClientError> {
    let details = node.exact_key(name).await?;
    let is_in_ceremony = details.ceremony.is_some_and(|state| state != "closed");
    let state = if is_in_ceremony { "waiting for its ceremony".into() } else { details.key.state };
    Ok(match details.key.backing {
        ExactBacking::Threshold { .. } => Item::Threshold { state },
        ExactBacking::Hsm { home, .. } if home == *own_name => Item::AtHome { state, needs_primary_hsm: true },
        ExactBacking::Kek { home, .. } if home == *own_name => Item::AtHome { state, needs_primary_hsm: false },
        _ => Item::Elsewhere,
    })
}

/// A key or a token domain is usable if one node could carry out a request for it.
fn judge(name: &KeyName, reports: &[Report]) -> Result<(), Fault> {
    let unavailable = || Unready::NodesUnavailable.because(format!("no node that holds {name} has answered"));
    let verdicts = reports.iter().filter_map(|report| match report.items.get(name) {
        Some(Item::Missing) => None,
        Some(Item::AtHome { state, needs_primary_hsm }) => {
            let hsm = if *needs_primary_hsm { report.check_primary_hsm() } else { Ok(()) };
            Some(report.check_active(name, state).and(hsm).and(report.check_home(name)))
        }
        Some(Item::Threshold { state }) => {
            Some(report.check_active(name, state).and(report.check_signers(name, reports)))
        }
        Some(Item::Elsewhere) | None => Some(Err(unavailable())),
    });
    best(verdicts).unwrap_or_else(|| Err(Unready::KeyUnusable.because(format!("no reachable node knows {name}"))))
}

/// Returns a success if there is one, and otherwise the most specific fault.
fn best(verdicts: impl Iterator<Item = Result<(), Fault>>) -> Option<Result<(), Fault>> {
    verdicts.min()
}

impl Report {
    fn check_serving(&self) -> Result<(), Fault> {
        let NodeStatus { info, health, .. } = &self.status;
        let has_standby = info.hsm.standby.as_ref().is_some_and(|standby| standby.error.is_none());
        let mut findings = health.iter().flat_map(|health| &health.findings);
        let reason = if info.bundle_not_after.is_some_and(|end| end <= info.time) {
            Unready::BundleExpired
        } else if info.hsm.error.is_some() && !has_standby {
            Unready::HsmUnavailable
        } else if info.recovering || findings.any(|finding| finding.outage().is_some()) {
            Unready::NodesUnavailable
        } else {
            return Ok(());
        };
        Err(reason.because(format!("{} cannot use keys; run `tally node status`", info.node)))
    }

    fn check_primary_hsm(&self) -> Result<(), Fault> {
        let info = &self.status.info;
        if info.hsm.error.is_some() {
            let detail = format!("{} cannot sign without its primary HSM; run `tally node status`", info.node);
            return Err(Unready::HsmUnavailable.because(detail));
        }
        Ok(())
    }

    fn check_active(&self, name: &KeyName, state: &str) -> Result<(), Fault> {
        let reason = match state {
            "active" => return self.check_serving(),
            "frozen" => Unready::KeyFrozen,
            _ => Unready::KeyUnusable,
        };
        Err(reason.because(format!("{name} is {state}")))
    }

    /// After a restore, a home node may lack a key that is active, or refuse to use all of its own keys.
    fn check_home(&self, name: &KeyName) -> Result<(), Fault> {
        let findings = self.status.health.iter().flat_map(|health| &health.findings);
        for finding in findings.filter(|finding| finding.kind == FindingKind::Backup && finding.is_critical()) {
            if finding.subject == name.as_str() {
                return Err(Unready::KeyUnusable.because(finding.to_string()));
            }
            if finding.subject == self.status.info.node.as_str() {
                return Err(Unready::NodesUnavailable.because(finding.to_string()));
            }
        }
        Ok(())
    }

    fn check_signers(&self, key: &KeyName, reports: &[Self]) -> Result<(), Fault> {
        let info = &self.status.info;
        let is_up = |node: &NodeName| match reports.iter().find(|report| report.status.info.node == *node) {
            Some(report) => report.check_serving().and(report.check_primary_hsm()).is_ok(),
            // Only the leader has to reach the other signers.
            None => info.peers.iter().any(|peer| peer.node == *node && peer.reachable && peer.last_heard.is_some()),
        };
        let can_sign = |signer: &&KeySigner| {
            signer.barred.is_none() && !signer.share.is_some_and(ShareState::is_lost) && is_up(&signer.node)
        };
        // The node lists the weakest groups first, and omits names when it has very many keys.
        let is_truncated = |group: &KeySigners| group.keys.len() < group.count as usize;
        let group = info.key_signers.iter().find(|group| group.keys.contains(key) || is_truncated(group));
        if group.is_some_and(|group| group.signers.iter().filter(can_sign).count() >= group.t as usize) {
            return Ok(());
        }
        Err(Unready::NodesUnavailable.because(format!("too few nodes can sign with {key}")))
    }
}
