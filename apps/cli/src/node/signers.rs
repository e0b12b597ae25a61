//! Works out which nodes can sign with each key, by combining the status of all responding nodes. A node's report on
//! its own share overrides its peers' reports. Two nodes can sign together only if each accepts the other.
//!
//! A holder is a node that should have a share of the key, and `t` is the key's threshold. A node reports a holder as
//! `barred` if it does not sign with it, for example because the holder is unreachable (`away`), fenced or banned. A
//! `Hollow` share was restored from a backup: it can be used to create new shares, but not to sign.

use super::health::{HealthReports, NodeResponse, incapacity};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tally_client::{KeySigner, KeySigners};
use tally_domain::health::{Finding, FindingKind};
use tally_domain::share::ShareState;
use tally_domain::{KeyName, NodeName};

/// The maximum number of key names or signer sets on one line of text. JSON output has all of them.
const NAMES_MAX: usize = 6;

/// The combined view of one node that holds a share.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Holder {
    node: NodeName,
    share: Option<ShareState>,
    /// The reason why the node cannot currently take part in any operation with this key.
    unavailable: Option<&'static str>,
}

impl Holder {
    fn has_lost_share(&self) -> bool {
        self.share.is_some_and(ShareState::is_lost)
    }

    /// A share that was restored from a backup needs only a refresh.
    fn needs_repair(&self) -> bool {
        self.has_lost_share() && self.share != Some(ShareState::Hollow)
    }

    /// Describes the holder's problem, if it has one.
    fn describe(&self) -> Option<String> {
        match (self.share, self.unavailable) {
            (Some(share), _) if share.is_lost() => Some(format!("{} {}", self.node, share.words())),
            // JSON output keeps the string "is away", because scripts written for earlier versions may match it.
            (_, Some("is away")) => Some(format!("{} is unreachable", self.node)),
            (_, Some(unavailable)) => Some(format!("{} {unavailable}", self.node)),
            (None, None) => Some(format!("{} has not reported its share's state", self.node)),
            (Some(_), None) => None,
        }
    }
}

/// A group of keys with the same signer health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignerHealth {
    keys: Vec<KeyName>,
    /// Whether a node has frozen the keys.
    frozen: bool,
    t: u32,
    holders: Vec<Holder>,
    /// The sets of holders that can sign now, as bitmasks over `holders`.
    signer_sets: Vec<u32>,
}

/// Each responding node's report on one key.
type Views<'a> = Vec<(&'a NodeName, &'a KeySigners)>;

/// The locations of those reports, as pairs of response index and key group index.
type ReportIndices = Vec<(usize, usize)>;

