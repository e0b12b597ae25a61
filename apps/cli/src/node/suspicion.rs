//! Signs of peer misbehavior: a node's own bans, bans reported by other nodes, and interrupted checks.
//!
//! A node checks its peers' threshold ECDSA messages, and bans a peer whose message fails. A check is interrupted if
//! the node goes down before it has recorded the result. A malicious peer could cause this to escape a ban, so the node
//! counts the interruptions for each key and peer (`docs/operate/upgrades.md`).

use tally_cli_support::output::field;
use tally_client::NodeInfo;
use tally_ports::store::INTERRUPTIONS_MAX;

/// Formats the bans and interrupted checks as text.
pub fn lines(node: &NodeInfo) -> Vec<String> {
    let bans = node.bans.iter().map(|b| field("BANNED", format!("{} for key {}: {}", b.node, b.key, b.what)));
    let reported = node.suspicions.heard_bans.iter();
    let reported = reported
        .map(|b| field("reported ban", format!("{} reports that it has banned {} for key {}", b.by, b.node, b.key)));
    let interrupted = node.suspicions.interrupted_checks.iter().map(|c| {
        let ago = node.time.0.saturating_sub(c.last_at.0) / 3_600_000;
        let warning = match c.times {
            0 | 1 => String::new(),
            _ => format!(
                "; an attack could cause this, and {INTERRUPTIONS_MAX} interruptions block the peer until \
                 the key is refreshed"
            ),
        };
        let message = format!("{} x with {} for key {}, last noticed {ago} h ago{warning}", c.times, c.node, c.key);
        field("interrupted checks", message)
    });
    bans.chain(reported).chain(interrupted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::node;
    use serde_json::json;
    use tally_client::{InterruptedCheckInfo, ReportedBan, Suspicions};
    use tally_domain::{KeyName, NodeName, UnixMillis};

    #[test]
    fn peer_reports_and_interrupted_checks_are_shown_separately_from_bans() {
        let name = |text: &str| NodeName::parse(text).unwrap();
        let key = KeyName::parse("hot").unwrap();
        let interrupted = |node: &str, times| InterruptedCheckInfo {
            key: key.clone(),
            node: name(node),
            times,
            last_at: UnixMillis(3_600_000),
        };
        let suspicions = Suspicions {
            heard_bans: vec![ReportedBan { by: name("node-2"), key: key.clone(), node: name("node-3") }],
            interrupted_checks: vec![interrupted("node-2", 1), interrupted("node-3", 2)],
        };
        let node = NodeInfo { time: UnixMillis(3 * 3_600_000), suspicions, ..node("node-1") };
        let text = lines(&node).join("\n");
        assert!(
            !text.contains("BANNED") && text.contains("node-2 reports that it has banned node-3 for key hot"),
            "{text}"
        );
        assert!(text.contains("1 x with node-2 for key hot, last noticed 2 h ago\n"), "{text}");
        assert!(text.contains("2 x with node-3 for key hot, last noticed 2 h ago; an attack"), "{text}");
        let document = json!(node);
        assert_eq!(document["bans"], json!([]));
        assert_eq!(document["heard_bans"], json!([{ "by": "node-2", "key": "hot", "node": "node-3" }]));
        assert_eq!(document["interrupted_checks"][1]["times"], 2);
    }
}
