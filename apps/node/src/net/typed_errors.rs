//! Adds a typed reason to errors that the gRPC library raises before a handler runs: invalid protobuf bodies and
//! oversized messages. They would otherwise be plain INTERNAL and OUT_OF_RANGE.

use crate::net::wire::reply;
use futures_util::future::{MapOk, TryFutureExt as _};
use std::task::{Context, Poll};
use tally_domain::Reason;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};

/// A layer that adds a `Reason` to the gRPC library's own errors.
#[derive(Debug, Clone, Copy, Default)]
pub struct TypedErrorsLayer;

/// See [`TypedErrorsLayer`].
#[derive(Debug, Clone)]
pub struct TypedErrorsService<S>(S);

impl<S> Layer<S> for TypedErrorsLayer {
    type Service = TypedErrorsService<S>;

    fn layer(&self, inner: S) -> TypedErrorsService<S> {
        TypedErrorsService(inner)
    }
}

impl<S, B> Service<http::Request<B>> for TypedErrorsService<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = MapOk<S::Future, fn(Self::Response) -> Self::Response>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        self.0.call(request).map_ok(with_reason)
    }
}

fn with_reason(response: http::Response<Body>) -> http::Response<Body> {
    reason(response.headers()).map_or(response, |reason| reply::status(&reason.into()).into_http())
}

/// Infers the reason for a status without details. The status is in the headers only if the response has no body.
fn reason(headers: &http::HeaderMap) -> Option<Reason> {
    let status = Status::from_header_map(headers)?;
    if !status.details().is_empty() {
        return None;
    }
    match status.code() {
        Code::OutOfRange => Some(Reason::Oversized),
        Code::Internal if status.message().contains("Protobuf") => Some(Reason::Malformed),
        Code::Cancelled if status.message().contains("Timeout expired") => Some(Reason::Deadline),
        _ => None,
    }
}
