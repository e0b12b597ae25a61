//! Webhook and chat sinks. Sends one `POST` per event, each after the previous response.
//!
//! The host name is resolved once per connection. Every address is checked, and the connection uses one of the checked
//! addresses. Redirects and proxies are not used. Only the status and `Retry-After` of a response are interpreted.

use super::address_filter::AddressFilter;
use super::publisher::{Failure, RESPONSE_TIMEOUT};
use super::settings;
use crate::clock::now;
use crate::config::Sink;
use anyhow::{Context as _, anyhow, ensure};
use http::{HeaderMap, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tally_events::webhook::Secrets;
use tally_events::{CONTENT_TYPE, CloudEvent, notice};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

/// Size and time limits for draining a response body so that the connection can be reused. The body is discarded.
const BODY_MAX_BYTES: usize = 4 * 1024;
const BODY_TIME_MAX: Duration = Duration::from_secs(1);

/// The connect timeout per address, which leaves time to try the next one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The interval between chat messages. Slack accepts one per second, and Teams four.
const CHAT_PAUSE: Duration = Duration::from_secs(1);

/// The payload format of an event.
pub(super) enum Format {
    Webhook(Secrets),
    Slack { details: bool },
    Teams { details: bool },
}

/// An endpoint.
pub(super) struct HttpSink {
    host: String,
    port: u16,
    authority: String,
    /// The path and query. For a chat sink, this is the credential.
    path: Zeroizing<String>,
    tls: Option<TlsConnector>,
    address_filter: AddressFilter,
    format: Format,
}

/// A connection to an endpoint, opened on demand.
pub(super) struct HttpConnection<'a> {
    sink: &'a HttpSink,
    open: Option<SendRequest<Full<Bytes>>>,
    not_before: Instant,
}

impl HttpSink {
    pub(super) fn new(sink: &Sink, url: &str, format: Format) -> anyhow::Result<Self> {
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
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            host,
            port: authority.port_u16().unwrap_or(if has_tls { 443 } else { 80 }),
            authority: authority.to_string(),
            path: Zeroizing::new(format!("{}{query}", uri.path())),
            tls: has_tls.then(|| settings::tls(sink)).transpose()?.map(|tls| Arc::new(tls).into()),
            address_filter,
            format,
        })
    }

    pub(super) fn connection(&self) -> HttpConnection<'_> {
        HttpConnection { sink: self, open: None, not_before: Instant::now() }
    }

    async fn connect(&self) -> anyhow::Result<SendRequest<Full<Bytes>>> {
        let host = self.host.as_str();
        let found =
            tokio::net::lookup_host((host, self.port)).await.with_context(|| format!("cannot resolve {host}"))?;
        let addresses: Vec<_> = found.collect();
        addresses.iter().try_for_each(|address| self.address_filter.check(address.ip()))?;
        let tcp = connect_any(&addresses).await.with_context(|| format!("cannot reach {}", self.authority))?;
        tcp.set_nodelay(true).context("cannot set up the connection")?;
        let Some(tls) = &self.tls else { return start_http(tcp).await };
        let name =
            ServerName::try_from(host.to_owned()).with_context(|| format!("{host} is not a valid TLS server name"))?;
        start_http(
            tls.connect(name, tcp)
                .await
                .with_context(|| format!("the TLS handshake with {} failed", self.authority))?,
        )
        .await
    }

    fn request(&self, event: &CloudEvent) -> anyhow::Result<Request<Full<Bytes>>> {
        let (content_type, body) = match self.format {
            Format::Webhook(_) => (CONTENT_TYPE, event.body.clone()),
            Format::Slack { details } => ("application/json", notice::slack(&event.json(), details).to_string()),
            Format::Teams { details } => ("application/json", notice::teams(&event.json(), details).to_string()),
        };
        let mut request = Request::post(self.path.as_str())
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, concat!("tallyd/", env!("CARGO_PKG_VERSION")))
            .header(header::CONTENT_TYPE, content_type);
        if let Format::Webhook(secrets) = &self.format {
            for (name, value) in secrets.headers(&event.id, now(), body.as_bytes()) {
                request = request.header(name, value);
            }
        }
        request.body(body.into()).context("cannot build the HTTP request")
    }
}

async fn connect_any(addresses: &[SocketAddr]) -> std::io::Result<TcpStream> {
    let mut outcome = Err(std::io::ErrorKind::NotFound.into());
    for address in addresses {
        outcome = timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
            .await
            .unwrap_or_else(|timed_out| Err(timed_out.into()));
        if outcome.is_ok() {
            break;
        }
    }
    outcome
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
    /// Delivers one event.
    pub(super) async fn send(&mut self, event: &CloudEvent) -> Result<(), Failure> {
        if !matches!(self.sink.format, Format::Webhook(_)) {
            tokio::time::sleep_until(self.not_before).await;
        }
        let timed_out = |_| anyhow!("no answer within {} s", RESPONSE_TIMEOUT.as_secs());
        let (status, headers) = timeout(RESPONSE_TIMEOUT, self.post(event)).await.map_err(timed_out)??;
        self.not_before = Instant::now() + CHAT_PAUSE;
        let fault = match status {
            _ if status.is_success() => return Ok(()),
            _ if status.is_redirection() => {
                format!("the endpoint returned {status}, and redirects are not followed: correct the URL")
            }
            _ => format!("the endpoint returned {status}"),
        };
        Err(Failure {
            fault,
            wait: retry_after(&headers).unwrap_or_default(),
            is_permanent: status == StatusCode::GONE,
        })
    }

    async fn post(&mut self, event: &CloudEvent) -> anyhow::Result<(StatusCode, HeaderMap)> {
        // A server may close an idle connection at any time, so retry on a new one.
        if let Some(open) = self.open.take()
            && let Ok(response) = self.exchange(open, event).await
        {
            return Ok(response);
        }
        self.exchange(self.sink.connect().await?, event).await
    }

    async fn exchange(
        &mut self,
        mut sender: SendRequest<Full<Bytes>>,
        event: &CloudEvent,
    ) -> anyhow::Result<(StatusCode, HeaderMap)> {
        sender.ready().await.context("the connection is closed")?;
        let (head, body) = sender.send_request(self.sink.request(event)?).await.context("no answer")?.into_parts();
        let rest = timeout(BODY_TIME_MAX, Limited::new(body, BODY_MAX_BYTES).collect()).await;
        self.open = matches!(rest, Ok(Ok(_))).then_some(sender);
        Ok((head.status, head.headers))
    }
}

/// `Retry-After`, in seconds or as a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until)
}
