//! The bundles that the nodes of a profile know. A node stores one bundle for each version, misses proposals while it
//! is down, and may lie, so no single history is enough.

use std::collections::BTreeMap;
use tally_cli_support::every_node::{self, Answer};
use tally_client::{Client, ClientError, ProposalInfo};
use tally_domain::Digest;
use tally_policy::{Bundle, versions};

/// Each endpoint's history.
pub struct Histories(Vec<Answer<Vec<ProposalInfo>>>);

/// One bundle, and the nodes that have it.
pub struct KnownBundle<'a> {
    /// The first holder among those that report the most common state.
    pub typical: Holder<'a>,
    pub holders: Vec<Holder<'a>>,
}

/// A node's view of a bundle.
#[derive(Clone, Copy)]
pub struct Holder<'a> {
    pub endpoint: &'a str,
    pub node: &'a Client,
    pub bundle: &'a ProposalInfo,
}

/// Whether a bundle can still become active, as far as its node knows.
pub fn is_pending(bundle: &ProposalInfo) -> bool {
    matches!(bundle.state.as_str(), "waiting" | "ready" | "scheduled" | "held")
}

impl Histories {
    /// Skips a node that hangs, because the admins may be revoking a key.
    pub async fn ask(client: &Client) -> Self {
        Self(every_node::ask_urgently(client, async |node| node.policy_history().await).await)
    }

    /// Waits for slow nodes too. Fails if no node answers, even after the client's usual retries.
    pub async fn require(client: &Client) -> Result<Self, ClientError> {
        let mut histories = Self(every_node::ask(client, async |node| node.policy_history().await).await);
        if histories.answering() == 0 {
            let result = Ok(client.policy_history().await?);
            histories.0.push(Answer { endpoint: "a node that answered late".into(), node: client.clone(), result });
        }
        Ok(histories)
    }

    pub fn answering(&self) -> usize {
        self.0.iter().filter(|answer| answer.result.is_ok()).count()
    }

    pub fn unanswered(&self) -> Vec<&str> {
        self.0.iter().filter(|answer| answer.result.is_err()).map(|answer| answer.endpoint.as_str()).collect()
    }

    /// Every bundle that any node has, ordered by version.
    pub fn all(&self) -> Vec<KnownBundle<'_>> {
        let mut by_name = BTreeMap::<_, Vec<Holder<'_>>>::new();
        for Answer { endpoint, node, result } in &self.0 {
            for bundle in result.iter().flatten() {
                let holders = by_name.entry((bundle.name.version, bundle.name.digest)).or_default();
                // A node must not make a majority by repeating itself.
                if holders.last().is_none_or(|last| last.endpoint != endpoint) {
                    holders.push(Holder { endpoint, node, bundle });
                }
            }
        }
        by_name.into_values().filter_map(KnownBundle::from_holders).collect()
    }

    /// The bundles that most of the answering nodes have. Only those may hold up the admins.
    pub fn agreed(&self) -> Vec<&ProposalInfo> {
        let agreed = self.all().into_iter().filter(|known| 2 * known.holders.len() > self.answering());
        agreed.map(|known| known.typical.bundle).collect()
    }

    /// Whether most of the answering nodes have this bundle.
    pub fn is_agreed(&self, digest: Digest) -> bool {
        self.agreed().iter().any(|bundle| bundle.name.digest == digest)
    }

    /// The answering node that a client calls last, unless it is the only one.
    pub fn last_node(&self) -> Option<&Client> {
        self.0.iter().filter(|answer| answer.result.is_ok()).skip(1).last().map(|answer| &answer.node)
    }

    /// The lowest version that is free at every node. If the active edition allows none, one that only lying nodes may
    /// have claimed will do.
    pub fn next_version(&self, active: &Bundle) -> u64 {
        let taken: Vec<_> = self.all().iter().map(|known| known.typical.bundle.name.version).collect();
        let free_above = |version| versions::lowest_free(version, taken.iter().copied());
        let free_everywhere = free_above(active.version());
        let allowed = versions::allowed(active.version(), active.edition());

        // Of two changes of nodes or two renewals, nodes prefer the higher version, so a correction must be above.
        let is_rival = |bundle: &&ProposalInfo| is_pending(bundle) && bundle.state != "waiting";
        let above_rivals = self.agreed().into_iter().rfind(is_rival).map(|rival| free_above(rival.name.version));
        if let Some(version) = above_rivals.into_iter().chain([free_everywhere]).find(|one| allowed.contains(one)) {
            return version;
        }

        let liars = usize::from(active.roster().tolerance.faulty.max(1));
        let candidates = allowed.take(versions::VERSION_STEP_MAX as usize);
        let least_claimed = candidates.map(|version| (self.nodes_with(version), version)).min();
        let usable = least_claimed.filter(|(claims, _)| *claims <= liars && 2 * claims < self.answering());
        usable.map_or(free_everywhere, |(_, version)| version)
    }

    fn nodes_with(&self, version: u64) -> usize {
        let histories = self.0.iter().flat_map(|answer| &answer.result);
        histories.filter(|history| history.iter().any(|bundle| bundle.name.version == version)).count()
    }
}

impl<'a> KnownBundle<'a> {
    fn from_holders(holders: Vec<Holder<'a>>) -> Option<Self> {
        let differing =
            |one: &Holder<'_>| holders.iter().filter(|other| other.bundle.state != one.bundle.state).count();
        let typical = holders.iter().copied().min_by_key(differing)?;
        Some(Self { typical, holders })
    }
}
