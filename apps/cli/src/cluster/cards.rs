//! A directory with everybody's enrolment files, as the CA's holder and the coordinator read it.

use crate::cert::holder::ENROLMENT_FILE;
use crate::enrolment::{Applicant, Card};
use anyhow::{Context as _, ensure};
use rustls::pki_types::CertificateSigningRequestDer;
use rustls::pki_types::pem::PemObject as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use tally_cli_support::authority::CertSubject;
use tally_cli_support::pem::{self, CsrKey};
use tally_domain::ClusterId;

pub struct Cards {
    pub cluster: ClusterId,
    pub all: Vec<Card>,
    /// By name, which no client shares with a node.
    pub members: BTreeMap<String, Member>,
}

/// A node or client that needs a certificate. The subject comes from its entry, never from its request.
pub struct Member {
    pub subject: CertSubject,
    pub key: CsrKey,
    pub csr: String,
}

impl Cards {
    pub fn read(dir: &Path) -> anyhow::Result<Self> {
        let paths = list(dir)?.into_iter().map(|path| if path.is_dir() { path.join(ENROLMENT_FILE) } else { path });
        let mut cards = None;
        for path in paths.filter(|path| path.extension().is_some_and(|end| end == "toml")) {
            let card = Card::read(&path)?;
            let empty = Self { cluster: card.cluster.clone(), all: Vec::new(), members: BTreeMap::new() };
            cards.get_or_insert(empty).add(card).with_context(|| format!("cannot use {path:?}"))?;
        }
        cards.with_context(|| format!("{} holds no enrolment file: NAME.toml or NAME/card.toml", dir.display()))
    }

    fn add(&mut self, card: Card) -> anyhow::Result<()> {
        ensure!(card.cluster == self.cluster, "it is for `{}`, but another is for `{}`", card.cluster, self.cluster);
        let own = env!("CARGO_PKG_VERSION");
        let advice = "install one version everywhere, and run `tally node enrolment` or `tally client enrolment`";
        ensure!(card.version == own, "it is from tally {:?}, but this is {own:?}; {advice}", card.version);

        if let Some(Applicant { entry, csr }) = &card.node {
            let host = entry.address.rsplit_once(':').and_then(|(host, _)| crate::cert::host(host).ok());
            let subject = CertSubject::Node(entry.name.clone(), vec![host.context("its address is not HOST:PORT")?]);
            self.add_member(entry.name.as_str(), subject, csr, &entry.tls_spki_sha256)?;
        }
        if let Some(Applicant { entry, csr }) = &card.client {
            let hash = entry.tls_spki_sha256.first().context("it has no TLS key")?;
            self.add_member(entry.id.as_str(), CertSubject::Client(entry.id.clone()), csr, hash)?;
        }
        self.all.push(card);
        Ok(())
    }

    fn add_member(&mut self, name: &str, subject: CertSubject, csr: &str, hash: &str) -> anyhow::Result<()> {
        let der = CertificateSigningRequestDer::from_pem_slice(csr.as_bytes()).ok().context("a request is damaged")?;
        let key = CsrKey::parse(&der).map_err(|why| anyhow::anyhow!("the request of {name} {why}"))?;
        ensure!(pem::spki_sha256(&key) == hash, "the request of {name} is not for its TLS key");

        let other = self.members.insert(name.into(), Member { subject, key, csr: csr.into() });
        ensure!(other.is_none(), "another node or client is also named {name}");
        Ok(())
    }
}

/// The paths in a directory, in a fixed order.
pub fn list(dir: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let entries = dir.read_dir().with_context(|| format!("cannot read {}", dir.display()))?;
    entries.map(|entry| Ok(entry?.path())).collect()
}
