//! The expiry times of this node's own certificates.

use crate::net::caller;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use std::sync::Arc;
use tally_domain::UnixMillis;

/// When a node's certificates expire.
#[derive(Debug, Clone, Copy)]
pub struct CertExpiry {
    /// The earliest expiry in the node's certificate chain.
    pub own: UnixMillis,
    /// The expiry of the authority above the chain. rustls accepts an expired authority; other libraries do not.
    pub authority: UnixMillis,
}

impl CertExpiry {
    /// Finds the expiry times for a chain. During a rotation, the authority file may hold several certificates. The one
    /// that issued this chain is used. If two have the same key, the later expiry is used.
    pub fn for_chain(
        chain: &[CertificateDer<'_>],
        authorities: &[CertificateDer<'static>],
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        let expiry = |certificate: &CertificateDer<'_>| caller::expires_at(certificate);
        let issuer_expiry =
            authorities.iter().filter(|one| is_issued_by(chain, one, provider)).filter_map(expiry).max();
        Self {
            own: chain.iter().filter_map(expiry).min().unwrap_or(UnixMillis(0)),
            // If none has certified the chain, the chain is not valid now, which is reported elsewhere.
            authority: issuer_expiry.or_else(|| authorities.iter().filter_map(expiry).min()).unwrap_or(UnixMillis(0)),
        }
    }
}

fn is_issued_by(
    chain: &[CertificateDer<'_>],
    authority: &CertificateDer<'static>,
    provider: &Arc<CryptoProvider>,
) -> bool {
    let mut root = RootCertStore::empty();
    let added = root.add(authority.clone()).is_ok();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(root), provider.clone()).build();
    match (chain.split_first(), verifier) {
        (Some((leaf_cert, intermediates)), Ok(verifier)) if added => {
            verifier.verify_client_cert(leaf_cert, intermediates, UnixTime::now()).is_ok()
        }
        _ => false,
    }
}
