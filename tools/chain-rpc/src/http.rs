//! One HTTP request to an endpoint or a webhook.

use crate::config::{ConfigError, Credentials, EndpointConfig};
use crate::error::{Failure, Kind};
use crate::redact::Secrets;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use ureq::http::HeaderMap;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};
use zeroize::Zeroizing;

/// A Bitcoin block with its previous outputs takes tens of megabytes, and the reconciler has 256 MiB in all.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// An unreachable host should be reported much sooner than a slow query is abandoned.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

type Headers<'a> = [(&'a str, String)];
type Reply = ureq::http::Response<ureq::Body>;

/// The time allowed for one request.
#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    /// Until the response starts.
    pub(crate) first_byte: Duration,
    pub(crate) total: Duration,
}

/// An HTTP client for one URL, which its errors never contain.
pub struct Http {
    agent: Agent,
    url: Zeroizing<String>,
    credentials: Option<Credentials>,
}

/// Why a message was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The connection ended without an answer.
    #[error("the receiver closed the connection")]
    Closed,
    /// The answer had this status and `Retry-After`.
    #[error("the receiver answered with HTTP status {0}, and asks for a pause of {1:.0?}")]
    Postponed(u16, Duration),
    /// Any other cause.
    #[error("{0}")]
    Failed(String),
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) body: Vec<u8>,
    /// What the request revealed to the server.
    pub(crate) secrets: Secrets,
}

impl Http {
    pub(crate) fn new(config: &EndpointConfig) -> Result<Self, ConfigError> {
        let http = Self::open(config.url()?, "ca_file", config.ca_file.as_deref(), config.proxy.as_deref());
        Ok(Self { credentials: config.credentials()?, ..http.map_err(|problem| config.error(problem))? })
    }

    /// `ca` replaces the system's certificate authorities. Errors call it `ca_setting`.
    pub fn open(
        url: Zeroizing<String>,
        ca_setting: &str,
        ca: Option<&Path>,
        proxy: Option<&str>,
    ) -> Result<Self, String> {
        let proxy = proxy.map(|url| {
            let proxy = Proxy::new(url).ok().filter(|_| url.starts_with("http://") && !url.contains('@'));
            proxy.ok_or("`proxy` must be like http://proxy.internal:3128, without credentials")
        });
        let is_plain = url.starts_with("http://");
        if is_plain && ca.is_some() {
            return Err(format!("`{ca_setting}` needs an https:// URL"));
        }
        let roots = if is_plain { Vec::new() } else { roots(ca_setting, ca)? };
        let roots: Vec<_> = roots.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .root_certs(RootCerts::new_with_certs(&roots));
        let agent = Agent::config_builder()
            .tls_config(tls.build())
            // `None` also overrides the proxy variables of the environment.
            .proxy(proxy.transpose()?)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent("tally")
            .timeout_connect(Some(CONNECT_TIMEOUT));
        Ok(Self { agent: agent.build().new_agent(), url, credentials: None })
    }

    /// Posts a message, and succeeds on a status of 2xx.
    pub fn notify(&self, media: &str, headers: &Headers, body: &str, wait: Duration) -> Result<(), SendError> {
        let reply = self.send(media, headers, body.as_bytes(), wait)?;
        match (reply.status(), retry_after(reply.headers())) {
            (status, _) if status.is_success() => Ok(()),
            (status, Some(pause)) => Err(SendError::Postponed(status.as_u16(), pause)),
            (status, None) => Err(SendError::Failed(format!("the receiver answered with HTTP status {status}"))),
        }
    }

    /// Posts a message, and returns the response with any status.
    pub fn send(&self, media: &str, headers: &Headers, body: &[u8], wait: Duration) -> Result<Reply, SendError> {
        let mut secrets = Secrets::default();
        secrets.add_url(&self.url);
        let request = self.agent.post(self.url.as_str()).content_type(media);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let sent = request.config().timeout_global(Some(wait)).build().send(body);
        sent.map_err(|error| match error {
            ureq::Error::Io(e) if matches!(e.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) => SendError::Closed,
            error => SendError::Failed(failure(error, &secrets).message),
        })
    }

    pub(crate) fn has_same_url(&self, other: &Self) -> bool {
        self.url.trim_end_matches('/') == other.url.trim_end_matches('/')
    }

    pub(crate) fn post(&self, body: &str, timeouts: Timeouts) -> Result<Response, Failure> {
        let mut secrets = Secrets::default();
        secrets.add_url(&self.url);
        let mut request = self.agent.post(self.url.as_str()).content_type("application/json");
        if let Some(credentials) = &self.credentials {
            let credentials = credentials.read().map_err(|problem| Failure::new(Kind::Unavailable, problem))?;
            secrets.add_credentials(&credentials);
            request = request.header("authorization", format!("Basic {}", STANDARD.encode(credentials.as_bytes())));
        }
        let request =
            request.config().timeout_recv_response(Some(timeouts.first_byte)).timeout_global(Some(timeouts.total));
        let mut response = request.build().send(body).map_err(|error| failure(error, &secrets))?;
        if response.body().content_length().is_some_and(|length| length > MAX_RESPONSE_BYTES) {
            return Err(failure(ureq::Error::BodyExceedsLimit(MAX_RESPONSE_BYTES), &secrets));
        }
        let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
        let body = body.map_err(|error| failure(error, &secrets))?;
        Ok(Response { status: response.status().as_u16(), retry_after: retry_after(response.headers()), body, secrets })
    }
}

fn roots(setting: &str, file: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(path) = file else { return Ok(rustls_native_certs::load_native_certs().certs) };
    let unusable = |problem: &str| format!("cannot use the `{setting}` {}: {problem}", path.display());
    let file = std::fs::read(path).map_err(|error| unusable(&error.to_string()))?;
    let text = tally_domain::text::read(&file).map_err(|error| unusable(&error.to_string()))?;
    let roots: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    roots.ok().filter(|roots| !roots.is_empty()).ok_or_else(|| unusable("it is not a PEM file of certificates"))
}

/// `Retry-After` holds seconds or a date. A date counts from the server's own clock, if the response states it.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let date = |name: &str| httpdate::parse_http_date(text(name)?).ok();
    match text("retry-after")?.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => date("retry-after")?.duration_since(date("date").unwrap_or_else(SystemTime::now)).ok(),
    }
}

fn failure(error: ureq::Error, secrets: &Secrets) -> Failure {
    use ureq::Error::{BodyExceedsLimit, ConnectProxyFailed, ConnectionFailed, HostNotFound, Io, Rustls, Timeout, Tls};
    let cause = match error {
        BodyExceedsLimit(limit) => {
            return Failure::new(Kind::TooLarge, format!("the response is larger than {} MiB", limit >> 20));
        }
        Timeout(_) => "the request timed out".to_owned(),
        Io(error) => error.to_string(),
        HostNotFound | ConnectionFailed | Tls(_) | Rustls(_) | ConnectProxyFailed(_) => error.to_string(),
        // The other errors may quote the URL.
        _ => "invalid HTTP message".to_owned(),
    };
    Failure::new(Kind::Unavailable, tally_net::tls::explain_refusal(&cause).unwrap_or_else(|| secrets.redact(&cause)))
}
