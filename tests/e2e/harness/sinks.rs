//! Event sinks for tests: a webhook receiver with scripted responses, and a real `nats-server`.

use super::certs::{IssuedCert, write_secret};
use super::cluster::Cluster;
use super::wait::wait_for;
use super::{ports, stock};
use async_nats::jetstream::{self, consumer::pull::OrderedConfig};
use futures_util::StreamExt as _;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tally_client::EventQuery;
use tokio::net::TcpListener;

/// The example secret from the Standard Webhooks libraries.
pub const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

pub const PASSWORD: &str = "a-password-of-nats";

/// Turns a hang on a missing event into a test failure. No test relies on the value.
const MESSAGE_WAIT_MAX: Duration = Duration::from_secs(120);

/// Replaces a node's sinks, from its next start or reload on.
pub fn configure(cluster: &Cluster, i: usize, sinks: &str) {
    let dir = &cluster.nodes[i].dir;
    let mark = "# sinks\n";
    if !dir.join("secret").exists() {
        write_secret(&dir.join("secret"), SECRET.as_bytes());
        write_secret(&dir.join("password"), PASSWORD.as_bytes());
    }
    let text = std::fs::read_to_string(dir.join("node.toml")).unwrap();
    std::fs::write(dir.join("node.toml"), [text.split(mark).next().unwrap(), mark, sinks].concat()).unwrap();
}

/// Converts an event that a client has read to the form that a sink receives.
pub fn with_plain_cursor(event: &str) -> String {
    let parsed: Value = event.parse().unwrap();
    let cursor = parsed["cursor"].as_str().unwrap();
    event.replace(cursor, cursor.split('@').next().unwrap())
}

/// All events of a node so far, as it sends them to a sink.
pub async fn read(cluster: &Cluster, i: usize, query: EventQuery) -> Vec<String> {
    read_hashed(cluster, i, query).await.iter().map(|event| with_plain_cursor(event)).collect()
}

/// All events of a node so far, as it sends them to a client.
pub async fn read_hashed(cluster: &Cluster, i: usize, query: EventQuery) -> Vec<String> {
    let mut all = Vec::new();
    let take = |page: tally_client::EventPage| {
        all.extend(page.events);
        ControlFlow::Continue(())
    };
    cluster.at(i).read_events(query, take).await.unwrap();
    all
}

pub fn from_the_beginning(types: &[&str]) -> EventQuery {
    let types = types.iter().map(ToString::to_string).collect();
    EventQuery { since: "beginning".into(), types, ..EventQuery::default() }
}

/// Asserts that a node has emitted these event types, and that all its events validate against the schema and the
/// CloudEvents SDK.
pub async fn assert_emitted(cluster: &Cluster, i: usize, event_types: &[&str]) {
    let events = read(cluster, i, from_the_beginning(&["*", "kek.used", "domain.used"])).await;
    let file = cluster.dir.path().join("events.jsonl");
    std::fs::write(&file, events.join("\n")).unwrap();
    let mut python = Command::new(stock::events());
    python.arg(tally_checkout::path("tests/e2e/events/check.py"));
    python.arg(tally_checkout::path("docs/events.schema.json"));
    let output = python.stdin(std::fs::File::open(file).unwrap()).output().unwrap();
    assert!(output.status.success(), "{}", stock::output_text(&output));
    let output_text = String::from_utf8(output.stdout).unwrap();
    let output_text: BTreeSet<_> = output_text.lines().collect();
    event_types.iter().for_each(|word| {
        assert!(output_text.contains(&*format!("tally.{word}.v1")), "no {word} among {output_text:?}")
    });
}

/// One request that a receiver got.
#[derive(Clone)]
pub struct Delivery {
    pub headers: HeaderMap,
    pub body: String,
    pub at: Instant,
}

impl Delivery {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap()
    }

    pub fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }

    pub fn verifies(&self, secret: &str) -> bool {
        standardwebhooks::Webhook::new(secret).unwrap().verify(self.body.as_bytes(), &self.headers).is_ok()
    }
}

