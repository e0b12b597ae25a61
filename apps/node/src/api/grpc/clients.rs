//! Client RPCs for signing, keys and node status.

use super::serve::{RunMode, run_with_bundle_retry, serve, span};
use super::service::service;
use super::visibility::{Visibility, visibility};
use super::{FROZEN, bans, check_same_tenant, client, is_frozen, load, refused, requests, signatures, used_ids, watch};
use crate::api::health::{self, certificates, refresh};
use crate::clock::now;
use crate::features::shares::key_signers;
use crate::features::{backup, key, reshare, retirement};
use crate::net::caller::Caller;
use crate::net::wire;
use crate::net::wire::reply::status;
use crate::node::Node;
use crate::pipeline::Call;
use crate::pipeline::approval::{self, cancel};
use crate::pipeline::request::stored_intent;
use crate::state::hsm_keys::HsmKeyEntry;
use crate::telemetry::causes::tampered;
use prost::Message as _;
use std::sync::Arc;
use tally_chains::Wallet;
use tally_domain::key::KeyCertificate;
use tally_domain::key::end::KeyRetirement;
use tally_domain::{
    DerivationPath, EditionRule, HsmLevel, KeyName, NodeName, Quorum, Reason, Refusal, Tenant, UnixMillis,
};
use tally_proto::v1;
use tally_proto::v1::key_service_server::{KeyService, KeyServiceServer};
use tally_proto::v1::node_service_server::{NodeService, NodeServiceServer};
use tally_proto::v1::signing_service_server::{SigningService, SigningServiceServer};
use tonic::{Request, Response, Status};

pub struct ClientApi(pub(super) Arc<Node>);

pub fn signing(node: Arc<Node>, limit: usize) -> SigningServiceServer<ClientApi> {
    SigningServiceServer::new(ClientApi(node)).max_decoding_message_size(limit)
}

pub fn key(node: Arc<Node>, limit: usize) -> KeyServiceServer<ClientApi> {
    KeyServiceServer::new(ClientApi(node)).max_decoding_message_size(limit)
}

pub fn node(node: Arc<Node>, limit: usize) -> NodeServiceServer<ClientApi> {
    NodeServiceServer::new(ClientApi(node)).max_decoding_message_size(limit)
}

service!(SigningService for ClientApi {
    sign(v1::SignRequest) -> v1::SignResponse;
    batch_sign(tonic::Streaming<v1::BatchSignRequest>) -> signatures::ResponseStream;
    watch_requests(v1::WatchRequestsRequest) -> watch::RequestStream;
    get_request(v1::GetRequestRequest) -> v1::GetRequestResponse;
    list_used_ids(v1::ListUsedIdsRequest) -> v1::ListUsedIdsResponse;
    cancel_request(v1::CancelRequestRequest) -> v1::CancelRequestResponse;
    list_requests(v1::ListRequestsRequest) -> v1::ListRequestsResponse;
} with {
    type BatchSignStream = signatures::ResponseStream;
    type WatchRequestsStream = watch::RequestStream;
});

impl ClientApi {
    async fn sign(&self, request: Request<v1::SignRequest>) -> Result<Response<v1::SignResponse>, Status> {
        let caller = super::client_id(&self.0, &request)?;
        signatures::sign_one(&self.0, caller, request.into_inner()).await.map(Response::new)
    }

    async fn batch_sign(
        &self,
        request: Request<tonic::Streaming<v1::BatchSignRequest>>,
    ) -> Result<Response<signatures::ResponseStream>, Status> {
        let caller = stream_caller(&self.0, &request)?;
        Ok(Response::new(signatures::sign_stream(self.0.clone(), caller, request.into_inner())))
    }

