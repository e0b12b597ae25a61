//! `tally token import`: tokenizes a file of cards in two passes. The first pass ([`mod@survey`]) identifies the
//! columns and sends nothing. The second ([`transfer`]) sends the file line by line.
//!
//! Cards are sent in stream messages of many rows. For each message, the rejected lines are written before the card
//! tokens. Anything missing after a crash therefore comes after the output's last line, and is sent again. So are the
//! lines that the node has lost ([`mod@resume`]). The import ends when the node has backed up its cards ([`backup`]).
//!
//! Does: parses CSV and NDJSON files and processors' exports, has `gpg` decrypt them, and streams their cards to a node.
//!
//! Does not: create card tokens itself, or write card numbers to any file.

mod backup;
mod cells;
mod check;
mod columns;
mod details;
mod domain;
mod duplicates;
mod expiry;
mod gpg;
mod layout;
mod line_error;
mod lines;
mod mapping;
mod names;
mod object;
mod origin;
mod records;
mod report;
mod result_files;
mod resume;
mod rows;
mod runs;
mod source;
mod stripe;
mod summary;
mod survey;
mod transfer;
mod update;
mod vendors;

pub use gpg::cannot_run_gpg;

use anyhow::Context as _;
use backup::Backup;
use columns::ColumnOptions;
use duplicates::Duplicates;
use records::Records;
use result_files::ResultFile;
use resume::{ImportIds, resume};
use source::{Pass, Seen, Source};
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use summary::Summary;
use survey::{Survey, survey};
use tally_cli_support::disk;
use tally_cli_support::output::{CommandOutput, Printer, Progress, UsageError};
use tally_cli_support::profile::ProfileArg;
use tally_client::{BoundCard, CardStream, Client, RequestParams};
use tally_domain::time::parse_duration_ms;
use tally_domain::token::Reuse;
use tally_domain::{Digest, KeyName, RequestId, SecretBytes};
use tally_tokenization::Call;
use tally_tokenization::call::{Import as ImportIdentity, ROWS_MAX};
use transfer::{Counts, stream_file};
use update::StoredCards;

/// `tally token import`
#[derive(Debug, clap::Args)]
pub struct Import {
    /// The file to import: CSV, NDJSON, or a file of Stripe, Braintree or Adyen. An OpenPGP file is decrypted with gpg,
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
    /// The CSV file to write line numbers and tokens to. Needed without --dry-run or --check.
    ///
    /// Its first line identifies the import. If the input has card IDs, a third column has them, and a fourth the
    /// customers, unless the file is Stripe's.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["dry_run", "check"])]
    out: Option<PathBuf>,
    /// The file in which rejected lines are reported. Needed without --dry-run or --check.
    ///
    /// Each entry has the line number, the error code and a description. It never includes the line's content.
    #[arg(long, value_name = "FILE", required_unless_present_any = ["dry_run", "check"])]
    rejects: Option<PathBuf>,
    /// A free-text note to record with the request in the audit logs.
    #[arg(long, default_value = "")]
    note: String,
    /// How long to wait for the home node to back up the cards. After that, the command exits with code 5.
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = duration)]
    backup_timeout: Duration,
    #[command(flatten)]
    said: ColumnOptions,
    /// Also update the details of cards that are already stored, and list the changes in OUT.updates.
    ///
    /// This needs rules for `update_card` and `show_token`. A dry run sends the numbers, and needs `search_token` too.
    #[arg(long, requires = "domain")]
    update: bool,
    /// Show how the file would be read, without sending any of its data.
    ///
    /// With --domain, the command also asks a node whether the domain stores subjects.
    #[arg(long)]
    dry_run: bool,
    /// Check the --out file of an earlier import, and print each dead token with the right one. No card is stored.
    ///
    /// Pass that import's file and column options. This needs rules for `search_token` and `show_token`.
    #[arg(long, value_name = "MAPPING", conflicts_with_all = ["out", "rejects", "update", "dry_run"])]
    check: Option<PathBuf>,
}

/// A file after its first pass.
struct Surveyed {
    source: Source,
    bytes: u64,
    seen: Seen,
    survey: Survey,
}

