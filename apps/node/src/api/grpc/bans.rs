//! Reports bans and interrupted checks of peers, to callers that may see the affected keys.
//!
//! A check is this node's verification of a peer's message in threshold ECDSA. It counts as interrupted if the node
//! stopped before it could record the outcome.

use super::visibility::Visibility;
use crate::features::sign;
use crate::node::Node;
use tally_proto::v1;
use tally_signer::session::covers_all_ecdsa_keys;

/// The peers that this node has banned.
pub fn bans(node: &Node, visibility: &Visibility) -> Vec<v1::Ban> {
    let bans = node.bans.all().into_iter().filter(|ban| visibility.sees_key(node, &ban.key));
    let out = bans.map(|ban| v1::Ban {
        key: ban.key.to_string(),
        epoch: ban.epoch.0,
        node: ban.peer.to_string(),
        what: if covers_all_ecdsa_keys(&ban) {
            format!("{}; the ban covers all ECDSA keys", ban.check)
        } else {
            ban.check
        },
    });
    out.collect()
}

pub fn peer_bans(node: &Node, visibility: &Visibility) -> Vec<v1::HeardBan> {
    let mut reported = Vec::new();
    for reporter in node.peers.by_reachability() {
        let bans = node.peers.status(&reporter).bans.into_iter().filter(|(key, _)| visibility.sees_key(node, key));
        reported.extend(bans.map(|(key, peer)| v1::HeardBan {
            by: reporter.to_string(),
            key: key.to_string(),
            node: peer.to_string(),
        }));
    }
    reported.sort_by(|a, b| (&a.by, &a.key, &a.node).cmp(&(&b.by, &b.key, &b.node)));
    reported
}

/// The checks of peers' messages that were interrupted since each key last got new shares.
pub fn interrupted_checks(node: &Node, visibility: &Visibility) -> Vec<v1::InterruptedCheck> {
    let checks = sign::pending_checks::interrupted_checks(&node.sign)
        .into_iter()
        .filter(|check| visibility.sees_key(node, &check.key));
    let out = checks.map(|check| v1::InterruptedCheck {
        key: check.key.to_string(),
        node: check.peer.to_string(),
        times: check.count,
        last_at_ms: check.last_at.0,
    });
    out.collect()
}
