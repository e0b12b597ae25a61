//! Mutual TLS connections to nodes. They are opened on first use, and reopened when they break.

use crate::dial::Dialer;
use crate::error::ClientError;
use crate::profile::{ProfileError, TlsFiles};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::channel::ResponseFuture;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// The connection timeout. A node in the same region responds in milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The keep-alive interval and timeout for a quiet connection with an open call. They detect a dead server much sooner
/// than TCP would, in about the time that another replica needs to take over.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A node and the connection to it.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) endpoint: Arc<str>,
    /// Shared by all clones, so that new certificates reach them.
    channel: watch::Sender<Channel>,
    /// When the last liveness probe ended. The lock is held during a probe, so that concurrent calls share one.
    pub(crate) last_probe: Arc<tokio::sync::Mutex<Option<tokio::time::Instant>>>,
}

/// A connection whose calls carry their timeout (`grpc-timeout`), so that a node starts no new work for a caller that
/// has given up.
#[derive(Clone)]
pub(crate) struct TimedChannel {
    channel: Channel,
    max: Duration,
    can_fail_over: bool,
}

impl TimedChannel {
    /// Tells the node whether this client would rather try another node than wait for a stalled disk.
    pub(crate) fn with_failover(self, can_fail_over: bool) -> Self {
        Self { can_fail_over, ..self }
    }
}

impl Service<http::Request<Body>> for TimedChannel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // At most eight digits and a unit, as the gRPC protocol has it: enough for a day in milliseconds.
        if let Ok(value) = http::HeaderValue::from_str(&format!("{}m", self.max.as_millis().min(99_999_999))) {
            request.headers_mut().insert("grpc-timeout", value);
        }
        if self.can_fail_over {
            request.headers_mut().insert("tally-failover", http::HeaderValue::from_static("1"));
        }
        self.channel.call(request)
    }
}

impl Link {
    /// The connection with the current certificates.
    pub(crate) fn channel(&self) -> Channel {
        self.channel.borrow().clone()
    }

    pub(crate) fn replace_channel(&self, channel: Channel) {
        self.channel.send_replace(channel);
    }

    /// Returns a function that says whether the certificates have been replaced since this call. A node ends a stream
    /// when the certificate that opened it expires.
    pub(crate) fn watch_replacement(&self) -> impl Fn() -> bool + use<> {
        let channel = self.channel.subscribe();
        move || channel.has_changed().unwrap_or(false)
    }

    /// The connection for a call with this time limit.
    pub(crate) fn timed(&self, max: Duration) -> TimedChannel {
        TimedChannel { channel: self.channel(), max, can_fail_over: false }
    }

    pub(crate) fn deadline_error(&self) -> ClientError {
        ClientError::Deadline { endpoint: self.endpoint.to_string() }
    }

    pub(crate) fn invalid_field(&self, field: &'static str) -> ClientError {
        ClientError::Answer { endpoint: self.endpoint.to_string(), field }
    }
}

/// One link for each endpoint, in order. Nothing is connected yet. Each link has its own cache of TLS sessions, so it
/// never resumes one that an earlier certificate has opened.
pub(crate) fn links(endpoints: &[String], files: &TlsFiles) -> Result<Vec<Link>, ClientError> {
    if tokio::runtime::Handle::try_current().is_err() {
        return Err(ClientError::NoRuntime);
    }
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(&files.ca))
        .identity(Identity::from_pem(&files.cert, files.key.expose()));
    let link = |url: &String| {
        let channel = Endpoint::from_shared(url.clone())?
            .tls_config(tls.clone())?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .connect_with_connector_lazy(Dialer::new());
        Ok(Link { endpoint: url.as_str().into(), channel: watch::Sender::new(channel), last_probe: Arc::default() })
    };
    let links: Result<Vec<_>, tonic::transport::Error> = endpoints.iter().map(link).collect();
    links.map_err(|e| {
        let what = std::error::Error::source(&e).map_or_else(|| e.to_string(), ToString::to_string);
        ProfileError::Tls { what }.into()
    })
}