#[derive(Clone)]
pub enum ScriptedResponse {
    Status(u16),
    WithHeader(u16, &'static str, String),
    /// Responds with 400 and `reason` if the request's body contains `text`, and otherwise with 200.
    Reject {
        text: String,
        reason: &'static str,
    },
    /// Responds with 200 after this delay.
    Delayed(Duration),
}

#[derive(Default)]
struct Paths {
    deliveries: BTreeMap<String, Vec<Delivery>>,
    responses: BTreeMap<String, ScriptedResponse>,
}

/// A loopback server that records the requests to each path. It responds with 200 by default.
#[derive(Clone)]
pub struct Receiver {
    pub port: u16,
    scheme: &'static str,
    paths: Arc<Mutex<Paths>>,
}

impl Receiver {
    pub async fn start(tls: Option<&IssuedCert>) -> Self {
        Self::start_with(tls, WebPkiClientVerifier::no_client_auth()).await
    }

    /// Starts a receiver that requires a client certificate from the authority in `ca_pem`.
    pub async fn start_mutual(tls: &IssuedCert, ca_pem: &str) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(ca_pem.as_bytes()).unwrap()).unwrap();
        Self::start_with(Some(tls), WebPkiClientVerifier::builder(roots.into()).build().unwrap()).await
    }

    async fn start_with(tls: Option<&IssuedCert>, clients: Arc<dyn ClientCertVerifier>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let acceptor = tls.map(|tls| {
            let cert = CertificateDer::from_pem_slice(tls.cert.as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(tls.key.as_bytes()).unwrap();
            let config =
                rustls::ServerConfig::builder().with_client_cert_verifier(clients).with_single_cert(vec![cert], key);
            tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()))
        });
        let this = Self { port, scheme, paths: Arc::default() };
        let served = this.clone();
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let this = served.clone();
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    let service = hyper::service::service_fn(|request| this.clone().handle(request));
                    let http = hyper::server::conn::http1::Builder::new();
                    match acceptor {
                        Some(tls) => {
                            http.serve_connection(TokioIo::new(tls.accept(tcp).await.ok()?), service).await.ok()
                        }
                        None => http.serve_connection(TokioIo::new(tcp), service).await.ok(),
                    }
                });
            }
        });
        this
    }

    async fn handle(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, hyper::Error> {
        let (head, body) = request.into_parts();
        let body = String::from_utf8(body.collect().await?.to_bytes().to_vec()).unwrap();
        let answer = {
            let mut paths = self.paths.lock().unwrap();
            let path = head.uri.path().trim_start_matches('/');
            paths.deliveries.entry(path.into()).or_default().push(Delivery {
                headers: head.headers,
                body: body.clone(),
                at: Instant::now(),
            });
            paths.responses.get(path).cloned()
        };
        let response = match answer.unwrap_or(ScriptedResponse::Status(200)) {
            ScriptedResponse::Status(status) => Response::builder().status(status),
            ScriptedResponse::WithHeader(status, name, value) => Response::builder().status(status).header(name, value),
            ScriptedResponse::Reject { text, reason } if body.contains(&text) => {
                return Ok(Response::builder().status(400).body(reason.into()).unwrap());
            }
            ScriptedResponse::Reject { .. } => Response::builder(),
            ScriptedResponse::Delayed(by) => {
                tokio::time::sleep(by).await;
                Response::builder()
            }
        };
        Ok(response.body("what the receiver keeps to itself".into()).unwrap())
    }

    pub fn url(&self, path: &str) -> String {
        format!("{}://127.0.0.1:{}/{path}", self.scheme, self.port)
    }

    /// A `[[sink]]` that sends to the path of its name.
    pub fn webhook(&self, name: &str, more: &str) -> String {
        let tenants = if more.contains("tenants") { "" } else { "tenants = [\"*\"]\n" };
        format!(
            "[[sink]]\nname = \"{name}\"\nkind = \"webhook\"\nurl = \"{}\"\nallow = [\"127.0.0.0/8\"]\n\
             secret_file = \"secret\"\nca = \"../ca.pem\"\n{tenants}{more}\n",
            self.url(name)
        )
    }

    pub fn set_response(&self, path: &str, answer: ScriptedResponse) {
        self.paths.lock().unwrap().responses.insert(path.into(), answer);
    }

    pub fn deliveries(&self, path: &str) -> Vec<Delivery> {
        self.paths.lock().unwrap().deliveries.get(path).cloned().unwrap_or_default()
    }

    pub async fn wait_for_count(&self, path: &str, count: usize) -> Vec<Delivery> {
        wait_for(&format!("{count} deliveries reach /{path}"), async || {
            Some(self.deliveries(path)).filter(|deliveries| deliveries.len() >= count)
        })
        .await
    }

    /// Waits until a path has received `last`, and returns all bodies received there.
    pub async fn receive_until(&self, path: &str, last: &str) -> Vec<String> {
        let bodies = || self.deliveries(path).into_iter().map(|one| one.body).collect::<Vec<_>>();
        wait_for(&format!("{last} reaches /{path}"), async || {
            Some(bodies()).filter(|all| all.iter().any(|one| one == last))
        })
        .await
    }
}

