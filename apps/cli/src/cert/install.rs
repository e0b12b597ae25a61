//! `tally cert install`: validates a certificate before it replaces a working one.

use super::holder::{PROFILE, TlsIdentity};
use anyhow::Context as _;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, RootCertStore};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tally_cli_support::authority::CertSubject;
use tally_cli_support::bundle::read;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem::{self, CertChain};
use tally_cli_support::{disk, input};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::secret::is_systemd_or_kubernetes_secret;

/// `tally cert install`
#[derive(Debug, clap::Args)]
pub struct Install {
    /// The directory that contains the node's node.toml or the client's profile.toml.
    pub dir: PathBuf,
    /// A file with the certificate, followed by the certificates of any intermediate CAs.
    pub cert: PathBuf,
    /// A CA certificate to trust in addition to those already trusted. Required for the first installation.
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// The active signed bundle. Required if the certificate is for a new key.
    ///
    /// The bundle's roster must list the new key. Get the bundle with `tally policy fetch`.
    #[arg(long, value_name = "FILE")]
    pub bundle: Option<PathBuf>,
}

impl Install {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let TlsIdentity { subject, tls, .. } = TlsIdentity::open(&self.dir)?;
        let step = match (subject, tls.cert.exists()) {
            (CertSubject::Node(name, _), true) => {
                NextStep::new(Actor::Operator(name), "send SIGHUP to a running node to load the new TLS certificate")
            }
            (CertSubject::Node(name, _), false) => {
                NextStep::new(Actor::Operator(name), "confirm the bundle's digest with the other operators, and pin it")
                    .command(format!("tally node pin {} BUNDLE --digest DIGEST", shell_quote(&self.dir)))
            }
            (CertSubject::Client(_), true) => NextStep::new(
                Actor::ClientOwner,
                "check that the client's running programs log a reload, and restart any that do not",
            ),
            (CertSubject::Client(_), false) => {
                NextStep::new(Actor::ClientOwner, "when the nodes run with a bundle that lists this client, test it")
                    .command(format!("tally node status --profile {}", shell_quote(&self.dir.join(PROFILE))))
            }
        };
        Ok(self.install()?.next_steps([step]))
    }

    /// Verifies and installs the certificate.
    pub fn install(&self) -> anyhow::Result<CommandOutput> {
        let tls_identity = TlsIdentity::open(&self.dir)?;
        let chain = CertChain::read(&self.cert)?;
        let tls = &tls_identity.tls;
        let hash = &chain.first_details.spki_sha256;
        let cert_path = self.cert.display();
        let matches_key = |key: &Path| anyhow::Ok(key.exists() && pem::spki_sha256(&pem::read_key(key)?) == *hash);
        let is_new_key = matches_key(&tls_identity.pending_key_path())?;
        if !is_new_key && !matches_key(&tls.key)? {
            return Err(UsageError(format!(
                "the first certificate in {cert_path} does not match the private key {}",
                tls.key.display()
            ))
            .into());
        }
        let authorities = self.authorities(&tls.ca)?;
        verify_chain(&tls_identity, &chain, &authorities)
            .map_err(|why| UsageError(format!("nodes would refuse {cert_path}: {why}")))?;
        [&tls.ca, &tls.cert].into_iter().try_for_each(|file| must_hold_no_key(file))?;
        let mut next_steps = Vec::new();
        if is_new_key {
            self.must_be_in_roster(&tls_identity, hash)?;
        }
        if self.ca.is_some() {
            disk::replace(&tls.ca, authorities.text()?)?;
        }
        // If the command is interrupted between the key and the certificate, running it again completes the change.
        if is_new_key && let Some(old) = promote_next_key(&tls_identity, hash)? {
            next_steps.push(NextStep::new(
                Actor::You,
                format!("delete the old key {} once the new one works", old.display()),
            ));
        }
        let expiry = chain.first_details.not_after;
        if CertChain::read(&tls.cert).is_ok_and(|old| expiry < old.first_details.not_after) {
            let action = format!("renew this certificate before {expiry}: it expires sooner than the one it replaces");
            next_steps.push(NextStep::new(Actor::You, action));
        }
        disk::replace(&tls.cert, chain.text()?)?;
        Ok(super::render_written(&tls.cert)?.next_steps(next_steps))
    }

    /// Returns the CAs to trust. Existing CAs are kept, because peers may still use certificates that they issued.
    fn authorities(&self, trusted_ca_file: &Path) -> anyhow::Result<CertChain> {
        let given = self.ca.as_deref().map(CertChain::read).transpose()?;
        if !trusted_ca_file.exists() {
            return Ok(given
                .ok_or_else(|| UsageError("no CA is trusted yet; pass the CA certificate with --ca FILE".into()))?);
        }
        let mut chain = CertChain::read(trusted_ca_file)?;
        let new_ca_certs: Vec<_> = given
            .into_iter()
            .flat_map(|given| given.certificates)
            .filter(|ca_cert| !chain.certificates.contains(ca_cert))
            .collect();
        chain.certificates.extend(new_ca_certs);
        Ok(chain)
    }

    /// Checks that the roster lists the new key. Otherwise a node would not start, and a client would be rejected.
    fn must_be_in_roster(&self, tls_identity: &TlsIdentity, hash: &str) -> anyhow::Result<()> {
        let missing_bundle_message = "this TLS certificate is for the new key, which the roster must list first; \
             pass the active bundle with --bundle FILE";
        let file = self.bundle.as_deref().ok_or_else(|| UsageError(missing_bundle_message.into()))?;
        let bundle = read::load(file)?.bundle;
        let is_listed = match &tls_identity.subject {
            CertSubject::Node(name, _) => bundle.roster().node(name).is_some_and(|node| node.has_tls_key(hash)),
            CertSubject::Client(id) => {
                bundle.roster().client(id).is_some_and(|c| c.tls_spki_sha256.iter().any(|key| key == hash))
            }
        };
        let message = format!(
            "{} does not list the new key yet; send the enrolment file to the admins, and wait for the next bundle",
            file.display()
        );
        if is_listed { Ok(()) } else { Err(UsageError(message).into()) }
    }
}

