//! Asks one node which of several request IDs are used.

use crate::client::{Client, has_reason};
use crate::error::ClientError;
use crate::response::{BadField, KeyBacking};
use crate::timeouts::READ;
use tally_domain::{Digest, KeyName, NodeName, Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;
use tonic::Code;

/// One node's answer to [`Client::used_ids`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsedIds {
    /// The node that answered.
    pub node: NodeName,
    /// The IDs that it knows, each with the digest of its intent if the node knows that.
    pub used: Vec<(RequestId, Option<Digest>)>,
    /// Whether the node was restored from an older copy, and may therefore have forgotten requests.
    pub restored: bool,
    /// The nodes that must be asked to rule out a signature with the key. Empty unless this node holds the key.
    pub holder_sets: Vec<HolderSet>,
}

/// The holders of a threshold key in one epoch, or the home node of an HSM key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HolderSet {
    /// Their names.
    pub nodes: Vec<NodeName>,
    /// Any this many of them include one that took part in each signature.
    pub needed: usize,
    /// Whether they held the key before a reshare, and the node has not copied their request IDs yet.
    pub former: bool,
}

impl Client {
    /// Asks this client's first node about up to 128 request IDs. Use [`Client::only`] to select the node.
    ///
    /// A node of 0.3.0 reports neither an accepted restore, nor former holders, nor the IDs from its state sync.
    ///
    /// # Errors
    /// [`ClientError`], also while the node is fenced or in state sync.
    pub async fn used_ids(&self, key: &KeyName, ids: &[RequestId]) -> Result<UsedIds, ClientError> {
        let node = self.pinned(0).unwrap_or_else(|| self.clone());
        let request_ids = ids.iter().map(|id| id.0.to_vec()).collect();
        let request = v1::ListUsedIdsRequest { key: key.to_string(), request_ids };
        let send = |c, r: v1::ListUsedIdsRequest| async move { SigningServiceClient::new(c).list_used_ids(r).await };
        match node.call(READ, request, send, read).await {
            Err(ClientError::Status { code: Code::Unimplemented, endpoint, .. }) => {
                Box::pin(node.used_ids_at_old_node(endpoint, key, ids)).await
            }
            answer => answer,
        }
    }

    async fn used_ids_at_old_node(
        &self,
        endpoint: String,
        key: &KeyName,
        ids: &[RequestId],
    ) -> Result<UsedIds, ClientError> {
        let status = self.node().await?;
        if status.recovering || status.learning.is_some() {
            let message = "the node is fenced or in state sync".into();
            return Err(ClientError::Status { endpoint, code: Code::Unavailable, message });
        }
        let holders = match self.key(key).await.map(|key| key.backing) {
            Ok(KeyBacking::Threshold { participants, threshold, .. }) => {
                let needed = usize::from(threshold.n() - threshold.t()) + 1;
                Some(HolderSet { nodes: participants, needed, former: false })
            }
            Ok(KeyBacking::Hsm { home, .. } | KeyBacking::Kek { home, .. }) => {
                Some(HolderSet { nodes: vec![home], needed: 1, former: false })
            }
            Err(error) if has_reason(&error, Reason::KeyNotFound) || has_reason(&error, Reason::NotASigner) => None,
            Err(error) => return Err(error),
        };
        let holder_sets = Vec::from_iter(holders.filter(|set| set.nodes.contains(&status.node)));
        let mut used = Vec::new();
        for &id in ids {
            match self.request(id).await {
                Ok(request) => used.push((id, Some(request.intent_digest))),
                Err(error) if has_reason(&error, Reason::RequestNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(UsedIds { node: status.node, used, restored: false, holder_sets })
    }
}

fn read(response: v1::ListUsedIdsResponse) -> Result<UsedIds, BadField> {
    let name = |name: &String| NodeName::parse(name).map_err(|_| BadField("node"));
    let used = |used: &v1::UsedId| {
        let id = RequestId::from_slice(&used.request_id).ok_or(BadField("used.request_id"))?;
        Ok((id, Digest::from_slice(&used.intent_digest)))
    };
    let holder_set = |set: &v1::HolderSet| {
        let nodes = set.nodes.iter().map(name).collect::<Result<_, BadField>>()?;
        Ok(HolderSet { nodes, needed: usize::try_from(set.needed).unwrap_or(usize::MAX), former: set.former })
    };
    Ok(UsedIds {
        node: name(&response.node)?,
        used: response.used.iter().map(used).collect::<Result<_, BadField>>()?,
        restored: response.restored,
        holder_sets: response.holder_sets.iter().map(holder_set).collect::<Result<_, BadField>>()?,
    })
}
