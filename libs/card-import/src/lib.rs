//! `tally token import`: tokenizes a file of card numbers in two passes. The first pass ([`mod@survey`]) identifies the
//! columns and sends nothing. The second sends the file line by line.
//!
//! Results go to the output file, whose last line shows where to resume. The node also records its progress. Cards are
//! sent in stream messages of many rows. For each message, the rejected lines are written before the card tokens.
//! Anything missing after a crash therefore comes after the output's last line, and is sent again.
//!
//! Does: parses CSV and NDJSON files, and streams their cards to a node.
//!
//! Does not: create card tokens itself, or write card numbers to its result files.

mod cells;
mod columns;
mod domain;
mod layout;
mod lines;
mod names;
mod object;
mod result_files;
mod rows;
mod survey;

use anyhow::Context as _;
use cells::PanCell;
use columns::ColumnOptions;
use domain::DomainCheck;
use lines::{Line, Lines};
use names::Role;
use result_files::{csv_cell, open_for_resume};
use rows::{Card, LineError, ParsedLine};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use survey::{LineStats, Survey, survey};
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_cli_support::profile::ProfileArg;
use tally_client::{CardRow, CardStream, Client, Exit, GivenToken, MESSAGE_ROWS_MAX, RequestParams, Row};
use tally_domain::{KeyName, Reason, RequestId, SecretBytes};
use tally_tokenization::Call;
use tally_tokenization::call::{Import as Source, ROWS_MAX};

/// The maximum number of messages in flight: enough to keep the node's HSM, its disk and the network busy at the same
/// time.
const IN_FLIGHT_MAX: usize = 3;

/// `tally token import`
#[derive(Debug, clap::Args)]
pub struct Import {
    /// The CSV or NDJSON file to import.
    ///
    /// A CSV file has a `pan` column and an optional `subject` column, in any order. The column names that are common
    /// in exports are also recognized.
    ///
    /// An NDJSON file has one object per line: `{"pan": ..., "subject": ...}`.
    file: PathBuf,
    /// The name of the token domain. Needed without --dry-run.
    #[arg(long, value_name = "DOMAIN", required_unless_present = "dry_run")]
    domain: Option<KeyName>,
    /// The CSV file to write line numbers and tokens to. Needed without --dry-run.
    ///
    /// Its first line identifies the import.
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

/// The result counters of an import.
#[derive(Default)]
struct Counts {
    tokens: u64,
    created: u64,
    rejected: u64,
}

impl Import {
    /// Runs the command.
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let file_name = self.file.display().to_string();
        let file = File::open(&self.file).map_err(|e| UsageError(format!("cannot read {file_name}: {e}")))?;
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(UsageError(format!("{file_name} is not a regular file; the import must read it twice")).into());
        }
        let (progress, bytes_read) = Progress::counted("reading", metadata.len());
        let surveyed = survey(&file, &self.said, &bytes_read);
        drop(progress);
        let survey = surveyed.map_err(|error| match error.downcast::<UsageError>() {
            Ok(UsageError(why)) => UsageError(format!("{file_name}: {why}. Nothing was sent")).into(),
            Err(error) => error.context(format!("cannot read {file_name}")),
        })?;
        if self.dry_run {
            let domain_check = match &self.domain {
                Some(domain) => Some(domain::check(domain, profile, &survey).await?),
                None => None,
            };
            return Ok(survey.render_dry_run(&file_name, domain_check.as_ref()));
        }
        let (Some(domain), Some(out), Some(rejects)) = (&self.domain, &self.out, &self.rejects) else {
            return Err(UsageError("--domain, --out and --rejects are needed, or --dry-run".into()).into());
        };
        self.send(&profile.client()?, (&file, &survey), domain, (out, rejects)).await
    }

    async fn send(
        &self,
        client: &Client,
        (file, survey): (&File, &Survey),
        domain: &KeyName,
        (out_path, rejects_path): (&Path, &Path),
    ) -> anyhow::Result<CommandOutput> {
        let id = import_id(domain, &survey.digest, &self.said)?;
        check_files([&self.file, out_path, rejects_path])?;
        let heading = format!("import,{id}\n");
        let (mut out, last_done_line, _) = open_for_resume(out_path, &heading, None)?;
        let (mut rejects, _, rejected_before) = open_for_resume(rejects_path, &heading, Some(last_done_line))?;
        // Declare no more rows than remain, because rules and limits are evaluated for this count.
        let remaining_rows = survey.rows().min(survey.lines.saturating_sub(last_done_line));
        let rows_max = u32::try_from(remaining_rows).unwrap_or(u32::MAX).max(1);
        if rows_max > ROWS_MAX {
            return Err(UsageError(format!("the file has more than {ROWS_MAX} cards; split it")).into());
        }
        let call = Call::TokenizeMany { rows_max, import: Some(Source { id, source: survey.digest }) };
        let intent = client.sign_intent(RequestParams::tokens(domain.clone(), "", call).note(&self.note))?;
        let mut stream = client.tokenize_many(&intent).await?;
        let (progress, bytes_read) =
            Progress::counted(&format!("importing from line {}", last_done_line + 1), file.metadata()?.len());
        let mut counts = Counts::default();
        let outcome = stream_file(
            &mut stream,
            (file, survey, last_done_line, &bytes_read),
            (&mut out, &mut rejects),
            &mut counts,
        )
        .await;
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
            field("tokens", format!("{}, {} of them new, in {}", counts.tokens, counts.created, out_path.display())),
            field("rejected", format!("{rejected}, in {}", rejects_path.display())),
            field("earlier lines", last_done_line),
        ];
        text.extend(survey.column_lines());
        let document = json!({
            "verdict": "permitted", "rule": stream.rule, "import": id.to_string(), "tokens": counts.tokens,
            "created": counts.created, "rejected": rejected, "lines_before": last_done_line,
            "columns": survey.columns(), "left_out": survey.stats.skipped,
        });
        Ok(CommandOutput::with_exit(exit, text.join("\n"), document))
    }
}

