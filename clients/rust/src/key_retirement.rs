//! Retiring and destroying keys.

use crate::client::Client;
use crate::error::ClientError;
use crate::params::SignedIntent;
use crate::response::BadField;
use crate::timeouts::QUORUM_CALL;
use tally_domain::key::end::RetirementState;
use tally_domain::{NodeName, Reason, RequestId};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// A retirement or destruction that a majority of nodes has certified by voting for it. Nodes that missed the vote
/// apply it automatically later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetiredKey {
    /// The rule that permitted it; none if it was certified before this call.
    pub rule: Option<String>,
    /// The ID of the request whose quorum certificate retired or destroyed the key, whichever came last.
    pub certified_by: RequestId,
    /// Every node of the roster.
    pub nodes: Vec<RetirementAtNode>,
}

/// One node's progress in retiring or destroying a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetirementAtNode {
    /// The node.
    pub node: NodeName,
    /// Its state, as it reports it; none if it has not answered with one.
    pub state: Option<RetirementState>,
    /// The reason why the node is behind: [`Reason::Signers`] if it is unreachable, [`Reason::BundleEdition`] if it
    /// must be updated.
    pub reason: Option<Reason>,
}

impl RetiredKey {
    /// The nodes that are not known to have reached `state`.
    pub fn missing(&self, state: RetirementState) -> Vec<&NodeName> {
        self.nodes.iter().filter(|progress| progress.state < Some(state)).map(|progress| &progress.node).collect()
    }
}

impl Client {
    /// Retires a key permanently: see [`crate::RequestParams::retire_key`]. [`RetiredKey::missing`] lists the nodes
    /// that have not confirmed it yet.
    ///
    /// # Errors
    /// [`ClientError`]. After `APPROVALS_REQUIRED`, resend the same intent once it is approved.
    pub async fn retire_key(&self, intent: &SignedIntent) -> Result<RetiredKey, ClientError> {
        let request = v1::RetireKeyRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::RetireKeyRequest| async move { KeyServiceClient::new(c).retire_key(r).await };
        self.call(QUORUM_CALL, request, send, |r| retired_key(r.end)).await
    }

    /// Destroys a retired key: see [`crate::RequestParams::destroy_key`]. See [`RetiredKey::missing`] for nodes that
    /// may still hold key material for it.
    ///
    /// # Errors
    /// As [`Client::retire_key`].
    pub async fn destroy_key(&self, intent: &SignedIntent) -> Result<RetiredKey, ClientError> {
        let request = v1::DestroyKeyRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::DestroyKeyRequest| async move { KeyServiceClient::new(c).destroy_key(r).await };
        self.call(QUORUM_CALL, request, send, |r| retired_key(r.end)).await
    }
}

pub(crate) fn retired_key(retirement: Option<v1::KeyEnd>) -> Result<RetiredKey, BadField> {
    // Reject an empty node list, which would look as if no node were missing.
    let retirement = retirement.filter(|retirement| !retirement.nodes.is_empty()).ok_or(BadField("end"))?;
    let nodes = retirement.nodes.iter().map(|progress| {
        let node = NodeName::parse(&progress.node).map_err(|_| BadField("node"))?;
        Ok(RetirementAtNode {
            node,
            state: RetirementState::parse(&progress.state),
            reason: Reason::parse(&progress.reason),
        })
    });
    Ok(RetiredKey {
        nodes: nodes.collect::<Result<_, BadField>>()?,
        certified_by: RequestId::from_slice(&retirement.request_id).ok_or(BadField("request_id"))?,
        rule: Some(retirement.rule).filter(|rule| !rule.is_empty()),
    })
}
