//! `tally token export`: saves the cards of a token domain as a file that only a recipient can decrypt.

mod recipient;

pub use recipient::Recipient;

use crate::domain::with_verdict;
use crate::intents::IntentStore;
use crate::policy::simulate_intent;
use anyhow::Context as _;
use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_cli_support::{disk, input};
use tally_client::export::{ExportPart, ExportStream};
use tally_client::{Client, RequestParams};
use tally_domain::{Digest, KeyName, RecipientName, RequestId};
use tally_tokenization::call::ROWS_MAX;
use tempfile::NamedTempFile;

/// `tally token export`
#[derive(Debug, clap::Args)]
pub struct Export {
    /// The name of the token domain.
    #[arg(long, value_name = "DOMAIN")]
    domain: KeyName,
    /// The name of a recipient in the bundle's recipients.toml.
    #[arg(long, value_name = "NAME")]
    recipient: RecipientName,
    /// The maximum number of cards. Approvers see this number, and limits are charged for it.
    ///
    /// The export is refused if the domain holds more cards. --dry-run shows how many it holds.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(ROWS_MAX)))]
    rows: u32,
    /// The encrypted file to write. It must not exist. Needed without --dry-run.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// Show the number of cards and the policy's decision, without exporting anything.
    #[arg(long)]
    dry_run: bool,
    /// The request ID (idempotency key), as 32 hex digits or a UUID. Defaults to a new ID.
    ///
    /// Use it to repeat the command after the request has been approved. One request starts one export.
    #[arg(long, value_parser = input::request_id, value_name = "HEX32")]
    request_id: Option<RequestId>,
    /// The validity period of the request, such as 30m or 8h. Defaults to 5m.
    ///
    /// The approvals must arrive within this period. The maximum is 24h.
    #[arg(long, value_parser = input::span, value_name = "DURATION")]
    valid_for: Option<u64>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
}

impl Export {
    pub async fn run(self, client: &Client, store: &IntentStore) -> anyhow::Result<CommandOutput> {
        let params = RequestParams::export_cards(self.domain.clone(), self.recipient.clone(), self.rows);
        let params = self.valid_for.into_iter().fold(params, RequestParams::valid_for).note(&self.note);
        let stored = self.stored_cards(client).await?;
        let Some(out) = self.out.as_deref().filter(|_| !self.dry_run) else {
            let (exit, mut lines, evaluation) = simulate_intent(client, &client.sign_intent(params)?, None).await?;
            lines.extend([field("stored cards", stored), "Dry run: nothing was exported.".into()]);
            let document = json!({ "dry_run": true, "stored_cards": stored, "judgement": evaluation });
            return Ok(CommandOutput::with_exit(exit, lines.join("\n"), document));
        };
        // A request can be used once, so find out first whether the file can be written.
        let mut file = temporary_file(out)?;
        let prepared = store.prepare(client, params, self.request_id)?;
        let mut stream = store.finish(&prepared, client.export_cards(&prepared.intent).await)?;
        let (last, sha256) = download(&mut stream, &mut file, stored)
            .await
            .context("the export stopped, and no file was written; start a new one without --request-id")?;
        publish(file, out)?;
        let id = prepared.intent.request_id();
        let by = stream.by();
        let mut lines = vec![
            format!("PERMITTED by rule {}", by.rule),
            field("request", id),
            field("domain", &self.domain),
            field("recipient", &self.recipient),
            field("cards", format!("{}, in {}", last.cards, out.display())),
        ];
        if last.left_out > 0 {
            lines.push(field("left out", format!("{} (suspended, expired or used-up tokens)", last.left_out)));
        }
        lines.push(field("SHA-256", sha256));
        let mut document = json!({
            "domain": self.domain.as_str(), "home": by.home.as_str(), "recipient": self.recipient.as_str(),
            "cards": last.cards, "left_out": last.left_out, "sha256": sha256.to_string(),
        });
        with_verdict(&mut document, &by.rule, &id);
        Ok(CommandOutput::success(lines.join("\n"), document))
    }

    /// Returns the number of cards in the domain. The home node checks it too, but only after approvers have been asked.
    async fn stored_cards(&self, client: &Client) -> anyhow::Result<u64> {
        let keys = client.domain(&self.domain).await?.keys;
        let stored = keys.iter().filter(|key| key.key == "data").map(|key| key.dependents).sum();
        if stored > u64::from(self.rows) {
            let Self { domain, rows, .. } = self;
            let message =
                format!("{domain} holds {stored} cards, which is more than --rows {rows}; nothing was requested");
            return Err(UsageError(message).into());
        }
        Ok(stored)
    }
}

/// Creates a file beside `out`, which is removed unless it is published.
fn temporary_file(out: &Path) -> anyhow::Result<NamedTempFile> {
    disk::must_be_new(out)?;
    let path = std::path::absolute(out)?;
    let (Some(dir), Some(name), false) = (path.parent(), path.file_name(), out.to_string_lossy().ends_with('/')) else {
        return Err(UsageError("--out must name a file".into()).into());
    };
    let created = tempfile::Builder::new().prefix(name).suffix(".partial").tempfile_in(dir);
    created.map_err(|error| UsageError(format!("cannot write {}: {}", out.display(), error.kind())).into())
}

/// Writes the ciphertext to the file. Returns the last part and the checked hash.
async fn download(
    stream: &mut ExportStream,
    file: &mut NamedTempFile,
    stored: u64,
) -> anyhow::Result<(ExportPart, Digest)> {
    let (_progress, done) = Progress::counted("exporting", stored);
    loop {
        let part = stream.next().await?;
        file.write_all(&part.ciphertext)?;
        done.store(u64::from(part.cards) + u64::from(part.left_out), Ordering::Relaxed);
        if let Some(sha256) = part.sha256 {
            file.as_file().sync_all()?;
            return Ok((part, sha256));
        }
    }
}

/// Gives the complete file its name. If that fails, the file is kept, because another export needs new approvals.
fn publish(mut file: NamedTempFile, out: &Path) -> anyhow::Result<()> {
    file.disable_cleanup(true);
    let kept = format!("cannot create {}; the complete export is in {}", out.display(), file.path().display());
    file.persist_noclobber(out).map_err(|failed| failed.error).context(kept)?;
    disk::sync_parent_dir(out).with_context(|| format!("cannot sync the directory of {}", out.display()))
}
