//! Explains why a server's certificate is refused although OpenSSL accepts it.

/// Each refusal, with its explanation. rustls has no variants for them, so they are recognized by name. The texts are
/// short because the outbound process cuts its errors at 300 bytes.
const REFUSALS: [(&str, &str); 2] = [
    ("CaUsedAsEndEntity", "it is marked as a certificate authority"),
    ("UnsupportedCertVersion", "it is not X.509 version 3"),
];

/// Returns the cause and the remedy, if a connection's error message names one of these refusals.
pub fn explain_refusal(message: &str) -> Option<String> {
    let (name, cause) = REFUSALS.iter().find(|(name, _)| message.contains(name))?;
    Some(format!(
        "invalid peer certificate: {cause} ({name}); reissue the server's certificate with the extensions \
         basicConstraints=CA:FALSE and subjectAltName"
    ))
}
