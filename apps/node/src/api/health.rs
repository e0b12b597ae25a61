//! Evaluates this node's health for `GetStatus`, gRPC health checks, metrics and the console.
//!
//! [`evaluate`] reads only memory. `monitor` takes measurements in the background, and `refresh` updates them before a
//! report, waiting only for a bounded time.

mod capacity;
pub mod certificates;
mod cluster;
mod expiry;
mod helpers;
mod machine;
mod monitor;
mod notices;
pub mod refresh;
mod tpm;

pub use monitor::monitor;

use crate::api::visibility::Visibility;
use crate::features::{archive, backup, bundle, hsm_backup, kek};
use crate::node::Node;
use crate::state::replicas;
use std::time::Instant;
use tally_domain::health::{Finding, Outage};
use tally_proto::v1;

/// Maximum findings of one kind in a response. Operators read the first ones, and the message size is limited.
const FINDINGS_PER_KIND_MAX: usize = 32;

/// The findings that a caller may see, the most urgent first.
pub fn evaluate(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let mut found = availability(node, visibility);
    found.extend(machine::process(node));
    found.extend(helpers::findings(node));
    found.extend(expiry::certificates(node, visibility));
    found.extend(bundle::renewal::findings(&node.bundles));
    found.extend(bundle::numbers::findings(&node.bundles));
    found.extend(bundle::revote::finding(&node.bundles));
    found.extend(notices::known_defects(&node.bundle()));
    found.extend(capacity::roster(node.bundle().roster()));
    found.extend(tpm::missing_quote(node));
    found.extend(cluster::peers(node));
    found.extend(cluster::keys(node, visibility));
    found.extend(cluster::blocked_limits(node, visibility));
    found.extend(hsm_backup::health::outdated(&node.hsm_backup));
    let sees_subject = |finding: &Finding| finding.subject.parse().is_ok_and(|key| visibility.sees_key(node, &key));
    let absent_keys = hsm_backup::health::absent_keys(&node.hsm_backup).into_iter();
    let about_keys = absent_keys.chain(capacity::keys(node));
    found.extend(about_keys.filter(|finding| visibility.sees_all() || sees_subject(finding)));
    if visibility.sees_all() {
        found.extend(capacity::machine(node));
        found.extend(kek::held::findings(&node.kek));
        found.extend(machine::sinks(node));
        found.extend(replicas::findings(node));
        found.extend(archive::status::findings(&node.archiver));
        found.extend(backup::health::findings(&node.backup));
    }
    found.sort();
    found.dedup();
    found
}

/// The calls that this node cannot serve now.
pub fn outage(node: &Node) -> Option<Outage> {
    availability(node, &Visibility::NO_TENANT).iter().filter_map(Finding::outage).max()
}

/// The findings of every kind that can cause an outage. They are cheap to evaluate, whatever the number of keys.
fn availability(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let mut found = machine::disk(node, visibility);
    found.extend(expiry::bundle(node));
    found.extend(cluster::participation(node));
    found.extend(node.health.measurements().hsm.clone());
    found
}

/// This node's health for `GetStatus`.
pub fn to_proto(node: &Node, visibility: &Visibility) -> v1::NodeHealth {
    let all = evaluate(node, visibility);
    let listed = all.chunk_by(|a, b| a.kind == b.kind).flat_map(|same| same.iter().take(FINDINGS_PER_KIND_MAX));
    let findings = listed.map(|finding| v1::HealthFinding {
        kind: finding.kind.as_str().into(),
        severity: finding.severity.as_str().into(),
        subject: finding.subject.clone(),
        date_ms: finding.date.map(|date| date.0),
        message: finding.message.clone(),
        remedy: finding.remedy.clone(),
    });
    let latency = node.metrics.recent().write_latency(Instant::now());
    let disk = node.health.measurements().space.filter(|_| visibility.sees_all()).map(|space| v1::DiskStatus {
        free_bytes: space.free_bytes,
        total_bytes: space.total_bytes,
        full_in_ms: space.full_in_ms(),
        write_latency_us: latency.and_then(|latency| u64::try_from(latency.as_micros()).ok()),
    });
    v1::NodeHealth { findings: findings.collect(), disk }
}

#[cfg(test)]
mod tests {
    use tally_domain::health::FindingKind;

    #[test]
    fn every_kind_of_finding_is_in_the_manual_and_in_the_console() {
        let manual = include_str!("../../../../docs/operate/monitoring.md");
        let console = include_str!("../../../console/src/text/operations.ts");
        for name in FindingKind::ALL.iter().map(|kind| kind.as_str()) {
            assert!(manual.contains(&format!("| `{name}` |")), "monitoring.md lacks {name}");
            assert!(console.contains(&format!("\"finding {name}\":")), "the console lacks {name}");
        }
    }
}
