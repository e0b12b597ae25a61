//! Findings about the expiry of the policy bundle and of certificates.

use super::certificates::expiries;
use crate::api::visibility::Visibility;
use crate::clock::now;
use crate::features::bundle::renewal::scheduled_renewal;
use crate::node::Node;
use tally_domain::UnixMillis;
use tally_domain::health::{Finding, FindingKind, bundle_expiry, certificate_expiry};

/// How long before expiry to warn about a certificate outside `[tls]`. Such certificates are often renewed
/// automatically in their last 30 days, so an earlier warning would be a false alarm.
const OTHER_CERTIFICATE_WARNING_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

/// Reports the active bundle if it expires soon or has expired.
pub fn bundle(node: &Node) -> Option<Finding> {
    let not_after = node.bundle().header().validity?.not_after;
    bundle_expiry(not_after, now(), scheduled_renewal(&node.bundles).map(|(start, _)| start))
}

pub fn certificates(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let name = node.name();
    let now = now();
    let mut found: Vec<_> = expiries(node, visibility)
        .iter()
        .filter_map(|end| certificate_expiry(name, &end.whose, &end.name, UnixMillis(end.not_after_ms), now))
        .collect();
    let others = node.health.measurements().other_certificates.clone();
    for (what, at) in others {
        if visibility.sees_all() && at <= now.plus(OTHER_CERTIFICATE_WARNING_MS) {
            let message = format!("the {what} of {name} {} at {at}", if at <= now { "expired" } else { "expires" });
            let remedy = "replace the file that node.toml names; see docs/operate/monitoring.md#expiry-dates";
            let finding = Finding::warning(FindingKind::Certificate, what, message, remedy);
            found.push(finding.critical_if(at <= now).with_date(at));
        }
    }
    found
}
