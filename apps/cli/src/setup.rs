//! `tally node init` and `tally client init`: create the keys and configuration of a new node or client. They run on
//! the machine that will use the keys.

pub mod client;
mod join;
pub mod node;
mod pin;
mod recovery;

use crate::cert;
use crate::cert::holder::{ENROLMENT_FILE, TlsIdentity};
use crate::enrolment::Enrolment;
use serde_json::json;
use std::path::Path;
use tally_cli_support::disk;
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::pem;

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

/// Fails if the directory contains one of these files. Other files, such as the PIN file, are allowed.
fn must_be_unused(dir: &Path, files: &[&str]) -> anyhow::Result<()> {
    use cert::holder::{CONFIG, PROFILE};
    files.iter().chain(&[CONFIG, PROFILE, ENROLMENT_FILE]).try_for_each(|name| disk::must_be_new(&dir.join(name)))?;
    Ok(())
}

/// Writes the first certificate request. Call this after writing the enrolment file.
fn write_first_csr(dir: &Path) -> anyhow::Result<CommandOutput> {
    let tls_identity = TlsIdentity::open(dir)?;
    tls_identity.write_csr(&pem::read_key(&tls_identity.tls.key)?)
}

fn write_enrolment(dir: &Path, enrolment: &Enrolment) -> anyhow::Result<CommandOutput> {
    let file = dir.join(ENROLMENT_FILE);
    disk::replace(&file, enrolment.text())?;
    let text = format!("{}\n{}", enrolment.entry.lines().join("\n"), field("enrolment file", file.display()));
    Ok(CommandOutput::success(text, json!({ "card_file": file, "card": enrolment.entry.to_json() })))
}