    async fn watch_requests(
        &self,
        request: Request<v1::WatchRequestsRequest>,
    ) -> Result<Response<watch::RequestStream>, Status> {
        let caller = stream_caller(&self.0, &request)?;
        let params = request.get_ref();
        let tenant = Tenant::parse(&params.tenant);
        let tenant = tenant.map_err(|_| status(&Refusal::new(Reason::Malformed).with("field", "tenant")))?;
        check_same_tenant(&client(&self.0, &request)?, &tenant)?;
        let stream = watch::watch(self.0.clone(), caller, tenant, &params.cursor).map_err(|r| status(&r))?;
        Ok(Response::new(stream))
    }

    async fn get_request(
        &self,
        request: Request<v1::GetRequestRequest>,
    ) -> Result<Response<v1::GetRequestResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.get_ref();
        let (tenant, id) = wire::request_name(&params.tenant, &params.request_id).map_err(|r| status(&r))?;
        check_same_tenant(&client, &tenant)?;
        let request = requests::get(&self.0, &client.id, &tenant, id).await.map_err(|r| status(&r))?;
        let request = request.ok_or_else(|| refused(Reason::RequestNotFound))?;
        let intent = stored_intent(&self.0, &tenant, id).map_err(|r| status(&r))?;
        let own_intent = intent.filter(|intent| intent.client == client.id);
        let intent_expires_at_ms = own_intent.map_or(0, |intent| intent.expires_at.0);
        Ok(Response::new(v1::GetRequestResponse { request: Some(request), intent_expires_at_ms }))
    }

    async fn list_used_ids(
        &self,
        request: Request<v1::ListUsedIdsRequest>,
    ) -> Result<Response<v1::ListUsedIdsResponse>, Status> {
        let client = client(&self.0, &request)?;
        used_ids::list(&self.0, &client.tenant, request.get_ref()).map(Response::new).map_err(|r| status(&r))
    }

    async fn cancel_request(
        &self,
        request: Request<v1::CancelRequestRequest>,
    ) -> Result<Response<v1::CancelRequestResponse>, Status> {
        let work = |Call { ctx, client, envelope }, rest: v1::CancelRequestRequest| async move {
            let first_attempt = rest.first_attempt_at_ms.map(UnixMillis);
            let (tenant, id) = cancel::cancel(&ctx, &client, envelope, first_attempt).await?;
            let row = ctx.store.request(&tenant, &id)?.ok_or(Reason::RequestNotFound)?;
            let request = approval::with_approvals(&ctx, wire::request_to_proto(row), &tenant).await?;
            Ok(v1::CancelRequestResponse { request: Some(request) })
        };
        serve(&self.0, request, span!("cancel"), RunMode::ToCompletion, work).await
    }

    async fn list_requests(
        &self,
        request: Request<v1::ListRequestsRequest>,
    ) -> Result<Response<v1::ListRequestsResponse>, Status> {
        let client = client(&self.0, &request)?;
        let params = request.get_ref();
        let field = |f| status(&Refusal::new(Reason::Malformed).with("field", f));
        let tenant = Tenant::parse(&params.tenant).map_err(|_| field("tenant"))?;
        check_same_tenant(&client, &tenant)?;
        requests::page(&self.0, &client.id, &tenant, params).map(Response::new).map_err(|r| status(&r))
    }
}

service!(KeyService for ClientApi {
    create_key(v1::CreateKeyRequest) -> v1::CreateKeyResponse;
    prepare_import(v1::PrepareImportRequest) -> v1::PrepareImportResponse;
    list_one_time_keys(v1::ListOneTimeKeysRequest) -> v1::ListOneTimeKeysResponse;
    check_import(v1::CheckImportRequest) -> v1::CheckImportResponse;
    import_key(v1::ImportKeyRequest) -> v1::ImportKeyResponse;
    change_shares(v1::ChangeSharesRequest) -> v1::ChangeSharesResponse;
    retire_key(v1::RetireKeyRequest) -> v1::RetireKeyResponse;
    destroy_key(v1::DestroyKeyRequest) -> v1::DestroyKeyResponse;
    get_key(v1::GetKeyRequest) -> v1::GetKeyResponse;
    list_keys(v1::ListKeysRequest) -> v1::ListKeysResponse;
    derive_key(v1::DeriveKeyRequest) -> v1::DeriveKeyResponse;
});

