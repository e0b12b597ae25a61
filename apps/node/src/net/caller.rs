//! Identifies callers by their TLS certificates: SPIFFE id and public key must both be the roster's (S-2.2 step 2).

use crate::clock::now;
use crate::net::coalesce::CoalescingStream;
use crate::net::connections::ConnectionSlot;
use sha2::{Digest as _, Sha256};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tally_domain::roster::{Roster, RosterClient, RosterNode};
use tally_domain::{ClientId, ClusterId, NodeName, Reason, Refusal, UnixMillis};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate};

/// Period after a certificate expires during which calls on its connection get an error that explains the expiry. The
/// connection is then closed, because a client does not use its new certificate while the old connection is open.
const EXPIRY_GRACE_MS: u64 = 10_000;

/// How often a stream rechecks the clock while its certificate is far from expiry.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The name and key in the verified certificate at the other end of a connection. Every call checks them against the
/// current roster and time, because a connection can outlive both a bundle and its own certificate.
///
/// INVARIANT: a caller whose certificate has expired is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Caller {
    /// Shared, because every call gets copies of its connection's caller.
    name: Option<Arc<CertificateName>>,
    spki_sha256: Arc<str>,
    expires_at: UnixMillis,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum CertificateName {
    Node(ClusterId, NodeName),
    Client(ClusterId, ClientId),
}

impl Caller {
    /// A caller that no roster knows.
    pub fn unknown() -> Self {
        Self { name: None, spki_sha256: Arc::default(), expires_at: UnixMillis(u64::MAX) }
    }

    /// Reads a verified certificate.
    pub fn from_certificate(certificate: &[u8]) -> Self {
        let Ok((_, cert)) = X509Certificate::from_der(certificate) else { return Self::unknown() };
        let expires_at = not_after(&cert);
        match CertificateName::read(&cert) {
            Some(name) => {
                let spki_sha256 = hex::encode(Sha256::digest(cert.public_key().raw)).into();
                Self { name: Some(name.into()), spki_sha256, expires_at }
            }
            None => Self { expires_at, ..Self::unknown() },
        }
    }

    /// Encodes the caller as one line of text, for a follower replica that vouches for it.
    pub fn to_line(&self) -> String {
        let uri = match self.certificate_name() {
            Some(CertificateName::Node(cluster, name)) => format!("spiffe://{cluster}/node/{name}"),
            Some(CertificateName::Client(cluster, id)) => format!("spiffe://{cluster}/client/{id}"),
            None => String::new(),
        };
        format!("{} {} {uri}", self.expires_at.0, self.spki_sha256)
    }

    /// Reads [`Self::to_line`].
    pub fn from_line(line: &str) -> Option<Self> {
        let (expires_at, rest) = line.split_once(' ')?;
        let (key, uri) = rest.split_once(' ')?;
        Some(Self {
            name: CertificateName::parse(uri).map(Arc::new),
            spki_sha256: key.into(),
            expires_at: UnixMillis(expires_at.parse().ok()?),
        })
    }

    /// The name in the certificate, whether or not the roster has it.
    pub fn certificate_name(&self) -> Option<&CertificateName> {
        self.name.as_deref()
    }

    /// When the certificate expires.
    pub fn expires_at(&self) -> UnixMillis {
        self.expires_at
    }

    /// Whether the certificate has expired since the handshake.
    pub fn is_expired(&self) -> bool {
        self.expires_at <= now()
    }

    /// Completes when the certificate has expired.
    pub async fn wait_for_expiry(&self) {
        while !self.is_expired() {
            let left = self.expires_at.0.saturating_sub(now().0).saturating_add(1);
            // The clock may be set meanwhile.
            tokio::time::sleep(Duration::from_millis(left).min(RECHECK_INTERVAL)).await;
        }
    }

    /// The refusal for an unknown caller (`UNKNOWN_CLIENT`, `UNKNOWN_NODE`), with advice if the certificate has
    /// expired.
    pub fn unknown_caller_error(&self, reason: Reason) -> Refusal {
        if !self.is_expired() {
            return reason.into();
        }
        let detail = format!(
            "the TLS certificate of this connection expired at {}: have it renewed for the same key, and connect \
             with the new one",
            self.expires_at
        );
        Refusal::new(reason).with("detail", detail)
    }

    /// Fingerprint of the caller's TLS key, for quotas per caller; empty if the certificate names nobody.
    pub fn key(&self) -> &str {
        &self.spki_sha256
    }

    /// Whether the certificate says that it is a node.
    pub fn is_node(&self) -> bool {
        matches!(self.certificate_name(), Some(CertificateName::Node(..)))
    }

