//! Deletes a token domain's expired card tokens. It needs a rule for `delete_token`, and a policy bundle of edition 5.

use crate::response::{done_by, token};
use crate::tokens::CALL;
use crate::{Client, ClientError, DoneBy, RequestParams};
use tally_domain::KeyName;
use tally_domain::token::CardToken;
use tally_proto::v1::{self, token_service_client::TokenServiceClient};
use tally_tokenization::Call;
use tally_tokenization::actions::purge_commitment;

/// The outcome of one batch of a purge.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgedBatch {
    /// The number of expired card tokens. More batches can follow even if it is 0.
    pub expired: u64,
    /// The value of `after` for the next batch. `None` after the last batch.
    pub next: Option<CardToken>,
    /// The home node and the permitting rule.
    pub by: DoneBy,
}

impl Client {
    /// Deletes one batch of the expired card tokens that follow `after`. A dry run only counts them.
    ///
    /// # Errors
    /// [`ClientError`]. The batch may have been deleted; repeating the call is safe.
    pub async fn purge_tokens(
        &self,
        domain: &KeyName,
        after: Option<&CardToken>,
        dry_run: bool,
    ) -> Result<PurgedBatch, ClientError> {
        let after = after.map(ToString::to_string).unwrap_or_default();
        let call = Call::DeleteSubject { subject: purge_commitment(&after, dry_run) };
        let note = if dry_run { "count expired tokens" } else { "delete expired tokens" };
        let intent = self.sign_intent(RequestParams::tokens(domain.clone(), "", call).note(note))?;

        let purge = Some(v1::TokenPurge { after, dry_run });
        let request = v1::DeleteTokenRequest { intent: Some(intent.to_wire()), purge, ..Default::default() };
        let send = |c, r: v1::DeleteTokenRequest| async move { TokenServiceClient::new(c).delete_token(r).await };
        let read = |r: v1::DeleteTokenResponse| {
            let next = (!r.next.is_empty()).then(|| token(&r.next)).transpose()?;
            Ok(PurgedBatch { expired: r.deleted, next, by: done_by(r.rule, &r.home)? })
        };
        self.call_home(domain, CALL, request, send, read).await
    }
}