impl ClientApi {
    async fn create_key(
        &self,
        request: Request<v1::CreateKeyRequest>,
    ) -> Result<Response<v1::CreateKeyResponse>, Status> {
        let work = |call, _| run_with_bundle_retry(self.0.clone(), self.0.key.clone(), call, key::create);
        let mut created = serve(&self.0, request, span!("create_key"), RunMode::UntilDeadline, work).await?;
        created.get_mut().key.iter_mut().for_each(|key| add_bundle_settings(&self.0, key));
        Ok(created)
    }

    async fn change_shares(
        &self,
        request: Request<v1::ChangeSharesRequest>,
    ) -> Result<Response<v1::ChangeSharesResponse>, Status> {
        let work = |call, rest: v1::ChangeSharesRequest| {
            run_with_bundle_retry(self.0.clone(), self.0.reshare.clone(), call, move |ctx, call| {
                reshare::change(ctx, call, rest.prepare_only)
            })
        };
        serve(&self.0, request, span!("change_shares"), RunMode::ToCompletion, work).await
    }

    async fn retire_key(
        &self,
        request: Request<v1::RetireKeyRequest>,
    ) -> Result<Response<v1::RetireKeyResponse>, Status> {
        let work = |call, _| {
            run_with_bundle_retry(self.0.clone(), self.0.retirement.clone(), call, |ctx, call| {
                retirement::retire_or_destroy(ctx, call, KeyRetirement::Retire)
            })
        };
        let response = serve(&self.0, request, span!("retire_key"), RunMode::ToCompletion, work).await?;
        Ok(response.map(|retirement| v1::RetireKeyResponse { end: Some(retirement) }))
    }

    async fn destroy_key(
        &self,
        request: Request<v1::DestroyKeyRequest>,
    ) -> Result<Response<v1::DestroyKeyResponse>, Status> {
        let work = |call, _| {
            run_with_bundle_retry(self.0.clone(), self.0.retirement.clone(), call, |ctx, call| {
                retirement::retire_or_destroy(ctx, call, KeyRetirement::Destroy)
            })
        };
        let response = serve(&self.0, request, span!("destroy_key"), RunMode::ToCompletion, work).await?;
        Ok(response.map(|retirement| v1::DestroyKeyResponse { end: Some(retirement) }))
    }