impl Surveyed {
    /// Starts another pass.
    fn records(&self) -> anyhow::Result<Records<Pass>> {
        Records::new(self.source.read(Some(&self.seen), Command::new("gpg"), Default::default())?)
    }
}

impl Import {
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
        if let (Some(mapping), Some(domain)) = (&self.check, &self.domain) {
            let stored = StoredCards { client: &profile.client()?, domain, note: &self.note, file: &surveyed };
            return check::run(&stored, mapping).await;
        }
        if self.dry_run {
            let domain_check = match &self.domain {
                Some(domain) => Some(domain::check(domain, profile, &surveyed.survey).await?),
                None => None,
            };
            let mut updates = None;
            if let Some(domain) = self.domain.as_ref().filter(|_| self.update) {
                let stored = StoredCards { client: &profile.client()?, domain, note: &self.note, file: &surveyed };
                stored.check_updatable().await?;
                updates = Some(stored.dry_run().await.context("cannot look up the cards with `search_token`")?);
            }
            return Ok(surveyed.survey.render_dry_run(&file_name, domain_check.as_ref(), updates.as_ref()));
        }
        let (Some(domain), Some(out), Some(rejects)) = (&self.domain, &self.out, &self.rejects) else {
            return Err(UsageError("--domain, --out and --rejects are needed, or --dry-run".into()).into());
        };
        self.send(&profile.client()?, &surveyed, domain, (out, rejects)).await
    }

    fn read(&self, file: File) -> anyhow::Result<Surveyed> {
        let bytes = file.metadata()?.len();
        let source = Source::new(file)?;
        // A progress line would overwrite gpg's prompt for a passphrase.
        let progress = (!source.is_encrypted()).then(|| Progress::counted("reading", bytes));
        let position = progress.as_ref().map(|(_, position)| position.clone()).unwrap_or_default();
        let (survey, seen) = first_pass(source.read(None, Command::new("gpg"), position)?, &self.said)?;

        let mut file = Surveyed { source, bytes, seen, survey };
        if !file.survey.stats.seen.repeated.is_empty() {
            file.survey.duplicates = Duplicates::find(file.records()?, &file.survey.parser, &file.survey.stats.seen)?;
        }
        Ok(file)
    }

    async fn send(
        &self,
        client: &Client,
        file @ Surveyed { source, bytes, seen, survey }: &Surveyed,
        domain: &KeyName,
        (out_path, rejects_path): (&Path, &Path),
    ) -> anyhow::Result<CommandOutput> {
        check_files([&self.file, out_path, rejects_path])?;
        let runs_path = runs::path(out_path);
        check_files([&self.file, &runs_path, rejects_path])
            .map_err(|_| UsageError(format!("the import writes {}; choose another --out", runs_path.display())))?;
        let stored = StoredCards { client, domain, note: &self.note, file };
        if self.update {
            stored.check_updatable().await?;
        }
        let (salted, unsalted) = identify(client, domain, &seen.digest, &self.said)?;
        let current = import_id(domain, &Digest::of(&salted.0), &self.said)?;
        // Releases up to 0.2.0 did not read the JSON layout.
        let ids = ImportIds { current, salted, unsalted: (!survey.is_stripe_json).then_some(unsalted) };
        // Nothing in the audit log may follow from the file, so the node knows each run only by its random request ID.
        let request_id = client.new_request_id()?;
        // The node reports a run's progress when a stream opens. A stream must declare at least one row.
        let node_progress = async |run| -> anyhow::Result<u64> {
            Ok(self.open_stream(client, domain, client.new_request_id()?, run, 1).await?.lines_done)
        };
        let mut resumed = resume((out_path, rejects_path), ids, request_id, node_progress).await?;
        // This run may fail before its summary, and the next one would find nothing to cut.
        if let Some(void) = &resumed.void {
            Printer::new(false).note(&void.warning());
        }
        let last_done_line = resumed.last_done_line;
        let open_list = || ResultFile::open(&disk::with_suffix(out_path, ".updates"), resumed.import_id, &[]);
        let list = self.update.then(open_list).transpose()?;
        // Declare no more rows than remain, because rules and limits are evaluated for this count.
        let remaining_rows = survey.rows().min(survey.lines.saturating_sub(last_done_line));
        let rows_max = u32::try_from(remaining_rows).unwrap_or(u32::MAX).max(1);
        if rows_max > ROWS_MAX {
            return Err(UsageError(format!("the file has more than {ROWS_MAX} cards; split it")).into());
        }
        let mut stream = self.open_stream(client, domain, request_id, request_id, rows_max).await?;
        if survey.stats.has_details && !stream.accepts_details() {
            return Err(domain::details_unsupported_error(&survey.parser).into());
        }
        if survey.stats.has_link_id && !stream.accepts_transaction_link_id() {
            return Err(domain::link_ids_unsupported_error(&survey.parser).into());
        }
        // Copies that get a token each keep their own details.
        let merges =
            !survey.duplicates.cards.is_empty() && client.domain(domain).await?.reuse != Reuse::Random.as_str();
        let (progress, position) = Progress::counted(&format!("importing from line {}", last_done_line + 1), *bytes);
        let pass = source.read(Some(seen), Command::new("gpg"), position)?;
        let mut counts = Counts::default();
        let outcome = stream_file(&mut stream, (pass, survey), merges, &mut resumed, &mut counts).await;
        drop(progress);
        if let Err(error) = outcome.as_ref().map_err(|error| error.downcast_ref::<UsageError>())
            && let Some(UsageError(why)) = error
        {
            return Err(UsageError(why.clone()).into());
        }
        let synced = resumed.out.sync_all().and_then(|()| resumed.rejects.sync_all());
        synced.context("cannot write the node's answers to the --out and --rejects files")?;
        outcome.context("the import stopped; run the same command again to resume")?;
        let mut updates = None;
        if let Some(mut list) = list {
            let _progress = Progress::start("updating", None);
            // Updates follow the import, so a node that has lost lines has lost every update.
            list.cut_after(if counts.tokens > 0 { 0 } else { last_done_line });
            let outcome = stored.update_all(&std::fs::read_to_string(out_path)?, &counts.new_lines, list).await;
            updates = Some(outcome.context("the update stopped; run the same command again to resume")?);
        }
        let home = client.endpoints().position(|endpoint| endpoint == stream.endpoint());
        let home = home.and_then(|index| client.pinned(index)).context("the profile lacks the home node's endpoint")?;
        let backup = Backup::wait(&home, domain, self.backup_timeout).await;
        let summary = Summary { request_id, rule: stream.rule, resumed, counts, updates, backup };
        Ok(summary.render(survey, (out_path, rejects_path)))
    }

    async fn open_stream(
        &self,
        client: &Client,
        domain: &KeyName,
        request_id: RequestId,
        run: RequestId,
        rows_max: u32,
    ) -> anyhow::Result<CardStream> {
        let identity = ImportIdentity { id: run, source: Digest::of(&run.0) };
        let params = RequestParams::tokens(domain.clone(), "", Call::TokenizeMany { rows_max, import: Some(identity) });
        let intent = client.sign_intent(params.note(&self.note).request_id(request_id))?;
        Ok(client.tokenize_many(&intent).await?)
    }
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    parse_duration_ms(text).map(Duration::from_millis).ok_or("expected a duration such as 90s or 5m")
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

/// Returns the salted and the unsalted ID, by which a later run recognises the result files.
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
    for (_, role, name) in options.all() {
        hash = hash.field(role.as_bytes()).field(name.as_bytes());
    }
    for (name, prefix) in [("subject-prefix", &options.subject_prefix), ("card-id-prefix", &options.card_id_prefix)] {
        hash = prefix.iter().fold(hash, |hash, prefix| hash.field(name.as_bytes()).field(prefix.as_bytes()));
    }
    hash = options.expiry_format.into_iter().fold(hash, |hash, format| hash.field(&[format as u8]));
    hash.finish().0.get(..16).and_then(RequestId::from_slice).context("cannot derive the import ID")
}

#[cfg(test)]
mod tests;
