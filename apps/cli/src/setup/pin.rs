//! `tally node pin`: sets a node's initial bundle, which is the trust anchor for all later bundles (requirement S-2.4
//! in `docs/internals/requirements.md`).

use crate::cert::holder::{CONFIG, ENROLMENT_FILE, NodeToml, read_settings};
use crate::enrolment::{Enrolment, Entry};
use anyhow::Context as _;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_backup_dir::BackupDir;
use tally_cli_support::bundle::read;
use tally_cli_support::clock;
use tally_cli_support::output::{CommandOutput, UsageError};
use tally_cli_support::{disk, input};
use tally_domain::roster::Roster;
use tally_domain::{Digest, NodeName};
use tally_policy::{Bundle, SignedBundle, Trust};

const BUNDLE: &str = "pinned.bundle";
const STORE: &str = "tally.db";

/// `tally node pin`
#[derive(Debug, clap::Args)]
pub struct Pin {
    /// The directory that contains the node's node.toml and card.toml.
    pub dir: PathBuf,
    /// The signed bundle. It is copied into DIR.
    bundle: PathBuf,
    /// The expected digest of the bundle. Get it from the other operators, not from the bundle file.
    #[arg(long, value_parser = digest)]
    digest: Digest,
}

/// A node whose first bundle is set.
pub struct Pinned {
    pub name: NodeName,
    /// The path of `node.toml`.
    pub config: PathBuf,
    /// Whether the cluster still has its original nodes.
    pub is_new_cluster: bool,
    /// Whether a former machine has left backups to restore.
    pub has_backups: bool,
    /// Whether the node has run before, or its data directory is another node's.
    pub has_store: bool,
}

impl Pin {
    pub fn run(self) -> anyhow::Result<CommandOutput> {
        let (output, node) = self.pin()?;
        Ok(output.next_steps(super::join::steps_after_pinning(&node)))
    }

    /// Verifies the bundle, and adds it to the configuration unless it is already there.
    pub fn pin(&self) -> anyhow::Result<(CommandOutput, Pinned)> {
        let bundle_path = self.bundle.display();
        let config: NodeToml = read_settings(&self.dir.join(CONFIG))?;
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
        write(&self.dir, &signed, &bundle)
    }
}

/// Adds a verified bundle to the node's configuration. Fails without writing if another one is pinned.
pub fn write(dir: &Path, signed: &SignedBundle, bundle: &Bundle) -> anyhow::Result<(CommandOutput, Pinned)> {
    let file = dir.join(CONFIG);
    let config: NodeToml = read_settings(&file)?;
    let pinned = format!("sha256:{}", signed.digest());
    match config.policy {
        Some(policy) if policy.get("pinned").and_then(toml::Value::as_str) == Some(&pinned) => {}
        Some(_) => {
            let advice = "a node that has run must keep its first bundle; if this node has never run, remove the \
                     [policy] section";
            return Err(UsageError(format!("{} pins another bundle: {advice}", file.display())).into());
        }
        None => {
            disk::replace(&dir.join(BUNDLE), signed.to_bytes())?;
            let text = input::text(&file)?;
            disk::replace(&file, format!("{text}\n[policy]\npinned = \"{pinned}\"\nbundle = \"{BUNDLE}\"\n"))?;
        }
    }
    let name = config.name;
    let version = bundle.version();
    let is_new_cluster = bundle.roster().earlier.is_empty();
    let backups = config.recovery.and_then(|section| BackupDir::at(&dir.join(section.backup_dir)).list().ok());
    let has_backups = !is_new_cluster && backups.is_some_and(|files| !files.is_empty());
    let has_store = dir.join(config.data_dir).join(STORE).exists();

    let text = format!("{name} will start with bundle version {version}, {pinned}");
    let output = CommandOutput::success(text, json!({ "config": file, "pinned": pinned, "version": version }));
    Ok((output, Pinned { name, config: file, is_new_cluster, has_backups, has_store }))
}

fn lists_node(roster: &Roster, enrolment: &Enrolment) -> bool {
    matches!(&enrolment.entry, Entry::Node(enrolled) if roster.cluster == enrolment.cluster && roster.node(&enrolled.name) == Some(enrolled))
}

pub fn digest(text: &str) -> Result<Digest, &'static str> {
    let digits: String = text.to_ascii_lowercase().split_whitespace().collect();
    let bytes = hex::decode(digits.trim_start_matches("sha256:")).ok();
    bytes
        .and_then(|bytes| Digest::from_slice(&bytes))
        .ok_or("a digest is the 64 hex digits that `tally policy sign` prints")
}