    async fn get_key(&self, request: Request<v1::GetKeyRequest>) -> Result<Response<v1::GetKeyResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        if let Some(key_entry) = find_hsm_key(&self.0, &visibility, &request.get_ref().name) {
            if key_entry.is_domain() {
                return Err(refused(Reason::KeyPurpose));
            }
            return Ok(Response::new(v1::GetKeyResponse {
                key: Some(with_current_state(&self.0, key::encode::hsm_key_to_proto(&key_entry))),
            }));
        }
        let key_entry = find_threshold_key(&self.0, &visibility, &request.get_ref().name)?;
        let row = self.0.store.key(&key_entry.record.name).map_err(|e| status(&e.into()))?;
        let certificate = row
            .and_then(|r| r.certificate)
            .map(|bytes| KeyCertificate::decode(bytes.as_slice()))
            .transpose()
            .map_err(tampered("a key's certificate"))
            .map_err(refused)?;
        Ok(Response::new(v1::GetKeyResponse {
            key: Some(with_current_state(&self.0, key::encode::key_to_proto(&key_entry, certificate.as_ref()))),
        }))
    }

    async fn list_keys(&self, request: Request<v1::ListKeysRequest>) -> Result<Response<v1::ListKeysResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        self.0.state_sync.check_finished().map_err(|r| status(&r))?;
        let threshold = self.0.keys.all();
        let mut hsm_keys = self.0.hsm_keys.all();
        hsm_keys.retain(|key_entry| !key_entry.is_domain() && visibility.sees_tenant(Some(&key_entry.record.tenant)));
        hsm_keys.retain(|key_entry| key::encode::is_readable(&key_entry.record, &request.get_ref().known_schemes));
        let threshold = threshold.iter().filter(|key_entry| visibility.sees_tenant(Some(&key_entry.record.tenant)));
        let threshold = threshold.filter(|key_entry| key_entry.has_final_addresses());
        let threshold = threshold.map(|key_entry| key::encode::key_to_proto(key_entry, None));
        let keys = threshold
            .chain(
                hsm_keys
                    .iter()
                    .map(|key_entry| v1::Key { certificate: Vec::new(), ..key::encode::hsm_key_to_proto(key_entry) }),
            )
            .map(|key| with_current_state(&self.0, key));

        // Thousands of keys take longer than a client waits for a liveness probe, which must be answered meanwhile.
        let mut keys: Vec<v1::Key> = crate::blocking::run(|| keys.collect());
        keys.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::ListKeysResponse { keys }))
    }

    async fn derive_key(
        &self,
        request: Request<v1::DeriveKeyRequest>,
    ) -> Result<Response<v1::DeriveKeyResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let params = request.into_inner();
        if let Some(HsmKeyEntry { record, .. }) = find_hsm_key(&self.0, &visibility, &params.name) {
            let public_key = record.public_key().ok_or_else(|| refused(Reason::KeyNotExportable))?;
            if !params.path.is_empty() {
                let detail = "a key in an HSM has no children; use path m";
                return Err(status(&Refusal::new(Reason::ParameterRange).with("detail", detail)));
            }
            let wallet = Wallet::from_hsm_key(public_key);
            return Ok(Response::new(v1::DeriveKeyResponse {
                public_key: public_key.to_spki(),
                addresses: key::encode::addresses(&self.0.bundle(), &record.name, record.purpose.category(), wallet),
                evm_address: key::encode::evm_address(&record),
            }));
        }
        let record = find_threshold_key(&self.0, &visibility, &params.name)?.record;
        let range_error = |detail: String| status(&Refusal::new(Reason::ParameterRange).with("detail", detail));
        let path = DerivationPath::new(params.path).map_err(|e| range_error(e.to_string()))?;
        let derived = tally_mpc::derive(record.scheme, &record.public_key, &record.chain_code, &path)
            .map_err(|e| range_error(format!("the {} key has no child at {path}: {e}", record.scheme)))?;
        let evm_address = tally_chains::evm_address(&derived.public_key).unwrap_or_default();
        let public_key = record.public_key.clone();
        let chain_code = Some(record.chain_code);
        let wallet = Wallet { scheme: record.scheme, public_key, chain_code, account: path };
        let addresses = key::encode::addresses(&self.0.bundle(), &record.name, record.purpose, Some(wallet));
        Ok(Response::new(v1::DeriveKeyResponse { public_key: derived.public_key, evm_address, addresses }))
    }
}

service!(NodeService for ClientApi {
    get_status(v1::GetStatusRequest) -> v1::GetStatusResponse;
    get_backups(v1::GetBackupsRequest) -> v1::GetBackupsResponse;
    get_archive(v1::GetArchiveRequest) -> v1::GetArchiveResponse;
    list_peers(v1::ListPeersRequest) -> v1::ListPeersResponse;
});

