//! Notices a retry that an agent has sent to another version of a key.
//!
//! A home node binds a request ID to one intent, whichever of its keys that names. Versions with one home node
//! therefore need no check. With several, the agent asks each of them, which helps only if it knows all the versions.

use crate::problem::Problem;
use crate::{Agent, log};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tally_client::{Client, ExactBacking};
use tally_domain::{KeyName, NodeName, Reason, RequestId};

#[derive(Default)]
pub(crate) struct Homes {
    /// A client for each node whose endpoint is known.
    nodes: Mutex<BTreeMap<NodeName, Client>>,
    /// The names about which the log has a warning.
    warned: Mutex<BTreeSet<KeyName>>,
}

/// The home nodes of a name's versions, if there are several.
pub(crate) struct Split(BTreeSet<NodeName>);

impl Split {
    pub(crate) fn warning(&self, name: &KeyName) -> String {
        let homes = self.0.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
        format!(
            "[keys.{name}]: its versions have different home nodes ({homes}), so a retry can be signed twice while \
             agents list different versions, and signing stops if one of these nodes does; `tally service rotate` \
             keeps the home node"
        )
    }
}

impl Agent {
    pub(crate) async fn split(&self, name: &KeyName) -> Result<Option<Split>, Problem> {
        let versions = self.config.versions(name);
        if versions.len() == 1 {
            return Ok(None);
        }
        let mut homes = BTreeSet::new();
        for key in versions.into_values() {
            if let ExactBacking::Hsm { home, .. } = &self.key(key).await?.key.backing {
                homes.insert(home.clone());
            }
        }
        Ok((homes.len() > 1).then_some(Split(homes)))
    }

    async fn split_with_warning(&self, name: &KeyName) -> Result<Option<Split>, Problem> {
        let split = self.split(name).await?;
        if let Some(split) = &split
            && self.homes.warned.lock().insert(name.clone())
        {
            log::line(format_args!("warning: {}", split.warning(name)));
        }
        Ok(split)
    }

    /// Whether a home node knows this request under another key than the name's current version.
    pub(crate) async fn went_to_another_version(&self, name: &KeyName, id: RequestId) -> Result<bool, Problem> {
        let Some(Split(homes)) = self.split_with_warning(name).await? else { return Ok(false) };
        let nodes = self.clients_of(&homes).await;
        let answers = join_all(nodes.iter().map(|node| node.find_request(id))).await;

        let keys: Vec<_> = answers.iter().flatten().map(|request| &request.key).collect();
        if !keys.is_empty() {
            return Ok(keys.into_iter().any(|key| key != self.config.current_key(name)));
        }
        let mut errors = answers.into_iter().filter_map(Result::err);
        let silence = errors.find(|error| error.refused().is_none_or(|r| r.reason != Reason::RequestNotFound));
        silence.map_or(Ok(false), |error| Err(error.into()))
    }

    /// Returns all nodes if a home node's endpoint cannot be found, because any silent node could be that one.
    async fn clients_of(&self, homes: &BTreeSet<NodeName>) -> Vec<Client> {
        let all: Vec<_> = (0..).map_while(|index| self.client.pinned(index)).collect();
        let identify = async |node: Client| Some((node.node().await.ok()?.node, node));
        let mut answers: FuturesUnordered<_> = all.iter().cloned().map(identify).collect();
        loop {
            let known = homes.iter().map(|home| self.homes.nodes.lock().get(home).cloned());
            if let Some(nodes) = known.collect() {
                return nodes;
            }
            let Some(answer) = answers.next().await else { return all };
            self.homes.nodes.lock().extend(answer);
        }
    }
}

/// Warns of a new configuration's risks. If the nodes do not answer, the first call does.
pub(crate) async fn warn(agent: Arc<Agent>) {
    join_all(agent.config.keys.keys().map(|name| agent.split_with_warning(name))).await;
}