/// Returns the health of all keys that the nodes report, worst first.
pub fn signer_health(responses: &[NodeResponse<'_>], node_health: &HealthReports) -> Vec<SignerHealth> {
    let nodes: Vec<_> = responses.iter().filter_map(|(_, response)| response.as_ref().ok()).collect();
    let mut reports: BTreeMap<&KeyName, ReportIndices> = BTreeMap::new();
    for (by, node) in nodes.iter().enumerate() {
        for (group_index, group) in node.key_signers.iter().enumerate() {
            group.keys.iter().for_each(|key| reports.entry(key).or_default().push((by, group_index)));
        }
    }
    let is_frozen = |key: &KeyName| nodes.iter().flat_map(|node| &node.freezes).any(|freeze| freeze.scope.covers(key));
    let mut groups: BTreeMap<(bool, ReportIndices), Vec<KeyName>> = BTreeMap::new();
    for (key, by) in reports {
        groups.entry((is_frozen(key), by)).or_default().push(key.clone());
    }
    let view = |(by, group_index): &(usize, usize)| {
        let node = nodes.get(*by)?;
        Some((&node.node, node.key_signers.get(*group_index)?))
    };
    let views = |by: &[(usize, usize)]| by.iter().filter_map(view).collect::<Views<'_>>();
    let mut all: Vec<SignerHealth> = Vec::new();
    for health in groups
        .into_iter()
        .filter_map(|((frozen, by), keys)| SignerHealth::from_views(keys, frozen, &views(&by), node_health))
    {
        match all.iter_mut().find(|other| {
            (other.frozen, other.t, &other.holders, &other.signer_sets)
                == (health.frozen, health.t, &health.holders, &health.signer_sets)
        }) {
            Some(same) => same.keys.extend(health.keys),
            None => all.push(health),
        }
    }
    all.iter_mut().for_each(|health| health.keys.sort());
    all.sort_by_key(|health| (health.signer_sets.len(), health.keys.first().cloned()));
    all
}

impl SignerHealth {
    fn from_views(keys: Vec<KeyName>, frozen: bool, views: &Views<'_>, node_health: &HealthReports) -> Option<Self> {
        let (_, first) = views.first()?;
        let holders: Vec<_> = first.signers.iter().map(|signer| holder(&signer.node, views, node_health)).collect();
        let available_mask = bitmask_where(&holders, |holder| !holder.has_lost_share() && holder.unavailable.is_none());
        let accept_each_other = |a: &Holder, b: &Holder| accepts(views, a, b) && accepts(views, b, a);
        // For each holder, the holders that it can sign with, including itself.
        let partners: Vec<u32> =
            holders.iter().map(|a| bitmask_where(&holders, |b| a.node == b.node || accept_each_other(a, b))).collect();
        let can_sign = |set: &u32| {
            set.count_ones() == first.t
                && set & !available_mask == 0
                && partners.iter().enumerate().all(|(i, partner_mask)| set >> i & 1 == 0 || set & !partner_mask == 0)
        };
        let sets = (0..1_u32 << holders.len()).filter(can_sign).collect();
        Some(Self { keys, frozen, t: first.t, holders, signer_sets: sets })
    }

    /// Returns whether the group contains this key.
    pub fn contains(&self, key: &KeyName) -> bool {
        self.keys.contains(key)
    }

    /// Returns whether one more failure can stop signing, even though the key was created with spare shares.
    fn has_single_point_of_failure(&self) -> bool {
        let in_every_set = self.signer_sets.iter().fold(u32::MAX, |all, set| all & set);
        let spare = self.holders.len() > usize::try_from(self.t).unwrap_or(usize::MAX);
        spare && in_every_set != 0 && !self.signer_sets.is_empty()
    }

    /// Returns whether the keys are healthy and need no operator action.
    pub fn is_healthy(&self) -> bool {
        !self.signer_sets.is_empty()
            && !self.has_single_point_of_failure()
            && !self.holders.iter().any(Holder::has_lost_share)
    }

    /// The finding about these keys, unless they are healthy. Its subject is the first key.
    pub fn finding(&self) -> Option<Finding> {
        let key = self.keys.first().filter(|_| !self.is_healthy())?;
        let remedy = match self.holders.iter().any(Holder::has_lost_share) {
            true if self.remaining_shares() < self.t as usize => "see docs/runbooks/recovery.md",
            true if self.holders.iter().any(Holder::needs_repair) => "run `tally key repair`",
            true => "run `tally key refresh`",
            false => "fix the problems of its signers",
        };
        Some(Finding::critical(FindingKind::KeySigners, key.as_str(), self.line(), remedy))
    }

    fn remaining_shares(&self) -> usize {
        self.holders.iter().filter(|holder| !holder.has_lost_share()).count()
    }

    /// Describes which nodes can sign, the effect of one more loss, and the causes.
    pub fn describe(&self) -> String {
        let t = self.t;
        let remaining_shares = self.remaining_shares();
        let threshold = usize::try_from(t).unwrap_or(usize::MAX);
        let frozen = if self.frozen { "FROZEN until a majority unfreezes it; after that: " } else { "" };
        let restored = self.holders.iter().filter(|holder| holder.share == Some(ShareState::Hollow)).count();
        let mut text = match self.signer_sets.as_slice() {
            [] if remaining_shares < threshold && remaining_shares + restored >= threshold => {
                "RESTORED: it signs after a refresh or repair".to_owned()
            }
            [] if remaining_shares < threshold => {
                format!("LOST: {remaining_shares} of the {t} required shares remain; a lost share must be restored")
            }
            [] => "CANNOT SIGN NOW".to_owned(),
            sets => self.describe_sets(sets),
        };
        if !self.signer_sets.is_empty() && self.has_single_point_of_failure() {
            text += if remaining_shares == threshold {
                ": losing one more share loses the key"
            } else {
                ": one more unreachable node can stop signing"
            };
        }
        let why = self.holders.iter().filter_map(Holder::describe);
        why.fold(format!("{frozen}{text}"), |text, why| format!("{text}; {why}"))
    }

    fn describe_sets(&self, sets: &[u32]) -> String {
        let union_mask = sets.iter().fold(0, |all, set| all | set);
        let any_subset_works = binomial(union_mask.count_ones(), self.t) == sets.len();
        match sets {
            [only] if self.holders.len() > only.count_ones() as usize => {
                format!("signs only with {}", self.names(*only, " and "))
            }
            [all] => format!("signs with {}", self.names(*all, " and ")),
            _ if any_subset_works => format!("signs with any {} of {}", self.t, self.names(union_mask, ", ")),
            _ => {
                let listed: Vec<_> = sets.iter().take(NAMES_MAX).map(|set| self.names(*set, " and ")).collect();
                let more = if sets.len() > NAMES_MAX { ", and others" } else { "" };
                format!("signs only with {}{more}", listed.join(", or "))
            }
        }
    }

    fn names(&self, set: u32, separator: &str) -> String {
        self.in_set(set).collect::<Vec<_>>().join(separator)
    }

    fn in_set(&self, set: u32) -> impl Iterator<Item = &str> {
        let holders = self.holders.iter().enumerate();
        holders.filter(move |(i, _)| set >> i & 1 == 1).map(|(_, holder)| holder.node.as_str())
    }

    /// Formats the key names and their health as one line.
    pub fn line(&self) -> String {
        let named: Vec<_> = self.keys.iter().take(NAMES_MAX).map(KeyName::as_str).collect();
        let more = match self.keys.len().saturating_sub(NAMES_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let which = if self.keys.len() == 1 { "key" } else { "each of the keys" };
        format!("{which} {}{more}: {}", named.join(", "), self.describe())
    }

    /// Formats the group as JSON.
    pub fn to_json(&self) -> Value {
        let holder = |holder: &Holder| json!({ "node": holder.node.as_str(), "share": holder.share.map(ShareState::as_str), "out": holder.unavailable });
        json!({
            "keys": self.keys.iter().map(KeyName::as_str).collect::<Vec<_>>(), "t": self.t, "well": self.is_healthy(),
            "sets": self.signer_sets.iter().map(|set| self.in_set(*set).collect::<Vec<_>>()).collect::<Vec<_>>(),
            "signers": self.holders.iter().map(holder).collect::<Vec<_>>(),
        })
    }
}

fn bitmask_where(holders: &[Holder], predicate: impl Fn(&Holder) -> bool) -> u32 {
    holders.iter().enumerate().filter(|(_, holder)| predicate(holder)).fold(0, |all, (i, _)| all | 1 << i)
}

/// Returns the binomial coefficient. `n` is at most 16.
fn binomial(n: u32, k: u32) -> usize {
    (0..k).fold(1_usize, |sets, i| sets * n.saturating_sub(i) as usize / (i as usize + 1))
}

fn find_signer<'a>(view: &'a KeySigners, node: &NodeName) -> Option<&'a KeySigner> {
    view.signers.iter().find(|signer| signer.node == *node)
}