impl ClientApi {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        Ok(Response::new(node_status(&self.0, &visibility).await))
    }

    async fn get_backups(
        &self,
        request: Request<v1::GetBackupsRequest>,
    ) -> Result<Response<v1::GetBackupsResponse>, Status> {
        let visibility = visibility(&self.0, &request)?;
        let test = async { request.get_ref().test_write && !refresh::can_write_backups(&self.0).await };
        let (has_test_failed, ()) = tokio::join!(test, refresh::backups(&self.0));
        let is_visible =
            |name: &str| KeyName::parse(name).map_or(visibility.sees_all(), |key| visibility.sees_key(&self.0, &key));
        let mut backups = backup::status::report(&self.0.backup, is_visible);
        // Fault messages contain file names, which would reveal other tenants' key names.
        if !visibility.sees_all() && !backups.faults.is_empty() {
            backups.faults = vec!["the backup directory has a fault; only auditors can see the details".into()];
        }
        if has_test_failed {
            backups.faults.insert(0, "the service cannot write to its backup directory, or not in time".into());
        }
        Ok(Response::new(backups))
    }

    async fn get_archive(
        &self,
        request: Request<v1::GetArchiveRequest>,
    ) -> Result<Response<v1::GetArchiveResponse>, Status> {
        if !crate::pipeline::request::auditors::is_auditor(&client(&self.0, &request)?) {
            return Err(refused(Reason::Acl));
        }
        let report = || crate::features::archive::status::report(&self.0.archiver, request.get_ref().retention_ms);
        crate::blocking::run(report).map(Response::new).map_err(|refusal| status(&refusal))
    }

    async fn list_peers(
        &self,
        request: Request<v1::ListPeersRequest>,
    ) -> Result<Response<v1::ListPeersResponse>, Status> {
        client(&self.0, &request)?;
        Ok(Response::new(v1::ListPeersResponse { peers: peers(&self.0) }))
    }
}

async fn node_status(node: &Arc<Node>, visibility: &Visibility) -> v1::GetStatusResponse {
    let silent_hsm = || v1::HsmStatus { error: "the HSM does not respond".into(), ..v1::HsmStatus::default() };
    let hsm = load::hsm_status(refresh::for_status(node).await.map_or_else(silent_hsm, wire::hsm_to_proto), visibility);
    let (log_size, sync) = {
        let measured = node.health.measurements();
        (measured.log_size, measured.state_sync.clone().unwrap_or_default())
    };
    v1::GetStatusResponse {
        cluster: node.boot.cluster.to_string(),
        node: node.name().to_string(),
        version: env!("CARGO_PKG_VERSION").into(),
        incarnation: node.boot.incarnation.0,
        bundle_digest: node.bundle().digest().0.to_vec(),
        bundle_version: node.bundle().version(),
        time_ms: now().0,
        started_at_ms: node.started_at.0,
        log_size,
        sessions: u32::try_from(node.sign.sessions().count()).unwrap_or(u32::MAX),
        keys: u32::try_from(node.keys.all().len() + node.hsm_keys.all().len()).unwrap_or(u32::MAX),
        hsm: Some(hsm),
        peers: peers(node),
        bans: bans::bans(node, visibility),
        recovering: node.check_not_fenced().is_err(),
        learning: node.state_sync.in_progress().then_some(sync),
        freezes: visibility.freezes(node),
        role: role(node, node.name()),
        quorum: Some(quorum(node)),
        key_uses: load::key_uses(node, visibility),
        load: Some(load::load(node)),
        reload: node.reload.get().map(|last| load::reload(last, visibility)),
        stages: load::stages(node),
        heard_bans: bans::peer_bans(node, visibility),
        interrupted_checks: bans::interrupted_checks(node, visibility),
        bundle_not_after_ms: node.bundle().header().validity.map_or(0, |v| v.not_after.0),
        key_signers: key_signers(&node.shares, |tenant| visibility.sees_tenant(Some(tenant))),
        certificates: certificates::expiries(node, visibility),
        sinks: if visibility.sees_all() { super::events::sinks(node) } else { Vec::new() },
        replicas: super::replica::replicas(node).filter(|_| visibility.sees_all()),
        health: Some(health::to_proto(node, visibility)),
        program_sha256: node.program.map(|digest| digest.0.to_vec()).unwrap_or_default(),
        has_tpm_quote: matches!(node.quote, Some(tally_audit::event::BootQuote::Output(_))),
        hsm_level: node.config.hsm.level.as_str().into(),
        hsm_modifiable_keys: node.config.hsm.allows_modifiable_keys(),
    }
}

fn role(node: &Node, name: &NodeName) -> String {
    node.bundle().roster().node(name).map(|n| n.role.as_str().into()).unwrap_or_default()
}

