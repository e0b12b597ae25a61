//! `tally token import`: tokenizes a file of card numbers in two passes. The first pass ([`mod@survey`]) identifies the
//! columns and sends nothing. The second sends the file line by line.
//!
//! Results go to the output file, whose last line shows where to resume. The node also records its progress. For each
//! message, rejected lines are written first. Anything missing after a crash therefore comes after the output's last
//! line, and is sent again.

mod answers;
mod cells;
mod columns;
mod domain;
mod layout;
mod lines;
mod names;
mod object;
mod rows;
mod survey;

use crate::output::{Progress, Shown, Usage, field};
use crate::profile::ProfileArg;
use answers::{quoted, resumed};
use anyhow::Context as _;
use cells::Number;
use columns::ColumnOptions;
use domain::Asked;
use lines::{Line, Lines};
use names::Role;
use rows::{Bad, Card, Read};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use survey::{Found, Survey, survey};
use tally_client::{CardRow, CardStream, Client, Exit, GivenToken, MESSAGE_ROWS_MAX, Order, Row};
use tally_domain::{KeyName, Reason, RequestId, SecretBytes};
use tally_tokenization::Call;
use tally_tokenization::call::{Import as Source, ROWS_MAX};

/// The maximum number of messages in flight: one at the HSM, one at the disk and one on the network.
const AHEAD_MAX: usize = 3;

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
struct Tally {
    tokens: u64,
    created: u64,
    rejected: u64,
}

impl Import {
    /// Runs the command.
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<Shown> {
        let shown = self.file.display().to_string();
        let file = File::open(&self.file).map_err(|e| Usage(format!("cannot read {shown}: {e}")))?;
        let about = file.metadata()?;
        if !about.is_file() {
            return Err(Usage(format!("{shown} is not a regular file; the import must read it twice")).into());
        }
        let (progress, read) = Progress::counted("reading", about.len());
        let surveyed = survey(&file, &self.said, &read);
        drop(progress);
        let survey = surveyed.map_err(|error| match error.downcast::<Usage>() {
            Ok(Usage(why)) => Usage(format!("{shown}: {why}. Nothing was sent")).into(),
            Err(error) => error.context(format!("cannot read {shown}")),
        })?;
        if self.dry_run {
            let asked = match &self.domain {
                Some(domain) => Some(domain::ask(domain, profile, &survey).await?),
                None => None,
            };
            return Ok(survey.shown(&shown, asked.as_ref()));
        }
        let (Some(domain), Some(out), Some(rejects)) = (&self.domain, &self.out, &self.rejects) else {
            return Err(Usage("--domain, --out and --rejects are needed, or --dry-run".into()).into());
        };
        self.send(&profile.client()?, (&file, &survey), domain, (out, rejects)).await
    }

    async fn send(
        &self,
        client: &Client,
        (file, survey): (&File, &Survey),
        domain: &KeyName,
        (out_path, rejects_path): (&Path, &Path),
    ) -> anyhow::Result<Shown> {
        let id = import_id(domain, &survey.digest, &self.said)?;
        check_files([&self.file, out_path, rejects_path])?;
        let heading = format!("import,{id}\n");
        let (mut out, from, _) = resumed(out_path, &heading, None)?;
        let (mut rejects, _, rejected_before) = resumed(rejects_path, &heading, Some(from))?;
        // Declare no more rows than remain, because rules and limits are evaluated for this count.
        let left = survey.rows().min(survey.lines.saturating_sub(from));
        let rows_max = u32::try_from(left).unwrap_or(u32::MAX).max(1);
        if rows_max > ROWS_MAX {
            return Err(Usage(format!("the file has more than {ROWS_MAX} cards; split it")).into());
        }
        let call = Call::TokenizeMany { rows_max, import: Some(Source { id, source: survey.digest }) };
        let intent = client.seal(Order::tokens(domain.clone(), "", call).note(&self.note))?;
        let mut stream = client.tokenize_many(&intent).await?;
        let (progress, read) = Progress::counted(&format!("importing from line {}", from + 1), file.metadata()?.len());
        let mut tally = Tally::default();
        let outcome = all(&mut stream, (file, survey, from, &read), (&mut out, &mut rejects), &mut tally).await;
        drop(progress);
        if let Err(error) = outcome.as_ref().map_err(|error| error.downcast_ref::<Usage>())
            && let Some(Usage(why)) = error
        {
            return Err(Usage(why.clone()).into());
        }
        out.sync_all()
            .and_then(|()| rejects.sync_all())
            .context("cannot write the node's answers to the --out and --rejects files")?;
        outcome.context("the import stopped; run the same command again to resume")?;
        let rejected = tally.rejected + rejected_before;
        let exit = if rejected == 0 { Exit::Done } else { Exit::Other };
        let mut text = vec![
            format!("PERMITTED by rule {}", stream.rule),
            field("tokens", format!("{}, {} of them new, in {}", tally.tokens, tally.created, out_path.display())),
            field("rejected", format!("{rejected}, in {}", rejects_path.display())),
            field("earlier lines", from),
        ];
        text.extend(survey.column_lines());
        let document = json!({
            "verdict": "permitted", "rule": stream.rule, "import": id.to_string(), "tokens": tally.tokens,
            "created": tally.created, "rejected": rejected, "lines_before": from,
            "columns": survey.columns(), "left_out": survey.found.left_out,
        });
        Ok(Shown::with_exit(exit, text.join("\n"), document))
    }
}

