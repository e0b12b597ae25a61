//! Reads and writes the files of TLS keys, certificate signing requests and certificates.

use crate::disk::{self, Mode};
use crate::input::{self, INPUT_MAX_BYTES};
use crate::output::{UsageError, field};
use anyhow::Context as _;
use rcgen::{KeyPair, PublicKeyData, SignatureAlgorithm};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use tally_domain::secret::is_systemd_or_kubernetes_secret;
use tally_domain::{Digest, UnixMillis};
use x509_cert::der::pem::{LineEnding, encode_string};
use x509_parser::prelude::{ASN1Time, FromDer as _, GeneralName, X509Certificate, X509CertificationRequest};
use zeroize::Zeroizing;

/// The key types allowed in a certificate request: those that all TLS 1.3 implementations support.
static ALGORITHMS: [&SignatureAlgorithm; 4] =
    [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519, &rcgen::PKCS_RSA_SHA256];

pub struct CertChain {
    /// The certificates, in the order of the file.
    pub certificates: Vec<CertificateDer<'static>>,
    pub first_details: CertDetails,
}

/// The parsed fields of a certificate.
pub struct CertDetails {
    /// The subject's distinguished name.
    pub subject: String,
    issuer: String,
    /// The URIs among the subject alternative names.
    pub uris: Vec<String>,
    /// The DNS names and IP addresses among the subject alternative names.
    pub hosts: Vec<String>,
    not_before: UnixMillis,
    /// The expiry time.
    pub not_after: UnixMillis,
    /// The SHA-256 of the public key info, in hex.
    pub spki_sha256: String,
}

/// The public key of a certificate request (RFC 2986) with a valid self-signature. No other field of the request is
/// used.
pub struct CsrKey {
    key: Vec<u8>,
    algorithm_id: &'static SignatureAlgorithm,
}

/// Returns the SHA-256 of a key's SPKI, which is the value that the roster pins.
pub fn spki_sha256(key: &impl PublicKeyData) -> String {
    Digest::of(&key.subject_public_key_info()).to_string()
}

/// Generates a P-256 key and writes it to a new file as PKCS#8.
pub fn create_key(path: &Path) -> anyhow::Result<KeyPair> {
    let key = KeyPair::generate().context("cannot create a key")?;
    disk::create(path, Zeroizing::new(key.serialize_pem()).as_bytes(), Mode::Secret)?;
    Ok(key)
}

/// Reads a key in PKCS#8, SEC1 or PKCS#1.
pub fn read_key(path: &Path) -> anyhow::Result<KeyPair> {
    let bytes = Zeroizing::new(input::file(path, INPUT_MAX_BYTES)?);
    let path_text = path.display();
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok().and_then(|der| KeyPair::try_from(&*Zeroizing::new(der)).ok());
    let key = key
        .ok_or_else(|| UsageError(format!("{path_text} does not contain an unencrypted private key in PEM format")))?;
    let (mode, owner) = path.metadata().map(|file| (file.mode() & 0o777, file.uid()))?;
    if mode & 0o077 != 0 && !is_systemd_or_kubernetes_secret(mode, owner) {
        return Err(UsageError(format!(
            "{path_text} holds a private key but others can read it; run: chmod 0400 {path_text}"
        ))
        .into());
    }
    Ok(key)
}

/// Reads the objects of one type from a DER or PEM file. Tolerates PEM reformatted by mail, editors or Windows.
fn objects<T: PemObject + From<Vec<u8>>>(path: &Path) -> anyhow::Result<Vec<T>> {
    let bytes = input::file(path, INPUT_MAX_BYTES)?;
    // A DER SEQUENCE with a long-form length. No text starts with these bytes.
    if let [0x30, 0x81 | 0x82, ..] = bytes[..] {
        return Ok(vec![bytes.into()]);
    }
    let text = input::as_text(&bytes, path)?.replace("NEW CERTIFICATE REQUEST", "CERTIFICATE REQUEST");
    let text: String = text.lines().flat_map(|line| [line.trim(), "\n"]).collect();
    let all: Result<_, _> = T::pem_slice_iter(text.as_bytes()).collect();
    Ok(all.map_err(|_| UsageError(format!("{} contains truncated or corrupt PEM; get a new copy", path.display())))?)
}

impl CertChain {
    /// Reads a file that contains at least one certificate.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let all: Vec<CertificateDer<'_>> = objects(path)?;
        let first = all.first().and_then(|der| CertDetails::parse(der));
        let first =
            first.ok_or_else(|| UsageError(format!("{} holds no X.509 certificate in PEM or DER", path.display())))?;
        Ok(Self { certificates: all, first_details: first })
    }

    /// Encodes the chain as plain PEM.
    pub fn text(&self) -> anyhow::Result<String> {
        self.certificates.iter().map(|der| Ok(encode_string("CERTIFICATE", LineEnding::LF, der)?)).collect()
    }
}

