//! Signing for callers that cannot wait for approvers.
//!
//! The agent holds such a call for `tool_wait`, and then fails it with the request ID. It remembers the intent, so that
//! a later identical call gets the result of the same request. Calls on a KEK never need approval.

use crate::problem::Problem;
use crate::{Agent, log};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tally_client::{ClientError, RequestParams, RequestState, Signed, SignedIntent};
use tally_domain::{KeyName, Reason, RequestId};
use tokio::time::{Instant, timeout_at};

/// Maximum number of remembered intents; the oldest is forgotten first. Approvers handle a few dozen requests a day,
/// and an intent with a large message takes 128 KiB.
pub(super) const PENDING_MAX: usize = 128;

/// How often a held call asks for its request's state. People do not notice a delay of this length.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The intents that needed approval, and whose result no caller has received.
#[derive(Default)]
pub(super) struct PendingRequests(Mutex<VecDeque<Arc<SignedIntent>>>);

impl PendingRequests {
    fn find(&self, params: &RequestParams) -> Option<Arc<SignedIntent>> {
        self.0.lock().iter().find(|intent| params.matches_intent(intent)).cloned()
    }

    fn remember(&self, intent: &Arc<SignedIntent>) {
        let mut intents = self.0.lock();
        intents.retain(|other| other.request_id() != intent.request_id());
        if intents.len() == PENDING_MAX {
            intents.pop_front();
        }
        intents.push_back(intent.clone());
    }

    fn forget(&self, id: RequestId) {
        self.0.lock().retain(|intent| intent.request_id() != id);
    }
}

/// Returns the request ID and the signature, which the caller must verify.
pub(super) async fn sign(
    agent: &Agent,
    name: &KeyName,
    params: RequestParams,
    wait: Duration,
) -> Result<(RequestId, Vec<u8>), Problem> {
    let params = match agent.config.keys.get(name).and_then(|key| key.tool_valid_for.as_ref()) {
        Some(validity) => params.valid_for(u64::try_from(validity.0.as_millis()).unwrap_or(u64::MAX)),
        None => params,
    };
    if let Some(earlier) = agent.transit.pending.find(&params) {
        let result = send_and_hold(agent, &earlier, wait).await;
        if !reason(&result).is_some_and(needs_new_request) {
            return finish(&earlier, result);
        }
    }
    let intent = Arc::new(agent.client.sign_intent(params)?);
    finish(&intent, send_and_hold(agent, &intent, wait).await)
}

/// Every attempt sends the same envelope, including those that the client makes after a transient failure.
async fn send_and_hold(agent: &Agent, intent: &Arc<SignedIntent>, wait: Duration) -> Result<Signed, ClientError> {
    let id = intent.request_id();
    let deadline = Instant::now() + wait;
    let is_pending = |result: &_| reason(result) == Some(Reason::ApprovalsRequired);
    let mut result = agent.client.sign(intent).await;
    if is_pending(&result) {
        // This precedes the wait, because the caller may give up and disconnect.
        agent.transit.pending.remember(intent);
        log::line(format_args!("request {id} for the key {} is pending approval", intent.intent().key));
    }
    // Another node can have the last approval before the home node does.
    while is_pending(&result) && timeout_at(deadline, approvers_have_decided(agent, id)).await.is_ok() {
        result = agent.client.sign(intent).await;
    }
    // After any other error, such as a freeze or an outage, the nodes may still sign the request.
    if result.is_ok() || reason(&result).is_some_and(|reason| reason == Reason::Rejected || needs_new_request(reason)) {
        agent.transit.pending.forget(id);
    }
    result
}

/// Completes when the request no longer lacks approvals, for whatever reason. Asking adds nothing to the audit log.
async fn approvers_have_decided(agent: &Agent, id: RequestId) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match agent.client.find_request(id).await.map(|request| request.state) {
            Ok(RequestState::AwaitingApproval(Some(pending))) if pending.state != "waiting" => return,
            Ok(RequestState::Completed(_) | RequestState::Refused(_)) => return,
            Ok(RequestState::AwaitingApproval(_) | RequestState::Received) | Err(_) => {}
        }
    }
}

fn reason(result: &Result<Signed, ClientError>) -> Option<Reason> {
    Some(result.as_ref().err()?.refused()?.reason)
}

/// Whether the request can no longer return a signature, although nobody has denied it.
fn needs_new_request(reason: Reason) -> bool {
    matches!(reason, Reason::Expired | Reason::Cancelled | Reason::AlreadySigned)
}

fn finish(intent: &SignedIntent, result: Result<Signed, ClientError>) -> Result<(RequestId, Vec<u8>), Problem> {
    let id = intent.request_id();
    let reason = reason(&result);
    result.map(|signed| (id, signed.signature)).map_err(|error| {
        let mut problem = Problem::from(error).for_request(id);
        match reason {
            Some(Reason::ApprovalsRequired) => {
                let until = intent.intent().expires_at;
                problem.detail.push_str(&format!(" It expires at {until}. Repeat this call after the approval."));
            }
            Some(Reason::ValidityTooLong) => problem.detail.push_str(" Shorten or remove the key's `tool_valid_for`."),
            _ => {}
        }
        problem
    })
}
