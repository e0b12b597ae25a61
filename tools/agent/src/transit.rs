//! The part of Vault's transit API that cosign, sops, hvac and the PKCS#11 module use.
//!
//! These tools send no idempotency key, so each call is a new request. The exception is a signature that is pending
//! approval: see [`approval`].

mod approval;
mod call;
mod keys;
mod params;
mod sign;
mod wrap;

use crate::config::Config;
use crate::http::{Request, Response, json};
use crate::problem::Problem;
use crate::{Agent, log};
use ::http::StatusCode;
use call::Call;
use serde_json::{Value, json};
use std::sync::Arc;
use tally_domain::RequestId;

pub(crate) use keys::check;

/// The state of the transit API.
pub(crate) struct Transit {
    certificates: keys::Certificates,
    pending: approval::PendingRequests,
}

impl Transit {
    /// Reads the certificate files of the keys.
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        Ok(Self { certificates: keys::read_certificates(config)?, pending: approval::PendingRequests::default() })
    }
}

/// The result of a call. A call that the agent answers by itself has no request ID.
struct Reply {
    request_id: Option<RequestId>,
    data: Value,
}

/// Answers a call that has passed the guards.
pub(crate) async fn respond(agent: &Arc<Agent>, request: Request) -> Response {
    match run(agent, &request).await {
        Ok(Reply { request_id, data }) => {
            let request_id = request_id.map(|id| id.to_string()).unwrap_or_default();
            json(StatusCode::OK, &json!({ "request_id": request_id, "data": data }))
        }
        Err(problem) => refusal(problem),
    }
}

#[cfg(feature = "testing")]
pub(crate) fn read_call(path: &str, body: &[u8]) -> Result<(), Problem> {
    Call::parse("POST", path, "", body).map(drop)
}

async fn run(agent: &Agent, request: &Request) -> Result<Reply, Problem> {
    let data = match Call::parse(request.method.as_str(), &request.path, &request.query, &request.body)? {
        Call::Sign(key, call) => return sign::sign(agent, &key, &call).await,
        Call::Wrap(key, call) => return wrap::run(agent, &key, call).await,
        Call::Verify(key, call, signature) => json!({ "valid": sign::verify(agent, &key, &call, &signature).await? }),
        Call::ReadKey(key) => keys::describe(agent, &key).await?,
        Call::ListKeys => json!({ "keys": keys::listed(&agent.config).map(|key| key.as_str()).collect::<Vec<_>>() }),
        // Vault would also return the access token. A TTL of 0 means that it does not expire.
        Call::LookupToken => {
            json!({ "display_name": agent.client.profile().client.as_str(), "ttl": 0, "renewable": false })
        }
    };
    Ok(Reply { request_id: None, data })
}

/// Logs a failure, and returns it in Vault's form. Tools print only `errors`, so that text has all the details.
pub(crate) fn refusal(problem: Problem) -> Response {
    let Problem { status, reason, detail, request_id, .. } = problem;
    let status = vault_status(status);
    log::refusal(status, &reason, request_id);
    let request = request_id.map(|id| format!(" Request ID: {id}")).unwrap_or_default();
    // Tools print the text on a terminal, and parts of it come from a node.
    let text = format!("{reason}: {detail}{request}").replace(char::is_control, " ");
    let mut body = json!({ "errors": [text], "tally_reason": reason });
    if let (Some(members), Some(id)) = (body.as_object_mut(), request_id) {
        members.insert("request_id".into(), id.to_string().into());
    }
    json(status, &body)
}

/// Converts a status of the JSON API to one that Vault's clients handle correctly.
fn vault_status(status: StatusCode) -> StatusCode {
    match status {
        // They would take 202 for success.
        StatusCode::ACCEPTED => StatusCode::CONFLICT,
        // They expect 403 for a wrong token. They repeat a call after 429, which would be one more denied request.
        StatusCode::UNAUTHORIZED | StatusCode::MISDIRECTED_REQUEST | StatusCode::TOO_MANY_REQUESTS => {
            StatusCode::FORBIDDEN
        }
        // 409 must mean only that approval is pending.
        StatusCode::CONFLICT => StatusCode::BAD_REQUEST,
        other => other,
    }
}