/// Fails if the file contains a private key. Some operators store the key and the certificate in one file.
fn must_hold_no_key(file: &Path) -> anyhow::Result<()> {
    if file.exists() && zeroize::Zeroizing::new(input::text(file)?).contains("PRIVATE KEY-----") {
        return Err(UsageError(format!(
            "{} holds a private key too; move that into a file of its own",
            file.display()
        ))
        .into());
    }
    Ok(())
}

/// Replaces the current key with the pending one. Returns the new path of the old key, if it still existed.
fn promote_next_key(tls_identity: &TlsIdentity, hash: &str) -> anyhow::Result<Option<PathBuf>> {
    let key = &tls_identity.tls.key;
    let next = tls_identity.pending_key_path();
    let old = key.exists().then(|| disk::with_suffix(key, &format!(".before-{hash:.8}")));
    old.as_deref().map(disk::must_be_new).transpose()?;
    let swap = || {
        if let Some(old) = &old {
            disk::copy_owner(&next, key)?;
            // A node may read a key that root owns through its group.
            let current = key.metadata()?;
            let new = next.metadata()?;
            if is_systemd_or_kubernetes_secret(current.mode() & 0o777, new.uid()) {
                std::fs::set_permissions(&next, current.permissions())?;
            }
            std::fs::rename(key, old)?;
        }
        std::fs::rename(&next, key)?;
        disk::sync_parent_dir(key)
    };
    swap().with_context(|| format!("cannot put {} in place", next.display()))?;
    Ok(old)
}

/// Verifies the chain with the verifiers that nodes use: as a TLS client and, for a node, also as a TLS server.
pub fn verify_chain(tls_identity: &TlsIdentity, chain: &CertChain, authorities: &CertChain) -> anyhow::Result<()> {
    // Without an enrolment file, any host in the old certificate could be the one in the roster.
    let subject = match (&tls_identity.subject, tls_identity.enrolled_host()) {
        (CertSubject::Node(name, _), Some(host)) => &CertSubject::Node(name.clone(), vec![host]),
        (subject, _) => subject,
    };
    verify_subject(&tls_identity.cluster, subject, chain, authorities)
}

/// As [`verify_chain`], without the subject's directory.
pub fn verify_subject(
    cluster: &tally_domain::ClusterId,
    subject: &CertSubject,
    chain: &CertChain,
    authorities: &CertChain,
) -> anyhow::Result<()> {
    let uri = subject.uri(cluster);
    anyhow::ensure!(
        chain.first_details.uris == [uri.as_str()],
        "the certificate needs exactly one URI among its subject alternative names, and it must be {uri}"
    );
    let mut roots = RootCertStore::empty();
    authorities.certificates.iter().try_for_each(|ca_cert| roots.add(ca_cert.clone()))?;
    let roots = Arc::new(roots);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let (end_entity, intermediates) = chain.certificates.split_first().context("the chain holds no certificate")?;
    let client_verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
    client_verifier.verify_client_cert(end_entity, intermediates, UnixTime::now()).map_err(|error| match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            anyhow::anyhow!(
                "no trusted authority has signed the certificate; append the intermediate certificates, or specify \
                 the authority with --ca"
            )
        }
        other => other.into(),
    })?;
    let server_verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build()?;
    for name in subject.hosts().iter().filter_map(|host| ServerName::try_from(host.as_str()).ok()) {
        server_verifier.verify_server_cert(end_entity, intermediates, &name, &[], UnixTime::now())?;
    }
    Ok(())
}
