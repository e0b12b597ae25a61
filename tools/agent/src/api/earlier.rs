//! Asks the nodes for the request of an earlier call with the same idempotency key.

use crate::problem::Problem;
use futures_util::future::join_all;
use http::StatusCode;
use std::cmp::Reverse;
use tally_client::{Client, Exit, ProofOptions, RequestInfo, RequestState, SignedIntent};
use tally_domain::{Reason, UnixMillis};

/// The most advanced request that any node has under an ID.
pub(super) struct Earlier {
    /// The index of the node that has reported it.
    pub(super) node: usize,
    pub(super) request: RequestInfo,
    /// The expiry time in its intent, from each node that reports one.
    pub(super) expiries: Vec<UnixMillis>,
}

impl Earlier {
    /// Returns `None` if the nodes know nothing that could change the refusal of `sent`.
    pub(super) async fn find(client: &Client, sent: &SignedIntent, is_conflict: bool) -> Result<Option<Self>, Problem> {
        // A denial need not wait for a node that hangs.
        let node = |index| if is_conflict { client.pinned(index) } else { client.only(index) };
        let nodes: Vec<_> = (0..).map_while(node).collect();
        let answers = join_all(nodes.iter().map(|node| node.request_report(sent.request_id()))).await;
        let digest = sent.intent().digest();
        let found =
            answers.iter().enumerate().filter_map(|(node, answer)| Some((node, &answer.as_ref().ok()?.request)));
        // Of equally advanced requests, the error tells whether this intent or another holds the ID.
        let best = found.filter(|(_, request)| progress(&request.state).is_some()).max_by_key(|(node, request)| {
            (progress(&request.state), (request.intent_digest == digest) != is_conflict, Reverse(*node))
        });
        let Some((node, request)) = best else {
            let failures = answers.iter().map(|answer| answer.as_ref().is_err_and(|e| e.exit() == Exit::Unavailable));
            let silent = client.endpoints().zip(failures).filter(|(_, has_failed)| *has_failed);
            let silent = silent.map(|(endpoint, _)| endpoint).collect::<Vec<_>>().join(", ");
            if !is_conflict || silent.is_empty() {
                return Ok(None);
            }
            let detail =
                format!("The Idempotency-Key has been used, and its request is unknown: {silent} did not answer.");
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "NODES_UNAVAILABLE", detail));
        };
        let has_signature = matches!(request.state, RequestState::Completed(Some(_)));
        if !is_conflict && !has_signature && request.intent_digest == digest {
            return Ok(None);
        }
        let same_intent = answers.iter().flatten().filter(|other| other.request.intent_digest == request.intent_digest);
        let expiries = same_intent.filter_map(|report| report.intent_expires_at).collect();
        Ok(Some(Self { node, request: request.clone(), expiries }))
    }

    /// Looks for the intent's expiry time elsewhere, for nodes that run 0.3.0 or have archived the request.
    pub(super) async fn likely_expiry(&self, client: &Client) -> Option<UnixMillis> {
        match &self.request.state {
            RequestState::AwaitingApproval(pending) => Some(pending.as_ref()?.expires_at),
            RequestState::Completed(_) => {
                let proof = client.proof(self.request.request_id, ProofOptions::default()).await.ok()?;
                let intent = SignedIntent::from_bytes(&proof.intent?, client.profile()).ok()?;
                Some(intent.intent().expires_at)
            }
            RequestState::Received | RequestState::Refused(_) => None,
        }
    }
}

/// Ranks the states of a request. Returns `None` for one that does not bind its ID.
fn progress(state: &RequestState) -> Option<u8> {
    match state {
        RequestState::Refused(reason) if reason == Reason::ValidityTooLong.as_str() => None,
        RequestState::Refused(_) => Some(0),
        RequestState::Received => Some(1),
        RequestState::AwaitingApproval(_) => Some(2),
        RequestState::Completed(None) => Some(3),
        RequestState::Completed(Some(_)) => Some(4),
    }
}
