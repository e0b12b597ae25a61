//! Counts and times every call, with its method and outcome.

use crate::telemetry::metrics::{Metrics, names};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use tally_domain::Reason;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;
use tower::{Layer, Service};

/// A layer that records the count and duration of each gRPC call.
#[derive(Clone)]
pub struct CallMetricsLayer(pub Arc<Metrics>);

/// See [`CallMetricsLayer`].
#[derive(Clone)]
pub struct CallMetricsService<S> {
    inner: S,
    metrics: Arc<Metrics>,
}

impl<S> Layer<S> for CallMetricsLayer {
    type Service = CallMetricsService<S>;

    fn layer(&self, inner: S) -> CallMetricsService<S> {
        CallMetricsService { inner, metrics: self.0.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for CallMetricsService<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let metrics = self.metrics.clone();
        let started_at = Instant::now();
        let path = request.uri().path().to_owned();
        let future = self.inner.call(request);
        Box::pin(async move {
            let response = future.await?;
            let outcome = outcome(response.headers());
            // Callers make up the names of unknown methods: such a name must not become a label.
            let method = if outcome == UNKNOWN { UNKNOWN } else { path.rsplit('/').next().unwrap_or(UNKNOWN) };
            metrics.count(&names::CALLS, &[method, outcome]);
            metrics.observe(&names::CALL_SECONDS, &[method], started_at.elapsed());
            Ok(response)
        })
    }
}

/// The label of methods that this node does not have.
pub const UNKNOWN: &str = "unknown";

/// The call's outcome as a label: `ok`, the code of a `Reason`, or a word for an error of the gRPC library. Only
/// answers without a body have their status in the headers; a stream that fails later counts as `ok`.
fn outcome(headers: &http::HeaderMap) -> &'static str {
    Status::from_header_map(headers).as_ref().map_or("ok", status_outcome)
}

/// The outcome label of a call that has ended with this status.
pub fn status_outcome(status: &Status) -> &'static str {
    let reason = status.get_details_error_info().and_then(|info| Reason::parse(&info.reason));
    match (reason, status.code()) {
        (Some(reason), _) => reason.as_str(),
        (None, Code::Ok) => "ok",
        (None, Code::Unimplemented) => UNKNOWN,
        (None, Code::Cancelled) => "cancelled",
        (None, _) => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_outcome_comes_from_a_fixed_set_of_labels() {
        let head = |status: Status| status.into_http::<Body>().into_parts().0.headers;
        assert_eq!(outcome(&http::HeaderMap::new()), "ok");
        assert_eq!(outcome(&head(crate::net::wire::reply::status(&Reason::PolicyDenied.into()))), "POLICY_DENIED");
        assert_eq!(outcome(&head(Status::unimplemented(""))), UNKNOWN);
        assert_eq!(outcome(&head(Status::cancelled("x"))), "cancelled");
        assert_eq!(outcome(&head(Status::unknown("made up by somebody"))), "other");
    }
}
