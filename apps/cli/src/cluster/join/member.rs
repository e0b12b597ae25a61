//! Compares a person's own keys with the cluster file, and installs their certificates.

use crate::cert::holder::{CONFIG, PROFILE, TlsIdentity};
use crate::cert::install::verify_chain;
use crate::cluster::file::ClusterFile;
use crate::enrolment::{Entry, OPERATOR_GROUP};
use crate::policy::is_client_of;
use crate::setup::{ADMIN_KEY, OPERATOR_DIR, client};
use anyhow::{Context as _, bail, ensure};
use std::path::{Path, PathBuf};
use tally_cli_support::pem::{self, CertChain};
use tally_cli_support::{authority, disk, input, keyfile};
use tally_client::ENDPOINTS_MAX;

/// A node or client whose certificate has been verified.
pub struct Member {
    identity: TlsIdentity,
    certificate: String,
    profile: PathBuf,
    pub is_admitted: bool,
}

/// Checks everything that the owner of `dir` answers for. The CA's holder has nothing to install. `certs` holds the
/// certificates for a cluster that already runs.
pub fn check_all(dir: &Path, file: &ClusterFile, certs: Option<&Path>) -> anyhow::Result<Vec<Member>> {
    if dir.join(CONFIG).exists() {
        return check_machine(dir, file, certs);
    }
    if !dir.join(PROFILE).exists() {
        let ca = dir.join(authority::CERT);
        ensure!(ca.exists(), "{} is not the directory of a node, an admin, a client or the CA", dir.display());
        return check_ca(&ca, file).map(|()| Vec::new());
    }

    let own = client::roster_entry(dir)?;
    file.check_client(&own)?;
    if dir.join(ADMIN_KEY).exists() {
        file.check_admin(own.id.as_str(), &keyfile::read(&dir.join(ADMIN_KEY))?.verifying_key())?;
    } else if certs.is_none() {
        file.check_not_admin(own.id.as_str())?;
    }
    Ok(vec![Member::check(dir, own.id.as_str(), file, certs)?])
}

fn check_machine(dir: &Path, file: &ClusterFile, certs: Option<&Path>) -> anyhow::Result<Vec<Member>> {
    let roster = file.bundle.roster();
    let identity = TlsIdentity::open(dir)?;
    let Some(Entry::Node(mut node)) = identity.enrolment.map(|enrolment| enrolment.entry) else {
        bail!("{} has no enrolment file of a node; `tally node enrolment` writes it", dir.display());
    };
    node.tls_spki_sha256 = pem::spki_sha256(&pem::read_key(&identity.tls.key)?);
    let name = &node.name;
    ensure!(roster.node(name) == Some(&node), "the file does not list {name} with its own keys, address and role");
    let member = Member::check(dir, name.as_str(), file, certs)?;

    let dir = dir.join(OPERATOR_DIR);
    if !dir.join(PROFILE).exists() {
        let is_invented = certs.is_none() && roster.clients.iter().any(|client| is_client_of(name, client));
        ensure!(!is_invented, "the file lists an operator's client for {name}, but this machine has none");
        return Ok(vec![member]);
    }
    let own = client::roster_entry(&dir)?;
    // A running cluster admits this client later, with a time-locked bundle.
    if certs.is_none() || roster.earlier.is_empty() {
        file.check_client(&own)?;
    }
    if roster.client(&own.id).is_some_and(|listed| listed.intent_key == own.intent_key) {
        file.check_only_group(own.id.as_str(), OPERATOR_GROUP)?;
    }
    let client = Member::check(&dir, own.id.as_str(), file, certs)?;
    Ok(vec![member, Member { is_admitted: file.check_client(&own).is_ok(), ..client }])
}

fn check_ca(own: &Path, file: &ClusterFile) -> anyhow::Result<()> {
    ensure!(CertChain::read(own)?.certificates == file.ca.certificates, "the file's CA differs from {}", own.display());
    Ok(())
}

impl Member {
    fn check(dir: &Path, name: &str, file: &ClusterFile, certs: Option<&Path>) -> anyhow::Result<Self> {
        let identity = TlsIdentity::open(dir)?;
        ensure!(identity.cluster == file.bundle.roster().cluster, "the file is not for cluster {}", identity.cluster);
        if identity.tls.ca.exists() {
            check_ca(&identity.tls.ca, file)?;
        }

        let key = pem::spki_sha256(&pem::read_key(&identity.tls.key)?);
        let separate = certs.map(|certs| CertChain::read(&certs.join(format!("{name}.pem")))).transpose()?;
        let chain = separate.as_ref().map_or_else(|| file.certificate(&key), Ok)?;
        ensure!(chain.first_details.spki_sha256 == key, "the certificate of {name} is for another key");
        verify_chain(&identity, chain, &file.ca)
            .with_context(|| format!("nodes would refuse the certificate of {name}"))?;
        if identity.tls.cert.exists() {
            let kept = verify_chain(&identity, &CertChain::read(&identity.tls.cert)?, &file.ca);
            kept.with_context(|| format!("nodes would refuse {}; remove it", identity.tls.cert.display()))?;
        }
        Ok(Self { identity, certificate: chain.text()?, profile: dir.join(PROFILE), is_admitted: true })
    }

    /// Adds what is missing, and replaces nothing.
    pub fn install(&self, file: &ClusterFile) -> anyhow::Result<()> {
        let tls = &self.identity.tls;
        for (path, text) in [(&tls.ca, &file.ca.text()?), (&tls.cert, &self.certificate)] {
            if !path.exists() {
                disk::create(path, text, disk::Mode::Public)?;
            }
        }
        if !self.profile.exists() {
            return Ok(());
        }

        let nodes = file.bundle.roster().nodes.iter().take(ENDPOINTS_MAX);
        let endpoints: Vec<_> = nodes.map(|node| format!("https://{}", node.address)).collect();
        let line = format!("endpoints = {}", toml::Value::from(endpoints));
        disk::replace(&self.profile, input::text(&self.profile)?.replace("endpoints = []", &line))
    }
}