/// Builds a holder's state from its own report, or from its peers' reports if it did not respond.
fn holder(node: &NodeName, views: &Views<'_>, node_health: &HealthReports) -> Holder {
    let self_report =
        views.iter().find(|(reporter, _)| *reporter == node).and_then(|(_, view)| find_signer(view, node));
    let others: Vec<_> = views
        .iter()
        .filter(|(reporter, _)| *reporter != node)
        .filter_map(|(_, view)| find_signer(view, node))
        .collect();
    let reported = others.iter().filter_map(|signer| signer.share);
    let is_barred_as = |signer: &KeySigner, word: &str| signer.barred.as_deref() == Some(word);
    let is_unreachable =
        self_report.is_none() && !others.is_empty() && others.iter().all(|signer| is_barred_as(signer, "away"));
    let fenced = self_report.is_some_and(|self_report| self_report.barred.is_some())
        || others.iter().any(|signer| is_barred_as(signer, "fenced"));
    let unavailable = match () {
        () if fenced => Some("was restored from an older copy, and is fenced"),
        () if is_unreachable => Some("is away"),
        () => incapacity(node_health, node),
    };
    // If peers disagree about the share, use the worst state.
    Holder {
        node: node.clone(),
        share: self_report.and_then(|self_report| self_report.share).or_else(|| reported.max()),
        unavailable,
    }
}

/// Returns whether `a` would sign with `b`, according to its status. A node that responded to us is up, even if `a`
/// reports it as unreachable.
fn accepts(views: &Views<'_>, a: &Holder, b: &Holder) -> bool {
    let find_report = |holder: &Holder| views.iter().find(|(reporter, _)| **reporter == holder.node);
    let view = find_report(a).and_then(|(_, view)| find_signer(view, &b.node));
    let barred = view.and_then(|signer| signer.barred.as_deref());
    barred.is_none_or(|why| why == "away" && find_report(b).is_some())
}

#[cfg(test)]
mod tests {
    use super::super::tests::node;
    use super::*;
    use crate::freeze::tests::freeze;
    use tally_client::NodeInfo;
    use tally_domain::Scope;

    const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

