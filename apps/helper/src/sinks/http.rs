//! The HTTP client of all sinks except NATS. Sends each `POST` after the previous response.
//!
//! The host name is resolved once per connection. Every address is checked, and a direct connection uses one of the
//! checked addresses. Redirects are not followed.

use super::publisher::{Cause, Failure, RESPONSE_TIMEOUT};
use super::settings::{self, read_secret};
use crate::clock::now;
use crate::process::Process;
use anyhow::{Context as _, anyhow, ensure};
use http::{HeaderMap, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tally_audit::witness::SIGNED_NOTE_MAX_BYTES;
use tally_channel::sinks::config::Sink;
use tally_event_delivery::response;
use tally_event_delivery::webhook::Secrets;
use tally_events::{CONTENT_TYPE, CloudEvent};
use tally_outbound::{AddressFilter, Proxy, connect_directly};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

/// Size and time limits for reading a response body.
struct BodyLimit {
    bytes: usize,
    time: Duration,
}

/// The response to an event gives the reason for a failure in a line or two.
const REASON_LIMIT: BodyLimit = BodyLimit { bytes: 4 * 1024, time: Duration::from_secs(1) };

/// The response to a checkpoint is the result. The largest is a list of post-quantum cosignatures.
const RESULT_LIMIT: BodyLimit = BodyLimit { bytes: SIGNED_NOTE_MAX_BYTES, time: RESPONSE_TIMEOUT };

/// How long a node with a proxy waits for its own lookup of the sink. Such networks may drop queries for outside names.
const PROXIED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The content of one `POST`.
struct Payload<'a> {
    content_type: &'static str,
    body: &'a [u8],
    limit: BodyLimit,
    /// A webhook's secrets, and the event's ID.
    signing: Option<(&'a Secrets, &'a str)>,
}

pub(super) struct HttpSink {
    host: String,
    port: u16,
    authority: String,
    /// The path and query. For a chat sink, this is the credential.
    path: Zeroizing<String>,
    tls: Option<TlsConnector>,
    address_filter: AddressFilter,
    server_name: String,
    proxy: Option<Proxy>,
}

/// A connection to an endpoint, opened on demand.
pub(super) struct HttpConnection<'a> {
    sink: &'a HttpSink,
    open: Option<SendRequest<Full<Bytes>>>,
}

impl HttpSink {
    pub(super) fn new(process: &Process, sink: &Sink, url: &str) -> anyhow::Result<Self> {
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("https" | "http")));
        let (uri, authority) = uri
            .and_then(|uri| Some((uri.clone(), uri.authority()?.clone())))
            .context("the URL is not of the form https://host/path, on one line and without quotes")?;
        ensure!(
            !authority.as_str().contains('@'),
            "the URL must not contain a user name; the receiver authenticates the node by its signature"
        );
        let has_tls = uri.scheme_str() == Some("https");
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let has_port = authority.as_str().len() > authority.host().len();
        ensure!(
            has_port == authority.port_u16().is_some(),
            "the port in the URL must be a number no greater than 65535"
        );
        let address_filter = AddressFilter::new(&sink.allow, has_tls)?;
        host.parse::<IpAddr>().map_or(Ok(()), |address| address_filter.check(address))?;
        let credentials =
            sink.proxy_credentials_file.as_ref().map(|file| read_secret(process, file, "proxy_credentials_file"));
        let credentials = credentials.transpose()?;
        let proxy = sink.proxy.as_deref().map(|url| Proxy::new(url, credentials.as_ref().map(|text| text.as_bytes())));
        ensure!(
            proxy.is_none() || has_tls || host.parse::<IpAddr>().is_ok(),
            "with `proxy`, use https:// or an IP address, because the node cannot check how the proxy resolves a name"
        );
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            server_name: sink.server_name.as_ref().unwrap_or(&host).clone(),
            host,
            port: authority.port_u16().unwrap_or(if has_tls { 443 } else { 80 }),
            authority: authority.to_string(),
            path: Zeroizing::new(format!("{}{query}", uri.path())),
            tls: settings::tls(process, sink, has_tls)?.map(|tls| Arc::new(tls).into()),
            address_filter,
            proxy: proxy.transpose()?,
        })
    }

    pub(super) fn connection(&self) -> HttpConnection<'_> {
        HttpConnection { sink: self, open: None }
    }

    /// The proxy gets the host name, because its rules list names. The node still checks the addresses that it can
    /// resolve itself. Whichever server the proxy reaches gets a request only if it passes TLS verification.
    async fn connect_through(&self, proxy: &Proxy) -> anyhow::Result<TcpStream> {
        let host = self.host.as_str();
        let port = self.port;
        if let Ok(Ok(mut found)) = timeout(PROXIED_LOOKUP_TIMEOUT, lookup_host((host, port))).await {
            found.try_for_each(|address| self.address_filter.check(address.ip()))?;
        }
        proxy.connect(host, port).await
    }

    async fn connect(&self) -> anyhow::Result<SendRequest<Full<Bytes>>> {
        let tcp = match &self.proxy {
            Some(proxy) => self.connect_through(proxy).await?,
            None => connect_directly(&self.host, self.port, &self.address_filter).await?,
        };
        let Some(tls) = &self.tls else { return start_http(tcp).await };
        let name = ServerName::try_from(self.server_name.clone())
            .with_context(|| format!("{} is not a valid TLS server name", self.server_name))?;
        start_http(
            tls.connect(name, tcp)
                .await
                .with_context(|| format!("the TLS handshake with {} failed", self.authority))?,
        )
        .await
    }

    fn request(&self, payload: &Payload<'_>) -> anyhow::Result<Request<Full<Bytes>>> {
        let mut request = Request::post(self.path.as_str())
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, concat!("tallyd/", env!("CARGO_PKG_VERSION")))
            .header(header::CONTENT_TYPE, payload.content_type);
        if let Some((secrets, id)) = payload.signing {
            for (name, value) in secrets.headers(id, now(), payload.body) {
                request = request.header(name, value);
            }
        }
        request.body(payload.body.to_owned().into()).context("cannot build the HTTP request")
    }
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> anyhow::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.context("the HTTP handshake failed")?;
    // Connection errors are reported through the sender.
    tokio::spawn(connection);
    Ok(sender)
}

