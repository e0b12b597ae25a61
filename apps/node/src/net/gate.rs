//! Delays calls while the node starts. A starting node first asks its peers what they know of it and what it has
//! missed. It answers the same calls from them meanwhile, because two nodes that start together would otherwise
//! deadlock. All other calls wait until startup is complete.

use futures_util::future::{BoxFuture, Either};
use std::task::{Context, Poll};
use tokio::sync::watch;
use tower::{Layer, Service};

/// The calls that a starting peer makes: the heartbeat, and fetches of state that it may have missed.
const HEARTBEAT_METHOD: &str = "/tally.v1.PeerService/Greet";
const FETCH_PREFIX: &str = "/tally.v1.PeerService/Fetch";

/// A layer that delays calls until the watched flag, which signals the end of startup, is true.
#[derive(Debug, Clone)]
pub struct StartupGateLayer(pub watch::Receiver<bool>);

/// See [`StartupGateLayer`].
#[derive(Debug, Clone)]
pub struct StartupGateService<S> {
    inner: S,
    open: watch::Receiver<bool>,
}

impl<S> Layer<S> for StartupGateLayer {
    type Service = StartupGateService<S>;

    fn layer(&self, inner: S) -> StartupGateService<S> {
        StartupGateService { inner, open: self.0.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for StartupGateService<S>
where
    S: Service<http::Request<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    S::Response: Send,
    B: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let path = request.uri().path();
        if *self.open.borrow() || path == HEARTBEAT_METHOD || path.starts_with(FETCH_PREFIX) {
            return Either::Left(self.inner.call(request));
        }
        let clone = self.inner.clone();
        // The instance that was polled ready must take the call, not its clone.
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let mut open = self.open.clone();
        Either::Right(Box::pin(async move {
            // If the sender is gone, the node is shutting down and the connection will close.
            let _ = open.wait_for(|open| *open).await;
            inner.call(request).await
        }))
    }
}
