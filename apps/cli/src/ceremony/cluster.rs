//! The queries that the ceremony commands send to the cluster.

use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use tally_ceremony::Run;
use tally_cli_support::bundle::read;
use tally_cli_support::output::UsageError;
use tally_cli_support::profile::ProfileArg;
use tally_client::{Client, ClientError, KeyDetails, NodeStatus};
use tally_domain::{KeyName, NodeName, Reason};
use tally_policy::Bundle;

/// One endpoint of the profile, and the node that answers there.
pub struct Endpoint {
    pub client: Client,
    pub status: NodeStatus,
}

/// The profile's client, which must be for the run's cluster.
pub fn client(profile: &ProfileArg, run: &Run) -> anyhow::Result<Client> {
    let client = profile.client()?;
    let own = &client.profile().cluster;
    let wanted = &run.opening.body.cluster;
    ensure!(own == wanted, UsageError(format!("the profile is for the cluster {own}, but the run is for {wanted}")));
    Ok(client)
}

pub async fn bundle(client: &Client) -> anyhow::Result<Bundle> {
    let signed =
        client.signed_policy().await?.context("a ceremony needs a signed policy bundle, but the cluster has none")?;
    Ok(read::from_bytes(&signed, "the active bundle")?.bundle)
}

/// The endpoints that answer.
pub async fn endpoints(client: &Client) -> Vec<Endpoint> {
    let clients = (0..client.endpoints().count()).filter_map(|index| client.pinned(index));
    let answers = clients.map(async |client| Some(Endpoint { status: client.node_status().await.ok()?, client }));
    join_all(answers).await.into_iter().flatten().collect()
}

/// The first endpoint of a node.
pub fn of_node<'a>(endpoints: &'a [Endpoint], node: &NodeName) -> anyhow::Result<&'a Endpoint> {
    let found = endpoints.iter().find(|endpoint| endpoint.status.info.node == *node);
    found.with_context(|| {
        format!("{node} does not answer at any endpoint of the profile; run the command again when it does")
    })
}

/// The key with this name, if the node that answers has one.
pub async fn key(client: &Client, name: &KeyName) -> Result<Option<KeyDetails>, ClientError> {
    match client.key_details(name).await {
        Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::KeyNotFound) => Ok(None),
        answer => answer.map(Some),
    }
}

/// The run's key, if any holder has its certificate. A holder may learn of a new key a moment after the others.
pub async fn certified_key(endpoints: &[Endpoint], run: &Run) -> anyhow::Result<Option<KeyDetails>> {
    let opening = &run.opening.body;
    for endpoint in endpoints.iter().filter(|endpoint| opening.nodes.contains(&endpoint.status.info.node)) {
        if let Some(key) = key(&endpoint.client, &opening.key).await?.filter(|key| key.key.state != "pending") {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// Random bytes for an ID.
pub fn random<const N: usize>() -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).context("cannot get random bytes from the operating system")?;
    Ok(bytes)
}