impl HttpConnection<'_> {
    /// Delivers one event to a webhook.
    pub(super) async fn send_event(&mut self, event: &CloudEvent, secrets: &Secrets) -> Result<(), Failure> {
        let signing = Some((secrets, event.id.as_str()));
        let payload = Payload { content_type: CONTENT_TYPE, body: event.body.as_bytes(), limit: REASON_LIMIT, signing };
        self.send(&payload, response::error_code).await
    }

    /// Posts one chat message.
    pub(super) async fn send_chat(&mut self, message: &serde_json::Value) -> Result<(), Failure> {
        let body = message.to_string();
        let payload =
            Payload { content_type: "application/json", body: body.as_bytes(), limit: REASON_LIMIT, signing: None };
        self.send(&payload, response::reason).await
    }

    /// Posts a request, and returns the response, whatever its status.
    pub(super) async fn call(&mut self, content_type: &'static str, body: &[u8]) -> anyhow::Result<Response<Bytes>> {
        self.post_in_time(&Payload { content_type, body, limit: RESULT_LIMIT, signing: None }).await
    }

    async fn post_in_time(&mut self, payload: &Payload<'_>) -> anyhow::Result<Response<Bytes>> {
        let timed_out = |_| anyhow!("no answer within {} s", RESPONSE_TIMEOUT.as_secs());
        timeout(RESPONSE_TIMEOUT, self.post(payload)).await.map_err(timed_out)?
    }

    async fn send(
        &mut self,
        payload: &Payload<'_>,
        reason_in: fn(&[u8], &str) -> Option<String>,
    ) -> Result<(), Failure> {
        let response = self.post_in_time(payload).await?;
        if response.status().is_success() { Ok(()) } else { Err(self.failure(&response, reason_in)) }
    }

    /// Describes a response with an unexpected status.
    pub(super) fn failure(&self, response: &Response<Bytes>, reason_in: fn(&[u8], &str) -> Option<String>) -> Failure {
        let status = response.status();
        let detail = if status.is_redirection() {
            ", and redirects are not followed: correct the URL".into()
        } else {
            reason_in(response.body(), &self.sink.path).map(|reason| format!(" ({reason})")).unwrap_or_default()
        };
        let wait = retry_after(response.headers()).unwrap_or_default();
        let cause = match status {
            StatusCode::GONE => Cause::Permanent,
            _ if !wait.is_zero() => Cause::Temporary,
            // Content filters answer with 403.
            StatusCode::BAD_REQUEST
            | StatusCode::FORBIDDEN
            | StatusCode::PAYLOAD_TOO_LARGE
            | StatusCode::UNPROCESSABLE_ENTITY => Cause::Rejected,
            _ => Cause::Temporary,
        };
        Failure { fault: format!("the endpoint returned {status}{detail}"), wait, cause }
    }

    async fn post(&mut self, payload: &Payload<'_>) -> anyhow::Result<Response<Bytes>> {
        // A server may close an idle connection at any time, so retry on a new one.
        if let Some(open) = self.open.take()
            && let Ok(response) = self.exchange(open, payload).await
        {
            return Ok(response);
        }
        self.exchange(self.sink.connect().await?, payload).await
    }

    /// A response body that is too long or too slow is returned as empty.
    async fn exchange(
        &mut self,
        mut sender: SendRequest<Full<Bytes>>,
        payload: &Payload<'_>,
    ) -> anyhow::Result<Response<Bytes>> {
        sender.ready().await.context("the connection is closed")?;
        let (head, body) = sender.send_request(self.sink.request(payload)?).await.context("no answer")?.into_parts();
        let BodyLimit { bytes, time } = payload.limit;
        let body = timeout(time, Limited::new(body, bytes).collect()).await.ok().and_then(Result::ok);
        self.open = body.is_some().then_some(sender);
        Ok(Response::from_parts(head, body.map(|body| body.to_bytes()).unwrap_or_default()))
    }
}

/// `Retry-After`, in seconds or as a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until)
}
