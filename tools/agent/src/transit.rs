//! The part of Vault's transit API that Vault's clients, cosign, sops and the PKCS#11 module use.
//!
//! These tools send no idempotency key, so each call is a new request. The exception is a signature that is pending
//! approval: see [`approval`].

mod approval;
mod batch;
mod call;
mod head;
mod keys;
mod operation;
mod params;
mod sign;
mod status;
mod wrap;

use crate::config::Config;
use crate::http::{Request, Response, json};
use crate::problem::Problem;
use crate::{Agent, log};
use ::http::{HeaderMap, StatusCode};
use call::Call;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_domain::{Reason, RequestId};

pub(crate) use keys::{check, describe};

/// The parts of Vault's API in which the agent has calls.
const PATH_PREFIXES: [&str; 3] = ["/v1/transit/", "/v1/auth/", "/v1/sys/"];

/// The state of the transit API.
pub(crate) struct Transit {
    certificates: keys::Certificates,
    pending: Arc<approval::PendingRequests>,
    extra_calls: batch::ExtraCalls,
}

impl Transit {
    /// Reads the certificate files of the keys. Pending requests outlast a reload.
    pub(crate) fn new(config: &Config, previous: Option<&Self>) -> anyhow::Result<Self> {
        let pending = previous.map(|previous| previous.pending.clone()).unwrap_or_default();
        Ok(Self { certificates: keys::read_certificates(config)?, pending, extra_calls: Default::default() })
    }

    /// The files that are read again when they change.
    pub(crate) fn parts(&self) -> Vec<tally_reload::Part> {
        self.certificates
            .iter()
            .map(|((name, _), file)| file.part(format!("the certificate of the key {name}")))
            .collect()
    }
}

/// The result of a call. A call that the agent answers by itself has no request ID.
struct Reply {
    request_id: Option<RequestId>,
    data: Value,
}

impl Reply {
    fn into_response(self, status: StatusCode) -> Response {
        let body = json!({
            "request_id": self.request_id.map(|id| id.to_string()).unwrap_or_default(), "data": self.data,
            "lease_id": "", "lease_duration": 0, "renewable": false, "wrap_info": null, "warnings": null, "auth": null,
        });
        json(status, &body)
    }
}

/// Whether the caller expects Vault's format, even if the agent does not have the call.
pub(crate) fn answers(path: &str, headers: &HeaderMap) -> bool {
    PATH_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
        || (path.starts_with("/v1/") && head::has_vault_header(headers))
}

/// Whether a call needs no access token.
pub(crate) fn is_public(path: &str) -> bool {
    status::StatusCall::at(path).is_some()
}

/// Answers a call that has passed the guards.
pub(crate) async fn respond(agent: &Arc<Agent>, request: Request) -> Response {
    run(agent, &request).await.unwrap_or_else(refusal)
}

#[cfg(feature = "testing")]
pub(crate) fn read_call(path: &str, body: &[u8]) -> Result<(), Problem> {
    Call::parse("POST", path, "", body).map(drop)
}

async fn run(agent: &Arc<Agent>, request: &Request) -> Result<Response, Problem> {
    head::check_headers(&request.headers)?;
    let data = match Call::parse(request.method.as_str(), &request.path, &request.query, &request.body)? {
        Call::Single(key, operation) => {
            return Ok(operation.run(agent, &key, agent.config.tool_wait.0).await?.into_response(StatusCode::OK));
        }
        Call::Batch(key, batch) => return batch.run(agent, &key).await,
        Call::Status(call, query) => return call.respond(agent, query).await,
        Call::ReadKey(key) => keys::describe(agent, &key).await?,
        Call::ListKeys => json!({ "keys": keys::listed(&agent.config).map(|key| key.as_str()).collect::<Vec<_>>() }),
        // `vault login` stores `id`, and crashes without policies. A TTL of 0 means that the token does not expire.
        Call::LookupToken => json!({
            "id": request.headers.get(head::TOKEN_HEADER).and_then(|token| token.to_str().ok()).unwrap_or_default(),
            "display_name": agent.client.profile().client.as_str(), "policies": ["default"], "type": "service",
            "ttl": 0, "expire_time": null, "renewable": false, "num_uses": 0,
        }),
    };
    Ok(Reply { request_id: None, data }.into_response(StatusCode::OK))
}

/// Logs a failure, and returns it in Vault's form.
pub(crate) fn refusal(problem: Problem) -> Response {
    log_refusal(&problem);
    let mut body = json!({ "errors": [error_text(&problem)], "tally_reason": problem.reason });
    if let (Some(members), Some(id)) = (body.as_object_mut(), problem.request_id) {
        members.insert("request_id".into(), id.to_string().into());
    }
    json(vault_status(&problem), &body)
}

fn log_refusal(problem: &Problem) {
    log::refusal(vault_status(problem), &problem.reason, problem.request_id);
}

/// Tools print only this text, so it has all the details.
fn error_text(Problem { reason, detail, request_id, .. }: &Problem) -> String {
    let request = request_id.map(|id| format!(" Request ID: {id}")).unwrap_or_default();
    // Tools print the text on a terminal, and parts of it come from a node.
    format!("{reason}: {detail}{request}").replace(char::is_control, " ")
}

/// Converts a status of the JSON API to one that Vault's clients handle correctly.
fn vault_status(problem: &Problem) -> StatusCode {
    match problem.status {
        // They would take 202 for success.
        StatusCode::ACCEPTED => StatusCode::CONFLICT,
        // They expect 403 for a wrong token. They repeat a call after 429, which would be one more denied request.
        StatusCode::UNAUTHORIZED | StatusCode::MISDIRECTED_REQUEST | StatusCode::TOO_MANY_REQUESTS => {
            StatusCode::FORBIDDEN
        }
        // 409 must mean only that approval is pending.
        StatusCode::CONFLICT => StatusCode::BAD_REQUEST,
        // They would take 404 for a missing key.
        _ if problem.reason == Reason::KekVersionUnknown.as_str() => StatusCode::BAD_REQUEST,
        other => other,
    }
}
