//! Looks up a request. A node that does not answer may know it, so silence never counts as "not found".

use crate::client::{Client, has_reason};
use crate::content::SUMMARY_MAX_BYTES;
use crate::error::{ANSWERED_KEY, ClientError, Exit, Refused};
use crate::response::{self, RequestInfo, RequestState};
use crate::timeouts::READ;
use tally_domain::{ActionKind, ExactReason, Reason, Refusal, RequestId, UnixMillis};
use tally_proto::v1;
use tally_proto::v1::signing_service_client::SigningServiceClient;

/// A request, with the details that [`RequestInfo`] has no field for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestReport {
    /// The most informative node's view.
    pub request: RequestInfo,
    /// The expiry time in the intent, if the request is this client's and the node reports it.
    pub intent_expires_at: Option<UnixMillis>,
    /// The endpoints that did not answer, and may know more. Empty if the request is completed.
    pub silent: Vec<String>,
    /// Whether this is a forward that may have been sent, although no node has a record of that.
    pub is_in_doubt: bool,
}

impl Client {
    /// Returns a request's state at the first node that responds. If that node does not know the request, asks all
    /// nodes, as [`Client::find_request`] does.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn request(&self, id: RequestId) -> Result<RequestInfo, ClientError> {
        match self.get_request(id).await {
            Err(error) if has_reason(&error, Reason::RequestNotFound) && self.endpoints().count() > 1 => {
                Box::pin(self.find_request(id)).await
            }
            Ok(report) if self.needs_home(&report) => Box::pin(self.find_request(id)).await,
            report => Ok(report?.request),
        }
    }

    /// Returns the most informative report of a request among the endpoints.
    ///
    /// A node that was unreachable when the request arrived does not know it. A node that only voted does not know why
    /// it was refused. Only the leader knows why it is not signed yet. Only the home node knows that a forward was
    /// not sent, so the error is `REQUEST_UNKNOWN` without it.
    ///
    /// # Errors
    /// [`ClientError`]; `REQUEST_NOT_FOUND` only if every node says so. If some do not answer, the error is
    /// transient: `REQUEST_UNKNOWN`, which names them, or the failure of this client's only node.
    ///
    /// # Examples
    /// ```
    /// use tally_client::RequestState;
    ///
    /// # async fn example(client: tally_client::Client, intent: tally_client::SignedIntent)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// let request = client.find_request(intent.request_id()).await?;
    /// if let RequestState::Completed(Some(signed)) = request.state {
    ///     println!("{:02x?}", signed.signature);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn find_request(&self, id: RequestId) -> Result<RequestInfo, ClientError> {
        Ok(self.request_report(id).await?.request)
    }

    /// Like [`Client::find_request`], with further details.
    ///
    /// # Errors
    /// As [`Client::find_request`].
    pub async fn request_report(&self, id: RequestId) -> Result<RequestReport, ClientError> {
        let mut not_found = None;
        let mut failure = None;
        let mut silent = Vec::new();
        let mut best: Option<RequestReport> = None;
        for index in 0.. {
            let Some(node) = self.only(index) else { break };
            match node.once().get_request(id).await {
                Err(ClientError::Refused(refused)) if refused.reason == Reason::RequestNotFound => {
                    not_found = Some(refused)
                }
                Err(error) if error.exit() == Exit::Unavailable => {
                    silent.extend(node.endpoints().map(str::to_owned));
                    failure = Some(error);
                }
                Err(error) => return Err(error),
                // Another node may still have a signature that this one has archived.
                Ok(report) if is_completed(&report) && !report.request.lacks_signature() => return Ok(report),
                Ok(report) => {
                    if best.as_ref().is_none_or(|best| report.request.is_more_informative_than(&best.request)) {
                        best = Some(report);
                    }
                }
            }
        }
        match (best, failure) {
            (Some(best), _) if is_completed(&best) => Ok(best),
            (Some(best), _) if self.needs_home(&best) => {
                Box::pin(self.ask_home(id, RequestReport { silent, ..best })).await
            }
            (Some(best), _) => Ok(RequestReport { silent, ..best }),
            (None, Some(failure)) if self.endpoints().count() == 1 => Err(failure),
            (None, Some(failure)) => Err(ClientError::request_unknown(&silent, &failure.to_string())),
            (None, None) => {
                let mut refused = not_found.ok_or(ClientError::Deadline { endpoint: "the cluster".into() })?;
                if self.endpoints().count() > 1 {
                    refused.metadata.insert(ANSWERED_KEY.into(), self.endpoints().collect::<Vec<_>>().join(", "));
                }
                Err(ClientError::Refused(refused))
            }
        }
    }

    /// Whether a report suggests that a forward was not sent. A client of one node gets that node's own view.
    fn needs_home(&self, RequestReport { request, .. }: &RequestReport) -> bool {
        let has_no_result = matches!(request.state, RequestState::Received | RequestState::Refused(_));
        has_no_result && may_be_forward(request) && self.endpoints().count() > 1
    }

    /// Replaces any node's report with the home node's.
    async fn ask_home(&self, id: RequestId, report: RequestReport) -> Result<RequestReport, ClientError> {
        let answer = async { self.find_home(&report.request.key).await?.get_request(id).await }.await;
        match answer {
            Ok(at_home) => Ok(at_home),
            Err(error) if has_reason(&error, Reason::DomainNotFound) => Ok(report),
            // The profile lacks the home node, so asking again would not help.
            Err(error) if has_reason(&error, Reason::HomeNode) => Err(error),
            // The home node may have lost the request in a restore.
            Err(error) if has_reason(&error, Reason::RequestNotFound) => Ok(in_doubt(report)),
            Err(error) => Err(ClientError::request_unknown(&report.silent, &error.to_string())),
        }
    }

    async fn get_request(&self, id: RequestId) -> Result<RequestReport, ClientError> {
        let request = v1::GetRequestRequest { tenant: self.profile().tenant.to_string(), request_id: id.0.to_vec() };
        let send = |c, r: v1::GetRequestRequest| async move {
            SigningServiceClient::new(c).max_decoding_message_size(SUMMARY_MAX_BYTES).get_request(r).await
        };
        let read = |r: v1::GetRequestResponse| {
            let intent_expires_at = (r.intent_expires_at_ms != 0).then_some(UnixMillis(r.intent_expires_at_ms));
            let has_doubt = r.request.as_ref().is_some_and(|request| request.reason == Reason::InDoubt.as_str());
            let request = response::request(r.request)?;
            let report = RequestReport { request, intent_expires_at, silent: Vec::new(), is_in_doubt: false };
            Ok(if has_doubt && may_be_forward(&report.request) { in_doubt(report) } else { report })
        };
        self.call(READ, request, send, read).await
    }
}

/// A node that has only the cancellation or the tombstone of a forward shows it as a reveal.
fn may_be_forward(request: &RequestInfo) -> bool {
    matches!(ActionKind::parse(&request.action), Some(ActionKind::Forward | ActionKind::Reveal))
}

fn in_doubt(report: RequestReport) -> RequestReport {
    let request = RequestInfo { state: RequestState::Received, ..report.request };
    RequestReport { request, is_in_doubt: true, ..report }
}

fn is_completed(report: &RequestReport) -> bool {
    matches!(report.request.state, RequestState::Completed(_))
}

impl ClientError {
    /// `REQUEST_UNKNOWN`, with the nodes that did not answer.
    pub fn request_unknown(silent: &[String], detail: &str) -> Self {
        let refusal =
            Refusal::from(ExactReason::REQUEST_UNKNOWN).with("silent", silent.join(", ")).with("detail", detail);
        Self::Refused(Box::new(Refused {
            endpoint: "the cluster".into(),
            reason: refusal.reason,
            code: tonic::Code::Unavailable,
            metadata: refusal.metadata,
            retry_after: None,
        }))
    }
}
