//! `--check`: finds the dead tokens of an earlier import. It searches, because tokenizing would store cards.

use super::mapping;
use super::rows::Card;
use super::survey::Survey;
use super::transfer::to_row;
use super::update::{StoredCards, reason};
use serde_json::json;
use std::path::Path;
use std::sync::atomic::Ordering;
use tally_cli_support::output::{CommandOutput, Progress, UsageError, field};
use tally_client::{ClientError, Exit};
use tally_domain::token::CardToken;
use tally_domain::{Reason, Subject};

/// A node returns no more tokens than this, so a search with as many may have missed some.
const SEARCH_RESULTS_MAX: usize = 100;

/// Lines that have moved look the same, and the tokens found for them would charge the wrong customers.
const OTHER_CARD: &str = "it has another card or customer, unless the file or the options are not the import's";

enum Verdict {
    Good,
    Deleted,
    Dead { why: &'static str, right_token: Option<String> },
    Unchecked(&'static str),
}

/// Checks the tokens in `path`, the output file of an import.
pub async fn run(stored: &StoredCards<'_>, path: &Path) -> anyhow::Result<CommandOutput> {
    let survey = &stored.file.survey;
    let read = || mapping::read(std::fs::File::open(path)?, survey.lines);
    let mut tokens = read().map_err(|why| UsageError(format!("cannot check {}: {why}", path.display())))?;

    let (_progress, position) = Progress::counted("checking", survey.lines);
    let mut report = Report::default();
    let mut records = stored.file.records()?;
    while let Some((origin, card)) = records.next_card(&survey.parser)? {
        position.store(origin.line, Ordering::Relaxed);
        let Some(token) = tokens.get(&origin.line) else {
            report.without_token.push(origin.line);
            report.text.push(format!("line {}: it has no token; see the import's --rejects file", origin.line));
            continue;
        };
        let verdict = match judge(stored, card, token).await {
            Ok(verdict) => verdict,
            Err(e) if reason(&e) == Some(Reason::EnumerationGuard) => Verdict::Unchecked("ENUMERATION_GUARD"),
            Err(error) => {
                report.stopped_by = Some(error);
                break;
            }
        };
        report.add(origin.line, token, verdict);
        tokens.remove(&origin.line);
    }

    let why = if report.stopped_by.is_some() { "the check stopped" } else { "the line has no valid card" };
    for (line, token) in tokens {
        report.add(line, &token, Verdict::Unchecked(why));
    }
    Ok(report.render(survey))
}

async fn judge(stored: &StoredCards<'_>, card: Card, token: &CardToken) -> Result<Verdict, ClientError> {
    let subject = card.subject.clone();
    let found = stored.search(to_row(card, 0).0).await?;
    if found.contains(token) {
        return Ok(Verdict::Good);
    }

    let why = match stored.show(token).await {
        Err(error) if reason(&error) == Some(Reason::TokenNotFound) => "it does not exist",
        shown => match shown?.token.state.as_str() {
            "shredded" => return Ok(Verdict::Deleted),
            "expired" => return Ok(Verdict::Unchecked("it has expired, and a search does not find it")),
            _ if found.len() >= SEARCH_RESULTS_MAX => return Ok(Verdict::Unchecked("the card has too many tokens")),
            _ => OTHER_CARD,
        },
    };

    for candidate in found {
        // A search without a subject finds the tokens of all subjects.
        let info = stored.show(&candidate).await?.token;
        let is_same_subject = info.subject.as_deref() == subject.as_ref().map(Subject::as_str);
        if is_same_subject && !matches!(info.state.as_str(), "expired" | "shredded") {
            return Ok(Verdict::Dead { why, right_token: Some(candidate.to_string()) });
        }
    }
    Ok(Verdict::Dead { why, right_token: None })
}

#[derive(Default)]
struct Report {
    good: u64,
    deleted: u64,
    dead: Vec<serde_json::Value>,
    unchecked: Vec<serde_json::Value>,
    without_token: Vec<u64>,
    stopped_by: Option<ClientError>,
    text: Vec<String>,
}

impl Report {
    fn add(&mut self, line: u64, token: &CardToken, verdict: Verdict) {
        let token = token.as_str();
        match verdict {
            Verdict::Good => self.good += 1,
            Verdict::Deleted => self.deleted += 1,
            Verdict::Dead { why, right_token } => {
                let right = right_token.as_deref().unwrap_or("none found");
                self.text.push(format!("line {line}: {token} is dead ({why}); right token: {right}"));
                self.dead.push(json!({ "line": line, "token": token, "why": why, "right_token": right_token }));
            }
            Verdict::Unchecked(why) => {
                self.text.extend(self.stopped_by.is_none().then(|| format!("line {line}: not checked: {why}")));
                self.unchecked.push(json!({ "line": line, "token": token, "why": why }));
            }
        }
    }

    fn render(self, survey: &Survey) -> CommandOutput {
        let Self { good, deleted, dead, unchecked, without_token, stopped_by, mut text } = self;
        text.extend(survey.duplicate_lines());
        if !survey.duplicates.cards.is_empty() {
            text.push(field("next", "0.4.0 kept the first copy's expiry date; compare with --update --dry-run"));
        }
        text.push(field("tokens", format!("{good} good, {} dead, {deleted} deleted since", dead.len())));
        text.push(field("not checked", format!("{}, and {} cards have no row", unchecked.len(), without_token.len())));
        text.extend(stopped_by.iter().map(|error| field("stopped by", error)));

        let exit = match &stopped_by {
            Some(error) => error.exit(),
            None if dead.is_empty() && unchecked.is_empty() && without_token.is_empty() => Exit::Done,
            None => Exit::Other,
        };
        let document = json!({
            "good": good, "deleted": deleted, "dead": dead, "unchecked": unchecked, "without_token": without_token,
            "stopped_by": stopped_by.map(|error| error.to_string()), "duplicates": survey.duplicates.cards,
        });
        CommandOutput::with_exit(exit, text.join("\n"), document)
    }
}
