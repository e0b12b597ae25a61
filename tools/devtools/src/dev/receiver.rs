//! A webhook receiver for the demo and `tally dev receiver`. It verifies events with the Standard Webhooks library.

use super::up::StopSignal;
use anyhow::Context as _;
use base64::Engine as _;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use standardwebhooks::Webhook;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use tally_cli_support::output::{CommandOutput, Printer};
use tally_client::Exit;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Largest event.
const BODY_MAX_BYTES: usize = 64 * 1024;

/// Capacity of the event queue. When it is full, the node has to wait.
const QUEUE_CAPACITY: usize = 64;

/// The defaults of `tally dev receiver`, which the sample configuration uses too.
pub const PORT: u16 = 8088;
pub const SECRET_FILE: &str = "webhook.secret";

/// `tally dev receiver`
#[derive(Debug, clap::Args)]
pub struct Receive {
    /// The port of 127.0.0.1 to listen on.
    #[arg(long, default_value_t = PORT)]
    port: u16,
    /// The webhook's `secret_file`.
    #[arg(long, value_name = "FILE", default_value = SECRET_FILE)]
    secret_file: PathBuf,
}

impl Receive {
    pub async fn run(self, out: Printer) -> anyhow::Result<CommandOutput> {
        let file = &self.secret_file;
        let secrets = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        let secret = secrets.split_whitespace().next().with_context(|| format!("{} is empty", file.display()))?;
        let mut stop = StopSignal::listen()?;
        let mut receiver = Receiver::start(self.port, secret).await?;
        out.print_line(&format!("receiving webhooks at {}", receiver.url));
        loop {
            let event = tokio::select! {
                event = receiver.events.recv() => event.context("cannot accept connections")?,
                () = stop.requested() => return Ok(CommandOutput::empty(Exit::Done)),
            };
            let kind = event.get("type").and_then(Value::as_str).unwrap_or_default();
            out.print_line(&format!("verified {kind} {}", event.get("data").unwrap_or(&event)));
            out.json_line(&event);
        }
    }
}

/// A fresh secret, in the format of a `secret_file`.
pub fn new_secret() -> String {
    format!("whsec_{}", base64::engine::general_purpose::STANDARD.encode(rand::random::<[u8; 32]>()))
}

/// The receiver, which stops when dropped.
pub struct Receiver {
    pub url: String,
    /// The events whose signature has verified, in their order.
    pub events: mpsc::Receiver<Value>,
    listening: JoinHandle<()>,
}

impl Receiver {
    /// Listens on this machine.
    pub async fn start(port: u16, secret: &str) -> anyhow::Result<Self> {
        let listener =
            TcpListener::bind(("127.0.0.1", port)).await.with_context(|| format!("cannot listen on port {port}"))?;
        let url =
            format!("http://{}/events", listener.local_addr().context("cannot determine the receiver's address")?);
        let webhook = Arc::new(Webhook::new(secret).ok().context("the secret must be `whsec_` followed by Base64")?);
        let (sender, events) = mpsc::channel(QUEUE_CAPACITY);
        let listening = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let webhook = webhook.clone();
                let sender = sender.clone();
                let service = service_fn(move |request| handle_request(webhook.clone(), sender.clone(), request));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
        });
        Ok(Self { url, events, listening })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn handle_request(
    webhook: Arc<Webhook>,
    sender: mpsc::Sender<Value>,
    request: Request<Incoming>,
) -> Result<Response<Empty<Bytes>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = Limited::new(body, BODY_MAX_BYTES).collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let event = webhook.verify(&body, &head.headers).ok().and_then(|()| serde_json::from_slice(&body).ok());
    let mut response = Response::new(Empty::new());
    *response.status_mut() = match event {
        Some(event) => sender.send(event).await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::OK),
        None => StatusCode::UNAUTHORIZED,
    };
    Ok(response)
}
