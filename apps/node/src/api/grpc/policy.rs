//! Client RPCs for the policy bundle.

use super::requests::is_reported_here;
use super::serve::{RunMode, await_response, run_with_bundle_retry, serve, span};
use super::service::service;
use super::visibility::Visibility;
use super::{check_same_tenant, client, refused};
use crate::features::bundle;
use crate::features::bundle::simulate::DetailLevel;
use crate::features::log::explain::{self, StoredRequest, explain, find_request};
use crate::features::log::replay::replay;
use crate::net::caller::Caller;
use crate::net::wire::reply::status;
use crate::net::{deadline, wire};
use crate::node::Node;
use crate::pipeline::approval;
use crate::pipeline::request::auditors::is_auditor;
use crate::pipeline::request::{content, offload_if};
use std::sync::Arc;
use tally_domain::dsse::Envelope;
use tally_domain::roster::RosterClient;
use tally_domain::{Intent, Reason, UnixMillis};
use tally_policy::{BUNDLE_MAX_BYTES, Effect};
use tally_ports::store::NamedBucket;
use tally_proto::v1;
use tally_proto::v1::policy_service_server::{PolicyService, PolicyServiceServer};
use tally_proto::v1::replay_response::Part;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tracing::Instrument as _;

/// Maximum request size: a bundle plus an intent. A slightly oversized bundle still fits, so that it gets a specific
/// error.
const MESSAGE_MAX_BYTES: usize = BUNDLE_MAX_BYTES + 256 * 1024;

/// The number of changed decisions buffered for a slow reader of a replay, which evaluates past requests under a draft.
const REPLAY_BUFFER: usize = 16;

/// Maximum concurrent explanations, simulations of drafts and descriptions of bundles. Others wait, because each may
/// decode a large file or load a large bundle.
const EXPLANATIONS_MAX: usize = 4;

/// One node's service for its policy.
pub struct PolicyApi {
    node: Arc<Node>,
    /// One replay at a time, because each reads the whole log.
    replays: Arc<Semaphore>,
    explanations: Arc<Semaphore>,
}

pub fn service(node: Arc<Node>) -> PolicyServiceServer<PolicyApi> {
    let [replays, explanations] = [1, EXPLANATIONS_MAX].map(|permits| Arc::new(Semaphore::new(permits)));
    PolicyServiceServer::new(PolicyApi { node, replays, explanations }).max_decoding_message_size(MESSAGE_MAX_BYTES)
}

service!(PolicyService for PolicyApi {
    get_active(v1::GetActiveRequest) -> v1::GetActiveResponse;
    propose(v1::ProposeRequest) -> v1::ProposeResponse;
    activate(v1::ActivateRequest) -> v1::ActivateResponse;
    veto(v1::VetoRequest) -> v1::VetoResponse;
    history(v1::HistoryRequest) -> v1::HistoryResponse;
    simulate(v1::SimulateRequest) -> v1::SimulateResponse;
    explain(v1::ExplainRequest) -> v1::ExplainResponse;
    replay(v1::ReplayRequest) -> ReceiverStream<Result<v1::ReplayResponse, Status>>;
} with {
    type ReplayStream = ReceiverStream<Result<v1::ReplayResponse, Status>>;
});

impl PolicyApi {
    async fn get_active(
        &self,
        request: Request<v1::GetActiveRequest>,
    ) -> Result<Response<v1::GetActiveResponse>, Status> {
        client(&self.node, &request)?;
        let bundle = self.node.bundle();
        let rules = bundle.rules().map(|(id, effect)| v1::Rule { id: id.into(), effect: effect_name(effect).into() });
        let validity = bundle.header().validity;
        let include_bundle = request.get_ref().whole && validity.is_some();
        let response = v1::GetActiveResponse {
            digest: bundle.digest().0.to_vec(),
            version: bundle.version(),
            rules: rules.collect(),
            bundle: match include_bundle {
                true => bundle::bytes(&self.node.bundles, &bundle.digest()).map_err(|r| status(&r))?,
                false => Vec::new(),
            },
            not_after_ms: validity.map_or(0, |v| v.not_after.0),
        };
        Ok(Response::new(response))
    }

    async fn propose(&self, request: Request<v1::ProposeRequest>) -> Result<Response<v1::ProposeResponse>, Status> {
        let caller = client(&self.node, &request)?.id;
        self.node.check_not_fenced().map_err(|r| status(&r))?;
        let span = tracing::info_span!("propose_policy", client = %caller);
        let node = self.node.clone();
        let bytes = request.into_inner().bundle;
        let work = async move { bundle::propose::propose(&node.bundles, &bytes).await };
        await_response(tokio::spawn(deadline::hold_slot(work.instrument(span)))).await
    }

    async fn activate(&self, request: Request<v1::ActivateRequest>) -> Result<Response<v1::ActivateResponse>, Status> {
        let caller = client(&self.node, &request)?.id;
        self.node.check_not_fenced().map_err(|r| status(&r))?;
        let span = tracing::info_span!("activate_policy", client = %caller);
        let node = self.node.clone();
        let version = request.get_ref().version;
        let work = async move { bundle::propose::activate(&node.bundles, version).await };
        await_response(tokio::spawn(deadline::hold_slot(work.instrument(span)))).await
    }

    async fn veto(&self, request: Request<v1::VetoRequest>) -> Result<Response<v1::VetoResponse>, Status> {
        let work =
            |call, _| run_with_bundle_retry(self.node.clone(), self.node.bundles.clone(), call, bundle::veto::veto);
        serve(&self.node, request, span!("veto_policy"), RunMode::EvenIfFenced, work).await
    }