/// A `nats-server` with JetStream, mutual TLS and a password, on loopback.
pub struct Nats {
    dir: PathBuf,
    port: u16,
    server: Option<Child>,
}

impl Nats {
    pub async fn start(cluster: &Cluster) -> Self {
        let dir = cluster.dir.path().join("nats");
        let port = ports::free();
        std::fs::create_dir(&dir).unwrap();
        cluster.authority.issue("spiffe://test/nats").write(&dir, "nats");
        let mut config = std::fs::File::create(dir.join("conf")).unwrap();
        writeln!(config, "listen: 127.0.0.1:{port}\njetstream {{ store_dir: data }}").unwrap();
        let clients = "ca_file: \"../ca.pem\", verify: true";
        writeln!(config, "tls {{ cert_file: nats.pem, key_file: nats.key, {clients}, timeout: 30 }}").unwrap();
        writeln!(config, "authorization {{ user: tally, password: \"{PASSWORD}\", timeout: 30 }}").unwrap();
        let mut this = Self { dir, port, server: None };
        this.launch().await;
        this
    }

    pub async fn launch(&mut self) {
        // Debian has it in /usr/sbin.
        let path = format!("{}:/usr/sbin", std::env::var("PATH").unwrap());
        let mut server = Command::new("nats-server");
        server.args(["--config", "conf"]).env("PATH", path).current_dir(&self.dir).stderr(Stdio::null());
        self.server = Some(server.spawn().expect("nats-server is missing: apt-get install nats-server"));
        wait_for("nats-server serves", async || self.connect().await).await;
    }

    pub fn kill(&mut self) {
        if let Some(mut server) = self.server.take() {
            server.kill().unwrap();
            server.wait().unwrap();
        }
    }

    async fn connect(&self) -> Option<jetstream::Context> {
        let options = async_nats::ConnectOptions::with_user_and_password("tally".into(), PASSWORD.into());
        let options = options.add_client_certificate(self.dir.join("nats.pem"), self.dir.join("nats.key"));
        let client = options.add_root_certificates(self.dir.join("../ca.pem")).connect(self.url()).await.ok()?;
        Some(jetstream::new(client))
    }

    fn url(&self) -> String {
        format!("tls://127.0.0.1:{}", self.port)
    }

    pub fn sink(&self, more: &str) -> String {
        format!(
            "[[sink]]\nname = \"nats\"\nkind = \"nats\"\nurl = \"{}\"\nca = \"../ca.pem\"\nuser = \"tally\"\n\
             cert = \"../nats/nats.pem\"\nkey = \"../nats/nats.key\"\n\
             password_file = \"password\"\ntenants = [\"*\"]\n{more}\n",
            self.url()
        )
    }

    pub async fn make_stream(&self) {
        let config = jetstream::stream::Config {
            name: "TALLY".into(),
            subjects: vec!["tally.events.>".into()],
            duplicate_window: Duration::from_secs(600),
            ..Default::default()
        };
        self.connect().await.unwrap().create_stream(config).await.unwrap();
    }

    /// Subject and body of the stream's messages, up to this one.
    pub async fn receive_until(&self, last: &str) -> Vec<(String, String)> {
        let stream = self.connect().await.unwrap().get_stream("TALLY").await.unwrap();
        let mut messages = stream.create_consumer(OrderedConfig::default()).await.unwrap().messages().await.unwrap();
        let mut all: Vec<(String, String)> = Vec::new();
        while all.last().is_none_or(|(_, body)| body != last) {
            let message =
                tokio::time::timeout(MESSAGE_WAIT_MAX, messages.next()).await.expect("the stream lacks events");
            let message = message.unwrap().unwrap();
            all.push((message.subject.to_string(), String::from_utf8(message.payload.to_vec()).unwrap()));
        }
        all
    }
}

impl Drop for Nats {
    fn drop(&mut self) {
        self.kill();
    }
}
