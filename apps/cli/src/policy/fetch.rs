//! `tally policy fetch`: downloads the active bundle and its files, as the basis for the next bundle.

use super::known::{Histories, is_pending};
use super::show;
use futures_util::future::join_all;
use serde_json::json;
use std::path::{Path, PathBuf};
use tally_cli_support::bundle::read;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::every_node;
use tally_cli_support::output::{CommandOutput, UsageError, error_chain, field};
use tally_client::{Client, Exit};
use tally_domain::Edition;
use tally_domain::next_step::{Actor, NextStep, shell_quote};
use tally_policy::{Files, versions};
use tally_policy_tools::Edit;

/// `tally policy fetch`
#[derive(Debug, clap::Args)]
pub struct Fetch {
    /// A new directory for the bundle's files.
    dir: PathBuf,
    /// A new file for the signed bundle. Defaults to DIR.bundle.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Keep the active bundle's version in bundle.toml, so that DIR is an exact copy of its files.
    #[arg(long)]
    keep_version: bool,
}

/// The bundle that is active at a majority of endpoints.
pub struct ActiveBundle {
    pub files: Files,
    /// The lowest free version.
    pub next_version: u64,
    pub signed: Vec<u8>,
    /// A line for each pending bundle, which a draft could supersede.
    pub warnings: Vec<String>,
    dir: PathBuf,
    out: PathBuf,
}

impl ActiveBundle {
    /// The files, with the next version.
    pub fn draft(&self) -> anyhow::Result<Files> {
        Ok(Edit::Version { version: self.next_version }.apply(self.files.clone())?)
    }

    /// Writes the signed bundle, and creates the directory with these files.
    pub fn write(&self, files: &Files) -> anyhow::Result<()> {
        disk::create(&self.out, &self.signed, Mode::Public)?;
        tally_cli_support::bundle::create(&self.dir, files)
    }
}

/// The default file for the signed bundle whose files are in `dir`.
pub fn signed_path(dir: &Path) -> PathBuf {
    disk::with_suffix(&dir.components().collect::<PathBuf>(), ".bundle")
}

/// Whether `dir` is as this command wrote it, so that its `version` is still unused.
pub fn is_untouched_draft(dir: &Path, files: &Files, version: u64) -> bool {
    read::load(&signed_path(dir)).is_ok_and(|active| {
        active.bundle.version() < version
            && Edit::Version { version }.apply(active.files).is_ok_and(|draft| draft == *files)
    })
}

impl Fetch {
    pub fn to(dir: PathBuf) -> Self {
        Self { dir, out: None, keep_version: false }
    }

    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let keep_version = self.keep_version;
        let (output, active) = self.download(client).await?;
        let Some(active) = active else { return Ok(output) };
        if keep_version {
            active.write(&active.files)?;
            return Ok(output);
        }
        active.write(&active.draft()?)?;
        let output = active.warnings.iter().fold(output, |output, line| output.append_if_success(line));
        let action = format!("edit the draft, which has `version = {}`, and review the change", active.next_version);
        let review =
            format!("tally policy sign {} --previous {} --dry-run", shell_quote(&active.dir), shell_quote(&active.out));
        Ok(output.next_steps([NextStep::new(Actor::Admin, action).command(review)]))
    }

    /// Returns the command's output and, if a majority of endpoints agrees, the bundle. Writes nothing.
    pub async fn download(self, client: &Client) -> anyhow::Result<(CommandOutput, Option<ActiveBundle>)> {
        let dir: PathBuf = self.dir.components().collect();
        let out = self.out.unwrap_or_else(|| signed_path(&dir));
        disk::must_be_new(&dir).and_then(|()| disk::must_be_new(&out))?;
        Self::query(client, dir, out).await
    }

    /// Fetches the bundle for a command that does not write it. The error is the output if no majority agrees.
    pub async fn in_memory(client: &Client) -> anyhow::Result<Result<ActiveBundle, CommandOutput>> {
        let (output, active) = Self::query(client, PathBuf::new(), PathBuf::new()).await?;
        Ok(active.ok_or(output))
    }

    async fn query(
        client: &Client,
        dir: PathBuf,
        out: PathBuf,
    ) -> anyhow::Result<(CommandOutput, Option<ActiveBundle>)> {
        let endpoints = every_node::endpoints(client).into_iter();
        let clients: Vec<_> = endpoints.filter_map(|(i, endpoint)| Some((endpoint, client.only(i)?.once()))).collect();
        let responses = clients.iter().map(async |(endpoint, node)| (*endpoint, fetch_active_bundle(node).await));
        let responses = join_all(responses).await;
        let describe = |response: &anyhow::Result<read::LoadedBundle>| match response {
            Ok(read) => format!("version {}, {}", read.bundle.version(), read.bundle.digest()),
            Err(error) => error_chain(error),
        };
        let lines = responses
            .iter()
            .map(|(endpoint, response)| field(endpoint, describe(response)))
            .collect::<Vec<_>>()
            .join("\n");
        let nodes: Vec<_> = responses
            .iter()
            .map(|(endpoint, response)| json!({ "endpoint": endpoint, "answer": describe(response) }))
            .collect();
        // Admins will edit and sign these files, so require a majority of endpoints instead of trusting one node.
        let fetched = || responses.iter().filter_map(|(_, response)| response.as_ref().ok());
        let majority_bundle = fetched().find(|one| {
            2 * fetched().filter(|other| other.bundle.digest() == one.bundle.digest()).count() > responses.len()
        });
        let Some(read::LoadedBundle { bundle, files, signed: Some(signed) }) = majority_bundle else {
            if fetched().next().is_none() {
                responses.into_iter().try_for_each(|(_, response)| response.map(drop))?;
            }
            let text = format!(
                "nothing was written: more than half of the profile's endpoints must have the same active bundle\n{lines}"
            );
            let json = json!({ "bundle": null, "nodes": nodes });
            return Ok((CommandOutput::with_exit(Exit::Unavailable, text, json), None));
        };
        let version = bundle.version();
        let dir_text = shell_quote(&dir);
        let file = shell_quote(&out);
        // A client that cannot read the history may still fetch.
        let histories = Histories::ask(client).await;
        let next_version = histories.next_version(bundle);
        let pending = histories.agreed().into_iter().filter(|other| is_pending(other)).map(|other| other.name.version);
        let risk = "is pending; if this draft becomes active first, you must draft that change again";
        let warnings = pending.map(|other| field("warning", format!("version {other} {risk}"))).collect();
        let mut text = format!("wrote version {version} to {file}, and its files to {dir_text}\n{lines}");
        if !versions::allowed(version, bundle.edition()).contains(&next_version) {
            text += &format!("\n{}", field("warning", no_free_version(bundle.edition())));
        }
        let header = show::header_json(bundle.header(), &bundle.digest().to_string());
        let json = json!({ "bundle": header, "dir": dir, "file": out, "nodes": nodes, "next_version": next_version });
        let output = CommandOutput::success(text, json);
        let signed = signed.to_bytes();
        Ok((output, Some(ActiveBundle { files: files.clone(), next_version, signed, warnings, dir, out })))
    }
}

pub fn no_free_version(edition: Edition) -> String {
    format!("earlier proposals have taken every version that edition {edition} allows; {}", versions::remedy())
}

async fn fetch_active_bundle(node: &Client) -> anyhow::Result<read::LoadedBundle> {
    let bytes = node.signed_policy().await?;
    let bytes = bytes
        .ok_or_else(|| UsageError("the node's policy is an unsigned directory; copy that directory instead".into()))?;
    read::from_bytes(&bytes, "the node's bundle")
}
