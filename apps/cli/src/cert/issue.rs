//! `tally cert issue`: issues several certificates in one visit to the offline CA.

use super::{CLIENT_DAYS, NODE_DAYS};
use crate::cluster::cards::{Cards, Member};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_cli_support::authority::{self, Authority, CertSubject, DAYS_MAX};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::pem::{CertChain, CsrKey};
use tally_domain::{ClientId, ClusterId, NodeName};

/// `tally cert issue`
#[derive(Debug, clap::Args)]
pub struct Issue {
    /// The directory of the CA.
    #[arg(long, value_name = "DIR")]
    authority: PathBuf,
    /// First create the CA for this cluster, as `tally cert authority` does.
    #[arg(long, value_name = "CLUSTER")]
    new_authority: Option<ClusterId>,
    /// A directory of enrolment files, as NAME.toml or NAME/card.toml. Get them from their owners.
    ///
    /// Each node and client gets the name in its entry, and only a node gets a host.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["nodes", "clients"])]
    enrolments: Option<PathBuf>,
    /// A node's name, its hosts (separated by commas), and its certificate signing request. May be repeated.
    #[arg(long = "node", num_args = 3, value_names = ["NAME", "HOSTS", "REQUEST"])]
    nodes: Vec<String>,
    /// A client's ID and its certificate signing request. May be repeated.
    #[arg(long = "client", num_args = 2, value_names = ["ID", "REQUEST"])]
    clients: Vec<String>,
    /// The validity period, in days. Defaults to 397 for a node and 90 for a client.
    #[arg(long, value_parser = super::days())]
    days: Option<u32>,
    /// The directory to write NAME.pem for each certificate and a copy of ca.pem to. These files must not exist.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

struct Request {
    subject: CertSubject,
    key: CsrKey,
    days: u32,
    out: PathBuf,
}

impl Issue {
    /// Checks every request and output path before it writes anything.
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let mut requests = self.requests()?;
        if let Some(dir) = &self.enrolments {
            requests.extend(self.enrolled(Cards::read(dir)?)?);
        }

        let ca_copy = self.out.join(authority::CERT);
        let mut paths = BTreeSet::from([self.authority.join(authority::CERT)]);
        for path in requests.iter().map(|request| &request.out).chain([&ca_copy]) {
            disk::must_be_new(path)?;
            if !paths.insert(path.clone()) {
                let advice = "name each node or client once, and keep --out apart from --authority";
                return Err(UsageError(format!("{} would be written twice; {advice}", path.display())).into());
            }
        }
        let ca = match &self.new_authority {
            Some(cluster) => Authority::create(&self.authority, cluster, DAYS_MAX)?,
            None if self.authority.join(authority::CERT).exists() => Authority::open(&self.authority)?,
            None => {
                let advice = "name the directory with ca.pem and ca.key, which for a development cluster is the \
                     cluster's own; only for a new cluster, add --new-authority CLUSTER";
                return Err(UsageError(format!("{} contains no CA; {advice}", self.authority.display())).into());
            }
        };
        disk::make_dir(&self.out)?;
        let mut lines = Vec::new();
        let mut issued = Vec::new();
        for Request { subject, key, days, out } in &requests {
            disk::create(out, ca.issue_certificate(subject, key, *days)?, Mode::Public)?;
            let details = CertChain::read(out)?.first_details;
            lines.push(format!("wrote {}\n{}", out.display(), details.lines().join("\n")));
            issued.push(json!({ "file": out, "certificate": details.to_json() }));
        }
        disk::create(&ca_copy, CertChain::read(&self.authority.join(authority::CERT))?.text()?, Mode::Public)?;
        if self.enrolments.is_some() {
            lines.push("First check every name and host above: clients trust whoever has such a certificate.".into());
        }
        lines.push(format!("Hand out the files in {}. Keep {} offline.", self.out.display(), self.authority.display()));
        // `tally cluster join` installs the certificates of enrolment files.
        let by_hand = requests.iter().filter(|_| self.enrolments.is_none());
        let steps = by_hand.map(|request| super::install_step(&request.subject, &request.out, &ca_copy));
        Ok(CommandOutput::success(lines.join("\n"), json!({ "certificates": issued, "ca": ca_copy })).next_steps(steps))
    }

    fn enrolled(&self, cards: Cards) -> anyhow::Result<Vec<Request>> {
        let cluster = match &self.new_authority {
            Some(cluster) => cluster.clone(),
            None => Authority::open(&self.authority)?.cluster,
        };
        anyhow::ensure!(cluster == cards.cluster, "the CA is for `{cluster}`, but the files for `{}`", cards.cluster);

        let requests = cards.members.into_iter().map(|(name, Member { subject, key, .. })| {
            let days = self.days.unwrap_or(if subject.hosts().is_empty() { CLIENT_DAYS } else { NODE_DAYS });
            Request { subject, key, days, out: self.out.join(format!("{name}.pem")) }
        });
        Ok(requests.collect())
    }

    fn requests(&self) -> anyhow::Result<Vec<Request>> {
        let request = |name: &str, subject, file: &str, default_days| {
            let days = self.days.unwrap_or(default_days);
            let out = self.out.join(format!("{name}.pem"));
            anyhow::Ok(Request { subject, key: CsrKey::read(file.as_ref())?, days, out })
        };
        let mut all = Vec::new();
        for [name, hosts, file] in self.nodes.as_chunks::<3>().0 {
            let invalid = |why: String| UsageError(format!("--node {name}: {why}"));
            let node = NodeName::parse(name).map_err(|error| invalid(error.to_string()))?;
            let hosts = hosts.split(',').map(super::host).collect::<Result<_, _>>().map_err(invalid)?;
            all.push(request(name, CertSubject::Node(node, hosts), file, NODE_DAYS)?);
        }
        for [name, file] in self.clients.as_chunks::<2>().0 {
            let id = ClientId::parse(name).map_err(|error| UsageError(format!("--client {name}: {error}")))?;
            all.push(request(name, CertSubject::Client(id), file, CLIENT_DAYS)?);
        }
        Ok(all)
    }
}
