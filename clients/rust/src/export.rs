//! Exports the cards of a token domain to a recipient that the policy bundle names. The home node encrypts the cards to
//! the recipient's OpenPGP key, so the client receives only ciphertext.

use crate::client::Client;
use crate::error::ClientError;
use crate::params::{RequestParams, SignedIntent};
use crate::response::{DoneBy, done_by};
use crate::streams::{await_response, more_informative};
use sha2::{Digest as _, Sha256};
use tally_domain::{Digest, KeyName, Purpose, RecipientName};
use tally_proto::v1;
use tally_proto::v1::export_service_client::ExportServiceClient;
use tally_tokenization::actions::ExportCall;
use tonic::{Status, Streaming};

/// An export whose ciphertext is arriving.
pub struct ExportStream {
    receiver: Streaming<v1::ExportCardsResponse>,
    endpoint: String,
    hash: Sha256,
    by: DoneBy,
}

/// The next part of an export.
#[derive(Debug)]
#[non_exhaustive]
pub struct ExportPart {
    /// The next bytes of the OpenPGP message. May be empty.
    pub ciphertext: Vec<u8>,
    /// The number of cards written so far.
    pub cards: u32,
    /// The number of cards left out so far, because their tokens are suspended, expired or used up.
    pub left_out: u32,
    /// Set in the last part: the SHA-256 of the whole message, which the home node has recorded in its audit log. The
    /// client has checked it against the bytes that it received.
    pub sha256: Option<Digest>,
}

impl RequestParams {
    /// A request to export the cards of a token domain that holds at most `rows_max` cards.
    pub fn export_cards(domain: KeyName, recipient: RecipientName, rows_max: u32) -> Self {
        Self::exact(ExportCall::ACTION, domain, Purpose::Tokenize, ExportCall::new(recipient, rows_max).to_bytes())
    }
}

impl Client {
    /// Starts an export at the domain's home node. One intent starts one export, so an interrupted export needs a new
    /// intent.
    ///
    /// # Errors
    /// [`ClientError`].
    ///
    /// # Examples
    /// ```
    /// # async fn example(client: tally_client::Client, intent: tally_client::SignedIntent)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let mut stream = client.export_cards(&intent).await?;
    /// let mut message = Vec::new();
    /// loop {
    ///     let part = stream.next().await?;
    ///     message.extend(part.ciphertext);
    ///     if part.sha256.is_some() {
    ///         break;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn export_cards(&self, intent: &SignedIntent) -> Result<ExportStream, ClientError> {
        let mut failure = None;
        for link in self.links_from_home(&intent.intent().key) {
            let opening = async {
                let request = v1::ExportCardsRequest { intent: Some(intent.to_wire()) };
                let mut receiver = ExportServiceClient::new(link.channel()).export_cards(request).await?.into_inner();
                let opened = receiver.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))?;
                Ok::<_, Status>((receiver, opened))
            };
            match self.await_open(&link, opening).await {
                Ok(Ok((receiver, opened))) => {
                    let by = done_by(opened.rule, &opened.home).map_err(|_| link.invalid_field("home"))?;
                    return Ok(ExportStream { receiver, endpoint: link.endpoint.to_string(), hash: Sha256::new(), by });
                }
                Ok(Err(status)) => failure = Some(more_informative(failure, self.retriable(&link.endpoint, &status)?)),
                Err(timeout_error) => failure = Some(more_informative(failure, timeout_error)),
            }
        }
        Err(failure.unwrap_or(ClientError::Deadline { endpoint: "the cluster".into() }))
    }
}

impl ExportStream {
    /// The rule that permitted the export, and the home node.
    pub fn by(&self) -> &DoneBy {
        &self.by
    }

    /// Returns the next part. The export is complete after a part that has [`ExportPart::sha256`].
    ///
    /// # Errors
    /// [`ClientError`], also if the stream has ended or the hash differs. Discard the earlier parts.
    pub async fn next(&mut self) -> Result<ExportPart, ClientError> {
        let response = await_response(self.receiver.message(), &self.endpoint).await?;
        let bad_hash = || ClientError::Answer { endpoint: self.endpoint.clone(), field: "sha256" };
        let v1::ExportCardsResponse { ciphertext, cards, left_out, sha256, .. } = response.ok_or_else(bad_hash)?;
        self.hash.update(&ciphertext);
        let sha256 = match sha256.as_slice() {
            [] => None,
            logged => {
                let received = Digest(self.hash.clone().finalize().into());
                Some(Digest::from_slice(logged).filter(|logged| *logged == received).ok_or_else(bad_hash)?)
            }
        };
        Ok(ExportPart { ciphertext, cards, left_out, sha256 })
    }
}
