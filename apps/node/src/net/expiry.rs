//! Enforces certificate expiry on open connections, because TLS checks certificates only at the handshake. After
//! expiry, calls are rejected, streams end, and this node sends nothing more to the peer.

use crate::clock::now;
use crate::net::caller::Caller;
use crate::net::tls::Tls;
use crate::net::wire::reply;
use http::{HeaderMap, Request, Response};
use hyper::body::{Bytes, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};
use tally_domain::{Reason, UnixMillis};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

type ExpiryFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A layer that rejects calls from a caller whose certificate has expired, with an error that says so.
#[derive(Debug, Clone, Copy)]
pub struct CertExpiryLayer;

/// See [`CertExpiryLayer`].
#[derive(Debug, Clone)]
pub struct CertExpiryService<S>(S);

impl<S> Layer<S> for CertExpiryLayer {
    type Service = CertExpiryService<S>;

    fn layer(&self, inner: S) -> CertExpiryService<S> {
        CertExpiryService(inner)
    }
}

impl<S, B> Service<Request<B>> for CertExpiryService<S>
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
        if caller.is_expired() {
            let error = expired_status(&caller).into_http();
            return Box::pin(async move { Ok(error) });
        }
        let future = self.0.call(request);
        Box::pin(async move {
            Ok(future.await?.map(|body| Body::new(ExpiringBody { body: Some(body), caller, expiry: None })))
        })
    }
}

fn expired_status(caller: &Caller) -> Status {
    let reason = if caller.is_node() { Reason::UnknownNode } else { Reason::UnknownClient };
    reply::status(&caller.unknown_caller_error(reason))
}

/// An answer's body, which ends when the caller's certificate expires.
struct ExpiringBody {
    body: Option<Body>,
    caller: Caller,
    /// Completes at expiry. Created the first time that the body is not ready, which happens only with streams.
    expiry: Option<ExpiryFuture>,
}

impl hyper::body::Body for ExpiringBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if !this.caller.is_expired()
            && let Poll::Ready(frame) = Pin::new(body).poll_frame(cx)
        {
            return Poll::Ready(frame);
        }
        let caller = this.caller.clone();
        let expiry = this.expiry.get_or_insert_with(|| Box::pin(async move { caller.wait_for_expiry().await }));
        std::task::ready!(expiry.as_mut().poll(cx));
        // Dropping the body tells the handler that nobody listens any more.
        this.body = None;
        let mut trailers = HeaderMap::new();
        expired_status(&this.caller).add_header(&mut trailers)?;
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
const RENEWAL_MARGIN_MS: u64 = 60_000;

/// A connection to a peer that stops sending once either side's certificate has expired. The next call reconnects with
/// the current certificates.
pub struct ExpiringStream<S> {
    pub(crate) inner: S,
    peer: Caller,
    /// The expiry of the certificate that this node presented on this connection. `tls` holds the current certificates.
    own_expiry: UnixMillis,
    tls: Tls,
}

impl<S> ExpiringStream<S> {
    /// A connection after its handshake, the peer that answers, and the expiry of the certificate that this node
    /// showed.
    pub fn new(inner: S, peer: Caller, own_expiry: UnixMillis, tls: Tls) -> Self {
        Self { inner, peer, own_expiry, tls }
    }

    fn is_expired(&self) -> bool {
        self.peer.is_expired() || should_stop_using(self.own_expiry, now(), || self.tls.expiry().own)
    }
}

/// Whether a certificate that expires at `expires_at` must not be used any more, if the newest one expires at `newest`.
fn should_stop_using(expires_at: UnixMillis, now: UnixMillis, newest: impl Fn() -> UnixMillis) -> bool {
    expires_at <= now || (expires_at <= now.plus(RENEWAL_MARGIN_MS) && newest() > expires_at)
}

impl<S: AsyncRead + Unpin> AsyncRead for ExpiringStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ExpiringStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        if self.is_expired() {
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

    fn caller_expiring_in(ms: u64) -> Caller {
        Caller::for_tests("key", false).with_expiry(now().plus(ms))
    }

    async fn call_as(caller: Caller, body: Body) -> (Option<Status>, Vec<u8>) {
        let body = parking_lot::Mutex::new(Some(body));
        let mut service = CertExpiryLayer.layer(tower::service_fn(move |_: Request<()>| {
            let body = body.lock().take().unwrap();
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
        let (ended, data) = call_as(caller_expiring_in(300), Body::new(StreamBody::new(stream))).await;
        let error = ended.unwrap().get_details_error_info().unwrap();
        assert_eq!((data.as_slice(), error.reason.as_str()), (b"first".as_slice(), "UNKNOWN_CLIENT"));
        assert!(error.metadata["detail"].contains("expired at"), "{error:?}");
        // A stream that never pauses also ends.
        let endless = futures_util::stream::repeat_with(|| Ok::<_, Status>(Frame::data(Bytes::from_static(b"."))));
        assert!(call_as(caller_expiring_in(50), Body::new(StreamBody::new(endless))).await.0.is_some());
    }

    #[test]
    fn certificate_is_replaced_before_expiry_if_renewed_and_otherwise_used_until_expiry() {
        let expires_at = UnixMillis(1_000_000);
        let at = |before: u64| UnixMillis(1_000_000 - before);
        let same = || UnixMillis(1_000_000);
        let renewed = || UnixMillis(9_000_000);
        assert!(!should_stop_using(expires_at, at(1), same) && should_stop_using(expires_at, at(0), same));
        assert!(
            !should_stop_using(expires_at, at(RENEWAL_MARGIN_MS + 1), renewed)
                && should_stop_using(expires_at, at(RENEWAL_MARGIN_MS), renewed)
        );
    }

    #[tokio::test]
    async fn call_is_served_before_certificate_expiry_and_rejected_after() {
        let whole = || Body::new(http_body_util::Full::new(Bytes::from_static(b"whole")));
        let (refused, data) = call_as(caller_expiring_in(60_000), whole()).await;
        assert!(refused.is_none() && data == b"whole");
        let (refused, data) = call_as(caller_expiring_in(0), whole()).await;
        assert!(refused.is_some() && data.is_empty());
    }
}
