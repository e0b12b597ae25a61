//! Mutual TLS 1.3 under one certificate authority. Links to peers are pinned to the key that the roster names.

use crate::config;
use anyhow::{Context as _, anyhow, bail};
use expiry::CertExpiry;
use parking_lot::RwLock;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use tally_domain::NodeName;
use tally_domain::roster::{Roster, RosterNode};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

mod expiry;

use crate::net::caller::Caller;
use crate::net::dial;
use crate::net::expiry::ExpiringStream;

/// This node's TLS server and client, with its current certificates. Open connections keep their original certificates.
#[derive(Clone)]
pub struct Tls {
    paths: config::Tls,
    current: Arc<RwLock<Arc<TlsState>>>,
}

struct TlsState {
    server: Arc<ServerConfig>,
    client: TlsConnector,
    chain: Vec<CertificateDer<'static>>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: Arc<WebPkiServerVerifier>,
    expiry: CertExpiry,
}

impl Tls {
    /// Reads the certificates.
    ///
    /// # Errors
    /// When a file cannot be read or the private key does not match the certificate.
    pub fn load(paths: &config::Tls) -> anyhow::Result<Self> {
        Self::load_for(paths, &[b"h2"])
    }

    /// As [`Self::load`], for these ALPN protocols in order of preference.
    pub(crate) fn load_for(paths: &config::Tls, protocols: &[&[u8]]) -> anyhow::Result<Self> {
        Ok(Self { paths: paths.clone(), current: Arc::new(RwLock::new(Arc::new(TlsState::read(paths, protocols)?))) })
    }

    /// Reloads the certificate files for new connections. The new certificate must be acceptable to peers now: it must
    /// have the `name` and key that the roster lists for this node, and be valid under the reloaded authority.
    ///
    /// # Errors
    /// When peers would not accept it; the old certificates then stay in use.
    pub fn reload(&self, roster: &Roster, name: &NodeName) -> anyhow::Result<()> {
        self.replace_with(&self.read_files()?, roster, name)
    }

    /// Reads the files again, without using them yet.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn read_files(&self) -> anyhow::Result<Self> {
        Self::load(&self.paths)
    }

    /// Uses the certificates of `new` for new connections, if peers will accept them. Reads no file.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn replace_with(&self, new: &Self, roster: &Roster, name: &NodeName) -> anyhow::Result<()> {
        new.check(roster, roster.node(name).context("this node is no longer in the roster")?)?;
        *self.current.write() = new.loaded();
        Ok(())
    }

    /// Whether peers and clients accept the certificate as that of `node`.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn check(&self, roster: &Roster, node: &RosterNode) -> anyhow::Result<()> {
        let path_name = self.paths.cert.display();
        let loaded = self.loaded();
        if !node.has_tls_key(&self.spki_sha256()?) {
            bail!(
                "the key of {path_name} is not the one that the roster names for this node; have the certificate \
                 renewed for the old key, or have a bundle add the new key first (`tally policy nodes`)"
            );
        }
        let (leaf_cert, intermediates) = loaded.chain.split_first().context("the node has no TLS certificate")?;
        let checked = loaded.client_verifier.verify_client_cert(leaf_cert, intermediates, UnixTime::now());
        checked.map(drop).map_err(|error| {
            anyhow!("{path_name} is not valid now under {}: {} ({error})", self.paths.ca.display(), advice(&error))
        })?;
        if Caller::from_certificate(leaf_cert).node(roster).is_none_or(|named| named.name != node.name) {
            bail!(
                "{path_name} does not name this node: it needs exactly one URI among its alternative names, \
                 spiffe://{}/node/{}; have it reissued for the same key",
                roster.cluster,
                node.name
            );
        }
        let name = server_name(&node.address).context("this node's address in the roster is not valid")?;
        let host_check =
            loaded.server_verifier.verify_server_cert(leaf_cert, intermediates, &name, &[], UnixTime::now());
        host_check.map(drop).map_err(|error| {
            anyhow!(
                "{path_name} is not for {}, this node's address in the roster: have it reissued for the same key, with \
                 that host among its alternative names ({error})",
                node.address
            )
        })
    }

    fn loaded(&self) -> Arc<TlsState> {
        self.current.read().clone()
    }

    /// When the present certificates expire.
    pub fn expiry(&self) -> CertExpiry {
        self.loaded().expiry
    }

    /// The configuration for accepting connections.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.loaded().server.clone()
    }

    /// SHA-256 of this node's own public key info, in hex, as the roster has it.
    ///
    /// # Errors
    /// When the certificate cannot be parsed.
    pub fn spki_sha256(&self) -> anyhow::Result<String> {
        let loaded = self.loaded();
        let leaf_cert = loaded.chain.first().context("the node has no TLS certificate")?;
        crate::net::caller::spki_sha256(leaf_cert).context("cannot parse the node's TLS certificate")
    }

    /// Connects to a peer at `address`, which is the roster's address or a replica's. The peer must have the name and
    /// key that the roster lists. The connection ends when either side's certificate expires.
    ///
    /// # Errors
    /// When the peer cannot be reached, or somebody else answers.
    pub async fn connect(
        &self,
        peer: &NodeName,
        address: &str,
        roster: &Roster,
    ) -> std::io::Result<ExpiringStream<TlsStream<TcpStream>>> {
        let named = roster.node(peer).map_or(address, |node| &node.address);
        let name = server_name(named).map_err(std::io::Error::other)?;
        let loaded = self.loaded();
        let addresses = tally_net::dns::resolve(address).await?;
        let stream = dial::connect_first(addresses.into_iter(), |tcp| loaded.client.connect(name.clone(), tcp)).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(|c| c.first());
        let remote = certificate.map_or_else(Caller::unknown, |c| Caller::from_certificate(c));
        match remote.node(roster) {
            Some(node) if node.name == *peer => {
                Ok(ExpiringStream::new(stream, remote, loaded.expiry.own, self.clone()))
            }
            _ => Err(std::io::Error::other(
                "the node at that address does not match the roster: its TLS certificate \
                 has a different name or key, or has expired",
            )),
        }
    }
}