    pub fn node<'a>(&self, roster: &'a Roster) -> Option<&'a RosterNode> {
        self.node_ignoring_expiry(roster).filter(|_| !self.is_expired())
    }

    pub fn client<'a>(&self, roster: &'a Roster) -> Option<&'a RosterClient> {
        self.client_ignoring_expiry(roster).filter(|_| !self.is_expired())
    }

    /// Returns the caller's node in the roster, even if its certificate has expired. Only for reporting.
    pub fn node_ignoring_expiry<'a>(&self, roster: &'a Roster) -> Option<&'a RosterNode> {
        let Some(CertificateName::Node(cluster, name)) = self.certificate_name() else { return None };
        roster.node(name).filter(|n| *cluster == roster.cluster && n.has_tls_key(&self.spki_sha256))
    }

    /// Returns the caller's client in the roster, even if its certificate has expired. Only for reporting.
    pub fn client_ignoring_expiry<'a>(&self, roster: &'a Roster) -> Option<&'a RosterClient> {
        let Some(CertificateName::Client(cluster, id)) = self.certificate_name() else { return None };
        roster
            .client(id)
            .filter(|c| *cluster == roster.cluster && c.tls_spki_sha256.iter().any(|key| key == self.key()))
    }
}

impl CertificateName {
    fn read(cert: &X509Certificate<'_>) -> Option<Self> {
        Self::parse(only_uri(cert)?)
    }

    fn parse(uri: &str) -> Option<Self> {
        let (cluster, name) = uri.strip_prefix("spiffe://")?.split_once('/')?;
        let cluster = ClusterId::parse(cluster).ok()?;
        match name.split_once('/')? {
            ("node", name) => Some(Self::Node(cluster, NodeName::parse(name).ok()?)),
            ("client", id) => Some(Self::Client(cluster, ClientId::parse(id).ok()?)),
            _ => None,
        }
    }
}

/// Returns a certificate's expiry time. A time before 1970 becomes 0, which has always passed.
fn not_after(cert: &X509Certificate<'_>) -> UnixMillis {
    UnixMillis(u64::try_from(cert.validity().not_after.timestamp()).unwrap_or_default().saturating_mul(1_000))
}

#[cfg(test)]
impl Caller {
    /// A caller with this TLS key.
    pub fn for_tests(key: &str, is_node: bool) -> Self {
        let cluster = ClusterId::parse("test").unwrap();
        let name = match is_node {
            true => CertificateName::Node(cluster, NodeName::parse("node-1").unwrap()),
            false => CertificateName::Client(cluster, ClientId::parse("client-1").unwrap()),
        };
        Self { name: Some(name.into()), spki_sha256: key.into(), expires_at: UnixMillis(u64::MAX) }
    }

    /// Sets the expiry time of the caller's certificate.
    pub fn with_expiry(self, expires_at: UnixMillis) -> Self {
        Self { expires_at, ..self }
    }
}

pub fn expires_at(certificate: &[u8]) -> Option<UnixMillis> {
    X509Certificate::from_der(certificate).ok().map(|(_, cert)| not_after(&cert))
}

/// SHA-256 of a certificate's subject public key info, in hex.
pub fn spki_sha256(certificate: &[u8]) -> Option<String> {
    let (_, cert) = X509Certificate::from_der(certificate).ok()?;
    Some(hex::encode(Sha256::digest(cert.public_key().raw)))
}

/// The caller as a node of the roster.
///
/// # Errors
/// `UNKNOWN_NODE`.
pub fn node<T>(request: &tonic::Request<T>, roster: &Roster) -> Result<NodeName, Refusal> {
    let caller = request.extensions().get::<Caller>().ok_or(Reason::UnknownNode)?;
    caller.node(roster).map(|node| node.name.clone()).ok_or_else(|| caller.unknown_caller_error(Reason::UnknownNode))
}

/// The one URI among the subject's alternative names; more than one is ambiguous and refused.
fn only_uri<'a>(cert: &'a X509Certificate<'a>) -> Option<&'a str> {
    let names = cert.extensions().iter().find_map(|e| match e.parsed_extension() {
        ParsedExtension::SubjectAlternativeName(san) => Some(&san.general_names),
        _ => None,
    })?;
    let mut uris = names.iter().filter_map(|n| match n {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    match (uris.next(), uris.next()) {
        (Some(uri), None) => Some(uri),
        _ => None,
    }
}

/// A connection whose caller was read once, at the handshake.
pub struct CallerStream {
    inner: CoalescingStream<TlsStream<TcpStream>>,
    caller: Caller,
    _slot: ConnectionSlot,
}

impl CallerStream {
    /// A connection after its handshake, its caller, and its slot among all connections.
    pub fn new(inner: TlsStream<TcpStream>, caller: Caller, slot: ConnectionSlot) -> Self {
        Self { inner: CoalescingStream::new(inner), caller, _slot: slot }
    }
}

impl Connected for CallerStream {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for CallerStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        if self.caller.expires_at.plus(EXPIRY_GRACE_MS) <= now() {
            // Report end of stream, as if the caller had disconnected.
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for CallerStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