    async fn history(&self, request: Request<v1::HistoryRequest>) -> Result<Response<v1::HistoryResponse>, Status> {
        client(&self.node, &request)?;
        if let version @ 1.. = request.get_ref().details_of_version {
            let node = self.node.clone();
            let permit = self.explanations.clone().acquire_owned().await;
            let work = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                let details = bundle::details::details(&node.bundles, version)?;
                Ok(v1::HistoryResponse { proposals: Vec::new(), details })
            });
            return await_response(work).await;
        }
        let known = bundle::all(&self.node.bundles).map_err(|r| status(&r))?;
        let proposals =
            known.iter().map(|known| bundle::encode::proposal_to_proto(&self.node.bundles, known)).collect();
        Ok(Response::new(v1::HistoryResponse { proposals, details: None }))
    }

    async fn simulate(&self, request: Request<v1::SimulateRequest>) -> Result<Response<v1::SimulateResponse>, Status> {
        let client = client(&self.node, &request)?;
        let node = self.node.clone();
        let params = request.into_inner();
        let envelope = Envelope { payload: params.intent, ..Envelope::default() };
        let intent = Intent::read_unverified(&envelope).map_err(|bad| status(&bad.into()))?;
        let is_large = tally_signer::size::is_large(&intent);
        let permit = if params.draft.is_empty() { None } else { self.explanations.clone().acquire_owned().await.ok() };
        let work = move || {
            let _permit = permit;
            let auditor = is_auditor(&client);
            if intent.tenant != client.tenant || (intent.client != client.id && !auditor) {
                return Err(Reason::Acl.into());
            }
            let intent = content::intent_with_content(&node, &intent, &client.id)?.unwrap_or(intent);
            let bundle = match params.draft.as_slice() {
                [] => node.bundle(),
                draft => bundle::simulate::load_draft(&node.bundles, draft)?,
            };
            let visibility = Visibility::for_client(&client, node.bundle().roster());
            let is_visible = |bucket: &NamedBucket| visibility.sees_usage(&node, bucket);
            let evaluation =
                bundle::simulate::simulate(&node.bundles, &intent, &bundle, detail_level(&client), is_visible)?;
            Ok(v1::SimulateResponse { judgement: Some(evaluation) })
        };
        if is_large {
            return offload_if(&self.node, true, async { work() }).await.map(Response::new).map_err(|r| status(&r));
        }
        // Loading a draft is expensive, so it runs on a blocking thread.
        await_response(tokio::task::spawn_blocking(work)).await
    }

    async fn explain(&self, request: Request<v1::ExplainRequest>) -> Result<Response<v1::ExplainResponse>, Status> {
        let client = client(&self.node, &request)?;
        let params = request.into_inner();
        let (tenant, id) = wire::request_name(&params.tenant, &params.request_id).map_err(|r| status(&r))?;
        check_same_tenant(&client, &tenant)?;
        let stored = find_request(&self.node.log, &tenant, id).map_err(|r| status(&r))?;
        let outcome = match &stored {
            StoredRequest::Whole(row) if is_reported_here(&self.node, row) || approval::is_known(&self.node, row) => {
                Some(approval::with_approvals(&self.node, wire::request_to_proto(row.clone()), &tenant).await)
            }
            StoredRequest::Whole(_) => None,
            StoredRequest::Archived(tombstone) => Some(Ok(wire::tombstone_to_proto(tombstone.clone()))),
        };
        let outcome = outcome.transpose().map_err(|r| status(&r))?.map(|request| explain::outcome(&request));
        let is_pending = outcome.as_ref().is_some_and(|o| matches!(o.state.as_str(), "awaiting-approval" | "approved"));
        let node = self.node.clone();
        let permit = self.explanations.clone().acquire_owned().await;
        let work = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let explained = explain(&node.log, &stored, is_pending, detail_level(&client))?;
            Ok(v1::ExplainResponse { outcome, ..explained })
        });
        await_response(work).await
    }

    async fn replay(
        &self,
        request: Request<v1::ReplayRequest>,
    ) -> Result<Response<ReceiverStream<Result<v1::ReplayResponse, Status>>>, Status> {
        if !is_auditor(&client(&self.node, &request)?) {
            return Err(refused(Reason::Acl));
        }
        let Ok(permit) = self.replays.clone().try_acquire_owned() else { return Err(refused(Reason::Overloaded)) };
        let caller = request.extensions().get::<Caller>().cloned().unwrap_or_else(Caller::unknown);
        let node = self.node.clone();
        let params = request.into_inner();
        let (out, stream) = mpsc::channel(REPLAY_BUFFER);
        tokio::task::spawn_blocking(move || {
            let replayed = bundle::simulate::load_draft(&node.bundles, &params.draft)
                .and_then(|draft| replay(&node.log, &draft, UnixMillis(params.since_ms), &caller, &out));
            // Release the semaphore before sending the final message, because the reader may then start another replay.
            drop(permit);
            let last = match replayed {
                Ok(counts) => Ok(v1::ReplayResponse { part: Some(Part::Counts(counts)) }),
                Err(refusal) => Err(status(&refusal)),
            };
            // The reader may have gone, and then needs no answer.
            let _ = out.blocking_send(last);
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

fn detail_level(client: &RosterClient) -> DetailLevel {
    if is_auditor(client) { DetailLevel::Rules } else { DetailLevel::Codes }
}

fn effect_name(effect: Effect) -> &'static str {
    match effect {
        Effect::Permit => "permit",
        Effect::Forbid => "forbid",
    }
}
