//! `tally cert`: TLS certificates for nodes and clients, from the cluster's own CA or a company CA. Private keys never
//! move: only the signing request and the certificate are exchanged.

pub mod holder;
pub mod install;
mod issue;
mod renew;

use rustls::pki_types::ServerName;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::authority::{self, Authority, CertSubject, DAYS_MAX};
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::output::{CommandOutput, UsageError, field};
use tally_cli_support::pem::{self, CertChain, CertDetails, CsrKey};
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_domain::{ClientId, ClusterId, NodeName};

/// The default validity of a node's certificate: one year, plus a month in which to renew it.
const NODE_DAYS: u32 = 397;

/// The default validity of a client's certificate. It is shorter than for nodes, because client keys are stored on more
/// machines, which are less well protected.
const CLIENT_DAYS: u32 = 90;

/// `tally cert ...`
#[derive(Debug, clap::Subcommand)]
pub enum Cert {
    /// Create a certificate authority (CA) for one cluster.
    ///
    /// The command writes ca.pem and ca.key. Distribute ca.pem to all nodes and clients, and keep ca.key offline.
    Authority {
        /// The directory to write ca.pem and ca.key to.
        dir: PathBuf,
        /// The name of the cluster.
        #[arg(long)]
        cluster: ClusterId,
        /// The validity period of the CA certificate, in days.
        #[arg(long, default_value_t = DAYS_MAX, value_parser = days())]
        days: u32,
    },
    /// Issue a certificate from a certificate signing request, using the cluster's CA.
    ///
    /// Only the public key is taken from the request. The names in the certificate come from this command's options.
    Sign(Sign),
    /// Issue the certificates of several nodes and clients, and create the cluster's CA if asked to.
    ///
    /// Only the public keys are taken from the requests. The names in the certificates come from the options.
    Issue(issue::Issue),
    /// Verify and install the certificate of a node or client.
    ///
    /// The command applies the same checks as the nodes. It then writes the certificate to the path in the node's
    /// configuration or the client's profile.
    Install(install::Install),
    /// Write a certificate signing request to renew the certificate of a node or client.
    ///
    /// The request is for the current TLS key, unless you pass --new-key.
    #[command(visible_alias = "request")]
    Renew(renew::Renew),
    /// Show certificates or a certificate signing request, with the key hash that the roster uses.
    Show {
        /// The file to show, in PEM or DER format.
        file: PathBuf,
    },
}

/// `tally cert sign`
#[derive(Debug, clap::Args)]
pub struct Sign {
    /// The file with the certificate signing request.
    request: PathBuf,
    /// The directory of the CA, as created by `tally cert authority`.
    #[arg(long, value_name = "DIR")]
    authority: PathBuf,
    /// Issue the certificate to the node with this name. Requires --host.
    #[arg(long, requires = "hosts", conflicts_with = "client")]
    node: Option<NodeName>,
    /// A host name or IP address at which the node is reached. May be repeated.
    #[arg(long = "host", value_name = "HOST", conflicts_with = "client", value_parser = host)]
    hosts: Vec<String>,
    /// Issue the certificate to the client with this ID.
    #[arg(long)]
    client: Option<ClientId>,
    /// The validity period, in days. Defaults to 397 for a node and 90 for a client.
    ///
    /// The certificate never expires later than the CA certificate.
    #[arg(long, value_parser = days())]
    days: Option<u32>,
    /// The file to write the certificate to. It must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Cert {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        match self {
            Self::Authority { dir, cluster, days } => {
                Authority::create(&dir, &cluster, days)?;
                let cert = dir.join(authority::CERT);
                let key = dir.join(authority::KEY);
                let action =
                    format!("give {} to every node and client, and keep {} offline", cert.display(), key.display());
                Ok(render_written(&cert)?.next_steps([NextStep::new(Actor::Authority, action)]))
            }
            Self::Issue(issue) => issue.run(),
            Self::Sign(sign) => sign.run(),
            Self::Install(install) => install.run(),
            Self::Renew(renew) => renew.run(),
            Self::Show { file } => show(&file),
        }
    }
}

impl Sign {
    fn run(self) -> anyhow::Result<CommandOutput> {
        let (subject, days) = match (self.node, self.client) {
            (Some(name), _) => (CertSubject::Node(name, self.hosts), NODE_DAYS),
            (None, Some(id)) => (CertSubject::Client(id), CLIENT_DAYS),
            (None, None) => {
                return Err(UsageError(
                    "specify the subject of the TLS certificate: --node NAME --host HOST, or --client ID".into(),
                )
                .into());
            }
        };
        let key = CsrKey::read(&self.request)?;
        let cert = Authority::open(&self.authority)?.issue_certificate(&subject, &key, self.days.unwrap_or(days))?;
        disk::create(&self.out, cert, Mode::Public)?;
        let install = install_step(&subject, &self.out, &self.authority.join(authority::CERT));
        Ok(render_written(&self.out)?.next_steps([install]))
    }
}

fn install_step(subject: &CertSubject, cert: &Path, ca: &Path) -> NextStep {
    let cert = shell_quote(cert);
    let ca = shell_quote(ca);
    match subject {
        CertSubject::Node(name, _) => {
            let action = "wait for the admins' bundle, and join; for a renewal, run `tally cert install` instead";
            NextStep::new(Actor::Operator(name.clone()), action)
                .command(format!("tally node join NODE_DIR BUNDLE --digest DIGEST --cert {cert} --ca {ca}"))
        }
        CertSubject::Client(id) => NextStep::new(Actor::ClientOwner, format!("install the certificate of {id}"))
            .command(format!("tally cert install CLIENT_DIR {cert} --ca {ca}")),
    }
}

/// Reads back a newly written certificate, and shows it.
fn render_written(file: &Path) -> anyhow::Result<CommandOutput> {
    let details = CertChain::read(file)?.first_details;
    let text = format!("wrote {}\n{}", file.display(), details.lines().join("\n"));
    Ok(CommandOutput::success(text, json!({ "file": file, "certificate": details.to_json() })))
}

fn show(file: &Path) -> anyhow::Result<CommandOutput> {
    if let Ok(key) = CsrKey::read(file) {
        let hash = pem::spki_sha256(&key);
        return Ok(CommandOutput::success(
            format!("request\n{}", field("TLS key", &hash)),
            json!({ "request": { "tls_spki_sha256": hash } }),
        ));
    }
    let all: Option<Vec<_>> = CertChain::read(file)?.certificates.iter().map(|der| CertDetails::parse(der)).collect();
    let all =
        all.ok_or_else(|| UsageError(format!("a certificate after the first in {} cannot be parsed", file.display())))?;
    let text: Vec<_> = all.iter().map(|details| format!("certificate\n{}", details.lines().join("\n"))).collect();
    Ok(CommandOutput::success(
        text.join("\n"),
        json!({ "certificates": all.iter().map(CertDetails::to_json).collect::<Vec<_>>() }),
    ))
}

fn days() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(DAYS_MAX))
}

/// Parses a host name or an IP address, and normalizes it for use as a subject alternative name.
pub fn host(text: &str) -> Result<String, String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    match ServerName::try_from(bare) {
        Ok(_) => Ok(bare.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err("a host is a name or an IP address, without scheme and port".into()),
    }
}
