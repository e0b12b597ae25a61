//! Findings about this node's part in the cluster: its peers, keys and limits.

use crate::api::visibility::Visibility;
use crate::clock::now;
use crate::features::shares::count_by_health;
use crate::features::sign::pending_checks::interrupted_checks;
use crate::node::Node;
use tally_domain::Quorum;
use tally_domain::health::{self, Finding, FindingKind};
use tally_domain::reservation::{ISSUED_AT_TOLERANCE_MS, blocked_until};
use tally_domain::roster::RosterNode;
use tally_domain::time::median_offset;
use tally_policy::LimitSummary;
use tally_ports::store::INTERRUPTIONS_MAX;
use tally_signer::session::covers_all_ecdsa_keys;

/// A peer that is silent for less time than this is probably being restarted.
const SILENCE_MIN_MS: u64 = 60_000;

/// How long before the bundle expires to warn about missing voters. Replacing a machine can take days.
const RENEWAL_RISK_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

/// The reasons why this node does not take part in requests.
pub fn participation(node: &Node) -> Vec<Finding> {
    let mut found: Vec<_> = node.check_not_fenced().err().map(|_| health::fenced(node.name())).into_iter().collect();
    if node.state_sync.in_progress() {
        let sync = node.health.measurements().state_sync.clone().unwrap_or_default();
        let unfinished: Vec<_> = sync.tellers.iter().filter(|one| !one.done).map(|one| one.node.as_str()).collect();
        found.push(health::state_sync(node.name(), sync.needed, sync.tellers.len(), &unfinished));
    }
    found
}

pub fn peers(node: &Node) -> Vec<Finding> {
    let name = node.name();
    let now = now();
    let bundle = node.bundle();
    let others: Vec<_> = bundle.roster().nodes.iter().filter(|peer| peer.name != *name).collect();
    // One node cannot tell its own fault from the same fault at every peer.
    let one_way_remedy = if others.iter().all(|peer| node.peers.status(&peer.name).is_one_way()) {
        format!("{name} can call no peer, so check its own DNS and outgoing firewall first; run `tally cluster check`")
    } else {
        "open the firewalls between them, or correct the address; see docs/operate/nodes.md".to_owned()
    };

    let mut found = Vec::new();
    let mut silent = Vec::new();
    let mut offsets = Vec::new();
    for RosterNode { name: peer, address, .. } in others {
        let status = node.peers.status(peer);
        if status.reachable {
            offsets.extend(status.incarnation.map(|_| status.clock_offset_ms));
        } else if status.is_one_way() {
            let message = format!("{peer} calls {name}, but cannot be called back at {address}");
            found.push(Finding::critical(FindingKind::Unreachable, peer.as_str(), message, one_way_remedy.clone()));
        } else if status.last_seen.unwrap_or(node.started_at).plus(SILENCE_MIN_MS) <= now {
            let message = format!("a peer has been unable to reach {peer} for over a minute");
            found.push(Finding::warning(FindingKind::Unreachable, peer.as_str(), message, "check it and its network"));
            silent.push(peer.as_str());
        }
    }
    let offset = median_offset(offsets.into_iter());
    if offset.unsigned_abs() > ISSUED_AT_TOLERANCE_MS {
        found.push(health::clock_skew(name, offset.saturating_neg()));
    }
    if let Some(end) = bundle.header().validity.map(|validity| validity.not_after)
        && end <= now.plus(RENEWAL_RISK_MS)
        && silent.len() > Quorum::for_roster(bundle.roster()).spare_voters().unwrap_or(0)
    {
        let message = format!("the policy bundle, valid until {end}, cannot be renewed without {}", silent.join(", "));
        let remedy = "bring the unreachable nodes back, or replace them; see docs/runbooks/replace-node.md";
        found.push(Finding::warning(FindingKind::RenewalAtRisk, "bundle", message, remedy).with_date(end));
    }
    found
}

pub fn keys(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let name = node.name();
    let mut found = Vec::new();
    for ban in node.bans.all().into_iter().filter(|ban| visibility.sees_key(node, &ban.key)) {
        let others = if covers_all_ecdsa_keys(&ban) { " and all other ECDSA keys" } else { "" };
        let message = format!("{name} has banned {} for key {}{others}", ban.peer, ban.key);
        found.push(Finding::warning(
            FindingKind::PeerBanned,
            ban.key.as_str(),
            message,
            "follow docs/runbooks/bans.md",
        ));
    }
    for check in interrupted_checks(&node.sign) {
        if check.count >= INTERRUPTIONS_MAX && visibility.sees_key(node, &check.key) {
            found.push(health::peer_blocked(name, &check.peer, &check.key, check.count));
        }
    }
    if visibility.sees_all() {
        for (holder, count) in count_by_health(&node.shares).1.into_iter().filter(|(_, count)| *count > 0) {
            let message = format!("{holder} has lost {count} of its key shares");
            let remedy = "run `tally key repair`, or `tally key refresh` for a share that was restored from a backup";
            found.push(Finding::critical(FindingKind::KeySigners, holder, message, remedy));
        }
    }
    found
}

/// One finding for each limit that has a blocked bucket, with the time at which the last such bucket is usable again.
pub fn blocked_limits(node: &Node, visibility: &Visibility) -> Vec<Finding> {
    let buckets = node.health.measurements().blocked_buckets.clone();
    let judge = |limit: &LimitSummary| {
        // Buckets from before a change of the limit's `by` are no longer charged.
        let current = buckets.iter().filter(|(named, _)| {
            named.limit == limit.id && limit.has_bucket(&named.by) && visibility.sees_usage(node, named)
        });
        let until = blocked_until(current.map(|(_, cutoff)| *cutoff).max()?, limit.window_ms);
        (now() < until).then(|| health::limit_blocked(&limit.id, until))
    };
    node.bundle().limit_summaries().iter().filter_map(judge).collect()
}