impl CertDetails {
    /// Parses a certificate without verifying it.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, cert) = X509Certificate::from_der(der).ok()?;
        let mut uris = Vec::new();
        let mut hosts = Vec::new();
        for name in cert.subject_alternative_name().ok()?.iter().flat_map(|names| &names.value.general_names) {
            match *name {
                GeneralName::URI(uri) => uris.push(uri.to_owned()),
                GeneralName::DNSName(host) => hosts.push(host.to_owned()),
                GeneralName::IPAddress(bytes) => {
                    let ipv6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
                    hosts.push(<[u8; 4]>::try_from(bytes).map(IpAddr::from).or(ipv6).ok()?.to_string());
                }
                _ => {}
            }
        }
        let to_millis = |time: ASN1Time| UnixMillis(u64::try_from(time.timestamp()).unwrap_or(0).saturating_mul(1_000));
        Some(Self {
            subject: cert.subject().to_string(),
            issuer: cert.issuer().to_string(),
            uris,
            hosts,
            not_before: to_millis(cert.validity().not_before),
            not_after: to_millis(cert.validity().not_after),
            spki_sha256: Digest::of(cert.public_key().raw).to_string(),
        })
    }

    /// Formats the fields as text.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![field("subject", &self.subject), field("issuer", &self.issuer)];
        lines.extend(self.uris.iter().map(|uri| field("URI", uri)));
        lines.extend(self.hosts.iter().map(|host| field("host", host)));
        lines.extend([field("not before", self.not_before), field("not after", self.not_after)]);
        lines.push(field("TLS key", &self.spki_sha256));
        lines
    }

    /// Formats the fields as JSON.
    pub fn to_json(&self) -> Value {
        json!({
            "subject": self.subject, "issuer": self.issuer, "uris": self.uris, "hosts": self.hosts,
            "not_before_ms": self.not_before.0, "not_after_ms": self.not_after.0, "tls_spki_sha256": self.spki_sha256,
        })
    }
}

impl CsrKey {
    /// Reads a file that contains exactly one certificate request.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let key = match objects::<CertificateSigningRequestDer<'_>>(path)?.as_slice() {
            [only] => Self::parse(only),
            _ => Err("does not hold exactly one certificate request"),
        };
        Ok(key.map_err(|why| UsageError(format!("{} {why}", path.display())))?)
    }

    /// Parses a request in DER.
    pub fn parse(der: &[u8]) -> Result<Self, &'static str> {
        let (_, request) = X509CertificationRequest::from_der(der).map_err(|_| "is not a valid certificate request")?;
        let info = &request.certification_request_info;
        let signature = &request.signature_value.data;
        let key = &info.subject_pki.subject_public_key.data;
        let mut kinds = ALGORITHMS.iter().map(|algorithm_id| Self { key: key.to_vec(), algorithm_id });
        let found = kinds.find(|found| found.subject_public_key_info() == info.subject_pki.raw);
        let found = found.ok_or("has an unsupported key type; use P-256, P-384, Ed25519 or RSA")?;
        let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
        match algorithms.iter().any(|algorithm| algorithm.verify_signature(key, info.raw, signature).is_ok()) {
            true => Ok(found),
            false => Err("has an invalid self-signature: it was changed, or uses SHA-1 or RSA under 2048 bits"),
        }
    }
}

impl PublicKeyData for CsrKey {
    fn der_bytes(&self) -> &[u8] {
        &self.key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutated_csr_never_yields_another_key_and_mutated_certificate_never_panics() {
        for algorithm_id in &ALGORITHMS[..3] {
            let key = KeyPair::generate_for(algorithm_id).unwrap();
            let params = rcgen::CertificateParams::new(["::1".into(), "10.0.0.1".into(), "a.example".into()]).unwrap();
            let request = params.serialize_request(&key).unwrap();
            let cert = params.self_signed(&key).unwrap();
            assert_eq!(spki_sha256(&CsrKey::parse(request.der()).unwrap()), spki_sha256(&key));
            assert_eq!(CertDetails::parse(cert.der()).unwrap().hosts, ["::1", "10.0.0.1", "a.example"]);
            for der in [request.der().as_ref(), cert.der().as_ref()] {
                for at in 0..der.len() {
                    let mut changed = der.to_vec();
                    changed[at] ^= 1 << (at % 8);
                    assert!(CsrKey::parse(&changed).ok().is_none_or(|found| found.key == key.der_bytes()), "{at}");
                    assert!(CsrKey::parse(&der[..at]).is_err() && CertDetails::parse(&der[..at]).is_none(), "{at}");
                    drop(CertDetails::parse(&changed).map(|facts| facts.lines()));
                }
            }
        }
    }
}
