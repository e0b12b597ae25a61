//! `tally cluster create`: the coordinator's step. It needs no private key.

use super::cards::{self, Cards, Member};
use super::file::ClusterFile;
use crate::cert::install::verify_subject;
use anyhow::{Context as _, ensure};
use rustls::client::verify_server_name;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_cli_support::output::{CommandOutput, field};
use tally_cli_support::pem::{self, CertChain};
use tally_cli_support::{authority, disk};
use tally_client::Exit;
use tally_policy::SignedBundle;

/// `tally cluster create`
#[derive(Debug, clap::Args)]
pub struct Create {
    /// The directory with everybody's enrolment files, as NAME.toml or NAME/card.toml.
    enrolments: PathBuf,
    /// The directory with the certificates, under any names. In each file, any intermediates follow the certificate.
    ///
    /// If some are missing, the command writes their signing requests there, and exits with code 4.
    #[arg(long, value_name = "DIR")]
    certs: PathBuf,
    /// The certificate of the CA to trust. Defaults to ca.pem in --certs.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The cluster file to write. It must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    rules: super::rules::Rules,
}

impl Create {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let cards = Cards::read(&self.enrolments)?;
        let files = self.rules.files(&cards)?;
        let signed = SignedBundle::pack(&files, None, crate::policy::validity(&files, None, None))?;

        disk::make_dir(&self.certs)?;
        let issued = cards::list(&self.certs)?;
        let chains: Option<Vec<_>> = cards.members.values().map(|member| find(&issued, member)).collect();
        let Some(chains) = chains else { return self.write_requests(&cards, &issued) };

        let ca = CertChain::read(&self.ca.unwrap_or_else(|| self.certs.join(authority::CERT)))?;
        for ((name, member), chain) in cards.members.iter().zip(&chains) {
            verify(chain, member, &ca, &cards).with_context(|| format!("cannot use the certificate of {name}"))?;
        }

        let file = ClusterFile::new(signed, ca, chains)?;
        disk::create(&self.out, file.text()?, disk::Mode::Public)?;
        file.report(&self.out)
    }

    fn write_requests(&self, cards: &Cards, issued: &BTreeSet<PathBuf>) -> anyhow::Result<CommandOutput> {
        let mut lines = vec!["NOT READY: the CA must issue these certificates, with exactly these names".to_owned()];
        let mut requests = Vec::new();
        for (name, member) in cards.members.iter().filter(|(_, member)| find(issued, member).is_none()) {
            let file = self.certs.join(format!("{name}.csr"));
            disk::replace(&file, &member.csr)?;

            let uri = member.subject.uri(&cards.cluster);
            lines.extend([file.display().to_string(), field("URI", &uri)]);
            lines.extend(member.subject.hosts().iter().map(|host| field("host", host)));
            requests.push(json!({ "file": file, "uri": uri, "hosts": member.subject.hosts() }));
        }
        lines.push(format!("Put them and ca.pem into {}, and repeat this command.", self.certs.display()));
        Ok(CommandOutput::with_exit(Exit::NeedsApproval, lines.join("\n"), json!({ "requests": requests })))
    }
}

/// The member's certificate. If it was issued again, that is the one which expires last.
fn find(files: &BTreeSet<PathBuf>, member: &Member) -> Option<CertChain> {
    let issued = files.iter().filter_map(|path| CertChain::read(path).ok());
    let own = issued.filter(|chain| chain.first_details.spki_sha256 == pem::spki_sha256(&member.key));
    own.max_by_key(|chain| chain.first_details.not_after)
}

/// Applies the nodes' checks. Also refuses a client with a node's host, which a CA may have copied from its request.
fn verify(own: &CertChain, member: &Member, ca: &CertChain, cards: &Cards) -> anyhow::Result<()> {
    verify_subject(&cards.cluster, &member.subject, own, ca)?;

    let leaf = ParsedCertificate::try_from(own.certificates.first().context("it is missing")?)?;
    if member.subject.hosts().is_empty() {
        for host in cards.members.values().flat_map(|other| other.subject.hosts()) {
            let is_for_host = verify_server_name(&leaf, &ServerName::try_from(host.as_str())?).is_ok();
            ensure!(!is_for_host, "it would let a client pose as the node at {host}");
        }
    }
    Ok(())
}
