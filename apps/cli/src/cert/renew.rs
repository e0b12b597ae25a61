//! `tally cert renew`: writes the signing request for the next TLS certificate of a node or client. The key and
//! certificate in use stay as they are.

use super::holder::{ENROLMENT_FILE, TlsIdentity};
use crate::enrolment::Entry;
use std::path::PathBuf;
use tally_cli_support::authority::CertSubject;
use tally_cli_support::disk;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem;
use tally_domain::next_step::{Actor, NextStep, shell_quote};

/// `tally cert renew`
#[derive(Debug, clap::Args)]
pub struct Renew {
    /// The directory that contains the node's node.toml or the client's profile.toml.
    dir: PathBuf,
    /// Request the certificate for a new TLS key.
    ///
    /// The new key is stored next to the current one, and cannot be installed until a bundle lists it. Running the
    /// command again reuses this pending key.
    #[arg(long)]
    new_key: bool,
    /// An additional host name or IP address at which the node is reached. May be repeated.
    #[arg(long = "host", value_name = "HOST", value_parser = super::host)]
    hosts: Vec<String>,
}

impl Renew {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let mut tls_identity = TlsIdentity::open(&self.dir)?;
        let dir = shell_quote(&self.dir);
        tls_identity.add_hosts(self.hosts.clone());
        let (enrolment_command, admin_command) = match &tls_identity.subject {
            CertSubject::Node(_, hosts) if hosts.is_empty() => {
                return Err(UsageError(
                    "no enrolment file or TLS certificate contains this node's host name; pass --host".into(),
                )
                .into());
            }
            CertSubject::Client(_) if !self.hosts.is_empty() => {
                return Err(UsageError("a client's certificate has no hosts; leave out --host".into()).into());
            }
            CertSubject::Node(..) => (format!("tally node enrolment {dir} --address HOST:PORT"), "tally policy nodes"),
            CertSubject::Client(_) => (format!("tally client enrolment {dir}"), "tally policy enrol"),
        };
        let pending_key_path = tls_identity.pending_key_path();
        if self.new_key && tls_identity.enrolment.is_none() {
            return Err(UsageError(format!(
                "a new key needs an enrolment file for the roster; create one first: {enrolment_command}"
            ))
            .into());
        }
        let key = match self.new_key {
            false => pem::read_key(&tls_identity.tls.key)?,
            true if pending_key_path.exists() => pem::read_key(&pending_key_path)?,
            true => pem::create_key(&pending_key_path)?,
        };
        let Some(enrolment) = tls_identity.enrolment.as_mut().filter(|_| self.new_key) else {
            // The roster does not change, so the enrolment file is not needed.
            tls_identity.enrolment = None;
            let install = NextStep::new(Actor::You, "install it").command(format!("tally cert install {dir} CERT"));
            return Ok(tls_identity.write_csr(&key)?.next_steps([install]));
        };
        match &mut enrolment.entry {
            Entry::Node(node) => node.tls_spki_sha256 = pem::spki_sha256(&key),
            Entry::Client(client) => client.tls_spki_sha256 = vec![pem::spki_sha256(&key)],
        }
        disk::replace(&self.dir.join(ENROLMENT_FILE), enrolment.text())?;
        let install = format!("tally cert install {dir} CERT --bundle FILE");
        let enrol = format!("{admin_command} POLICY_DIR {}", shell_quote(&self.dir.join(ENROLMENT_FILE)));
        Ok(tls_identity.write_csr(&key)?.next_steps([
            NextStep::new(Actor::Admin, "confirm the new key with its owner, and add it to the roster").command(enrol),
            NextStep::new(Actor::You, "when that bundle is active, install the certificate").command(install),
        ]))
    }
}
