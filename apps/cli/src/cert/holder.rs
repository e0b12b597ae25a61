//! The certificate files in a node's or client's directory. Their paths come from its `node.toml` or `profile.toml`.

use super::authority::Subject;
use super::pem::{self, Chain};
use crate::card::{Card, Entry};
use crate::output::{Shown, Usage, field};
use crate::words::quoted;
use crate::{disk, input};
use rcgen::KeyPair;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_domain::{ClientId, ClusterId, NodeName, Tenant};

pub const CONFIG: &str = "node.toml";
pub const PROFILE: &str = "profile.toml";
pub const CARD: &str = "card.toml";

/// The fields of `node.toml` that are needed here. `tallyd` validates the rest.
#[derive(Deserialize)]
pub struct NodeToml {
    pub cluster: ClusterId,
    pub name: NodeName,
    pub tls: TlsFiles,
    pub policy: Option<toml::Table>,
}

/// The fields of `profile.toml` that are needed here. The SDK cannot read a profile until its certificate exists.
#[derive(Deserialize)]
pub struct ProfileToml {
    pub cluster: ClusterId,
    pub client: ClientId,
    pub tenant: Tenant,
    pub intent_key: Option<PathBuf>,
    #[serde(flatten)]
    pub tls: TlsFiles,
}

#[derive(Deserialize)]
pub struct TlsFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// A node or a client.
pub struct Holder {
    dir: PathBuf,
    pub cluster: ClusterId,
    /// For a node, the hosts are the one in its enrolment file, followed by those in its certificate.
    pub subject: Subject,
    pub tls: TlsFiles,
    /// The enrolment file. `None` in a directory that was set up by hand.
    pub card: Option<Card>,
}

/// Reads `node.toml` or `profile.toml`.
pub fn settings<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    Ok(toml::from_str(&input::text(path)?)
        .map_err(|e| Usage(format!("{}: {}", path.display(), e.to_string().trim_end())))?)
}

impl Holder {
    /// Reads a directory.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let (cluster, subject, tls) = match (dir.join(CONFIG).exists(), dir.join(PROFILE).exists()) {
            (true, false) => {
                settings(&dir.join(CONFIG)).map(|n: NodeToml| (n.cluster, Subject::Node(n.name, Vec::new()), n.tls))?
            }
            (false, true) => {
                settings(&dir.join(PROFILE)).map(|p: ProfileToml| (p.cluster, Subject::Client(p.client), p.tls))?
            }
            _ => {
                return Err(
                    Usage(format!("{} must be a directory with either {CONFIG} or {PROFILE}", dir.display())).into()
                );
            }
        };
        let tls = TlsFiles { ca: dir.join(tls.ca), cert: dir.join(tls.cert), key: dir.join(tls.key) };
        let card = dir.join(CARD).exists().then(|| Card::read(&dir.join(CARD))).transpose()?;
        let mut hosts = Chain::read(&tls.cert).map(|chain| chain.first.hosts).unwrap_or_default();
        let mut holder = Self { dir: dir.into(), cluster, subject, tls, card };
        hosts.splice(..0, holder.host_of_card());
        holder.add_hosts(hosts);
        Ok(holder)
    }

    /// Returns the host at which peers reach the node, according to its enrolment file.
    pub fn host_of_card(&self) -> Option<String> {
        let Entry::Node(node) = &self.card.as_ref()?.entry else { return None };
        super::host(node.address.rsplit_once(':')?.0).ok()
    }

    /// Adds hosts for a node's next request; a client has none.
    pub fn add_hosts(&mut self, more: Vec<String>) {
        let Subject::Node(_, hosts) = &mut self.subject else { return };
        for host in more {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
    }

    /// Returns the path where a new key is stored until its certificate is installed.
    pub fn next_key(&self) -> PathBuf {
        disk::with_suffix(&self.tls.key, ".next")
    }

    /// Writes the certificate request for a key, and reports it with the enrolment file and the next steps.
    pub fn request(&self, key: &KeyPair, then: &str) -> anyhow::Result<Shown> {
        let (name, whom) = match &self.subject {
            Subject::Node(name, hosts) => ("node.csr", format!("--node {name} --host {}", hosts.join(" --host "))),
            Subject::Client(id) => ("client.csr", format!("--client {id}")),
        };
        let (file, hash) = (self.dir.join(name), pem::spki_sha256(key));
        disk::replace(&file, self.subject.params(&self.cluster)?.serialize_request(key)?.pem()?)?;
        let entry = self.card.as_ref().map(|card| &card.entry);
        let card_file = entry.map(|_| self.dir.join(CARD));
        let mut lines =
            entry.map_or_else(|| vec![self.subject.uri(&self.cluster), field("TLS key", &hash)], Entry::lines);
        lines.extend(card_file.iter().map(|card| field("enrolment file", card.display())));
        lines.extend([
            field("request", file.display()),
            "Have the request signed by your company's CA, or by the cluster's CA:".into(),
            format!("  tally cert sign {} --authority CA_DIR {whom} --out CERT", quoted(&file)),
            then.into(),
        ]);
        let json = json!({ "request": file, "tls_spki_sha256": hash, "card_file": card_file, "card": entry.map(Entry::to_json) });
        Ok(Shown::done(lines.join("\n"), json))
    }
}
