//! Finds out what a freeze does not stop yet.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{BadField, Frozen, KeyBacking, KeyInfo};
use crate::timeouts::READ;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use tally_domain::{KeyName, NodeName};
use tally_proto::v1;
use tally_proto::v1::freeze_service_client::FreezeServiceClient;

/// What the nodes that have not acknowledged a freeze can still use on their own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unstopped {
    /// The keys, KEKs and token domains that this client may see.
    pub names: BTreeSet<KeyName>,
    /// Whether those nodes can also use some of another tenant.
    pub has_hidden: bool,
    /// Whether enough nodes have answered to rule out any others.
    pub is_complete: bool,
}

impl Unstopped {
    /// Whether the freeze is known to stop everything in its scope.
    pub fn is_all_stopped(&self) -> bool {
        self.is_complete && self.names.is_empty() && !self.has_hidden
    }
}

impl Client {
    /// Returns what a new freeze does not stop yet, because a home node, or enough share holders to sign, have not
    /// acknowledged it. The freeze is resent to those nodes until they have it.
    ///
    /// If the nodes cannot tell, the result is not [complete](Unstopped::is_complete).
    pub async fn unstopped(&self, frozen: &Frozen) -> Unstopped {
        if frozen.told.waiting.is_empty() {
            return Unstopped { is_complete: true, ..Unstopped::default() };
        }
        // All nodes are asked, so that one of them cannot hide a key that the others know.
        let ask = |node: Self| async move { node.list_unstopped(frozen).await.ok() };
        let reports = join_all(self.each_node().map(ask).collect::<Vec<_>>()).await;
        let reports: Vec<_> = reports.into_iter().flatten().collect();
        // Nor can one node give the all-clear against the others, because it may be compromised or have old records.
        let is_complete = reports.iter().filter(|report| report.is_complete).count() * 2 > reports.len();
        let merge = |one: Unstopped, other: Unstopped| Unstopped {
            names: &one.names | &other.names,
            has_hidden: one.has_hidden || other.has_hidden,
            is_complete: one.is_complete || other.is_complete,
        };
        let report = Unstopped { is_complete, ..reports.into_iter().fold(Unstopped::default(), merge) };
        if is_complete { report } else { merge(report, self.unstopped_in_lists(frozen).await) }
    }

    /// The names from [`Client::unstopped`]. The list is empty only if the freeze is known to stop everything.
    ///
    /// # Errors
    /// `PARTICIPANTS` if something may still be usable, but nothing can be named.
    pub async fn not_yet_stopped(&self, frozen: &Frozen) -> Result<Vec<KeyName>, ClientError> {
        let unstopped = self.unstopped(frozen).await;
        if unstopped.is_all_stopped() || !unstopped.names.is_empty() {
            return Ok(unstopped.names.into_iter().collect());
        }
        let detail = "the freeze is in force, but the nodes that have not received it may still be able to use keys";
        Err(self.too_few_nodes(detail.into()))
    }

    async fn list_unstopped(&self, frozen: &Frozen) -> Result<Unstopped, ClientError> {
        let name = &frozen.freeze.name;
        let request = v1::ListUnstoppedRequest {
            freeze: Some(v1::FreezeName { node: name.by.to_string(), id: name.id.0.to_vec() }),
            waiting: frozen.told.waiting.iter().map(ToString::to_string).collect(),
        };
        let send = |c, r: v1::ListUnstoppedRequest| async move { FreezeServiceClient::new(c).list_unstopped(r).await };
        let read = |r: v1::ListUnstoppedResponse| {
            let names: Result<_, _> = r.names.iter().map(|name| KeyName::parse(name)).collect();
            let names = names.map_err(|_| BadField("names"))?;
            Ok(Unstopped { names, has_hidden: r.has_hidden, is_complete: r.complete })
        };
        self.call(READ, request, send, read).await
    }

    /// What the nodes' lists of keys and token domains show. Nodes of 0.3.0 offer nothing else.
    async fn unstopped_in_lists(&self, frozen: &Frozen) -> Unstopped {
        let scope = &frozen.freeze.scope;
        let is_waiting = |node: &NodeName| frozen.told.waiting.contains(node);
        let is_usable = |key: &KeyInfo| match &key.backing {
            KeyBacking::Threshold { threshold, participants, .. } => {
                participants.iter().filter(|node| is_waiting(node)).count() >= usize::from(threshold.t())
            }
            KeyBacking::Hsm { home, .. } | KeyBacking::Kek { home, .. } => is_waiting(home),
        };
        let read_lists = |node: Self| async move { tokio::join!(node.keys(), node.domains()) };
        let mut unstopped = Unstopped::default();
        let mut nodes_with_key = 0;
        let mut nodes_without_key = 0;
        for (keys, domains) in join_all(self.each_node().map(read_lists).collect::<Vec<_>>()).await {
            let has_answered = keys.is_ok();
            let keys = keys.into_iter().flatten().map(|key| (is_usable(&key), key.name));
            let domains = domains.into_iter().flatten().map(|domain| (is_waiting(&domain.home), domain.name));
            let covered: Vec<_> = keys.chain(domains).filter(|(_, name)| scope.covers(name)).collect();
            if !covered.is_empty() {
                nodes_with_key += 1;
            } else if has_answered {
                nodes_without_key += 1;
            }
            unstopped.names.extend(covered.into_iter().filter_map(|(is_usable, name)| is_usable.then_some(name)));
        }
        // A list may lack keys, or show an old epoch. But one node alone can sign in no epoch.
        let lists_suffice = scope.key().is_some() && frozen.told.waiting.len() == 1;
        // A compromised node could invent a harmless record of a key that the others do not know.
        unstopped.is_complete = lists_suffice && nodes_with_key > nodes_without_key;
        unstopped
    }
}
