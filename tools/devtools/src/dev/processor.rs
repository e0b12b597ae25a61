//! An imitation of a payment processor, for the demo and for tests: an HTTPS server on loopback that records each
//! request. It ignores idempotency keys, so a request that is sent twice is counted twice.
//!
//! It runs on threads of its own, and so keeps responding while its user's runtime is blocked.

use anyhow::Context as _;
use parking_lot::{Condvar, Mutex};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned, SupportedProtocolVersion};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

/// The largest request. A payment has a few hundred bytes.
const REQUEST_MAX_BYTES: u64 = 1024 * 1024;

/// How the processor treats a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Behavior {
    /// Responds with 200 and `{"id": "ch_N", "status": "succeeded"}`, where N counts the requests from 1.
    #[default]
    Approve,
    /// Approves after this time.
    Delay(Duration),
    /// Waits until another behavior is set, and then acts on that.
    Stall,
    /// Responds with 400 and quotes the request: `echo` is its body as text, `headers` has its headers, and `request`
    /// is its body parsed as JSON.
    Echo,
    /// Responds with 307, to another path of this processor.
    Redirect,
    /// Responds with this status and body.
    Respond(u16, Vec<u8>),
    /// Writes these bytes in place of a response.
    Raw(Vec<u8>),
    /// Reads the request, and closes the connection without a response.
    Close,
    /// Closes the connection before the TLS handshake.
    Refuse,
    /// Passes the request to the plain HTTP server at this loopback port.
    Relay(u16),
}

/// The processor's TLS settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Tls {
    /// TLS 1.3.
    #[default]
    Modern,
    /// TLS 1.2 only.
    Old,
    /// TLS 1.3, and the client must present [`TestProcessor::client_cert`].
    Mutual,
}

/// A complete request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    /// The first line, such as `POST /pay HTTP/1.1`.
    pub line: String,
    /// The headers, by their names in lower case. The values of a repeated header are joined with commas.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

#[derive(Default)]
struct State {
    behavior: Behavior,
    received: Vec<Received>,
    closed_unused: usize,
    is_stopped: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

/// The server, which stops when dropped.
pub struct TestProcessor {
    /// The port on 127.0.0.1. The server's certificate is also valid for `localhost`.
    pub port: u16,
    /// The certificate of the authority that has issued the server's, as PEM.
    pub ca: String,
    /// A client certificate that the server accepts, as PEM.
    pub client_cert: String,
    /// The private key of the client certificate, as PEM.
    pub client_key: String,
    shared: Arc<Shared>,
}

impl TestProcessor {
    /// Starts a processor that approves every request.
    pub fn start(tls: Tls) -> anyhow::Result<Self> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test processor authority");
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let client_key = KeyPair::generate()?;
        let client_cert = CertificateParams::new(["merchant".to_owned()])?.signed_by(&client_key, &authority)?;
        let config = Arc::new(server_config(&authority, tls)?);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen for the test processor")?;
        let processor = Self {
            port: listener.local_addr()?.port(),
            ca: authority.pem(),
            client_cert: client_cert.pem(),
            client_key: client_key.serialize_pem(),
            shared: Arc::default(),
        };
        let shared = processor.shared.clone();
        std::thread::spawn(move || {
            for tcp in listener.incoming().flatten().take_while(|_| !shared.state.lock().is_stopped) {
                let config = config.clone();
                let shared = shared.clone();
                std::thread::spawn(move || serve(tcp, config, &shared));
            }
        });
        Ok(processor)
    }

    /// Sets the behavior for new requests, and for those that are stalled.
    pub fn set(&self, behavior: Behavior) {
        self.shared.state.lock().behavior = behavior;
        self.shared.changed.notify_all();
    }

    /// The requests so far, including those that have no response yet.
    pub fn received(&self) -> Vec<Received> {
        self.shared.state.lock().received.clone()
    }

    /// The number of requests so far.
    pub fn count(&self) -> usize {
        self.shared.state.lock().received.len()
    }

    /// The number of connections that have ended without a complete request.
    pub fn closed_unused(&self) -> usize {
        self.shared.state.lock().closed_unused
    }
}

