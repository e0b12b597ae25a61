//! Adds a typed reason to errors that the gRPC library raises before a handler runs: invalid protobuf bodies and
//! oversized messages. They would otherwise be plain INTERNAL and OUT_OF_RANGE.

use crate::net::wire::reply;
use std::pin::Pin;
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
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let future = self.0.call(request);
        Box::pin(async move {
            let response = future.await?;
            Ok(match reason(response.headers()) {
                Some(reason) => reply::status(&reason.into()).into_http(),
                None => response,
            })
        })
    }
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
