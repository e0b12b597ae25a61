//! Validates the settings of an S3 store, and builds the HTTP client.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rusty_s3::{Bucket, UrlStyle};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy};
use zeroize::Zeroizing;

/// An unreachable store should be reported much sooner than a slow upload is abandoned.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// S3 allows keys of 1,024 bytes, and the archive's own names take up to 250.
const PREFIX_MAX_BYTES: usize = 512;

/// Where a request names the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addressing {
    /// `https://ENDPOINT/BUCKET/KEY`
    Path,
    /// `https://BUCKET.ENDPOINT/KEY`
    VirtualHost,
}

/// Returns a file's content, or describes the problem.
pub type ReadFile = Arc<dyn Fn(&Path) -> Result<Zeroizing<Vec<u8>>, String> + Send + Sync>;

/// The settings of an S3 store.
#[derive(Clone)]
pub struct S3Config {
    /// The service's URL, without the bucket. Plain HTTP is accepted only for a loopback address.
    pub endpoint: String,
    /// The region for which requests are signed.
    pub region: String,
    /// The name of an existing bucket.
    pub bucket: String,
    /// The directory within the bucket. It may be empty.
    pub prefix: String,
    /// Where a request names the bucket.
    pub addressing: Addressing,
    /// A file in the format of `~/.aws/credentials`. It is read for each request.
    pub credentials_file: PathBuf,
    /// A PEM file with the certificate authorities to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Reads these two files, which a confined process cannot open itself.
    pub read_file: ReadFile,
    /// An HTTP proxy that supports `CONNECT`.
    pub proxy: Option<String>,
    /// The time allowed for one request, which transfers at most 32 MiB.
    pub timeout: Duration,
}

/// A setting cannot be used. Values are not quoted, because a secret may have been pasted into one.
#[derive(Debug, thiserror::Error)]
pub enum S3ConfigError {
    #[error("`{setting}` must be {want}")]
    Setting { setting: &'static str, want: &'static str },
    #[error("cannot use {}: {problem}", path.display())]
    File { path: PathBuf, problem: String },
}

fn must_be(setting: &'static str, want: &'static str) -> S3ConfigError {
    S3ConfigError::Setting { setting, want }
}

/// Whether a name means the same in a URL and as a directory of a downloaded bucket.
fn is_plain(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-=".contains(&b)) && name.bytes().any(|b| b != b'.')
}

impl S3Config {
    pub(crate) fn bucket(&self) -> Result<Bucket, S3ConfigError> {
        for (setting, value) in [("bucket", &self.bucket), ("region", &self.region)] {
            if !is_plain(value) {
                return Err(must_be(setting, "a name of letters, digits, dots, hyphens and underscores"));
            }
        }
        let build =
            |style| Bucket::new(self.endpoint.parse().ok()?, style, self.bucket.clone(), self.region.clone()).ok();
        let by_path = build(UrlStyle::Path).filter(|_| !self.endpoint.contains(['@', '?', '#'])).ok_or_else(|| {
            must_be("endpoint", "a URL such as https://s3.eu-central-1.amazonaws.com, without credentials or a query")
        })?;
        let host = by_path.base_url().host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        // Over plain HTTP, anyone on the path could fake the read-back that allows a node to drop entries.
        if by_path.base_url().scheme() == "http" && !is_loopback {
            return Err(must_be("endpoint", "an https:// URL, unless it is a loopback address"));
        }
        match self.addressing {
            Addressing::Path => Ok(by_path),
            Addressing::VirtualHost => build(UrlStyle::VirtualHost).ok_or_else(|| {
                must_be("addressing", "`path` if the endpoint is an IP address or the bucket's name has capitals")
            }),
        }
    }

    pub(crate) fn prefix(&self) -> Result<String, S3ConfigError> {
        match self.prefix.trim_matches('/') {
            "" => Ok(String::new()),
            prefix if prefix.len() <= PREFIX_MAX_BYTES && prefix.split('/').all(is_plain) => Ok(format!("{prefix}/")),
            _ => Err(must_be("prefix", "a path such as tally/prod, of at most 512 letters, digits and `._-=/`")),
        }
    }

    pub(crate) fn agent(&self) -> Result<Agent, S3ConfigError> {
        let proxy = self.proxy.as_deref().map(|url| {
            let proxy = Proxy::new(url).ok().filter(|_| url.starts_with("http://") && !url.contains('@'));
            proxy.ok_or_else(|| must_be("proxy", "a URL such as http://proxy.internal:3128, without credentials"))
        });
        let roots: Vec<_> = self.roots()?.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .root_certs(RootCerts::new_with_certs(&roots));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            // `None` also overrides the proxy variables of the environment.
            .proxy(proxy.transpose()?)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent("tallyd")
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(self.timeout));
        Ok(config.build().new_agent())
    }

    fn roots(&self) -> Result<Vec<CertificateDer<'static>>, S3ConfigError> {
        let Some(path) = &self.ca_file else { return Ok(rustls_native_certs::load_native_certs().certs) };
        let unusable = |problem| S3ConfigError::File { path: path.clone(), problem };
        let file = (self.read_file)(path).map_err(unusable)?;
        let roots: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(tally_domain::text::strip_bom(&file)).collect();
        roots
            .ok()
            .filter(|roots| !roots.is_empty())
            .ok_or_else(|| unusable("it is not a PEM file of certificates".into()))
    }
}
