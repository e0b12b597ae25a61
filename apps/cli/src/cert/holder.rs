//! The certificate files in a node's or client's directory. Their paths come from its `node.toml` or `profile.toml`.

use crate::enrolment::{Enrolment, Entry};
use rcgen::KeyPair;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::authority::CertSubject;
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::pem::{self, CertChain};
use tally_cli_support::{disk, input};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::{ClientId, ClusterId, NodeName, Tenant};

pub const CONFIG: &str = "node.toml";
pub const PROFILE: &str = "profile.toml";
pub const ENROLMENT_FILE: &str = "card.toml";

/// The fields of `node.toml` that are needed here. `tallyd` validates the rest.
#[derive(Deserialize)]
pub struct NodeToml {
    pub cluster: ClusterId,
    pub name: NodeName,
    #[serde(default)]
    pub data_dir: PathBuf,
    pub tls: TlsFiles,
    pub policy: Option<toml::Table>,
    pub recovery: Option<RecoveryToml>,
}

#[derive(Deserialize)]
pub struct RecoveryToml {
    #[serde(alias = "medium")]
    pub backup_dir: PathBuf,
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

/// The node or client that owns a TLS key and its certificate.
pub struct TlsIdentity {
    dir: PathBuf,
    pub cluster: ClusterId,
    /// For a node, the hosts are the one in its enrolment file, followed by those in its certificate.
    pub subject: CertSubject,
    pub tls: TlsFiles,
    /// The enrolment file. `None` in a directory that was set up by hand.
    pub enrolment: Option<Enrolment>,
}

/// Reads `node.toml` or `profile.toml`.
pub fn read_settings<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = input::text(path)?;
    toml::from_str(&text).map_err(|error| {
        let lookalike = error.span().and_then(|span| tally_domain::text::describe_lookalike(&text, span.start));
        UsageError(format!("{}: {}", path.display(), lookalike.unwrap_or_else(|| error.to_string()).trim_end())).into()
    })
}

impl TlsIdentity {
    /// Reads the configuration, enrolment file and current certificate in a node's or client's directory.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        let (cluster, subject, tls) = match (dir.join(CONFIG).exists(), dir.join(PROFILE).exists()) {
            (true, false) => read_settings(&dir.join(CONFIG))
                .map(|n: NodeToml| (n.cluster, CertSubject::Node(n.name, Vec::new()), n.tls))?,
            (false, true) => read_settings(&dir.join(PROFILE))
                .map(|p: ProfileToml| (p.cluster, CertSubject::Client(p.client), p.tls))?,
            _ => {
                return Err(UsageError(format!(
                    "{} must be a directory with either {CONFIG} or {PROFILE}",
                    dir.display()
                ))
                .into());
            }
        };
        let tls = TlsFiles { ca: dir.join(tls.ca), cert: dir.join(tls.cert), key: dir.join(tls.key) };
        let enrolment =
            dir.join(ENROLMENT_FILE).exists().then(|| Enrolment::read(&dir.join(ENROLMENT_FILE))).transpose()?;
        let mut hosts = CertChain::read(&tls.cert).map(|chain| chain.first_details.hosts).unwrap_or_default();
        let mut tls_identity = Self { dir: dir.into(), cluster, subject, tls, enrolment };
        hosts.splice(..0, tls_identity.enrolled_host());
        tls_identity.add_hosts(hosts);
        Ok(tls_identity)
    }

    /// Returns the host at which peers reach the node, according to its enrolment file.
    pub fn enrolled_host(&self) -> Option<String> {
        let Entry::Node(node) = &self.enrolment.as_ref()?.entry else { return None };
        super::host(node.address.rsplit_once(':')?.0).ok()
    }

    /// Adds hosts to a node's next certificate signing request. Does nothing for a client.
    pub fn add_hosts(&mut self, new_hosts: Vec<String>) {
        let CertSubject::Node(_, hosts) = &mut self.subject else { return };
        for host in new_hosts {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
    }

    /// Returns the path where a new key is stored until its certificate is installed.
    pub fn pending_key_path(&self) -> PathBuf {
        disk::with_suffix(&self.tls.key, ".next")
    }

    /// Writes the certificate request for a key, and reports it with the enrolment file and the CA's next step.
    pub fn write_csr(&self, key: &KeyPair) -> anyhow::Result<CommandOutput> {
        let (file, issue) = self.issue_step();
        let hash = pem::spki_sha256(key);
        disk::replace(&file, self.subject.params(&self.cluster)?.serialize_request(key)?.pem()?)?;
        let entry = self.enrolment.as_ref().map(|enrolment| &enrolment.entry);
        let enrolment_file = entry.map(|_| self.dir.join(ENROLMENT_FILE));
        let mut lines =
            entry.map_or_else(|| vec![self.subject.uri(&self.cluster), field("TLS key", &hash)], Entry::lines);
        lines.extend(enrolment_file.iter().map(|enrolment| field("enrolment file", enrolment.display())));
        lines.push(field("request", file.display()));
        let json = json!({ "request": file, "tls_spki_sha256": hash, "card_file": enrolment_file, "card": entry.map(Entry::to_json) });
        Ok(CommandOutput::success(lines.join("\n"), json).next_steps([issue]))
    }

    /// The path of the certificate request, and the CA's step for it.
    pub fn issue_step(&self) -> (PathBuf, NextStep) {
        let (name, subject_args) = match &self.subject {
            CertSubject::Node(name, hosts) => ("node.csr", {
                let hosts = shell_quote(hosts.join(",").as_ref());
                format!("--node {name} {hosts}")
            }),
            CertSubject::Client(id) => ("client.csr", format!("--client {id}")),
        };
        let file = self.dir.join(name);
        let action = format!(
            "issue the certificate, with your company's tools or this command; if the CA does not exist yet, add \
             `--new-authority {}`",
            self.cluster
        );
        let issue = NextStep::new(Actor::Authority, action).command(format!(
            "tally cert issue --authority CA_DIR --out CERTS_DIR {subject_args} {}",
            shell_quote(&file)
        ));
        (file, issue)
    }
}
