//! Additional properties of a key. They cannot be added to [`KeyInfo`] without breaking programs that construct it.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{self, BadField, KeyInfo};
use crate::timeouts::READ;
use tally_domain::KeyName;
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// A key as one node describes it. Unlike [`KeyInfo`], this type can get more fields.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyDetails {
    /// The key, as [`Client::key`] returns it.
    pub key: KeyInfo,
    /// The name of the key's purpose, as the node reports it. For a newer purpose with no enum variant,
    /// [`KeyInfo::purpose`] holds only a broader one.
    pub exact_purpose: String,
}

impl Client {
    /// One key, with its exact purpose.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn key_details(&self, name: &KeyName) -> Result<KeyDetails, ClientError> {
        let request = v1::GetKeyRequest { name: name.to_string() };
        let send = |c, r: v1::GetKeyRequest| async move { KeyServiceClient::new(c).get_key(r).await };
        self.signers().call(READ, request, send, |r| details(r.key)).await
    }
}

fn details(key: Option<v1::Key>) -> Result<KeyDetails, BadField> {
    let key = key.ok_or(BadField("key"))?;
    let exact_purpose = if key.exact_purpose.is_empty() { &key.purpose } else { &key.exact_purpose }.clone();
    Ok(KeyDetails { key: response::key(Some(key))?, exact_purpose })
}
