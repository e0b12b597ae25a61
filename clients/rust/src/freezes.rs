//! Imposes, lifts and lists freezes.

use crate::client::{Client, has_reason};
use crate::error::{ClientError, Refused};
use crate::params::SignedIntent;
use crate::response::{self, FreezeInfo, Frozen, Unfrozen};
use crate::timeouts::{FREEZE, QUORUM_CALL, READ};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{FreezeName, Reason};
use tally_proto::v1;
use tally_proto::v1::freeze_service_client::FreezeServiceClient;
use tonic::Code;

impl Client {
    /// Imposes a freeze at the first node that responds and knows the key. That node announces it to the others.
    /// [`Client::unstopped`] tells whether enough of them have received it.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::Deadline`] or [`ClientError::Unreachable`], the freeze may have taken
    /// effect anyway.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestParams;
    /// use tally_domain::Scope;
    ///
    /// # async fn example(client: tally_client::Client)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let intent = client.sign_intent(RequestParams::freeze(&Scope::All)?)?;
    /// let frozen = client.freeze(&intent).await?;
    /// let unstopped = client.unstopped(&frozen).await;
    /// if !unstopped.is_all_stopped() {
    ///     eprintln!("not yet stopped: {unstopped:?}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn freeze(&self, intent: &SignedIntent) -> Result<Frozen, ClientError> {
        let not_found = match self.freeze_at_first_node(intent).await {
            Err(error) if has_reason(&error, Reason::KeyNotFound) => error,
            outcome => return outcome,
        };
        // That node may lack the key's record, and be cut off from the nodes that have it.
        let asked = not_found.refused().map(|refused| refused.endpoint.as_str());
        let mut silent = Vec::new();
        for node in self.each_node() {
            if node.endpoints().next() == asked {
                continue;
            }
            match node.freeze_at_first_node(intent).await {
                Err(error) if error.is_transient() => silent.extend(node.endpoints().map(str::to_owned)),
                Err(error) if has_reason(&error, Reason::KeyNotFound) => {}
                outcome => return outcome,
            }
        }
        // Every majority has a node that knows the key.
        if silent.len() * 2 < self.endpoints().count() {
            return Err(not_found);
        }
        let detail = format!(
            "the reachable nodes do not know the key, and {} did not answer; freeze the whole cluster, \
             which needs no record of a key",
            silent.join(", ")
        );
        Err(self.too_few_nodes(detail))
    }

    /// The error for a result that too few nodes could confirm.
    pub(crate) fn too_few_nodes(&self, detail: String) -> ClientError {
        ClientError::Refused(Box::new(Refused {
            endpoint: self.endpoints().next().unwrap_or_default().to_owned(),
            reason: Reason::Participants,
            code: Code::Unavailable,
            metadata: BTreeMap::from([("detail".to_owned(), detail)]),
            retry_after: None,
        }))
    }

    async fn freeze_at_first_node(&self, intent: &SignedIntent) -> Result<Frozen, ClientError> {
        let request = v1::FreezeRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::FreezeRequest| async move { FreezeServiceClient::new(c).freeze(r).await };
        self.call(FREEZE, request, send, response::frozen).await
    }

    /// The names of `freeze` and of its duplicates that are in force, for [`crate::RequestParams::unfreeze`].
    /// After a failover, two nodes may have carried out the same request. Their freezes have the same scope and id.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn with_duplicates(&self, freeze: &FreezeInfo) -> Result<BTreeSet<FreezeName>, ClientError> {
        let is_duplicate = |other: &FreezeInfo| other.scope == freeze.scope && other.name.id == freeze.name.id;
        let duplicates = self.freezes().await?.into_iter().filter(is_duplicate).map(|other| other.name);
        Ok(duplicates.chain([freeze.name.clone()]).collect())
    }

    /// Lifts freezes. This requires a majority of nodes.
    ///
    /// # Errors
    /// [`ClientError`], as for [`Client::freeze`]. After `APPROVALS_REQUIRED`, resend the same intent once it is
    /// approved.
    pub async fn unfreeze(&self, intent: &SignedIntent) -> Result<Unfrozen, ClientError> {
        let request = v1::UnfreezeRequest { intent: Some(intent.to_wire()) };
        let send = |c, r: v1::UnfreezeRequest| async move { FreezeServiceClient::new(c).unfreeze(r).await };
        self.call(QUORUM_CALL, request, send, response::unfrozen).await
    }

    /// The freezes in force at the first node that answers.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn freezes(&self) -> Result<Vec<FreezeInfo>, ClientError> {
        let send = |c, r: v1::ListFreezesRequest| async move { FreezeServiceClient::new(c).list_freezes(r).await };
        self.call(READ, v1::ListFreezesRequest {}, send, |r| response::freezes(r.freezes)).await
    }
}
