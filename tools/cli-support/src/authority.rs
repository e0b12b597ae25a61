//! A minimal certificate authority (CA) for one cluster. It issues node and client certificates, which differ in their
//! SPIFFE ID, but no intermediate CAs.

use crate::clock::now;
use crate::disk::{self, Mode};
use crate::output::UsageError;
use crate::pem;
use anyhow::Context as _;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType,
};
use std::path::Path;
use std::time::Duration;
use tally_domain::{ClientId, ClusterId, NodeName, UnixMillis};

/// The CA's certificate file, in its directory.
pub const CERT: &str = "ca.pem";
/// The CA's private key file, in its directory.
pub const KEY: &str = "ca.key";

/// The maximum validity of any certificate: ten years. It is long because replacing the CA requires a change on every
/// node and client.
pub const DAYS_MAX: u32 = 3_653;

/// Certificates are backdated by this much, for machines whose clocks are behind that of an offline CA.
const BACKDATED_MS: u64 = 3_600_000;

const DAY_MS: u64 = 24 * 3_600_000;

/// Whom a certificate is for.
pub enum CertSubject {
    /// A node, and the host names and IP addresses at which it is reached.
    Node(NodeName, Vec<String>),
    Client(ClientId),
}

/// An authority with its private key.
pub struct Authority {
    /// The cluster that its certificates name.
    pub cluster: ClusterId,
    not_after: UnixMillis,
    issuer: Issuer<'static, KeyPair>,
}

impl CertSubject {
    /// Returns the SPIFFE ID, which is the only URI in the subject's certificate.
    pub fn uri(&self, cluster: &ClusterId) -> String {
        match self {
            Self::Node(name, _) => format!("spiffe://{cluster}/node/{name}"),
            Self::Client(id) => format!("spiffe://{cluster}/client/{id}"),
        }
    }

    /// Returns a node's hosts. A client has none.
    pub fn hosts(&self) -> &[String] {
        match self {
            Self::Node(_, hosts) => hosts,
            Self::Client(_) => &[],
        }
    }

    /// Returns the names and key usages for a certificate or its signing request. A node is both a TLS server and a TLS
    /// client, while a client is only a TLS client.
    pub fn params(&self, cluster: &ClusterId) -> anyhow::Result<CertificateParams> {
        use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
        let (name, hosts, usages) = match self {
            Self::Node(name, hosts) => (name.as_str(), hosts.clone(), vec![ServerAuth, ClientAuth]),
            Self::Client(id) => (id.as_str(), Vec::new(), vec![ClientAuth]),
        };
        let mut params = CertificateParams::new(hosts)?;
        params.subject_alt_names.push(SanType::URI(self.uri(cluster).try_into()?));
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        Ok(params)
    }
}

impl Authority {
    /// Creates a new CA in a directory.
    pub fn create(dir: &Path, cluster: &ClusterId, days: u32) -> anyhow::Result<Self> {
        [KEY, CERT].iter().try_for_each(|name| disk::must_be_new(&dir.join(name)))?;
        disk::make_dir(dir)?;
        let key = pem::create_key(&dir.join(KEY))?;
        let cert = with_validity(ca_params(cluster, &key), days_from_now(days))?.self_signed(&key);
        disk::create(&dir.join(CERT), cert.context("cannot create the certificate authority")?.pem(), Mode::Public)?;
        Self::open(dir)
    }

    /// Loads a CA that [`Authority::create`] has made.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let ca_cert = pem::CertChain::read(&dir.join(CERT))?.first_details;
        let key = pem::read_key(&dir.join(KEY))?;
        if ca_cert.spki_sha256 != pem::spki_sha256(&key) {
            return Err(UsageError(format!("{KEY} and {CERT} in {} do not match", dir.display())).into());
        }
        let cluster = ca_cert.subject.strip_prefix(&format!("CN={}, OU=", common_name(&key)));
        let cluster = cluster.and_then(|name| ClusterId::parse(name).ok()).ok_or_else(|| {
            UsageError(format!(
                "{} was not created by `tally cert authority`; sign with that CA's own tools",
                dir.display()
            ))
        })?;
        Ok(Self { issuer: Issuer::new(ca_params(&cluster, &key), key), cluster, not_after: ca_cert.not_after })
    }

    /// Issues a certificate as PEM. It expires no later than the CA.
    pub fn issue_certificate(
        &self,
        subject: &CertSubject,
        key: &impl PublicKeyData,
        days: u32,
    ) -> anyhow::Result<String> {
        anyhow::ensure!(
            now() < self.not_after,
            "the certificate authority expired at {}; create a new authority with `tally cert \
             authority`",
            self.not_after
        );
        let mut params = with_validity(subject.params(&self.cluster)?, days_from_now(days).min(self.not_after))?;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer).context("cannot sign the certificate")?.pem())
    }
}

/// The CA's common name includes part of its key hash, so that a cluster's old and new CA have different names.
fn common_name(key: &KeyPair) -> String {
    format!("tally authority {:.8}", pem::spki_sha256(key))
}

fn ca_params(cluster: &ClusterId, key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, common_name(key));
    params.distinguished_name.push(DnType::OrganizationalUnitName, cluster.as_str());
    params
}

fn days_from_now(days: u32) -> UnixMillis {
    now().plus(u64::from(days) * DAY_MS)
}

fn with_validity(mut params: CertificateParams, not_after: UnixMillis) -> anyhow::Result<CertificateParams> {
    let date = |time: UnixMillis| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(time.0);
    params.not_before = date(now().minus(BACKDATED_MS));
    params.not_after = date(not_after);
    // `rcgen` would derive the serial number from the key, but a renewal needs a unique one (RFC 5280, 4.1.2.2).
    let mut serial = vec![0; 16];
    getrandom::fill(&mut serial).context("cannot get random bytes from the operating system")?;
    params.serial_number = Some(serial.into());
    Ok(params)
}
