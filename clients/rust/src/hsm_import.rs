//! Imports an existing signing key into a node's HSM. `tally-recover wrap` runs offline, between
//! [`Client::request_hsm_import`] and [`Client::import_hsm_key`].

use crate::client::Client;
use crate::error::ClientError;
use crate::exact_key::{self, ExactBacking};
use crate::import::ImportCheck;
use crate::params::{RequestParams, SignedIntent};
use crate::response::{BadField, CreatedKey};
use crate::timeouts::{CREATE_KEY, READ};
use tally_domain::key::import::{HsmImportParams, HsmImportRequest, WrappedKeyFile};
use tally_domain::{ExactHsmKeySpec, KeyName};
use tally_proto::v1;
use tally_proto::v1::key_service_client::KeyServiceClient;

impl RequestParams {
    /// A request to import the key of a wrapped key file. Requires bundle edition 4.
    pub fn import_hsm_key(file: &WrappedKeyFile) -> Self {
        let target = &file.request.target;
        let purpose = target.spec.purpose.category();
        Self::exact(HsmImportParams::ACTION, target.name.clone(), purpose, file.params().to_bytes())
    }
}

impl Client {
    /// Has the home node generate a one-time key in its HSM. A repeated call returns the same key until it expires.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn request_hsm_import(
        &self,
        name: &KeyName,
        spec: &ExactHsmKeySpec,
    ) -> Result<HsmImportRequest, ClientError> {
        let request = v1::PrepareImportRequest { name: name.to_string(), spec: Vec::new(), hsm_spec: spec.to_bytes() };
        let send = |c, r: v1::PrepareImportRequest| async move { KeyServiceClient::new(c).prepare_import(r).await };
        let read = |r: v1::PrepareImportResponse| {
            let request = self.hsm_request(&r.hsm_request_file, name)?;
            if request.target.spec == *spec { Ok(request) } else { Err(BadField("hsm_request_file")) }
        };
        self.call_home(name, CREATE_KEY, request, send, read).await
    }

    /// Returns the one-time keys that one node's HSM has for imports under this name. An operator who confirms an ID
    /// must choose their own node, with [`Client::pinned`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn hsm_import_requests(&self, name: &KeyName) -> Result<Vec<HsmImportRequest>, ClientError> {
        let request = v1::ListOneTimeKeysRequest { name: name.to_string() };
        let send =
            |c, r: v1::ListOneTimeKeysRequest| async move { KeyServiceClient::new(c).list_one_time_keys(r).await };
        let read = |r: v1::ListOneTimeKeysResponse| {
            r.hsm_request_files.iter().map(|file| self.hsm_request(file, name)).collect()
        };
        self.call(READ, request, send, read).await
    }

    /// Has the home node check the policy, the name and the wrapped key. Nothing is stored.
    ///
    /// # Errors
    /// The [`ClientError`] that the import would fail with at that node.
    pub async fn check_hsm_import(&self, file: &WrappedKeyFile) -> Result<ImportCheck, ClientError> {
        let request = v1::CheckImportRequest { split_file: Vec::new(), wrapped_key_file: file.to_text() };
        let send = |c, r: v1::CheckImportRequest| async move { KeyServiceClient::new(c).check_import(r).await };
        let read =
            |r: v1::CheckImportResponse| Ok(ImportCheck { summary: r.summary, needs_approval: r.needs_approval });
        self.call_home(&file.request.target.name, CREATE_KEY, request, send, read).await
    }

    /// Imports a key. `intent` is signed from [`RequestParams::import_hsm_key`]. After `APPROVALS_REQUIRED` or a
    /// failure, repeat the call with the same intent.
    ///
    /// # Errors
    /// [`ClientError`], as for [`Client::create_key`].
    pub async fn import_hsm_key(
        &self,
        intent: &SignedIntent,
        file: &WrappedKeyFile,
    ) -> Result<CreatedKey<ExactBacking>, ClientError> {
        let intent = Some(intent.to_wire());
        let request = v1::ImportKeyRequest { intent, shares: Vec::new(), wrapped_key_file: file.to_text() };
        let send = |c, r: v1::ImportKeyRequest| async move { KeyServiceClient::new(c).import_key(r).await };
        let read = |r: v1::ImportKeyResponse| Ok(CreatedKey { key: exact_key::key(r.key)?, rule: r.rule });
        self.call_home(&file.request.target.name, CREATE_KEY, request, send, read).await
    }

    fn hsm_request(&self, file: &str, name: &KeyName) -> Result<HsmImportRequest, BadField> {
        let is_for_this_name =
            |request: &HsmImportRequest| request.target.name == *name && request.target.tenant == self.profile().tenant;
        HsmImportRequest::parse(file.as_bytes()).ok().filter(is_for_this_name).ok_or(BadField("hsm_request_file"))
    }
}