impl Survey {
    /// Formats the columns as JSON, each with its position (from 1), name and role.
    fn columns(&self) -> Value {
        let columns = self.parser.layout.iter().flat_map(|layout| layout.columns.iter().zip(1_u32..));
        let column_json = |(column, position): (&layout::Column, u32)| {
            let role_name = match column.role {
                Role::Number => "number",
                Role::Subject => "subject",
                Role::Ignored | Role::Unknown | Role::Secret => "ignored",
            };
            json!({ "column": position, "name": column.name, "read_as": role_name })
        };
        columns.map(column_json).collect()
    }

    /// Describes how each column is interpreted, as text.
    fn column_lines(&self) -> Vec<String> {
        let Some(layout) = &self.parser.layout else { return Vec::new() };
        let role_line = |name: &str, role: Role| {
            let matching = layout.columns.iter().enumerate().filter(|(_, column)| column.role == role);
            let matching: Vec<_> =
                matching.map(|(position, column)| columns::label(&column.name, Some(position))).collect();
            (!matching.is_empty()).then(|| field(name, matching.join(", ")))
        };
        let skipped_lines = &self.stats.skipped;
        let lines = (!skipped_lines.is_empty()).then(|| {
            let lines: Vec<_> = skipped_lines.iter().map(u64::to_string).collect();
            field("skipped lines", format!("{} (headings, titles or totals)", lines.join(", ")))
        });
        [
            role_line("card number", Role::Number),
            role_line("subject", Role::Subject),
            role_line("ignored", Role::Ignored),
            lines,
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// Builds the output of a dry run.
    fn render_dry_run(&self, file: &str, domain_check: Option<&DomainCheck>) -> CommandOutput {
        let LineStats { first_valid_card: first, rejected: rejected_count, first_rejected: rejected_examples, .. } =
            &self.stats;
        let mut text =
            vec![format!("{file} can be imported; nothing was sent"), field("encoding", self.encoding.name())];
        text.extend(domain_check.map(|domain_check| field("domain", &domain_check.text)));
        text.extend(self.column_lines());
        let masked =
            first.as_ref().map_or_else(String::new, |(line, card)| format!(", the first {card} in line {line}"));
        text.push(field("cards", format!("{}{masked}", self.stats.valid_cards())));
        text.push(field("invalid lines", rejected_count));
        text.extend(rejected_examples.iter().map(|(line, why)| field(&format!("  line {line}"), why)));
        let document = json!({
            "dry_run": true, "domain_checked": domain_check.is_some_and(|domain_check| domain_check.is_checked),
            "encoding": self.encoding.name(), "columns": self.columns(), "left_out": self.stats.skipped,
            "cards": self.stats.valid_cards(), "wrong": rejected_count,
            "first": first.as_ref().map(|(line, card)| json!({ "line": line, "card": card })),
            "named": rejected_examples.iter().map(|(line, why)| json!({ "line": line, "why": why })).collect::<Vec<_>>(),
        });
        CommandOutput::with_exit(if *rejected_count == 0 { Exit::Done } else { Exit::Other }, text.join("\n"), document)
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

/// The line numbers of a message that has no response yet.
#[derive(Default)]
struct PendingMessage {
    sent_lines: Vec<u64>,
    rejected_lines: Vec<(u64, LineError)>,
}

/// Converts a card to a request row. An invalid number is sent too, so that the node reports the error.
fn to_row(card: Card, line: u64) -> CardRow {
    let number = match card.number {
        PanCell::Card(pan) => SecretBytes::new(pan.expose().to_vec()),
        PanCell::Invalid(text, _) => text,
        PanCell::Truncated => SecretBytes::new(Vec::new()),
    };
    CardRow { number, subject: card.subject, line }
}

/// Reads the file, sends its rows, and writes the results.
async fn stream_file(
    stream: &mut CardStream,
    (mut file, survey, last_done_line, bytes_read): (&File, &Survey, u64, &AtomicU64),
    (out, rejects): (&mut File, &mut File),
    counts: &mut Counts,
) -> anyhow::Result<()> {
    file.rewind()?;
    let mut lines = Lines::new(file);
    let (mut ended, mut read_to_end) = (false, false);
    let mut in_flight: VecDeque<PendingMessage> = VecDeque::new();
    while !ended || !in_flight.is_empty() {
        if !ended && in_flight.len() < IN_FLIGHT_MAX {
            let (mut message, mut rows) = (PendingMessage::default(), Vec::with_capacity(MESSAGE_ROWS_MAX));
            while rows.len() < MESSAGE_ROWS_MAX {
                let Some(Line { number, text }) = lines.next()? else {
                    (ended, read_to_end) = (true, true);
                    break;
                };
                bytes_read.store(lines.bytes_read(), Ordering::Relaxed);
                if number <= last_done_line {
                    continue;
                }
                match survey.parser.line(number, text.as_ref().map(|text| text.as_str()))? {
                    ParsedLine::Empty | ParsedLine::Skipped => {}
                    ParsedLine::Card(card) => {
                        message.sent_lines.push(number);
                        rows.push(to_row(card, number));
                    }
                    ParsedLine::Rejected(why) => message.rejected_lines.push((number, why)),
                }
            }
            // If sending fails, reading from the stream reports the cause.
            ended |= !rows.is_empty() && stream.send(rows).await.is_err();
            in_flight.push_back(message);
            if ended {
                stream.end();
            }
            continue;
        }
        let Some(message) = in_flight.pop_front() else { break };
        let results = match message.sent_lines.len() {
            0 => Vec::new(),
            _ => stream.next().await?.context("the stream ended early")?,
        };
        let is_subject_refused =
            |row: &Row<GivenToken>| matches!(&row.outcome, Err(refusal) if refusal.reason == Reason::SubjectNotKept);
        if last_done_line == 0 && counts.tokens + counts.rejected == 0 && results.iter().any(is_subject_refused) {
            // Reset the files. They hold no results yet, and a rerun with `--ignore-column` has a different import ID.
            // Resending is safe: a domain that stores no subjects returns the same card token for the same card.
            out.set_len(0).and_then(|()| rejects.set_len(0))?;
            return Err(domain::subjects_unsupported_error(&survey.parser).into());
        }
        let (token_lines, rejected_lines) = to_output_and_rejects(message, results, counts);
        rejects.write_all(rejected_lines.as_bytes()).and_then(|()| out.write_all(token_lines.as_bytes()))?;
    }
    if read_to_end && lines.digest() != survey.digest {
        anyhow::bail!("the file changed while it was read; import it again with new --out and --rejects files");
    }
    Ok(())
}

/// Formats the part of a rejects entry that follows the line number.
fn reject_entry(reason: Reason, why: &str) -> String {
    format!("{},{}", reason.as_str(), csv_cell(why))
}

/// Splits a message's results into the text for the output file and for the rejects file.
fn to_output_and_rejects(
    message: PendingMessage,
    results: Vec<Row<GivenToken>>,
    counts: &mut Counts,
) -> (String, String) {
    let mut token_lines = String::new();
    let mut rejected_lines: Vec<(u64, String)> = message
        .rejected_lines
        .into_iter()
        .map(|(line, why)| (line, reject_entry(why.reason(), &why.to_string())))
        .collect();
    for (line, row) in message.sent_lines.into_iter().zip(results) {
        match row.outcome {
            Ok((token, created)) => {
                counts.tokens += 1;
                counts.created += u64::from(created);
                token_lines.push_str(&format!("{line},{token}\n"));
            }
            Err(refusal) => rejected_lines.push((line, reject_entry(refusal.reason, &refusal.detail))),
        }
    }
    counts.rejected += rejected_lines.len() as u64;
    rejected_lines.sort();
    (token_lines, rejected_lines.into_iter().map(|(line, why)| format!("{line},{why}\n")).collect())
}

/// Derives the import ID from the domain, the file's digest and the column options.
fn import_id(domain: &KeyName, source: &tally_domain::Digest, options: &ColumnOptions) -> anyhow::Result<RequestId> {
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
