//! `KeyWrapService`. A plaintext is moved out of its request immediately, and put into a response as the last step.

use super::serve::{RunMode, SignedRequest, decode_response, serve, span, with_secret};
use super::service::service;
use super::visibility::visibility;
use super::{FROZEN, is_frozen, refused};
use crate::features::{kek, key};
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::{Call, Reply};
use crate::state::hsm_keys::HsmKeyEntry;
use std::sync::Arc;
use tally_domain::intent::ENVELOPE_MAX_BYTES;
use tally_domain::wrap::BLOB_MAX_BYTES;
use tally_domain::{Action, ActionKind, KeyName, Material, Reason, SecretBytes};
use tally_proto::v1;
use tally_proto::v1::key_wrap_service_server::{KeyWrapService, KeyWrapServiceServer};
use tally_signer::hsm_sign::check_is_home;
use tally_signer::wrap::AttachedData;
use tonic::{Request, Response, Status};

/// Maximum message size: an intent, wrapped data (larger than any plaintext), and framing.
const MESSAGE_MAX_BYTES: usize = ENVELOPE_MAX_BYTES + BLOB_MAX_BYTES + 256;

pub struct KeyWrapApi(Arc<Node>);

pub fn service(node: Arc<Node>) -> KeyWrapServiceServer<KeyWrapApi> {
    KeyWrapServiceServer::new(KeyWrapApi(node)).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

impl KeyWrapApi {
    /// Handles `GenerateDataKey`, `Wrap`, `Unwrap` or `Rewrap`. `attached` extracts the data that accompanies the
    /// intent.
    async fn call<M: SignedRequest>(
        &self,
        request: Request<M>,
        action: Action,
        attached: fn(M) -> AttachedData,
    ) -> Result<Reply, Status> {
        let work = |call, message| kek::wrap::call(self.0.kek.clone(), call, action, attached(message));
        serve(&self.0, request, span!("wrap", action), RunMode::UntilDeadline, work).await.map(Response::into_inner)
    }
}

service!(KeyWrapService for KeyWrapApi {
    generate_data_key(v1::GenerateDataKeyRequest) -> v1::GenerateDataKeyResponse;
    wrap(v1::WrapRequest) -> v1::WrapResponse;
    unwrap(v1::UnwrapRequest) -> v1::UnwrapResponse;
    rewrap(v1::RewrapRequest) -> v1::RewrapResponse;
    create_kek(v1::CreateKekRequest) -> v1::CreateKekResponse;
    change_kek(v1::ChangeKekRequest) -> v1::ChangeKekResponse;
    get_kek(v1::GetKekRequest) -> v1::GetKekResponse;
    list_keks(v1::ListKeksRequest) -> v1::ListKeksResponse;
});

impl KeyWrapApi {
    async fn generate_data_key(
        &self,
        request: Request<v1::GenerateDataKeyRequest>,
    ) -> Result<Response<v1::GenerateDataKeyResponse>, Status> {
        let reply = self.call(request, Action::GenerateDataKey, |_| AttachedData::Nothing).await?;
        with_secret(reply, |response| &mut response.plaintext)
    }

    async fn wrap(&self, request: Request<v1::WrapRequest>) -> Result<Response<v1::WrapResponse>, Status> {
        let attached =
            |r: v1::WrapRequest| AttachedData::Plaintext { salt: r.salt, plaintext: SecretBytes::new(r.plaintext) };
        decode_response(&self.call(request, Action::Wrap, attached).await?.message)
    }

    async fn unwrap(&self, request: Request<v1::UnwrapRequest>) -> Result<Response<v1::UnwrapResponse>, Status> {
        let reply = self.call(request, Action::Unwrap, |r| AttachedData::Wrapped(r.wrapped)).await?;
        with_secret(reply, |response| &mut response.plaintext)
    }

    async fn rewrap(&self, request: Request<v1::RewrapRequest>) -> Result<Response<v1::RewrapResponse>, Status> {
        decode_response(&self.call(request, Action::Rewrap, |r| AttachedData::Wrapped(r.wrapped)).await?.message)
    }

    async fn create_kek(
        &self,
        request: Request<v1::CreateKekRequest>,
    ) -> Result<Response<v1::CreateKekResponse>, Status> {
        let ctx = self.0.key.clone();
        let work = |call: Call, _| async { key::hsm::create(ctx, call.verify(ActionKind::CreateKek).await?).await };
        let (key_entry, rule) =
            serve(&self.0, request, span!("create_kek"), RunMode::UntilDeadline, work).await?.into_inner();
        Ok(Response::new(v1::CreateKekResponse { kek: Some(self.kek_to_proto(&key_entry)?), rule }))
    }

    async fn change_kek(
        &self,
        request: Request<v1::ChangeKekRequest>,
    ) -> Result<Response<v1::ChangeKekResponse>, Status> {
        let work = |call, _| kek::change(self.0.kek.clone(), call);
        decode_response(serve(&self.0, request, span!("change_kek"), RunMode::UntilDeadline, work).await?.get_ref())
    }

    async fn get_kek(&self, request: Request<v1::GetKekRequest>) -> Result<Response<v1::GetKekResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let key_entry = KeyName::parse(&request.get_ref().name).ok().and_then(|name| self.0.hsm_keys.get(&name));
        let visible = key_entry.filter(|key_entry| visibility.sees_tenant(Some(&key_entry.record.tenant)));
        let key_entry = visible.ok_or_else(|| refused(Reason::KeyNotFound))?;
        if !matches!(key_entry.record.material, Material::Kek { .. }) {
            return Err(refused(Reason::KeyPurpose));
        }
        check_is_home(&key_entry.record.home, self.0.name(), self.0.bundle().roster()).map_err(|r| status(&r))?;
        Ok(Response::new(v1::GetKekResponse { kek: Some(self.kek_to_proto(&key_entry)?) }))
    }

    async fn list_keks(&self, request: Request<v1::ListKeksRequest>) -> Result<Response<v1::ListKeksResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let is_kek = |key_entry: &HsmKeyEntry| matches!(key_entry.record.material, Material::Kek { .. });
        let all = self.0.hsm_keys.all().into_iter();
        let keks = all.filter(|key_entry| is_kek(key_entry) && visibility.sees_tenant(Some(&key_entry.record.tenant)));
        let keks = keks.map(|key_entry| Ok(v1::Kek { certificate: Vec::new(), ..self.kek_to_proto(&key_entry)? }));
        Ok(Response::new(v1::ListKeksResponse { keks: keks.collect::<Result<_, Status>>()? }))
    }
}

impl KeyWrapApi {
    /// A KEK as clients see it. Includes its versions if this is its home node.
    fn kek_to_proto(&self, key_entry: &HsmKeyEntry) -> Result<v1::Kek, Status> {
        let versions = if key_entry.record.home == *self.0.name() {
            self.0.store.kek_versions(Some(&key_entry.record.name)).map_err(|e| status(&e.into()))?
        } else {
            Vec::new()
        };
        let mut kek = key::encode::kek_to_proto(key_entry, &versions);
        if is_frozen(&self.0, &key_entry.record.name, &kek.state) {
            kek.state = FROZEN.into();
        }
        Ok(kek)
    }
}
