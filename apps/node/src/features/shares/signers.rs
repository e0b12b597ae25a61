//! This node's current view of which nodes can sign with each key.

use crate::features::shares::SharesContext;
use crate::state::keys::KeyEntry;
use std::collections::BTreeMap;
use tally_domain::key::KeyState;
use tally_domain::share::ShareState;
use tally_domain::{KeyName, NodeName, Tenant};
use tally_proto::v1;

/// Maximum key names in one response. An operator reads only the first ones, and the message size is bounded.
const NAMES_MAX: usize = 256;

/// The properties by which keys are grouped: health, threshold, and each holder's name, share state and reason for
/// being barred from signing.
type GroupKey = (KeyHealth, u8, Vec<[String; 3]>);

/// How many of a key's holders can currently sign, relative to its threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyHealth {
    /// Fewer share-holders can sign than are needed.
    BelowThreshold,
    /// Exactly the threshold number of holders can sign, and the others cannot.
    AtThreshold,
    /// More than needed can sign, but not all.
    AboveThreshold,
    /// All share-holders can sign.
    All,
}

impl KeyHealth {
    /// All values, the worst first.
    pub const ALL: [Self; 4] = [Self::BelowThreshold, Self::AtThreshold, Self::AboveThreshold, Self::All];

    /// The value of a metric's label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BelowThreshold => "none",
            Self::AtThreshold => "last",
            Self::AboveThreshold => "spare",
            Self::All => "all",
        }
    }

    fn from_signers(t: u8, signers: &[v1::KeySigner]) -> Self {
        let lost = |signer: &v1::KeySigner| ShareState::parse(&signer.share).is_some_and(ShareState::is_lost);
        let available = signers.iter().filter(|signer| signer.barred.is_empty() && !lost(signer)).count();
        match available.cmp(&usize::from(t)) {
            _ if available == signers.len() => Self::All,
            std::cmp::Ordering::Less => Self::BelowThreshold,
            std::cmp::Ordering::Equal => Self::AtThreshold,
            std::cmp::Ordering::Greater => Self::AboveThreshold,
        }
    }
}

/// The state of each holder's share, and the reason why this node does not sign with that holder.
pub fn signers(ctx: &SharesContext, entry: &KeyEntry) -> Vec<v1::KeySigner> {
    let signer = |name: &NodeName| {
        let key = &entry.record.name;
        let share = if name == ctx.name() { ctx.health.own(key) } else { ctx.health.peer_share_state(name, key) };
        v1::KeySigner {
            node: name.to_string(),
            share: share.map_or("", ShareState::as_str).into(),
            barred: exclusion_reason(ctx, entry, name).into(),
        }
    };
    entry.record.participants.iter().map(signer).collect()
}

/// Returns the reason why this node does not sign with node `name`, or an empty string. For its own name, returns the
/// reason why it does not sign at all.
fn exclusion_reason(ctx: &SharesContext, entry: &KeyEntry, name: &NodeName) -> &'static str {
    if name == ctx.name() {
        return if ctx.check_not_fenced().is_err() { "fenced" } else { "" };
    }
    let status = ctx.peers.status(name);
    let other_bundle = !status.bundle_digest.is_empty() && status.bundle_digest != ctx.bundle().digest().0;
    match () {
        () if status.fenced => "fenced",
        () if ctx.bans.is_banned(&entry.record.name, name) => "banned",
        () if !status.reachable => "away",
        () if other_bundle => "bundle",
        () => "",
    }
}

/// Returns the active keys. Retired keys are excluded, because losing their shares does not matter.
pub(super) fn active_keys(ctx: &SharesContext) -> impl Iterator<Item = KeyEntry> {
    ctx.keys
        .all()
        .into_iter()
        .filter(|entry| entry.state == KeyState::Active && ctx.retirements.get(&entry.record.name).is_none())
}

/// Groups keys whose share-holders are in the same state. Those that are nearest to being lost come first.
pub fn key_signers(ctx: &SharesContext, is_visible: impl Fn(&Tenant) -> bool) -> Vec<v1::KeySigners> {
    let mut groups: BTreeMap<GroupKey, Vec<KeyName>> = BTreeMap::new();
    for entry in active_keys(ctx).filter(|entry| is_visible(&entry.record.tenant)) {
        let t = entry.record.threshold.t();
        let signers = signers(ctx, &entry);
        let health = KeyHealth::from_signers(t, &signers);
        let signers = signers.into_iter().map(|signer| [signer.node, signer.share, signer.barred]).collect();
        groups.entry((health, t, signers)).or_default().push(entry.record.name.clone());
    }
    let mut names_left = NAMES_MAX;
    let group = |((_, t, signers), keys): (GroupKey, Vec<KeyName>)| {
        let named: Vec<_> = keys.iter().take(names_left).map(ToString::to_string).collect();
        names_left -= named.len();
        let signers = signers.into_iter().map(|[node, share, exclusion_reason]| v1::KeySigner {
            node,
            share,
            barred: exclusion_reason,
        });
        let count = u32::try_from(keys.len()).unwrap_or(u32::MAX);
        v1::KeySigners { keys: named, count, t: t.into(), signers: signers.collect() }
    };
    groups.into_iter().map(group).collect()
}

/// Returns, for metrics, the number of keys at each health level and the number of shares that each node has lost.
pub fn count_by_health(ctx: &SharesContext) -> (BTreeMap<KeyHealth, usize>, BTreeMap<String, usize>) {
    let mut keys = BTreeMap::new();
    let mut lost = BTreeMap::new();
    for entry in active_keys(ctx) {
        let signers = signers(ctx, &entry);
        *keys.entry(KeyHealth::from_signers(entry.record.threshold.t(), &signers)).or_default() += 1;
        for signer in signers {
            let is_lost = ShareState::parse(&signer.share).is_some_and(ShareState::is_lost);
            *lost.entry(signer.node).or_default() += usize::from(is_lost);
        }
    }
    (keys, lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(t: u8, signers: &[(&str, &str)]) -> KeyHealth {
        let signer = |(share, exclusion_reason): &(&str, &str)| v1::KeySigner {
            node: String::new(),
            share: (*share).into(),
            barred: (*exclusion_reason).into(),
        };
        KeyHealth::from_signers(t, &signers.iter().map(signer).collect::<Vec<_>>())
    }

    #[test]
    fn key_health_counts_usable_signers_and_unknown_shares_are_not_treated_as_lost() {
        let good = ("opens", "");
        let lost = ("unsealable", "");
        assert_eq!(health(2, &[good, good, ("", "")]), KeyHealth::All);
        assert_eq!(health(2, &[good, good, lost]), KeyHealth::AtThreshold);
        assert_eq!(health(2, &[good, ("opens", "away"), ("missing", "")]), KeyHealth::BelowThreshold);
        assert_eq!(health(3, &[good, good, good, good, ("", "banned")]), KeyHealth::AboveThreshold);
        // An n-of-n key has no spare holder by design.
        assert_eq!(health(2, &[good, good]), KeyHealth::All);
        assert_eq!(health(2, &[good, lost]), KeyHealth::BelowThreshold);
    }
}
