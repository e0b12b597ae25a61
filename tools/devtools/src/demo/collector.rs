//! A minimal trace collector (OTLP over gRPC) for the demo. It stores the raw bytes that it receives.

use anyhow::{Context as _, ensure};
use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream};
use http::{HeaderMap, HeaderValue, Response};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// Cap on stored bytes. It is many times the size of the demo's spans.
const BUFFER_MAX_BYTES: usize = 256 * 1024 * 1024;

/// An empty, uncompressed gRPC message. A collector sends this response when it has accepted all spans.
const EMPTY_RESPONSE: &[u8] = &[0; 5];

/// The collector, which stops when dropped.
pub struct Collector {
    endpoint: String,
    buffer: Arc<Mutex<Buffer>>,
    listening: JoinHandle<()>,
}

/// The bytes received so far.
#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    is_full: bool,
}

impl Collector {
    /// Listens on this machine.
    pub async fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("cannot listen for traces")?;
        let endpoint = format!("http://{}", listener.local_addr().context("cannot determine the collector's address")?);
        let buffer = Arc::new(Mutex::new(Buffer::default()));
        let shared = buffer.clone();
        let listening = tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                // A node whose connection breaks makes another.
                tokio::spawn(serve_connection(socket, shared.clone()));
            }
        });
        Ok(Self { endpoint, buffer, listening })
    }

    /// Where nodes send their spans.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns all bytes received so far.
    pub fn bytes(&self) -> anyhow::Result<Vec<u8>> {
        let buffer = self.buffer.lock();
        ensure!(!buffer.is_full, "there are more traces than {BUFFER_MAX_BYTES} bytes");
        Ok(buffer.bytes.clone())
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn serve_connection(socket: TcpStream, buffer: Arc<Mutex<Buffer>>) -> Result<(), h2::Error> {
    let mut connection = Builder::new().handshake::<_, &'static [u8]>(socket).await?;
    while let Some(call) = connection.accept().await {
        let (request, response) = call?;
        tokio::spawn(handle_export(request.into_body(), response, buffer.clone()));
    }
    Ok(())
}

/// Buffers a whole export before storing it, so that concurrent exports do not interleave.
async fn handle_export(
    mut body: RecvStream,
    mut response: SendResponse<&'static [u8]>,
    buffer: Arc<Mutex<Buffer>>,
) -> Result<(), h2::Error> {
    let mut export = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk?;
        body.flow_control().release_capacity(chunk.len())?;
        export.extend_from_slice(&chunk);
        if export.len() > BUFFER_MAX_BYTES {
            return Err(Reason::ENHANCE_YOUR_CALM.into());
        }
    }
    {
        let mut buffer = buffer.lock();
        buffer.is_full |= buffer.bytes.len() + export.len() > BUFFER_MAX_BYTES;
        if !buffer.is_full {
            buffer.bytes.append(&mut export);
        }
    }
    let mut head = Response::new(());
    head.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    let mut stream = response.send_response(head, false)?;
    stream.send_data(EMPTY_RESPONSE, false)?;
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    stream.send_trailers(trailers)
}
