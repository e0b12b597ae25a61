//! `tally node init`, `tally admin init` and `tally client init`: create keys and configuration on the machine that
//! will use them. Each writes the enrolment file last, which marks the directory as complete.

pub mod admin;
pub mod client;
mod hsm_access;
pub mod join;
pub mod node;
pub mod packaged;
pub mod pin;
mod recovery;
mod repeat;

use crate::cert;
use crate::cert::holder::ENROLMENT_FILE;
use crate::enrolment::card::Attachment;
use crate::enrolment::{Enrolment, Entry};
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::authority::CertSubject;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::input;
use tally_cli_support::output::{CommandOutput, field};
use tally_domain::next_step::{Actor, NextStep, shell_quote};

pub const ADMIN_KEY: &str = "admin.key";
pub const ADMIN_PUBLIC_KEY: &str = "admin.key.pub";
/// The directory of the operator's client, within the node's.
pub const OPERATOR_DIR: &str = "client";

/// `host:port`
#[derive(Debug, Clone)]
pub struct Address {
    host: String,
    port: u16,
}

impl std::str::FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let read = || {
            let (host, port) = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/').rsplit_once(':')?;
            // A roster allows no underscore in a host, and peers cannot connect to a wildcard address.
            let is_valid_host = host.contains(':') == host.starts_with('[')
                && !host.contains('_')
                && !["0.0.0.0", "[::]"].contains(&host);
            Some(Self {
                host: cert::host(host).ok().filter(|_| is_valid_host)?,
                port: port.parse().ok().filter(|port| *port != 0)?,
            })
        };
        read().ok_or(
            "expected the host and port at which the node is reached, such as node-1.example:7101, 10.0.0.1:7101 or \
             [fd00::1]:7101",
        )
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Writes a public file, unless an interrupted run has left the same one.
fn create_once(file: &Path, text: &str) -> anyhow::Result<()> {
    if input::text(file).is_ok_and(|existing| existing == text) {
        Ok(())
    } else {
        disk::create(file, text, Mode::Public)
    }
}

fn request_file(dir: &Path, entry: &Entry) -> PathBuf {
    dir.join(if matches!(entry, Entry::Node(_)) { "node.csr" } else { "client.csr" })
}

/// Writes the enrolment file. An existing request file is kept, because it may belong to a renewal.
fn write_enrolment(
    dir: &Path,
    enrolment: &Enrolment,
    subject: &CertSubject,
    key: &rcgen::KeyPair,
) -> anyhow::Result<()> {
    let csr = subject.params(&enrolment.cluster)?.serialize_request(key)?.pem()?;
    let request = request_file(dir, &enrolment.entry);
    if !request.exists() {
        disk::create(&request, &csr, Mode::Public)?;
    }

    let optional = |file: PathBuf| file.exists().then(|| input::text(&file)).transpose();
    let (admin_key, operator) = match enrolment.entry {
        Entry::Node(_) => (None, optional(dir.join(OPERATOR_DIR).join(ENROLMENT_FILE))?),
        Entry::Client(_) => (optional(dir.join(ADMIN_PUBLIC_KEY))?.map(|key| key.trim().to_owned()), None),
    };
    let attachment = Attachment { version: env!("CARGO_PKG_VERSION").into(), csr, admin_key, operator };
    disk::replace(&dir.join(ENROLMENT_FILE), format!("{}\n{}", enrolment.text(), attachment.text()?))
}

/// Describes a complete directory. It reads no private key, because a TPM may have sealed that.
fn report(dir: &Path, changed: bool) -> anyhow::Result<CommandOutput> {
    let file = dir.join(ENROLMENT_FILE);
    let entry = Enrolment::read(&file)?.entry;
    let request = request_file(dir, &entry);
    let tls_key = match &entry {
        Entry::Node(node) => Some(&node.tls_spki_sha256),
        Entry::Client(client) => client.tls_spki_sha256.first(),
    };

    let mut lines = entry.lines();
    lines.extend([field("enrolment file", file.display()), field("request", request.display())]);
    lines.push(field("changed", if changed { "yes" } else { "no, it was already set up" }));
    let json = json!({
        "card_file": file, "card": entry.to_json(), "request": request, "tls_spki_sha256": tls_key, "changed": changed,
    });
    Ok(CommandOutput::success(lines.join("\n"), json))
}

/// The steps from an enrolment file to a new cluster.
fn later_rounds(dir: &Path) -> Vec<NextStep> {
    vec![
        NextStep::new(Actor::You, "give the enrolment file to the coordinator, and directly to the CA's holder"),
        NextStep::new(
            Actor::Authority,
            "in round 2, issue the certificates for the coordinator's `tally cluster create`",
        )
        .command("tally cert issue --authority CA_DIR --new-authority CLUSTER --out CERTS_DIR --enrolments CARDS_DIR"),
        NextStep::new(Actor::You, "in round 3, join with the file that the admins have signed")
            .command(format!("tally cluster join CLUSTER_FILE {}", shell_quote(dir))),
    ]
}
