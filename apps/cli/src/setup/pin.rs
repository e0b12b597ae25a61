//! `tally node pin`: sets a node's initial bundle, which is the trust anchor for all later bundles (requirement S-2.4
//! in `docs/internals/requirements.md`).

use crate::cert::holder::{CONFIG, ENROLMENT_FILE, NodeToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use anyhow::Context as _;
use serde_json::json;
use std::path::PathBuf;
use tally_cli_support::bundle::read;
use tally_cli_support::clock;
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::{disk, input};
use tally_domain::Digest;
use tally_domain::roster::Roster;
use tally_policy::Trust;

const BUNDLE: &str = "pinned.bundle";

/// `tally node pin`
#[derive(Debug, clap::Args)]
pub struct Pin {
    /// The directory that contains the node's node.toml and card.toml.
    dir: PathBuf,
    /// The signed bundle. It is copied into DIR.
    bundle: PathBuf,
    /// The expected digest of the bundle. Get it from the other operators, not from the bundle file.
    #[arg(long, value_parser = digest)]
    digest: Digest,
}

impl Pin {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let (file, bundle_path) = (self.dir.join(CONFIG), self.bundle.display());
        let config: NodeToml = read_settings(&file)?;
        let signed = read::load(&self.bundle)?.signed;
        let signed = signed.ok_or_else(|| {
            UsageError(format!("{bundle_path} is a directory; pass the signed bundle written by `tally policy sign`"))
        })?;
        let bundle = signed
            .verify(Trust::Pinned(self.digest), clock::now())
            .with_context(|| format!("cannot pin {bundle_path}"))?;
        if !lists_node(bundle.roster(), &Enrolment::read(&self.dir.join(ENROLMENT_FILE))?) {
            let message = format!(
                "{bundle_path} does not list {} as in its enrolment file: the cluster, role, address and both keys \
                 must match",
                config.name
            );
            return Err(UsageError(message).into());
        }
        let pinned = format!("sha256:{}", self.digest);
        match config.policy {
            Some(policy) if policy.get("pinned").and_then(toml::Value::as_str) == Some(&pinned) => {}
            Some(_) => {
                let advice = "a node that has run must keep its first bundle; if this node has never run, remove the \
                     [policy] section";
                return Err(UsageError(format!("{} pins another bundle: {advice}", file.display())).into());
            }
            None => {
                disk::replace(&self.dir.join(BUNDLE), signed.to_bytes())?;
                let text = input::text(&file)?;
                disk::replace(&file, format!("{text}\n[policy]\npinned = \"{pinned}\"\nbundle = \"{BUNDLE}\"\n"))?;
            }
        }
        let (name, version, run) = (&config.name, bundle.version(), format!("tallyd --config {}", shell_quote(&file)));
        // With the Debian package, root sets up the node, but the node must not run as root.
        let start = match file.starts_with("/etc/tigertally") {
            true => {
                "chown -R tally: /var/lib/tigertally && tallyd-admin --check-config && systemctl enable --now tallyd"
                    .into()
            }
            false => format!("{run} --check-config && {run}"),
        };
        let text = format!("{name} will start with bundle version {version}, {pinned}\nCheck and start it: {start}");
        Ok(CommandOutput::success(text, json!({ "config": file, "pinned": pinned, "version": version })))
    }
}

fn lists_node(roster: &Roster, enrolment: &Enrolment) -> bool {
    matches!(&enrolment.entry, Entry::Node(enrolled) if roster.cluster == enrolment.cluster && roster.node(&enrolled.name) == Some(enrolled))
}

fn digest(text: &str) -> Result<Digest, &'static str> {
    let digits: String = text.to_ascii_lowercase().split_whitespace().collect();
    let bytes = hex::decode(digits.trim_start_matches("sha256:")).ok();
    bytes
        .and_then(|bytes| Digest::from_slice(&bytes))
        .ok_or("a digest is the 64 hex digits that `tally policy sign` prints")
}
