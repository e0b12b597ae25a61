use super::rig::der;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::sync::Arc;
use tally_outbound::{ExpectedName, TlsSettings};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Issued without extensions. It is refused before its key is used.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIHkMIGXAhQE4tUUr0FOCwUvet1fd38nCI9cizAFBgMrZXAwFDESMBAGA1UEAwwJ
bG9jYWxob3N0MCAXDTI3MDEwMzAzMTcyNloYDzIxMjYxMjEwMDMxNzI2WjAUMRIw
EAYDVQQDDAlsb2NhbGhvc3QwKjAFBgMrZXADIQCz08LuKhsLRqCS/0/5WpqUkNh9
qwPzt0VohI+gPVbM3TAFBgMrZXADQQDB99Wqj/YFKvc38bU8Y5lDTLtJpLlhwmue
jY4OVWsNvzLmPxc1Bq12d5ns9J096mzEuHC5tTh/MaDka3AH3VcF
-----END CERTIFICATE-----
";

#[tokio::test]
async fn an_authority_and_a_version_1_certificate_are_refused_with_the_remedy() {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority = params.self_signed(&key).unwrap().der().to_vec();
    let settings = TlsSettings { roots: vec![authority.clone()], chain: Vec::new(), name: ExpectedName::Host };
    let client = TlsConnector::from(Arc::new(settings.client_config(None).unwrap()));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let key = provider.key_provider.load_private_key(PrivatePkcs8KeyDer::from(key.serialize_der()).into()).unwrap();

    for (certificate, name) in [(authority, "CaUsedAsEndEntity"), (der(VERSION_1), "UnsupportedCertVersion")] {
        let identity = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.into()], key.clone()));
        let config = rustls::ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(identity));
        let server = TlsAcceptor::from(Arc::new(config));
        let (near, far) = tokio::io::duplex(1 << 16);
        let (outcome, _) = tokio::join!(client.connect("localhost".try_into().unwrap(), near), server.accept(far));
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains(name) && error.contains("CA:FALSE and subjectAltName"), "{error}");
    }
}
