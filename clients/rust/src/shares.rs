//! Refreshing, repairing and resharing threshold keys.

use crate::client::Client;
use crate::error::ClientError;
use crate::params::SignedIntent;
use crate::response::BadField;
use crate::timeouts::CREATE_KEY;
use tally_domain::{Epoch, NodeName};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// New shares of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewShares {
    /// Their epoch.
    pub epoch: Epoch,
    /// Whether they have replaced the old ones.
    pub switched: bool,
    /// The rule that permitted the change. `None` if an earlier call had already made it.
    pub rule: Option<String>,
    /// Nodes that have not confirmed the switch, and may still hold an old share. They catch up automatically.
    pub behind: Vec<NodeName>,
}

impl Client {
    /// Makes new shares and switches to them: see [`crate::RequestParams::change_shares`].
    ///
    /// # Errors
    /// [`ClientError`]; after `APPROVALS_REQUIRED`, or a failure, send the same intent again.
    pub async fn change_shares(&self, intent: &SignedIntent) -> Result<NewShares, ClientError> {
        self.new_shares(intent, false).await
    }

    /// Creates new shares without switching to them. [`Client::change_shares`] with the same intent completes the
    /// switch. If the intent is cancelled or expires first, the nodes discard the new shares.
    ///
    /// # Errors
    /// As [`Client::change_shares`].
    pub async fn prepare_shares(&self, intent: &SignedIntent) -> Result<NewShares, ClientError> {
        self.new_shares(intent, true).await
    }

    async fn new_shares(&self, intent: &SignedIntent, prepare_only: bool) -> Result<NewShares, ClientError> {
        let request = v1::ChangeSharesRequest { intent: Some(intent.to_wire()), prepare_only };
        let send = |c, r: v1::ChangeSharesRequest| async move { KeyServiceClient::new(c).change_shares(r).await };
        self.call(CREATE_KEY, request, send, read).await
    }
}

fn read(response: v1::ChangeSharesResponse) -> Result<NewShares, BadField> {
    let behind = response.behind.iter().map(|node| NodeName::parse(node).map_err(|_| BadField("behind")));
    let behind = behind.collect::<Result<_, _>>()?;
    let rule = Some(response.rule).filter(|rule| !rule.is_empty());
    Ok(NewShares { epoch: Epoch(response.epoch), switched: response.switched, rule, behind })
}