impl Survey {
    /// Formats the columns as JSON, each with its position (from 1), name and role.
    fn columns(&self) -> Value {
        let columns = self.reading.layout.iter().flat_map(|layout| layout.columns.iter().zip(1_u32..));
        let one = |(column, place): (&layout::Column, u32)| {
            let what = match column.role {
                Role::Number => "number",
                Role::Subject => "subject",
                Role::Ignored | Role::Unknown | Role::Secret => "ignored",
            };
            json!({ "column": place, "name": column.name, "read_as": what })
        };
        columns.map(one).collect()
    }

    /// Describes how each column is interpreted, as text.
    fn column_lines(&self) -> Vec<String> {
        let Some(layout) = &self.reading.layout else { return Vec::new() };
        let of = |name: &str, role: Role| {
            let all = layout.columns.iter().enumerate().filter(|(_, column)| column.role == role);
            let all: Vec<_> = all.map(|(place, column)| columns::label(&column.name, Some(place))).collect();
            (!all.is_empty()).then(|| field(name, all.join(", ")))
        };
        let left_out = &self.found.left_out;
        let lines = (!left_out.is_empty()).then(|| {
            let lines: Vec<_> = left_out.iter().map(u64::to_string).collect();
            field("skipped lines", format!("{} (headings, titles or totals)", lines.join(", ")))
        });
        [of("card number", Role::Number), of("subject", Role::Subject), of("ignored", Role::Ignored), lines]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Builds the output of a dry run.
    fn shown(&self, file: &str, asked: Option<&Asked>) -> Shown {
        let Found { first, wrong, named, .. } = &self.found;
        let mut text =
            vec![format!("{file} can be imported; nothing was sent"), field("encoding", self.encoding.name())];
        text.extend(asked.map(|asked| field("domain", &asked.told)));
        text.extend(self.column_lines());
        let masked =
            first.as_ref().map_or_else(String::new, |(line, card)| format!(", the first {card} in line {line}"));
        text.push(field("cards", format!("{}{masked}", self.found.good())));
        text.push(field("invalid lines", wrong));
        text.extend(named.iter().map(|(line, why)| field(&format!("  line {line}"), why)));
        let document = json!({
            "dry_run": true, "domain_checked": asked.is_some_and(|asked| asked.is_checked),
            "encoding": self.encoding.name(), "columns": self.columns(), "left_out": self.found.left_out,
            "cards": self.found.good(), "wrong": wrong,
            "first": first.as_ref().map(|(line, card)| json!({ "line": line, "card": card })),
            "named": named.iter().map(|(line, why)| json!({ "line": line, "why": why })).collect::<Vec<_>>(),
        });
        Shown::with_exit(if *wrong == 0 { Exit::Done } else { Exit::Other }, text.join("\n"), document)
    }
}

/// Refuses to use one file twice: that would overwrite the cards, or mix tokens with rejects.
fn check_files(paths: [&Path; 3]) -> Result<(), Usage> {
    let ids = paths.map(|path| std::fs::metadata(path).map(|m| (m.dev(), m.ino())));
    let same = |a: usize, b: usize| matches!((ids.get(a), ids.get(b)), (Some(Ok(a)), Some(Ok(b))) if a == b);
    let [_, out, rejects] = paths;
    if same(0, 1) || same(0, 2) || same(1, 2) || out == rejects {
        return Err(Usage("the input file, --out and --rejects must be three different files".into()));
    }
    Ok(())
}

/// The line numbers of a message that has no response yet.
#[derive(Default)]
struct Message {
    sent: Vec<u64>,
    bad: Vec<(u64, Bad)>,
}

/// Converts a card to a request row. An invalid number is sent too, so that the node reports the error.
fn sent(card: Card, line: u64) -> CardRow {
    let number = match card.number {
        Number::Card(pan) => SecretBytes::new(pan.expose().to_vec()),
        Number::Not(text, _) => text,
        Number::Shortened => SecretBytes::new(Vec::new()),
    };
    CardRow { number, subject: card.subject, line }
}

/// Reads the file, sends its rows, and writes the results.
async fn all(
    stream: &mut CardStream,
    (mut file, survey, from, read): (&File, &Survey, u64, &AtomicU64),
    (out, rejects): (&mut File, &mut File),
    tally: &mut Tally,
) -> anyhow::Result<()> {
    file.rewind()?;
    let mut lines = Lines::new(file);
    let (mut ended, mut whole) = (false, false);
    let mut waiting: VecDeque<Message> = VecDeque::new();
    while !ended || !waiting.is_empty() {
        if !ended && waiting.len() < AHEAD_MAX {
            let (mut message, mut rows) = (Message::default(), Vec::with_capacity(MESSAGE_ROWS_MAX));
            while rows.len() < MESSAGE_ROWS_MAX {
                let Some(Line { number, text }) = lines.next()? else {
                    (ended, whole) = (true, true);
                    break;
                };
                read.store(lines.read(), Ordering::Relaxed);
                if number <= from {
                    continue;
                }
                match survey.reading.line(number, text.as_ref().map(|text| text.as_str()))? {
                    Read::Nothing | Read::LeftOut => {}
                    Read::Card(card) => {
                        message.sent.push(number);
                        rows.push(sent(card, number));
                    }
                    Read::Bad(why) => message.bad.push((number, why)),
                }
            }
            // If sending fails, reading from the stream reports the cause.
            ended |= !rows.is_empty() && stream.send(rows).await.is_err();
            waiting.push_back(message);
            if ended {
                stream.end();
            }
            continue;
        }
        let Some(message) = waiting.pop_front() else { break };
        let answered = match message.sent.len() {
            0 => Vec::new(),
            _ => stream.next().await?.context("the stream ended early")?,
        };
        let is_not_kept =
            |row: &Row<GivenToken>| matches!(&row.outcome, Err(no) if no.reason == Reason::SubjectNotKept);
        if from == 0 && tally.tokens + tally.rejected == 0 && answered.iter().any(is_not_kept) {
            // Reset the files. They hold no results yet, and a rerun with `--ignore-column` has a different import ID.
            // Such a domain returns the same token for a card that is sent again.
            out.set_len(0).and_then(|()| rejects.set_len(0))?;
            return Err(domain::keeps_no_subject(&survey.reading).into());
        }
        let (good, bad) = to_output_and_rejects(message, answered, tally);
        rejects.write_all(bad.as_bytes()).and_then(|()| out.write_all(good.as_bytes()))?;
    }
    if whole && lines.digest() != survey.digest {
        anyhow::bail!("the file changed while it was read; import it again with new --out and --rejects files");
    }
    Ok(())
}

/// Formats the part of a rejects entry that follows the line number.
fn refused(reason: Reason, why: &str) -> String {
    format!("{},{}", reason.as_str(), quoted(why))
}

/// Splits a message's results into the text for the output file and for the rejects file.
fn to_output_and_rejects(message: Message, answered: Vec<Row<GivenToken>>, tally: &mut Tally) -> (String, String) {
    let mut good = String::new();
    let mut bad: Vec<(u64, String)> =
        message.bad.into_iter().map(|(line, why)| (line, refused(why.reason(), &why.to_string()))).collect();
    for (line, row) in message.sent.into_iter().zip(answered) {
        match row.outcome {
            Ok((token, created)) => {
                tally.tokens += 1;
                tally.created += u64::from(created);
                good.push_str(&format!("{line},{token}\n"));
            }
            Err(no) => bad.push((line, refused(no.reason, &no.detail))),
        }
    }
    tally.rejected += bad.len() as u64;
    bad.sort();
    (good, bad.into_iter().map(|(line, why)| format!("{line},{why}\n")).collect())
}

/// Derives the import ID from the domain, the file's digest and the column options.
fn import_id(domain: &KeyName, source: &tally_domain::Digest, said: &ColumnOptions) -> anyhow::Result<RequestId> {
    let mut hash = tally_domain::digest::TaggedHash::new("tally/v1/token-import")
        .field(domain.as_str().as_bytes())
        .field(&source.0);
    for (of, name) in said.all() {
        hash = hash.field(of.as_bytes()).field(name.as_bytes());
    }
    hash.finish().0.get(..16).and_then(RequestId::from_slice).context("cannot derive the import ID")
}

#[cfg(test)]
mod tests;
