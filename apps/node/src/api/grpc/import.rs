//! The calls of `KeyService` that import a key.

use super::client;
use super::clients::{ClientApi, add_bundle_settings};
use super::serve::{RunMode, await_response, run_with_bundle_retry, serve, span};
use crate::features::key::hsm_import;
use crate::features::key::import::{self, one_time_keys};
use crate::net::wire::reply::status;
use crate::net::{deadline, wire};
use futures_util::FutureExt as _;
use tally_domain::key::import::HsmImportTarget;
use tally_domain::{ExactHsmKeySpec, KeyName, KeySpec, Reason, Refusal};
use tally_proto::v1;
use tonic::{Request, Response, Status};

impl ClientApi {
    pub(super) async fn prepare_import(
        &self,
        request: Request<v1::PrepareImportRequest>,
    ) -> Result<Response<v1::PrepareImportResponse>, Status> {
        let client = client(&self.0, &request)?;
        self.0.check_can_participate().map_err(|r| status(&r))?;
        let name = key_name(&request.get_ref().name)?;
        if !request.get_ref().hsm_spec.is_empty() {
            let spec = ExactHsmKeySpec::from_bytes(&request.get_ref().hsm_spec)
                .map_err(|error| status(&Refusal::new(Reason::ParameterRange).with("detail", error.to_string())))?;
            let target = HsmImportTarget { cluster: self.0.boot.cluster.clone(), tenant: client.tenant, name, spec };
            let work = deadline::hold_slot(hsm_import::prepare(self.0.key.clone(), client.id, target));
            let hsm_request_file = await_response(tokio::spawn(work)).await?.into_inner().to_text();
            return Ok(Response::new(v1::PrepareImportResponse { one_time_key: None, hsm_request_file }));
        }
        let spec = KeySpec::from_bytes(&request.get_ref().spec).map_err(|_| {
            let detail = "the scheme, purpose or threshold is invalid for a threshold key";
            status(&Refusal::new(Reason::ParameterRange).with("detail", detail))
        })?;
        // In its own task, so that a retry finds the key even if this call has timed out.
        let work = deadline::hold_slot(one_time_keys::prepare(self.0.key.clone(), client.id, name, spec));
        let key = await_response(tokio::spawn(work)).await?.into_inner();
        let one_time_key = Some(wire::signed_message_to_proto(key.signed()));
        Ok(Response::new(v1::PrepareImportResponse { one_time_key, hsm_request_file: String::new() }))
    }

    pub(super) async fn list_one_time_keys(
        &self,
        request: Request<v1::ListOneTimeKeysRequest>,
    ) -> Result<Response<v1::ListOneTimeKeysResponse>, Status> {
        let tenant = client(&self.0, &request)?.tenant;
        let name = key_name(&request.get_ref().name)?;
        let keys = self.0.key.one_time_keys.list(&tenant, &name);
        let one_time_keys = keys.iter().map(|key| wire::signed_message_to_proto(key.signed())).collect();
        let in_hsm = hsm_import::one_time_keys::list(&self.0.key, &tenant, &name).await.map_err(|r| status(&r))?;
        let hsm_request_files = in_hsm.iter().map(|request| request.to_text()).collect();
        Ok(Response::new(v1::ListOneTimeKeysResponse { one_time_keys, hsm_request_files }))
    }

    pub(super) async fn check_import(
        &self,
        request: Request<v1::CheckImportRequest>,
    ) -> Result<Response<v1::CheckImportResponse>, Status> {
        let client = client(&self.0, &request)?.id;
        self.0.check_can_participate().map_err(|r| status(&r))?;
        let v1::CheckImportRequest { split_file, wrapped_key_file } = request.get_ref();
        let checked = if wrapped_key_file.is_empty() {
            import::check(&self.0.key, &client, split_file)
        } else {
            hsm_import::check(&self.0.key, &client, wrapped_key_file).await
        };
        checked.map(Response::new).map_err(|r| status(&r))
    }

    pub(super) async fn import_key(
        &self,
        request: Request<v1::ImportKeyRequest>,
    ) -> Result<Response<v1::ImportKeyResponse>, Status> {
        let work = |call, rest: v1::ImportKeyRequest| {
            run_with_bundle_retry(self.0.clone(), self.0.key.clone(), call, move |ctx, call| {
                if rest.wrapped_key_file.is_empty() {
                    import::import(ctx, call, rest.shares.clone()).boxed()
                } else {
                    hsm_import::import(ctx, call, rest.wrapped_key_file.clone()).boxed()
                }
            })
        };
        let mut imported = serve(&self.0, request, span!("import_key"), RunMode::UntilDeadline, work).await?;
        imported.get_mut().key.iter_mut().for_each(|key| add_bundle_settings(&self.0, key));
        Ok(imported)
    }
}

fn key_name(name: &str) -> Result<KeyName, Status> {
    KeyName::parse(name).map_err(|_| status(&Refusal::malformed("name")))
}