fn quorum(node: &Node) -> v1::Quorum {
    let bundle = node.bundle();
    let roster = bundle.roster();
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    v1::Quorum {
        voters: count(roster.nodes.len()),
        votes: count(Quorum::for_roster(roster).votes()),
        faulty: roster.tolerance.faulty.into(),
        restored: roster.tolerance.restored.into(),
        limits: bundle.has_limits(),
    }
}

fn with_current_state(node: &Node, mut key: v1::Key) -> v1::Key {
    backup::status::set_backup_status(&node.backup, &mut key);
    let Ok(name) = KeyName::parse(&key.name) else { return key };
    add_bundle_settings(node, &mut key);
    if let Some(retirement) = node.retirements.state(&name) {
        key.state = retirement.as_str().into();
    } else if is_frozen(node, &name, &key.state) {
        key.state = FROZEN.into();
    }
    key
}

pub(super) fn add_bundle_settings(node: &Node, key: &mut v1::Key) {
    let Ok(name) = KeyName::parse(&key.name) else { return };
    let bundle = node.bundle();
    key.network = bundle.key_chain(&name).unwrap_or_default().into();
    if let Some(ceremony) = bundle.ceremony(&name) {
        key.ceremony = ceremony.state(node.keys.get(&name).map(|entry| entry.record.identity())).as_str().into();
    }
}

/// Finds a threshold key for a caller; another tenant's key counts as unknown.
fn find_threshold_key(
    node: &Node,
    visibility: &Visibility,
    name: &str,
) -> Result<crate::state::keys::KeyEntry, Status> {
    let name = KeyName::parse(name).map_err(|_| refused(Reason::KeyNotFound))?;
    let not_found_error = || {
        status(
            &node
                .state_sync
                .check_finished()
                .and(node.check_signer())
                .err()
                .unwrap_or_else(|| Reason::KeyNotFound.into()),
        )
    };
    node.keys
        .get(&name)
        .filter(|key_entry| visibility.sees_tenant(Some(&key_entry.record.tenant)))
        .filter(|key_entry| key_entry.has_final_addresses())
        .ok_or_else(not_found_error)
}

/// Returns the caller, for a stream that rechecks it against every later roster. It must be a client in the current
/// roster.
fn stream_caller<T>(node: &Node, request: &Request<T>) -> Result<Caller, Status> {
    client(node, request)?;
    request.extensions().get::<Caller>().cloned().ok_or_else(|| refused(Reason::UnknownClient))
}

fn find_hsm_key(node: &Node, visibility: &Visibility, name: &str) -> Option<HsmKeyEntry> {
    let key_entry = node.hsm_keys.get(&KeyName::parse(name).ok()?)?;
    visibility.sees_tenant(Some(&key_entry.record.tenant)).then_some(key_entry)
}

/// The other nodes, as this node last heard of them.
pub fn peers(node: &Node) -> Vec<v1::Peer> {
    let bundle = node.bundle();
    let others = bundle.roster().nodes.iter().filter(|n| n.name != *node.name());
    let only_level = bundle.edition().lacks(EditionRule::SharesLevel).then_some(HsmLevel::Full);
    others
        .map(|n| {
            let peer_status = node.peers.status(&n.name);
            v1::Peer {
                node: n.name.to_string(),
                address: n.address.clone(),
                reachable: peer_status.reachable,
                answers: Some(peer_status.answers),
                incarnation: peer_status.incarnation.map(|i| i.0).unwrap_or_default(),
                bundle_digest: peer_status.bundle_digest,
                clock_offset_ms: peer_status.clock_offset_ms,
                fenced: peer_status.fenced,
                learning: peer_status.syncing,
                edition: peer_status.edition.unwrap_or_default(),
                role: n.role.as_str().into(),
                clock_known: peer_status.incarnation.is_some(),
                last_heard_ms: peer_status.last_seen.map_or(0, |at| at.0),
                hsm_level: peer_status.hsm_level.or(only_level).map_or("", HsmLevel::as_str).into(),
            }
        })
        .collect()
}
