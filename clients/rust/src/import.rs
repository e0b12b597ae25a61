//! Imports an existing key. `tally-recover split` runs offline, between [`Client::request_import`] and
//! [`Client::import_key`].

use crate::channel::TimedChannel;
use crate::client::Client;
use crate::error::ClientError;
use crate::params::{RequestParams, SignedIntent};
use crate::response::{self, BadField, CreatedKey};
use crate::timeouts::{CREATE_KEY, READ, Timeouts};
use tally_domain::boot::SignedMessage;
use tally_domain::key::import::{ImportParams, ImportRequest, OneTimeKey, SplitFile};
use tally_domain::{KeyName, KeySpec, NodeName, Reason};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

/// The result of a dry run that has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportCheck {
    /// The text that approvers would see, with a wallet's first addresses or an HSM key's fingerprint.
    pub summary: String,
    /// Whether the import would wait for approvals.
    pub needs_approval: bool,
}

impl RequestParams {
    /// A request to import the key of a split file. Requires bundle edition 3.
    pub fn import_key(file: &SplitFile) -> Self {
        let target = &file.params.target;
        Self::exact(ImportParams::ACTION, target.name.clone(), target.spec.purpose, file.params.to_bytes())
    }
}

impl Client {
    /// Has every signer generate a one-time key for an import. A repeated call returns the same keys, unless a node has
    /// restarted. The profile must have an endpoint for every signer.
    ///
    /// The nodes' signatures are not verified, because that needs the roster: see [`ImportRequest::verify`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn request_import(&self, name: &KeyName, spec: KeySpec) -> Result<ImportRequest, ClientError> {
        let request = v1::PrepareImportRequest { name: name.to_string(), spec: spec.to_bytes(), hsm_spec: Vec::new() };
        let send = |c, r: v1::PrepareImportRequest| async move { KeyServiceClient::new(c).prepare_import(r).await };
        let read = |r: v1::PrepareImportResponse| {
            let key = self.one_time_key(r.one_time_key, name)?;
            if key.target.spec == spec { Ok(key) } else { Err(BadField("one_time_key")) }
        };
        let (keys, unavailable) = self.ask_each(CREATE_KEY, request, send, read).await?;
        ImportRequest::new(keys).map_err(|_| unavailable.unwrap_or_else(missing_signer))
    }

    /// Returns the one-time keys that the reachable nodes have for imports under this name. It generates none. A
    /// malicious node can answer in any node's name, so an operator who confirms an ID must ask only their own node,
    /// with [`Client::pinned`].
    ///
    /// # Errors
    /// [`ClientError`] if no node answers.
    pub async fn one_time_keys(&self, name: &KeyName) -> Result<Vec<OneTimeKey>, ClientError> {
        let request = v1::ListOneTimeKeysRequest { name: name.to_string() };
        let send =
            |c, r: v1::ListOneTimeKeysRequest| async move { KeyServiceClient::new(c).list_one_time_keys(r).await };
        let read = |r: v1::ListOneTimeKeysResponse| -> Result<Vec<OneTimeKey>, BadField> {
            r.one_time_keys.into_iter().map(|key| self.one_time_key(Some(key), name)).collect()
        };
        match self.ask_each(READ, request, send, read).await? {
            (lists, Some(unavailable)) if lists.is_empty() => Err(unavailable),
            (lists, _) => Ok(lists.concat()),
        }
    }

    /// Has every signer check the policy, the key and its own share. Nothing is stored.
    ///
    /// # Errors
    /// The [`ClientError`] that the import would fail with.
    pub async fn check_import(&self, file: &SplitFile) -> Result<ImportCheck, ClientError> {
        let request = v1::CheckImportRequest { split_file: file.to_text().into_bytes(), ..Default::default() };
        let send = |c, r: v1::CheckImportRequest| async move { KeyServiceClient::new(c).check_import(r).await };
        let (answers, unavailable) =
            self.ask_each(CREATE_KEY, request, send, |r: v1::CheckImportResponse| Ok(r)).await?;
        let has_answered = |holder: &NodeName| answers.iter().any(|answer| answer.node == holder.as_str());
        let Some(first) = answers.first().filter(|_| file.params.target.holders.iter().all(has_answered)) else {
            return Err(unavailable.unwrap_or_else(missing_signer));
        };
        if answers.iter().any(|answer| answer.summary != first.summary) {
            return Err(ClientError::Answer { endpoint: "one of the signers".into(), field: "summary" });
        }
        let needs_approval = answers.iter().any(|answer| answer.needs_approval);
        Ok(ImportCheck { summary: first.summary.clone(), needs_approval })
    }

    /// Imports a key. `intent` is signed from [`RequestParams::import_key`] for the same file. After
    /// `APPROVALS_REQUIRED`, repeat the call once the request is approved.
    ///
    /// # Errors
    /// [`ClientError`], as for [`Client::create_key`].
    pub async fn import_key(&self, intent: &SignedIntent, file: &SplitFile) -> Result<CreatedKey, ClientError> {
        let request =
            v1::ImportKeyRequest { intent: Some(intent.to_wire()), shares: file.shares.clone(), ..Default::default() };
        let send = |c, r: v1::ImportKeyRequest| async move { KeyServiceClient::new(c).import_key(r).await };
        let read = |r: v1::ImportKeyResponse| Ok(CreatedKey { key: response::key(r.key)?, rule: r.rule });
        self.signers().call(CREATE_KEY, request, send, read).await
    }

    /// Calls each endpoint once, and returns the distinct answers. An unavailable node may be a witness or one of several
    /// replicas, so the caller decides whether its error, which is returned too, matters.
    async fn ask_each<Q: Clone, W, T: PartialEq, Answer>(
        &self,
        timeouts: Timeouts,
        request: Q,
        send: impl Fn(TimedChannel, Q) -> Answer,
        read: impl Fn(W) -> Result<T, BadField>,
    ) -> Result<(Vec<T>, Option<ClientError>), ClientError>
    where
        Answer: Future<Output = Result<tonic::Response<W>, tonic::Status>>,
    {
        let mut answers = Vec::new();
        let mut unavailable = None;
        for index in 0..self.endpoints().count() {
            let Some(node) = self.pinned(index) else { continue };
            match node.call(timeouts, request.clone(), &send, &read).await {
                Ok(answer) if answers.contains(&answer) => {}
                Ok(answer) => answers.push(answer),
                Err(error) if error.refused().is_some_and(|refused| refused.reason == Reason::NotASigner) => {}
                Err(error) if error.is_transient() => unavailable = Some(error),
                Err(error) => return Err(error),
            }
        }
        Ok((answers, unavailable))
    }

    fn one_time_key(&self, statement: Option<v1::Statement>, name: &KeyName) -> Result<OneTimeKey, BadField> {
        use prost::Message as _;
        // Both messages have the same encoding.
        let signed = statement.and_then(|statement| SignedMessage::decode(statement.encode_to_vec().as_slice()).ok());
        let key = signed.and_then(|signed| OneTimeKey::from_signed(signed).ok());
        let is_for_this_name =
            |key: &OneTimeKey| key.target.name == *name && key.target.tenant == self.profile().tenant;
        key.filter(is_for_this_name).ok_or(BadField("one_time_key"))
    }
}

fn missing_signer() -> ClientError {
    ClientError::Order {
        field: "endpoints",
        want: "an import needs one answer from every signer; list them all in the profile",
    }
}
