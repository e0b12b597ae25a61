//! Enforces certificate expiry on open connections, because TLS checks certificates only at the handshake. After
//! expiry, calls are rejected, streams end, and this node sends nothing more to the peer.

use crate::clock::now;
use crate::net::caller::Caller;
use crate::net::tls::Tls;
use crate::wire::reply;
use http::{HeaderMap, Request, Response};
use hyper::body::{Bytes, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tally_domain::{Reason, UnixMillis};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

type Over = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A layer that rejects calls from a caller whose certificate has expired, with an error that says so.
#[derive(Debug, Clone, Copy)]
pub struct Expiring;

/// See [`Expiring`].
#[derive(Debug, Clone)]
pub struct Expires<S>(S);

impl<S> Layer<S> for Expiring {
    type Service = Expires<S>;

    fn layer(&self, inner: S) -> Expires<S> {
        Expires(inner)
    }
}

impl<S, B> Service<Request<B>> for Expires<S>
where
    S: Service<Request<B>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let caller = request.extensions().get::<Caller>().cloned().unwrap_or_else(Caller::unknown);
        if caller.is_over() {
            let told = expired(&caller).into_http();
            return Box::pin(async move { Ok(told) });
        }
        let answer = self.0.call(request);
        Box::pin(
            async move { Ok(answer.await?.map(|body| Body::new(Answer { body: Some(body), caller, over: None }))) },
        )
    }
}

fn expired(caller: &Caller) -> Status {
    let reason = if caller.is_node() { Reason::UnknownNode } else { Reason::UnknownClient };
    reply::status(&caller.stranger(reason))
}

/// An answer's body, which ends when the caller's certificate expires.
struct Answer {
    body: Option<Body>,
    caller: Caller,
    /// Completes at expiry. Created the first time that the body is not ready, which happens only with streams.
    over: Option<Over>,
}

impl hyper::body::Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if !this.caller.is_over()
            && let Poll::Ready(frame) = Pin::new(body).poll_frame(cx)
        {
            return Poll::Ready(frame);
        }
        let caller = this.caller.clone();
        let over = this.over.get_or_insert_with(|| Box::pin(async move { caller.over().await }));
        std::task::ready!(over.as_mut().poll(cx));
        // Dropping the body tells the handler that nobody listens any more.
        this.body = None;
        let mut trailers = HeaderMap::new();
        expired(&this.caller).add_header(&mut trailers)?;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

/// How long before expiry a node stops using a certificate that has been renewed. A peer whose clock is ahead may
/// already reject it as expired.
const RENEWED_MS: u64 = 60_000;

/// A connection to a peer that stops sending once either side's certificate has expired. The next call reconnects with
/// the current certificates.
pub struct Ending<S> {
    inner: S,
    called: Caller,
    /// The expiry of the certificate that this node presented on this connection. `own` holds the current certificates.
    shown: UnixMillis,
    own: Tls,
}

impl<S> Ending<S> {
    /// A connection after its handshake, the peer that answers, and the expiry of the certificate that this node
    /// showed.
    pub fn new(inner: S, called: Caller, shown: UnixMillis, own: Tls) -> Self {
        Self { inner, called, shown, own }
    }

    fn is_over(&self) -> bool {
        self.called.is_over() || is_done_with(self.shown, now(), || self.own.ends().own)
    }
}

/// Whether a certificate that expires at `ends` must not be used any more, if the newest one expires at `newest`.
fn is_done_with(ends: UnixMillis, now: UnixMillis, newest: impl Fn() -> UnixMillis) -> bool {
    ends <= now || (ends <= now.plus(RENEWED_MS) && newest() > ends)
}

impl<S: AsyncRead + Unpin> AsyncRead for Ending<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Ending<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        if self.is_over() {
            return Poll::Ready(Err(std::io::Error::other("a TLS certificate of this connection has expired")));
        }
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt as _, StreamBody};
    use tonic_types::StatusExt as _;

    fn until(ms: u64) -> Caller {
        Caller::for_tests("key", false).until(now().plus(ms))
    }

    async fn answered(caller: Caller, body: Body) -> (Option<Status>, Vec<u8>) {
        let body = std::sync::Mutex::new(Some(body));
        let mut service = Expiring.layer(tower::service_fn(move |_: Request<()>| {
            let body = body.lock().unwrap().take().unwrap();
            async move { Ok::<_, std::convert::Infallible>(Response::new(body)) }
        }));
        let mut request = Request::new(());
        request.extensions_mut().insert(caller);
        let response = service.call(request).await.unwrap();
        let refused = Status::from_header_map(response.headers());
        let all = response.into_body().collect().await.unwrap();
        let ended = all.trailers().and_then(Status::from_header_map);
        (refused.or(ended), all.to_bytes().to_vec())
    }

    #[tokio::test]
    async fn stream_closes_with_a_reason_when_the_certificate_expires() {
        let first = Ok::<_, Status>(Frame::data(Bytes::from_static(b"first")));
        let stream = futures_util::StreamExt::chain(tokio_stream::once(first), tokio_stream::pending());
        let (ended, data) = answered(until(300), Body::new(StreamBody::new(stream))).await;
        let told = ended.unwrap().get_details_error_info().unwrap();
        assert_eq!((data.as_slice(), told.reason.as_str()), (b"first".as_slice(), "UNKNOWN_CLIENT"));
        assert!(told.metadata["detail"].contains("expired at"), "{told:?}");
        // A stream that never pauses also ends.
        let endless = futures_util::stream::repeat_with(|| Ok::<_, Status>(Frame::data(Bytes::from_static(b"."))));
        assert!(answered(until(50), Body::new(StreamBody::new(endless))).await.0.is_some());
    }

    #[test]
    fn certificate_is_replaced_before_expiry_if_renewed_and_otherwise_used_until_expiry() {
        let (ends, at) = (UnixMillis(1_000_000), |before: u64| UnixMillis(1_000_000 - before));
        let (same, renewed) = (|| UnixMillis(1_000_000), || UnixMillis(9_000_000));
        assert!(!is_done_with(ends, at(1), same) && is_done_with(ends, at(0), same));
        assert!(!is_done_with(ends, at(RENEWED_MS + 1), renewed) && is_done_with(ends, at(RENEWED_MS), renewed));
    }

    #[tokio::test]
    async fn call_is_served_before_certificate_expiry_and_rejected_after() {
        let whole = || Body::new(http_body_util::Full::new(Bytes::from_static(b"whole")));
        let (refused, data) = answered(until(60_000), whole()).await;
        assert!(refused.is_none() && data == b"whole");
        let (refused, data) = answered(until(0), whole()).await;
        assert!(refused.is_some() && data.is_empty());
    }
}
