//! Tunnels through an HTTP proxy with `CONNECT` (RFC 9110, 9.3.6). TLS to the server runs inside the tunnel, so the
//! proxy learns only the host and port.

use crate::dial::{authority, connect_any};
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{StatusCode, Uri};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use zeroize::Zeroizing;

/// The largest response header. Proxies send a few hundred bytes.
const HEADER_MAX_BYTES: usize = 8 * 1024;

/// The proxy of a sink or processor.
pub struct Proxy {
    /// `host:port`.
    address: String,
    /// The `Proxy-Authorization` header line, or nothing.
    authorization: Zeroizing<String>,
}

impl Proxy {
    /// `credentials` are `USER:PASSWORD`.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn new(url: &str, credentials: Option<&[u8]>) -> anyhow::Result<Self> {
        ensure!(!url.contains('@'), "`proxy` must not contain a user name or password; set `proxy_credentials_file`");
        let is_valid = |uri: &Uri| {
            let has_address = uri.host().is_some_and(|host| !host.is_empty()) && uri.port_u16().is_some();
            uri.scheme_str() == Some("http") && has_address && uri.path() == "/" && uri.query().is_none()
        };
        let address = url.parse().ok().filter(is_valid).and_then(|uri| Some(uri.authority()?.to_string()));
        let address = address.context("`proxy` must have the form http://host:port, also for an https:// server")?;
        Ok(Self { address, authorization: credentials.map(authorization).transpose()?.unwrap_or_default() })
    }

    /// Opens a tunnel to a host, whose name the proxy resolves.
    ///
    /// # Errors
    /// A message for the operator.
    pub async fn connect(&self, host: &str, port: u16) -> anyhow::Result<TcpStream> {
        let failed = || format!("cannot connect through the proxy {}", self.address);
        let addresses: Vec<_> = lookup_host(self.address.as_str()).await.with_context(failed)?.collect();
        let mut tcp = connect_any(&addresses).await.with_context(failed)?;
        self.open_tunnel(&mut tcp, &authority(host, port)).await.with_context(failed)?;
        Ok(tcp)
    }

    /// Turns a connection to the proxy into a tunnel to `target`, which is `host:port`.
    async fn open_tunnel(&self, tcp: &mut TcpStream, target: &str) -> anyhow::Result<()> {
        let start = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        let request = Zeroizing::new([start.as_str(), self.authorization.as_str(), "\r\n"].concat());
        tcp.write_all(request.as_bytes()).await.context("it closed the connection")?;
        match read_status(tcp).await? {
            status if status.is_success() => Ok(()),
            status @ StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                bail!("it returned {status}: set or correct `proxy_credentials_file`")
            }
            status => bail!("it returned {status}: check that it permits and can reach {target}"),
        }
    }
}

fn authorization(credentials: &[u8]) -> anyhow::Result<Zeroizing<String>> {
    ensure!(
        credentials.contains(&b':') && !credentials.iter().any(u8::is_ascii_control),
        "`proxy_credentials_file` must have one line of the form USER:PASSWORD"
    );
    let encoded = Zeroizing::new(STANDARD.encode(credentials));
    Ok(Zeroizing::new(["Proxy-Authorization: Basic ", encoded.as_str(), "\r\n"].concat()))
}

/// Reads single bytes, because everything after the header belongs to the tunnel.
async fn read_status(tcp: &mut TcpStream) -> anyhow::Result<StatusCode> {
    let mut header = Vec::new();
    while !header.ends_with(b"\n\r\n") && !header.ends_with(b"\n\n") {
        ensure!(header.len() < HEADER_MAX_BYTES, "its response header is too long");
        header.push(tcp.read_u8().await.context("it closed the connection")?);
    }
    let code = header.strip_prefix(b"HTTP/1.").and_then(|rest| rest.split(u8::is_ascii_whitespace).nth(1));
    code.and_then(|code| StatusCode::from_bytes(code).ok()).context("its response is not HTTP")
}
