//! `tally policy fetch`: downloads the active bundle and its files, as the basis for the next bundle.

use super::show;
use futures_util::future::join_all;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::PathBuf;
use tally_cli_support::bundle::read;
use tally_cli_support::disk::{self, Mode};
use tally_cli_support::formatting::shell_quote;
use tally_cli_support::output::{CommandOutput, UsageError, error_chain, field};
use tally_client::{Client, Exit};

/// `tally policy fetch`
#[derive(Debug, clap::Args)]
pub struct Fetch {
    /// A new directory for the bundle's files.
    dir: PathBuf,
    /// A new file for the signed bundle. Defaults to DIR.bundle.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl Fetch {
    pub async fn run(self, client: &Client) -> anyhow::Result<CommandOutput> {
        let dir: PathBuf = self.dir.components().collect();
        let out = self.out.unwrap_or_else(|| disk::with_suffix(&dir, ".bundle"));
        disk::must_be_new(&dir).and_then(|()| disk::must_be_new(&out))?;
        let mut seen = BTreeSet::new();
        let endpoints = client.endpoints().enumerate().filter(|(_, endpoint)| seen.insert(*endpoint));
        let clients = endpoints.filter_map(|(i, endpoint)| Some((endpoint, client.only(i)?)));
        let responses = join_all(clients.map(async |(endpoint, one)| (endpoint, fetch_active_bundle(one).await))).await;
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
            return Ok(CommandOutput::with_exit(Exit::Unavailable, text, json!({ "bundle": null, "nodes": nodes })));
        };
        disk::create(&out, signed.to_bytes(), Mode::Public)?;
        tally_cli_support::bundle::create(&dir, files)?;
        let (version, dir_text, file) = (bundle.version(), shell_quote(&dir), shell_quote(&out));
        let text = format!(
            "wrote version {version} to {file}, and its files to {dir_text}\n{lines}\n\
             For the next bundle, increase `version` in bundle.toml; then: tally policy sign {dir_text} --previous {file} --dry-run"
        );
        let header = show::header_json(bundle.header(), &bundle.digest().to_string());
        Ok(CommandOutput::success(text, json!({ "bundle": header, "dir": dir, "file": out, "nodes": nodes })))
    }
}

async fn fetch_active_bundle(node: Client) -> anyhow::Result<read::LoadedBundle> {
    let bytes = node.once().signed_policy().await?;
    let bytes = bytes
        .ok_or_else(|| UsageError("the node's policy is an unsigned directory; copy that directory instead".into()))?;
    read::from_bytes(&bytes, "the node's bundle")
}
