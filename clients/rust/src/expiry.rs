//! Explains connection failures caused by a TLS certificate outside its validity period. Nodes close such connections
//! before any call, and the transport error mentions neither the certificate nor a possibly wrong clock.

use crate::error::ClientError;
use crate::params::now;
use crate::profile::TlsFiles;
use tally_domain::UnixMillis;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

/// The validity and the identity in a certificate.
pub(crate) struct Certificate {
    pub(crate) not_before: UnixMillis,
    pub(crate) not_after: UnixMillis,
    pub(crate) uris: Vec<String>,
}

/// Reads the first certificate of a PEM file.
pub(crate) fn first_certificate(pem: &[u8]) -> Option<Certificate> {
    let pem = Pem::iter_from_buffer(pem).map_while(Result::ok).find(|block| block.label == "CERTIFICATE")?;
    let certificate = pem.parse_x509().ok()?;
    let moment = |seconds: i64| UnixMillis(u64::try_from(seconds).unwrap_or_default().saturating_mul(1_000));
    let names = certificate.subject_alternative_name().ok()?;
    let uris = names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
        GeneralName::URI(uri) => Some((*uri).to_owned()),
        _ => None,
    });
    Some(Certificate {
        not_before: moment(certificate.validity().not_before.timestamp()),
        not_after: moment(certificate.validity().not_after.timestamp()),
        uris: uris.collect(),
    })
}

/// Names the certificate in the error if no node responded and a certificate is invalid by the local clock. Otherwise
/// returns the error unchanged.
pub(crate) fn explain(error: ClientError, files: &TlsFiles) -> ClientError {
    let (endpoint, message) = match &error {
        ClientError::Unreachable { endpoint, what } => (endpoint, what.as_str()),
        ClientError::Deadline { endpoint } => (endpoint, ""),
        _ => return error,
    };
    match client_cert_problem(&files.cert, now()).or_else(|| node_cert_problem(message, now())) {
        Some(what) => ClientError::Unreachable { endpoint: endpoint.clone(), what },
        None => error,
    }
}

/// Describes the problem if the profile's certificate is expired or not yet valid.
fn client_cert_problem(pem: &[u8], now: UnixMillis) -> Option<String> {
    let Certificate { not_before: begin, not_after: end, .. } = first_certificate(pem)?;
    if now < begin {
        return Some(format!(
            "the profile's TLS certificate is not valid before {begin}, and this machine's clock shows {now}: set \
             the clock if it is behind"
        ));
    }
    (end < now).then(|| format!("the profile's TLS certificate expired at {end}: renew it for the same key"))
}

/// Describes the problem if the rustls message says that the node's certificate is expired or not yet valid.
fn node_cert_problem(message: &str, now: UnixMillis) -> Option<String> {
    let what = match message {
        _ if message.contains("certificate not valid yet") => "is not valid yet: set the clock if it is behind",
        _ if message.contains("certificate expired") => {
            "has expired: ask its operator to renew it, or set the clock if it is ahead"
        }
        _ => return None,
    };
    Some(format!("by this machine's clock, which shows {now}, the node's TLS certificate {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_invalid_by_the_local_clock_is_reported_with_the_local_time() {
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.not_before = rcgen::date_time_ymd(2026, 3, 1);
        params.not_after = rcgen::date_time_ymd(2026, 4, 1);
        let cert = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
        let march = UnixMillis(1_772_323_200_000); // 2026-03-01T00:00:00Z
        let message = |now| client_cert_problem(cert.as_bytes(), now);
        let early = message(march.minus(420_000)).unwrap();
        assert!(
            early
                .contains("not valid before 2026-03-01T00:00:00.000Z, and this machine's clock shows 2026-02-28T23:53")
        );
        assert_eq!(message(march), None);
        assert!(message(march.plus(40 * 86_400_000)).unwrap().contains("expired at 2026-04-01"));
        assert!(
            node_cert_problem("invalid peer certificate: certificate not valid yet", march)
                .unwrap()
                .contains("if it is behind")
        );
        assert_eq!(node_cert_problem("connection refused", march), None);
    }
}
