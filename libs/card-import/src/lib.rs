//! `tally token import`: tokenizes a file of cards in two passes. The first pass ([`mod@survey`]) identifies the
//! columns and sends nothing. The second ([`transfer`]) sends the file line by line.
//!
//! Results go to the output file, whose last line shows where to resume. The node also records its progress. Cards are
//! sent in stream messages of many rows. For each message, the rejected lines are written before the card tokens.
//! Anything missing after a crash therefore comes after the output's last line, and is sent again.
//!
//! Does: parses CSV and NDJSON files and Stripe's exports, has `gpg` decrypt them, and streams their cards to a node.
//!
//! Does not: create card tokens itself, or write card numbers to any file.

mod cells;
mod columns;
mod details;
mod domain;
mod gpg;
mod layout;
mod line_error;
mod lines;
mod names;
mod object;
mod records;
mod report;
mod result_files;
mod rows;
mod source;
mod stripe;
mod survey;
mod transfer;

pub use gpg::cannot_run_gpg;

use anyhow::Context as _;
use columns::ColumnOptions;
use result_files::{has_heading, open_for_resume};
use serde_json::json;
use source::{Pass, Seen, Source};
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use survey::{Survey, survey};
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::{BoundCard, Client, Exit, RequestParams};
use tally_domain::{Digest, KeyName, RequestId, SecretBytes};
use tally_tokenization::Call;
use tally_tokenization::call::{Import as ImportIdentity, ROWS_MAX};
use transfer::{Counts, stream_file};

/// `tally token import`
#[derive(Debug, clap::Args)]
pub struct Import {
    /// The CSV, NDJSON or Stripe export file to import. A file that is encrypted with OpenPGP is decrypted with gpg,
    /// and its plaintext is never written to disk.
    ///
    /// A CSV file has a `pan` column and an optional `subject` column, in any order. The column names that are common
    /// in exports are also recognized, including those for the expiry date and the holder name.
    ///
    /// An NDJSON file has one object per line: `{"pan": ..., "subject": ...}`.
    file: PathBuf,
    /// The name of the token domain. Needed without --dry-run.
    #[arg(long, value_name = "DOMAIN", required_unless_present = "dry_run")]
    domain: Option<KeyName>,
    /// The CSV file to write line numbers and tokens to. Needed without --dry-run.
    ///
    /// Its first line identifies the import. For a Stripe export, a third column has each card's `card.id`.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    out: Option<PathBuf>,
    /// The file in which rejected lines are reported. Needed without --dry-run.
    ///
    /// Each entry has the line number, the error code and a description. It never includes the line's content.
    #[arg(long, value_name = "FILE", required_unless_present = "dry_run")]
    rejects: Option<PathBuf>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
    #[command(flatten)]
    said: ColumnOptions,
    /// Show how the file would be read, without sending any of its data.
    ///
    /// With --domain, the command also asks a node whether the domain stores subjects.
    #[arg(long)]
    dry_run: bool,
}

/// A file after its first pass.
struct Surveyed {
    source: Source,
    bytes: u64,
    seen: Seen,
    survey: Survey,
}

