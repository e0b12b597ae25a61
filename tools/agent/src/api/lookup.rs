//! The calls that send no intent: getting a key, and getting or cancelling a request.

use super::body::{Body, invalid_member};
use super::{Outcome, served_key, sign};
use crate::keys::{self, Fetched};
use crate::problem::Problem;
use crate::{Agent, verify};
use http::StatusCode;
use serde_json::{Value, json};
use tally_cli_support::output::merge;
use tally_client::{ProofOptions, RequestInfo, RequestReport, RequestState, Signed, SignedIntent};
use tally_domain::{DerivationPath, ExactAction, Reason, RequestId, UnixMillis};

pub(super) async fn key(agent: &Agent, name: &str, query: &str) -> Outcome {
    match query.strip_prefix("path=") {
        Some(path) => key_at(agent, name, Some(&path.replace("%2F", "/").replace("%2f", "/"))).await,
        None if query.is_empty() => key_at(agent, name, None).await,
        None => Err(Problem::invalid("the only query parameter is `path`")),
    }
}

pub(super) async fn key_at(agent: &Agent, name: &str, path: Option<&str>) -> Outcome {
    let name = served_key(agent, name)?;
    let path = path.map(DerivationPath::parse).transpose().map_err(|cause| invalid_member("path", cause))?;
    let path = path.unwrap_or_default();
    let Fetched { key: details, is_confirmed } = agent.fetch_and_compare(&name).await?;
    let key = &details.key;
    let public_key = keys::child_key(key, &path)?;
    let addresses = keys::addresses(key, &path)?;
    // Only an xpub pins the chain code, on which the child keys depend.
    let pin = agent.config.keys.get(&name).and_then(|pins| pins.public_key.as_deref());
    let has_chain_code = is_confirmed || (pin.is_some() && pin == key.backing.xpub());
    if !has_chain_code && !path.is_root() {
        return Err(keys::unconfirmed(&name));
    }
    Ok(json!({
        "name": name, "backing": key.backing.kind().as_str(), "scheme": details.exact_scheme,
        "purpose": details.exact_purpose, "state": key.state, "network": key.network,
        "xpub": key.backing.xpub().filter(|_| has_chain_code), "path": path.to_string(), "public_key": hex::encode(public_key),
        "addresses": addresses,
    }))
}

pub(super) async fn request(agent: &Agent, id: &str) -> Outcome {
    let RequestReport { request, is_in_doubt, .. } = own_request(agent, id).await?;
    if is_in_doubt {
        return Ok(merge(describe(&request), json!({ "reason": Reason::InDoubt.as_str(), "result": null })));
    }
    let result = match &request.state {
        RequestState::Completed(Some(signed)) => verified_result(agent, &request, signed).await,
        _ => Ok(None),
    };
    let result = result.map_err(|problem| problem.for_request(request.request_id))?;
    Ok(merge(describe(&request), json!({ "result": result })))
}

pub(super) async fn cancel(agent: &Agent, id: &str, body: &[u8]) -> Outcome {
    // Callers of earlier releases may send any body.
    let first_attempt = Body::parse(body).map_or(Ok(None), |mut body| body.time("first_attempt_at"))?;
    cancel_at(agent, id, first_attempt).await
}

pub(super) async fn cancel_at(agent: &Agent, id: &str, first_attempt: Option<UnixMillis>) -> Outcome {
    let RequestInfo { request_id: id, key, .. } = own_request(agent, id).await?.request;
    let cancelled = match first_attempt.filter(|_| agent.config.domains.contains_key(&key)) {
        Some(at) => agent.client.cancel_forward(id, at).await,
        None => agent.client.cancel_request(id).await,
    };
    Ok(describe(&cancelled.map_err(|error| Problem::from(error).for_request(id))?))
}

/// Nodes show a client all requests of its tenant. The agent shows only those that it could have sent.
async fn own_request(agent: &Agent, id: &str) -> Result<RequestReport, Problem> {
    let id = RequestId::parse(id).ok_or_else(|| Problem::invalid("a request ID is 32 hex digits or a UUID"))?;
    let report = agent.client.request_report(id).await.map_err(|error| Problem::from(error).for_request(id))?;
    let request = &report.request;
    if request.request_id != id {
        return Err(Problem::wrong_answer("it describes another request").for_request(id));
    }
    let is_served =
        agent.config.served_keys().any(|key| *key == request.key) || agent.config.domains.contains_key(&request.key);
    if is_served && request.client == agent.client.profile().client {
        return Ok(report);
    }
    let detail = "The request belongs to another client, or to a key that the agent does not serve.";
    Err(Problem::new(StatusCode::NOT_FOUND, Reason::RequestNotFound.as_str(), detail).for_request(id))
}

/// Verifies a signature against the intent in a node's audit log, which the agent's own key has signed. Returns `None`
/// if the intent alone does not give the result. The caller then repeats its call.
async fn verified_result(agent: &Agent, request: &RequestInfo, signed: &Signed) -> Result<Option<Value>, Problem> {
    let proof = agent.client.proof(request.request_id, ProofOptions::default()).await;
    let envelope = proof.ok().and_then(|proof| proof.intent);
    let Some(intent) = envelope.and_then(|bytes| SignedIntent::from_bytes(&bytes, agent.client.profile()).ok()) else {
        return Ok(None);
    };
    let intent = intent.intent();
    if (intent.request_id, &intent.key) != (request.request_id, &request.key) {
        return Err(Problem::wrong_answer("it has the intent of another request"));
    }
    // This includes a JWT, whose signing input no node stores.
    if intent.kind == ExactAction::KIND && intent.transaction().is_none() {
        return Ok(None);
    }
    let key = agent.key(&intent.key).await?;
    verify::signature(&key, intent, signed)?;
    Ok(Some(merge(sign::result(&key.key, intent, signed), json!({ "request_id": intent.request_id.to_string() }))))
}

fn describe(request: &RequestInfo) -> Value {
    let pending = if let RequestState::AwaitingApproval(pending) = &request.state { pending.as_deref() } else { None };
    let (state, reason) = match (&request.state, pending.map(|pending| pending.state.as_str())) {
        (RequestState::Received, _) => ("received", None),
        (RequestState::Completed(_), _) => ("completed", None),
        (RequestState::Refused(reason), _) => ("refused", Some(reason.as_str())),
        (_, Some("expired")) => ("refused", Some(Reason::Expired.as_str())),
        (_, Some("rejected")) => ("refused", Some(Reason::Rejected.as_str())),
        (_, Some("cancelled")) => ("refused", Some(Reason::Cancelled.as_str())),
        (_, state) => {
            let state = if state == Some("approved") { "approved" } else { "awaiting_approval" };
            (state, pending.and_then(|pending| pending.reason.as_deref()))
        }
    };
    let approvers: Vec<_> = pending.iter().flat_map(|pending| &pending.approvers).map(|(name, _)| name).collect();
    let approved = request.said.iter().filter(|said| said.verdict == "approved");
    json!({
        "request_id": request.request_id.to_string(), "key": request.key, "action": request.action, "state": state,
        "reason": reason, "approvers": approvers, "approved_by": approved.map(|said| &said.person).collect::<Vec<_>>(),
    })
}
