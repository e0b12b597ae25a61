//! `tally cert renew`: writes the signing request for the next TLS certificate of a node or client. The key and
//! certificate in use stay as they are.

use super::holder::{ENROLMENT_FILE, TlsOwner};
use crate::enrolment::Entry;
use std::path::PathBuf;
use tally_cli_support::authority::Subject;
use tally_cli_support::disk;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem;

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
        let (mut holder, dir) = (TlsOwner::open(&self.dir)?, shell_quote(&self.dir));
        holder.add_hosts(self.hosts.clone());
        let (enrolment_command, enrol) = match &holder.subject {
            Subject::Node(_, hosts) if hosts.is_empty() => {
                return Err(UsageError(
                    "no enrolment file or TLS certificate contains this node's host name; pass --host".into(),
                )
                .into());
            }
            Subject::Client(_) if !self.hosts.is_empty() => {
                return Err(UsageError("a client's certificate has no hosts; leave out --host".into()).into());
            }
            Subject::Node(..) => (format!("tally node enrolment {dir} --address HOST:PORT"), "tally policy nodes"),
            Subject::Client(_) => (format!("tally client enrolment {dir}"), "tally policy enrol"),
        };
        let next = holder.next_key();
        if self.new_key && holder.enrolment.is_none() {
            return Err(UsageError(format!(
                "a new key needs an enrolment file for the roster; create one first: {enrolment_command}"
            ))
            .into());
        }
        let key = match self.new_key {
            false => pem::read_key(&holder.tls.key)?,
            true if next.exists() => pem::read_key(&next)?,
            true => pem::create_key(&next)?,
        };
        let Some(enrolment) = holder.enrolment.as_mut().filter(|_| self.new_key) else {
            // The roster does not change, so the enrolment file is not needed.
            holder.enrolment = None;
            return holder.write_csr(&key, &format!("Then: tally cert install {dir} CERT"));
        };
        match &mut enrolment.entry {
            Entry::Node(node) => node.tls_spki_sha256 = pem::spki_sha256(&key),
            Entry::Client(client) => client.tls_spki_sha256 = vec![pem::spki_sha256(&key)],
        }
        disk::replace(&self.dir.join(ENROLMENT_FILE), enrolment.text())?;
        let install = format!("tally cert install {dir} CERT --bundle FILE");
        holder.write_csr(
            &key,
            &format!("Send the enrolment file to the admins (`{enrol}`). When their bundle is active: {install}"),
        )
    }
}