    /// One node's report on the 2-of-3 key `hot`: each holder's share state, and the reason why it is excluded.
    fn report_from(reporter: &str, states: [(&str, &str); 3]) -> NodeInfo {
        let signer = |(name, (share, barred)): (&&str, (&str, &str))| KeySigner {
            node: NodeName::parse(name).unwrap(),
            share: ShareState::parse(share),
            barred: Some(barred.to_owned()).filter(|barred| !barred.is_empty()),
        };
        let signers = NODES.iter().zip(states).map(signer).collect();
        let keys = vec![KeyName::parse("hot").unwrap()];
        NodeInfo { key_signers: vec![KeySigners { keys, count: 1, t: 2, signers }], ..node(reporter) }
    }

    fn verdict(nodes: Vec<NodeInfo>) -> (bool, String) {
        let responses: Vec<NodeResponse<'_>> = nodes.into_iter().map(|node| ("a", Ok(node))).collect();
        let all = signer_health(&responses, &HealthReports::new());
        assert_eq!(all.len(), 1, "{all:?}");
        (all[0].is_healthy(), all[0].line())
    }

    const GOOD: (&str, &str) = ("opens", "");

    #[test]
    fn key_with_all_shares_intact_signs_with_any_two_nodes() {
        let all = verdict(vec![report_from("node-1", [GOOD; 3]), report_from("node-2", [GOOD; 3])]);
        assert_eq!(all, (true, "key hot: signs with any 2 of node-1, node-2, node-3".into()));
        let silent = verdict(vec![report_from("node-1", [GOOD, GOOD, ("", "")])]);
        let line = "key hot: signs with any 2 of node-1, node-2, node-3; node-3 has not reported its share's state";
        assert_eq!(silent, (true, line.into()));
    }

    #[test]
    fn frozen_key_is_not_reported_as_able_to_sign() {
        let frozen = NodeInfo { freezes: vec![freeze(Scope::All)], ..report_from("node-1", [GOOD; 3]) };
        let line =
            "key hot: FROZEN until a majority unfreezes it; after that: signs with any 2 of node-1, node-2, node-3";
        assert_eq!(verdict(vec![frozen]), (true, line.into()));
    }

    #[test]
    fn first_lost_share_is_reported() {
        // A node's report on itself outweighs the reports of others.
        let views = vec![report_from("node-1", [GOOD; 3]), report_from("node-3", [GOOD, GOOD, ("unsealable", "")])];
        let line = "key hot: signs only with node-1 and node-2: losing one more share loses the key; node-3 has lost \
             its share: its HSM does not have the key that encrypted it";
        assert_eq!(verdict(views), (false, line.into()));
        let (healthy, line) = verdict(vec![report_from("node-1", [GOOD, ("missing", ""), ("damaged", "away")])]);
        assert!(!healthy && line.starts_with("key hot: LOST: 1 of the 2 required shares remain"), "{line}");
    }

    #[test]
    fn unreachable_fenced_or_banned_nodes_are_in_no_signer_set() {
        let (healthy, line) = verdict(vec![report_from("node-1", [GOOD, GOOD, ("opens", "away")])]);
        let is_unreachable =
            "signs only with node-1 and node-2: one more unreachable node can stop signing; node-3 is unreachable";
        assert!(!healthy && line.ends_with(is_unreachable), "{line}");
        // Node 1 has banned node 3; node 2 has not, and signs with it.
        let banned = vec![report_from("node-1", [GOOD, GOOD, ("opens", "banned")]), report_from("node-2", [GOOD; 3])];
        let (healthy, line) = verdict(banned);
        assert!(!healthy && line.contains("signs only with node-1 and node-2, or node-2 and node-3"), "{line}");
        let fenced = report_from("node-3", [GOOD, ("opens", "away"), ("opens", "fenced")]);
        let (healthy, line) = verdict(vec![report_from("node-1", [GOOD, ("opens", "away"), GOOD]), fenced]);
        assert!(!healthy && line.contains("CANNOT SIGN NOW; node-2 is unreachable; node-3 was restored"), "{line}");
    }

    #[test]
    fn newly_started_node_is_not_unreachable_just_because_a_peer_has_not_seen_it() {
        let views = vec![
            report_from("node-1", [GOOD, GOOD, ("opens", "away")]),
            report_from("node-3", [("", "away"), GOOD, GOOD]),
        ];
        assert_eq!(verdict(views), (true, "key hot: signs with any 2 of node-1, node-2, node-3".into()));
    }

    #[test]
    fn no_verdict_is_given_when_nodes_report_nothing() {
        assert!(signer_health(&[("a", Ok(node("node-1")))], &HealthReports::new()).is_empty());
    }
}
