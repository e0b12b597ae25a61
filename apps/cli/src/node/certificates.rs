//! Warns about TLS certificates that expire soon. Nodes reject a caller whose certificate has expired.

use super::health::NodeResponse;
use std::collections::BTreeSet;
use tally_cli_support::formatting::utc;
use tally_cli_support::output::field;
use tally_client::{CertificateInfo, NodeInfo};
use tally_domain::time::format_duration;

/// How long before expiry to warn. It leaves enough time for a manual renewal.
const WARNING_WINDOW_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

fn certificate_label(node: &NodeInfo, certificate: &CertificateInfo) -> String {
    match (certificate.whose.as_str(), &certificate.name) {
        ("node", _) => node.node.to_string(),
        ("authority", _) => format!("the authority of {}", node.node),
        (label, Some(name)) => format!("{label} {name}"),
        (label, None) => label.to_owned(),
    }
}

/// Lists the certificates that have expired or expire soon, one per line.
pub fn lines(node: &NodeInfo) -> Vec<String> {
    let expiring = node.certificates.iter().filter(|c| c.not_after <= node.time.plus(WARNING_WINDOW_MS));
    let line = |c: &CertificateInfo| {
        let (label, end) = (certificate_label(node, c), utc(c.not_after));
        match c.not_after.0.saturating_sub(node.time.0) {
            0 => format!("{label}: EXPIRED at {end}, and no longer accepted"),
            remaining_ms => {
                format!("{label}: expires at {end}: RENEW IT, only {} are left", format_duration(remaining_ms))
            }
        }
    };
    expiring.map(|c| field("TLS certificate", line(c))).collect()
}

/// Lists expired node and CA certificates. An expired client certificate does not affect the nodes.
pub fn expired(responses: &[NodeResponse<'_>]) -> BTreeSet<String> {
    let nodes = responses.iter().filter_map(|(_, response)| response.as_ref().ok());
    let past_expiry = nodes.flat_map(|node| {
        let past_expiry = node.certificates.iter().filter(|c| c.whose != "client" && c.not_after <= node.time);
        past_expiry.map(|c| {
            format!("the TLS certificate of {} has expired", certificate_label(node, c).trim_start_matches("peer "))
        })
    });
    past_expiry.collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::*;
    use tally_domain::UnixMillis;

    #[test]
    fn expiry_within_30_days_is_reported_and_expired_node_certificate_is_unhealthy() {
        const DAY_MS: u64 = 86_400_000;
        let now = UnixMillis(100 * DAY_MS);
        let expiring_certificate = |label: &str, name: Option<&str>, days: u64| CertificateInfo {
            whose: label.into(),
            name: name.map(str::to_owned),
            not_after: UnixMillis(days * DAY_MS),
        };
        let certificates = vec![
            expiring_certificate("node", None, 103),
            expiring_certificate("authority", None, 131),
            expiring_certificate("peer", Some("node-2"), 100),
            expiring_certificate("client", Some("payouts-1"), 99),
        ];
        let node = NodeInfo { time: now, certificates, ..node("node-1") };
        let text = lines(&node).join("\n");
        assert!(text.contains("node-1: expires at") && text.contains("only 3 days are left"), "{text}");
        assert!(text.contains("peer node-2: EXPIRED at") && text.contains("client payouts-1: EXPIRED"), "{text}");
        assert!(!text.contains("authority"), "{text}");
        let wrong: Vec<_> = expired(&[("a", Ok(node.clone())), ("b", Ok(node))]).into_iter().collect();
        assert_eq!(wrong, ["the TLS certificate of node-2 has expired"]);
    }
}
