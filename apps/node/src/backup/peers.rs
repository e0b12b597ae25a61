//! Tracks which nodes have backed up a key's shares. Each node reports this itself, along with its list of shares.

use super::has;
use crate::node::Node;
use crate::node::backups::{Has, PeerBackups};
use crate::node::keys::Held;
use tally_domain::key::KeyRecord;
use tally_domain::{Digest, NodeName};
use tally_proto::v1;
use tally_recovery::Kind;

/// How much of its share's backup this node has.
fn own(node: &Node, record: &KeyRecord) -> Has {
    match (has(node, Kind::Share, record), has(node, Kind::Certificate, record)) {
        (false, _) => Has::Nothing,
        (true, false) => Has::Share,
        (true, true) => Has::Both,
    }
}

/// `HeldShare.backup` of this node's share.
pub fn word(node: &Node, record: &KeyRecord) -> &'static str {
    match own(node, record) {
        Has::Nothing => "",
        Has::Share => "share",
        Has::Both => "certified",
    }
}

/// The initial report for a peer, before its first page arrives. It marks none of `keys` as backed up.
pub fn expect(keys: &[Held]) -> PeerBackups {
    let keys = keys.iter().map(|held| ((held.record.name.to_string(), held.record.epoch.0), Has::Nothing));
    PeerBackups { recovery_key: None, keys: keys.collect() }
}

/// Adds a page to a peer's report.
pub fn add(report: &mut PeerBackups, page: &v1::FetchSharesResponse) {
    report.recovery_key = Digest::from_slice(&page.recovery_key);
    for share in &page.shares {
        let has = match share.backup.as_str() {
            "share" => Has::Share,
            "certified" => Has::Both,
            _ => Has::Nothing,
        };
        report.keys.insert((share.key.clone(), share.epoch), has);
    }
}

/// The holders of a key that are not known to have `wanted`.
pub(super) fn lacking(node: &Node, record: &KeyRecord, wanted: Has) -> Vec<String> {
    let (own, key) = (own(node, record), (record.name.to_string(), record.epoch.0));
    let known = node.backups.known();
    let has = |holder: &NodeName| match known.peers.get(holder) {
        _ if holder == node.name() => own,
        // A key missing from the report is newer than it. Its share is backed up, because a node with a recovery key
        // writes the backup before it signs the record.
        Some(peer) if peer.recovery_key.is_some() => peer.keys.get(&key).copied().unwrap_or(Has::Share),
        _ => Has::Nothing,
    };
    record.participants.iter().filter(|holder| has(holder) < wanted).map(ToString::to_string).collect()
}

/// The peers that use the same recovery key as this node.
pub(super) fn with_same_key(node: &Node) -> Vec<String> {
    let (own, bundle, known) = (node.backups.key_id(), node.bundle(), node.backups.known());
    let same = known.peers.iter().filter(|(_, peer)| own.is_some() && peer.recovery_key == own);
    same.filter(|(name, _)| bundle.roster().node(name).is_some()).map(|(name, _)| name.to_string()).collect()
}
