//! Additional properties of a key. They cannot be added to [`KeyInfo`] without breaking programs that construct it.

use crate::client::Client;
use crate::error::ClientError;
use crate::response::{self, BadField, KeyBacking, KeyInfo};
use crate::timeouts::READ;
use tally_domain::{ExactHsmScheme, ExactPublicKey, KeyName};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// A key as one node describes it. Unlike [`KeyInfo`], this type can get more fields.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyDetails<B = KeyBacking> {
    /// The key, as [`Client::key`] returns it.
    pub key: KeyInfo<B>,
    /// The name of the key's scheme, as the node reports it. For `rsa-3072-pkcs1`, [`KeyInfo`] says only `rsa-3072`.
    pub exact_scheme: String,
    /// The name of the key's purpose, as the node reports it. For a newer purpose with no enum variant,
    /// [`KeyInfo::purpose`] holds only a broader one.
    pub exact_purpose: String,
    /// Whether the key was imported. Such a key has existed outside the cluster, and any copy of it can sign without
    /// the policy.
    pub imported: bool,
    /// `open`, `closed` or `other-key` if the bundle's `ceremonies.toml` names the key. Such a key signs only its trial
    /// message, and must not be funded, unless this is `closed`.
    pub ceremony: Option<String>,
    /// The encoded record that the key's certificate signs, unverified. Empty in lists and for a pending key.
    pub record: Vec<u8>,
}

impl KeyDetails {
    /// The public key and exact scheme of a signing key in an HSM, which verify its signatures. Returns `None` for other
    /// keys, and for a scheme that this version does not know.
    pub fn hsm_public_key(&self) -> Option<ExactPublicKey> {
        let KeyBacking::Hsm { public_key, .. } = &self.key.backing else { return None };
        ExactPublicKey::new(public_key.clone(), ExactHsmScheme::parse(&self.exact_scheme).ok()?).ok()
    }
}

impl Client {
    /// One key, with its exact scheme and purpose. Fails for the same keys as [`Client::key`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn key_details(&self, name: &KeyName) -> Result<KeyDetails, ClientError> {
        self.get_frozen_key(name, |key| details(key, response::key)).await
    }

    /// The keys of [`Client::keys`], as [`Client::key_details`] describes them.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn all_key_details(&self) -> Result<Vec<KeyDetails>, ClientError> {
        let send = |c, r: v1::ListKeysRequest| async move {
            KeyServiceClient::new(c).max_decoding_message_size(response::LIST_MAX_BYTES).list_keys(r).await
        };
        let read = |r: v1::ListKeysResponse| r.keys.into_iter().map(|key| details(Some(key), response::key)).collect();
        self.signers().call(READ, v1::ListKeysRequest::default(), send, read).await
    }

    /// Reads a key into a type with [`KeyBacking`]. A scheme that does not fit is no fault of the node.
    pub(crate) async fn get_frozen_key<T>(
        &self,
        name: &KeyName,
        read: fn(Option<v1::Key>) -> Result<T, BadField>,
    ) -> Result<T, ClientError> {
        let request = v1::GetKeyRequest { name: name.to_string() };
        let send = |c, r: v1::GetKeyRequest| async move { KeyServiceClient::new(c).get_key(r).await };
        let read_fitting = |r: v1::GetKeyResponse| {
            let scheme = r.key.as_ref().and_then(|key| ExactHsmScheme::parse(&key.scheme).ok());
            scheme.is_none_or(ExactHsmScheme::fits_category).then(|| read(r.key)).transpose()
        };
        let want = "this call cannot read a key of that scheme; `Client::exact_key` can";
        self.signers().call(READ, request, send, read_fitting).await?.ok_or(ClientError::Order { field: "key", want })
    }
}

pub(crate) fn details<B>(
    key: Option<v1::Key>,
    read: impl Fn(Option<v1::Key>) -> Result<KeyInfo<B>, BadField>,
) -> Result<KeyDetails<B>, BadField> {
    let key = key.ok_or(BadField("key"))?;
    let exact_scheme = if key.exact_scheme.is_empty() { &key.scheme } else { &key.exact_scheme }.clone();
    let exact_purpose = if key.exact_purpose.is_empty() { &key.purpose } else { &key.exact_purpose }.clone();
    let ceremony = Some(key.ceremony.clone()).filter(|state| !state.is_empty());
    let signed = key.certificate.first().and_then(|statement| statement.signed.as_ref());
    let record = signed.map(|envelope| envelope.payload.clone()).unwrap_or_default();
    Ok(KeyDetails { record, imported: key.imported, key: read(Some(key))?, exact_scheme, exact_purpose, ceremony })
}