/// The name that the certificate of the node at `host:port` must be for.
fn server_name(address: &str) -> Result<ServerName<'static>, rustls::pki_types::InvalidDnsNameError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    // An IPv6 address has brackets only when a port follows.
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(host.to_owned())
}

impl TlsState {
    fn read(paths: &config::Tls, protocols: &[&[u8]]) -> anyhow::Result<Self> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        let authorities = certificates(&paths.ca, "ca")?;
        for cert in &authorities {
            roots.add(cert.clone()).with_context(|| {
                format!("{} is not a valid certificate authority (CA) certificate", paths.ca.display())
            })?;
        }
        let roots = Arc::new(roots);
        let chain = certificates(&paths.cert, "cert")?;
        let expiry = CertExpiry::for_chain(&chain, &authorities, &provider);
        check_private(&paths.key)?;
        let key = || {
            PrivateKeyDer::from_pem_file(&paths.key)
                .with_context(|| format!("cannot read the private key {}", paths.key.display()))
        };
        let client_verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .context("cannot use the certificate authority to verify clients")?;
        let server_verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .context("cannot use the certificate authority to verify nodes")?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .context("TLS 1.3 is not available")?
            .with_client_cert_verifier(client_verifier.clone())
            .with_single_cert(chain.clone(), key()?)
            .context(KEY_MISMATCH)?;
        server.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        // A resumed session takes over the certificates of the one before it, and rustls does not check them again:
        // callers with expired certificates could go on making connections.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .context("TLS 1.3 is not available")?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain.clone(), key()?)
            .context(KEY_MISMATCH)?;
        client.alpn_protocols = server.alpn_protocols.clone();
        client.resumption = Resumption::disabled();
        Ok(Self {
            server: Arc::new(server),
            client: TlsConnector::from(Arc::new(client)),
            chain,
            client_verifier,
            server_verifier,
            expiry,
        })
    }
}

const KEY_MISMATCH: &str =
    "the node's TLS certificate and private key do not match: `cert` and `key` under [tls] must belong together";

/// Returns advice for the operator about a certificate that peers would reject.
fn advice(error: &rustls::Error) -> &'static str {
    use rustls::{CertificateError, Error};
    match error {
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "it has expired, so have it renewed for the same key"
        }
        Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            "it is not valid yet, so check this machine's clock"
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "another authority has signed it, so have it signed by that one, or add the other to the file"
        }
        Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        ) => "a node is server and client, so have it issued for both (serverAuth, clientAuth)",
        _ => "have it reissued",
    }
}

/// Whether only its owner, or the service that receives it as a systemd credential or Kubernetes secret, can read a
/// file.
pub fn is_private(mode: u32, owner_uid: u32) -> bool {
    mode & 0o077 == 0 || tally_domain::secret::is_systemd_or_kubernetes_secret(mode, owner_uid)
}

/// Checks that only its owner can read a private key.
pub fn check_private(path: &std::path::Path) -> anyhow::Result<()> {
    use std::os::unix::fs::MetadataExt as _;
    let path_name = path.display();
    let metadata = std::fs::metadata(path).with_context(|| {
        format!("cannot read {path_name}; put the key there, or correct the path in the configuration")
    })?;
    if metadata.len() > crate::config::file::MAX_BYTES {
        bail!("{path_name} is too large for a key or secret; correct the path in the configuration");
    }
    if !is_private(metadata.mode(), metadata.uid()) {
        // Check for a wrong path first, because advice to run `chmod` would not help then.
        let contents = crate::config::file::read(path).unwrap_or_default();
        let has = |marker: &str| contents.windows(marker.len()).any(|window| window == marker.as_bytes());
        if has("-----BEGIN") && !has("PRIVATE KEY-----") {
            bail!("{path_name} holds no private key; correct the path in the configuration");
        }
        bail!("{path_name} holds a private key but others can read it; run: chmod 0400 {path_name}");
    }
    Ok(())
}

/// Reads the certificates in a file, which must contain at least one.
///
/// # Errors
/// A message for the operator.
pub fn certificates(path: &std::path::Path, field: &str) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let path_name = path.display();
    let parse = |pem: Vec<u8>| anyhow::Ok(CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>()?);
    let all = crate::config::file::read(path).and_then(parse).with_context(|| {
        format!("cannot read the certificates {path_name}; put the PEM file there, or correct `{field}` under [tls]")
    })?;
    if all.is_empty() {
        bail!(
            "{path_name} holds no certificate; set `{field}` under [tls] to a PEM file with at least one certificate"
        );
    }
    Ok(all)
}