impl Drop for TestProcessor {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.set(Behavior::Close);
        // Wakes the thread that accepts connections.
        drop(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)));
    }
}

fn server_config(authority: &CertifiedIssuer<'_, KeyPair>, tls: Tls) -> anyhow::Result<ServerConfig> {
    let key = KeyPair::generate()?;
    let cert = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()])?.signed_by(&key, authority)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let version: &SupportedProtocolVersion =
        if tls == Tls::Old { &rustls::version::TLS12 } else { &rustls::version::TLS13 };
    let builder = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version])?;
    let builder = if tls == Tls::Mutual {
        let mut roots = RootCertStore::empty();
        roots.add(authority.der().clone())?;
        builder.with_client_cert_verifier(WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build()?)
    } else {
        builder.with_no_client_auth()
    };
    Ok(builder.with_single_cert(vec![cert.der().clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?)
}

fn serve(tcp: TcpStream, config: Arc<ServerConfig>, shared: &Shared) -> anyhow::Result<()> {
    if shared.state.lock().behavior == Behavior::Refuse {
        return Ok(());
    }
    tcp.set_nodelay(true)?;
    let mut stream = StreamOwned::new(ServerConnection::new(config)?, tcp);
    let (request, head) = read_request(&mut stream).inspect_err(|_| shared.state.lock().closed_unused += 1)?;
    let (number, behavior) = {
        let mut state = shared.state.lock();
        state.received.push(request.clone());
        let number = state.received.len();
        shared.changed.wait_while(&mut state, |state| state.behavior == Behavior::Stall);
        (number, state.behavior.clone())
    };
    let approval = || response(200, "", json!({ "id": format!("ch_{number}"), "status": "succeeded" }).to_string());
    let bytes = match behavior {
        Behavior::Approve => approval(),
        Behavior::Delay(time) => {
            std::thread::sleep(time);
            approval()
        }
        Behavior::Echo => {
            let Received { headers, body, .. } = request;
            let parsed = serde_json::from_str::<serde_json::Value>(&body).ok();
            response(
                400,
                "",
                json!({ "status": "echo", "echo": body, "headers": headers, "request": parsed }).to_string(),
            )
        }
        Behavior::Redirect => response(307, "Location: /elsewhere\r\n", ""),
        Behavior::Respond(status, body) => response(status, "", body),
        Behavior::Raw(bytes) => bytes,
        Behavior::Relay(port) => relay(port, &[head, request.body].concat())?,
        Behavior::Close | Behavior::Refuse | Behavior::Stall => return Ok(()),
    };
    stream.write_all(&bytes)?;
    stream.conn.send_close_notify();
    Ok(stream.flush()?)
}

/// Returns a request, and its head as it was received.
fn read_request(stream: &mut impl Read) -> anyhow::Result<(Received, String)> {
    let mut reader = BufReader::new(stream.take(REQUEST_MAX_BYTES));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        anyhow::ensure!(reader.read_line(&mut head)? > 0, "the request is incomplete");
    }
    let mut lines = head.lines();
    let line = lines.next().unwrap_or_default().to_owned();
    let mut headers = BTreeMap::<String, String>::new();
    for (name, value) in lines.filter_map(|line| line.split_once(": ")) {
        headers.entry(name.to_lowercase()).and_modify(|all| *all = format!("{all},{value}")).or_insert(value.into());
    }
    let length: u64 = headers.get("content-length").context("the request has no length")?.parse()?;
    let body = std::io::read_to_string(reader.take(length))?;
    anyhow::ensure!(body.len() as u64 == length, "the request is incomplete");
    Ok((Received { line, headers, body }, head))
}

fn response(status: u16, extra_headers: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let length = body.as_ref().len();
    let head = format!(
        "HTTP/1.1 {status} Test\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n{extra_headers}\r\n"
    );
    [head.as_bytes(), body.as_ref()].concat()
}

/// The response ends with the connection, because nodes send `Connection: close`.
fn relay(port: u16, request: &str) -> std::io::Result<Vec<u8>> {
    let mut upstream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    upstream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    upstream.read_to_end(&mut response).map(|_| response)
}
