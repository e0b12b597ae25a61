//! A raw JSON-RPC client. It sends the exact bytes that a library would, and also requests that no library would send.

use super::certs::IssuedCert;
use super::cluster::Cluster;
use super::ports;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Configures a JSON-RPC endpoint for `payouts-1` on a node that is not running yet. Returns its port.
pub fn configure_endpoint(cluster: &Cluster, node: usize, chain: u64, accounts: &str) -> u16 {
    let port = ports::free();
    let path = cluster.nodes[node].dir.join("node.toml");
    let mut config = std::fs::read_to_string(&path).unwrap();
    write!(
        config,
        "[rpc]\nlisten = \"127.0.0.1:{port}\"\nclient = \"payouts-1\"\nintent_key = \"../payouts-1/intent.key\"\n\
         chains = [{chain}]\naccounts = [{accounts}]\n"
    )
    .unwrap();
    std::fs::write(path, config).unwrap();
    port
}

/// A TLS client of a JSON-RPC endpoint.
pub struct Caller {
    port: u16,
    tls: TlsConnector,
}

impl Caller {
    pub fn new(cluster: &Cluster, port: u16, client_cert: Option<&IssuedCert>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(cluster.authority.pem().as_bytes()).unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match client_cert {
            Some(client_cert) => {
                let chain = vec![CertificateDer::from_pem_slice(client_cert.cert.as_bytes()).unwrap()];
                config
                    .with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(client_cert.key.as_bytes()).unwrap())
                    .unwrap()
            }
            None => config.with_no_client_auth(),
        };
        Self { port, tls: TlsConnector::from(Arc::new(config)) }
    }

    /// Sends a request and returns the response's status and body. `head` omits the content length.
    pub async fn http(&self, head: &str, body: &[u8]) -> std::io::Result<(u16, String)> {
        exchange(self.connect().await?, head, body).await
    }

    /// Sends the head of a POST whose body has `length` bytes, and waits for `100 Continue`. The endpoint sends that
    /// when it begins to read the body, so it has decided by then whether the request gets a slot.
    pub async fn begin(&self, length: usize) -> TlsStream<TcpStream> {
        const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
        let mut stream = self.connect().await.unwrap();
        let head = full_head(&format!("{}\r\nexpect: 100-continue", post_to("/")), length);
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        let mut response = [0; CONTINUE.len()];
        stream.read_exact(&mut response).await.unwrap();
        assert_eq!(response, CONTINUE, "{}", String::from_utf8_lossy(&response));
        stream
    }

    pub async fn connect(&self) -> std::io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(("127.0.0.1", self.port)).await?;
        self.tls.connect(ServerName::try_from("127.0.0.1").unwrap(), tcp).await
    }

    pub async fn post(&self, path: &str, body: &Value) -> Value {
        let (status, response) = self.http(&post_to(path), body.to_string().as_bytes()).await.unwrap();
        assert_eq!(status, 200, "{response}");
        serde_json::from_str(&response).unwrap()
    }

    pub async fn call(&self, method: &str, params: Value) -> Result<Value, Value> {
        result(self.post("/", &call(7, method, params)).await)
    }
}

pub fn post_to(path: &str) -> String {
    format!("POST {path} HTTP/1.1\r\ncontent-type: application/json")
}

pub fn call(id: u64, method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params })
}

pub fn result(mut response: Value) -> Result<Value, Value> {
    assert_eq!((&response["jsonrpc"], &response["id"]), (&json!("2.0"), &json!(7)), "{response}");
    match response["error"].take() {
        Value::Null => Ok(response["result"].take()),
        error => Err(error),
    }
}

/// The status and body of the answer to one request on a connection of its own.
pub async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    head: &str,
    body: &[u8],
) -> std::io::Result<(u16, String)> {
    let response = exchange_raw(stream, head, body).await?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
    Ok((head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned()))
}

/// Like `exchange`, but returns the whole response, including its headers.
pub async fn exchange_raw(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    head: &str,
    body: &[u8],
) -> std::io::Result<String> {
    stream.write_all(full_head(head, body.len()).as_bytes()).await?;
    finish(stream, body).await
}

fn full_head(head: &str, length: usize) -> String {
    format!("{head}\r\nhost: 127.0.0.1\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n")
}

/// Sends the body of a request whose head has been sent, and returns the answer with its head.
pub async fn finish(mut stream: impl AsyncRead + AsyncWrite + Unpin, body: &[u8]) -> std::io::Result<String> {
    // Ignore write errors, because a server stops reading once it has rejected the request.
    let _ = stream.write_all(body).await;
    // Flush explicitly, because reading does not send buffered TLS data.
    let _ = stream.flush().await;
    let mut response = Vec::new();
    if let Err(error) = stream.read_to_end(&mut response).await
        && response.is_empty()
    {
        return Err(error);
    }
    Ok(String::from_utf8(response).unwrap())
}