impl Import {
    /// Runs the command.
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let file_name = self.file.display().to_string();
        let file = File::open(&self.file).map_err(|e| UsageError(format!("cannot read {file_name}: {e}")))?;
        if !file.metadata()?.is_file() {
            return Err(UsageError(format!("{file_name} is not a regular file; the import must read it twice")).into());
        }
        let surveyed = self.read(file).map_err(|error| match error.downcast::<UsageError>() {
            Ok(UsageError(why)) => UsageError(format!("{file_name}: {why}. Nothing was sent")).into(),
            Err(error) => error.context(format!("cannot read {file_name}")),
        })?;
        if self.dry_run {
            let domain_check = match &self.domain {
                Some(domain) => Some(domain::check(domain, profile, &surveyed.survey).await?),
                None => None,
            };
            return Ok(surveyed.survey.render_dry_run(&file_name, domain_check.as_ref()));
        }
        let (Some(domain), Some(out), Some(rejects)) = (&self.domain, &self.out, &self.rejects) else {
            return Err(UsageError("--domain, --out and --rejects are needed, or --dry-run".into()).into());
        };
        self.send(&profile.client()?, &surveyed, domain, (out, rejects)).await
    }

    fn read(&self, file: File) -> anyhow::Result<Surveyed> {
        let (bytes, source) = (file.metadata()?.len(), Source::new(file)?);
        // A progress line would overwrite gpg's prompt for a passphrase.
        let progress = (!source.is_encrypted()).then(|| Progress::counted("reading", bytes));
        let position = progress.as_ref().map(|(_, position)| position.clone()).unwrap_or_default();
        let (survey, seen) = first_pass(source.read(None, Command::new("gpg"), position)?, &self.said)?;
        Ok(Surveyed { source, bytes, seen, survey })
    }

    async fn send(
        &self,
        client: &Client,
        Surveyed { source, bytes, seen, survey }: &Surveyed,
        domain: &KeyName,
        (out_path, rejects_path): (&Path, &Path),
    ) -> anyhow::Result<CommandOutput> {
        check_files([&self.file, out_path, rejects_path])?;
        let (salted_id, unsalted_id) = identify(client, domain, &seen.digest, &self.said)?;
        // Releases up to 0.2.0 named the result files by the unsalted ID. They did not read the JSON layout.
        let is_earlier_import = !survey.is_stripe_json && has_heading(out_path, &heading(unsalted_id));
        let import_id = if is_earlier_import { unsalted_id } else { salted_id };
        let heading = heading(import_id);
        let (mut out, last_done_line, _) = open_for_resume(out_path, &heading, None)?;
        let (mut rejects, _, rejected_before) = open_for_resume(rejects_path, &heading, Some(last_done_line))?;
        // Declare no more rows than remain, because rules and limits are evaluated for this count.
        let remaining_rows = survey.rows().min(survey.lines.saturating_sub(last_done_line));
        let rows_max = u32::try_from(remaining_rows).unwrap_or(u32::MAX).max(1);
        if rows_max > ROWS_MAX {
            return Err(UsageError(format!("the file has more than {ROWS_MAX} cards; split it")).into());
        }
        // Nothing in the audit log may follow from the file, so the node knows each run only by its random request ID.
        let request_id = client.new_request_id()?;
        let identity = ImportIdentity { id: request_id, source: Digest::of(&request_id.0) };
        let params = RequestParams::tokens(domain.clone(), "", Call::TokenizeMany { rows_max, import: Some(identity) });
        let intent = client.sign_intent(params.note(&self.note).request_id(request_id))?;
        let mut stream = client.tokenize_many(&intent).await?;
        if survey.stats.has_details && !stream.accepts_details() {
            return Err(domain::details_unsupported_error(&survey.parser).into());
        }
        let (progress, position) = Progress::counted(&format!("importing from line {}", last_done_line + 1), *bytes);
        let pass = source.read(Some(seen), Command::new("gpg"), position)?;
        let mut counts = Counts::default();
        let outcome =
            stream_file(&mut stream, (pass, survey, last_done_line), (&mut out, &mut rejects), &mut counts).await;
        drop(progress);
        if let Err(error) = outcome.as_ref().map_err(|error| error.downcast_ref::<UsageError>())
            && let Some(UsageError(why)) = error
        {
            return Err(UsageError(why.clone()).into());
        }
        out.sync_all()
            .and_then(|()| rejects.sync_all())
            .context("cannot write the node's answers to the --out and --rejects files")?;
        outcome.context("the import stopped; run the same command again to resume")?;
        let rejected = counts.rejected + rejected_before;
        let exit = if rejected == 0 { Exit::Done } else { Exit::Other };
        let mut text = vec![
            format!("PERMITTED by rule {}", stream.rule),
            field("request", request_id),
            field("tokens", format!("{}, {} of them new, in {}", counts.tokens, counts.created, out_path.display())),
            field("rejected", format!("{rejected}, in {}", rejects_path.display())),
            field("earlier lines", last_done_line),
        ];
        let known = counts.tokens - counts.created;
        text.extend(
            (known > 0).then(|| field("already stored", format!("{known}; their stored details were not changed"))),
        );
        text.extend(survey.column_lines());
        let document = json!({
            "verdict": "permitted", "rule": stream.rule, "import": import_id.to_string(), "tokens": counts.tokens,
            "created": counts.created, "already_stored": known, "request_id": request_id.to_string(),
            "rejected": rejected, "lines_before": last_done_line,
            "columns": survey.columns(), "left_out": survey.stats.skipped,
        });
        Ok(CommandOutput::with_exit(exit, text.join("\n"), document))
    }
}

/// Surveys a file, and reads it to its end.
fn first_pass(mut pass: Pass, options: &ColumnOptions) -> anyhow::Result<(Survey, Seen)> {
    match survey(&mut pass, options) {
        Err(error) if matches!(pass, Pass::Plain(_)) => Err(error),
        // A damaged message decrypts to garbage, so the failure of the decryption is the error to report.
        surveyed => pass.finish().and_then(|seen| Ok((surveyed?, seen))),
    }
}

/// Refuses to use one file twice: that would overwrite the cards, or mix tokens with rejects.
fn check_files(paths: [&Path; 3]) -> Result<(), UsageError> {
    let ids = paths.map(|path| std::fs::metadata(path).map(|m| (m.dev(), m.ino())));
    let same = |a: usize, b: usize| matches!((ids.get(a), ids.get(b)), (Some(Ok(a)), Some(Ok(b))) if a == b);
    let [_, out, rejects] = paths;
    if same(0, 1) || same(0, 2) || same(1, 2) || out == rejects {
        return Err(UsageError("the input file, --out and --rejects must be three different files".into()));
    }
    Ok(())
}

/// The first line of the result files.
fn heading(id: RequestId) -> String {
    format!("import,{id}\n")
}

/// Returns the salted and the unsalted ID, by which a later run recognises the result files. Neither is sent to a node.
///
/// A plain hash of a small file would let a reader of the result files find its card numbers by guessing. The salt is
/// derived from the client's intent key, because a random one would have to be stored with those files.
fn identify(
    client: &Client,
    domain: &KeyName,
    file: &Digest,
    options: &ColumnOptions,
) -> anyhow::Result<(RequestId, RequestId)> {
    let unsalted_id = import_id(domain, file, options)?;
    let source = BoundCard::new(client.profile(), unsalted_id, SecretBytes::new(file.0.to_vec()), None)?.commitment();
    Ok((import_id(domain, &source, options)?, unsalted_id))
}

/// Derives the import ID from the domain, a digest of the file and the column options.
fn import_id(domain: &KeyName, source: &Digest, options: &ColumnOptions) -> anyhow::Result<RequestId> {
    let mut hash = tally_domain::digest::TaggedHash::new("tally/v1/token-import")
        .field(domain.as_str().as_bytes())
        .field(&source.0);
    for (role, name) in options.all() {
        hash = hash.field(role.as_bytes()).field(name.as_bytes());
    }
    hash.finish().0.get(..16).and_then(RequestId::from_slice).context("cannot derive the import ID")
}

#[cfg(test)]
mod tests;
