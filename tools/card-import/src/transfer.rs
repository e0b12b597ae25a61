//! The second pass over a file: sends its rows, and writes the results.

use super::cells::PanCell;
use super::domain;
use super::line_error::LineError;
use super::lines::Line;
use super::origin::Origin;
use super::records::Records;
use super::result_files::csv_cell;
use super::resume::Resumed;
use super::rows::{Card, ParsedLine};
use super::survey::Survey;
use anyhow::Context as _;
use std::collections::VecDeque;
use std::io::{Read, Write as _};
use tally_client::{CardRow, CardStream, GivenToken, MESSAGE_ROWS_MAX, Row};
use tally_domain::{Reason, SecretBytes};
use tally_tokenization::card::CardDetails;

/// The maximum number of messages in flight: enough to keep the node's HSM, its disk and the network busy at the same
/// time.
const IN_FLIGHT_MAX: usize = 3;

/// The result counters of an import.
#[derive(Default)]
pub struct Counts {
    pub tokens: u64,
    /// The lines whose tokens are new, in ascending order.
    pub new_lines: Vec<u64>,
    pub rejected: u64,
}

/// The rows of a message that has no response yet.
#[derive(Default)]
struct PendingMessage {
    sent_lines: Vec<Origin>,
    rejected_lines: Vec<(Origin, LineError)>,
}

/// Converts a card to a request row. An invalid number is sent too, so that the node reports the error.
pub fn to_row(card: Card, line: u64) -> (CardRow, CardDetails) {
    let number = match card.number {
        PanCell::Card(pan) => SecretBytes::new(pan.expose().to_vec()),
        PanCell::Invalid(text, _) => text,
        PanCell::Truncated => SecretBytes::new(Vec::new()),
    };
    (CardRow { number, subject: card.subject, line }, card.details)
}

/// Reads the file, sends its rows, and writes the results.
pub async fn stream_file(
    stream: &mut CardStream,
    (source, survey): (impl Read, &Survey),
    merges_copies: bool,
    &mut Resumed { ref mut out, ref mut rejects, last_done_line, .. }: &mut Resumed,
    counts: &mut Counts,
) -> anyhow::Result<()> {
    let mut lines = Records::new(source)?;
    let parser = &survey.parser;
    let mut ended = false;
    let mut in_flight: VecDeque<PendingMessage> = VecDeque::new();
    while !ended || !in_flight.is_empty() {
        if !ended && in_flight.len() < IN_FLIGHT_MAX {
            let mut message = PendingMessage::default();
            let mut rows = Vec::with_capacity(MESSAGE_ROWS_MAX);
            while rows.len() < MESSAGE_ROWS_MAX {
                let Some(Line { number, text }) = lines.next(parser.layout.as_ref())? else {
                    ended = true;
                    break;
                };
                if number <= last_done_line {
                    continue;
                }
                let text = text.as_ref().map(|text| text.as_str());
                let origin = Origin::new(parser, number, text);
                match parser.line(number, text)? {
                    ParsedLine::Empty | ParsedLine::Skipped | ParsedLine::Customer => {}
                    ParsedLine::Card(card) => {
                        message.sent_lines.push(origin);
                        let card = if merges_copies { survey.duplicates.merged(number, card) } else { card };
                        rows.push(to_row(card, number));
                    }
                    ParsedLine::Rejected(why) => message.rejected_lines.push((origin, why)),
                }
            }
            // If sending fails, reading from the stream reports the cause.
            ended |= !rows.is_empty() && stream.send_with_details(rows).await.is_err();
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
    Ok(())
}

/// Returns the line number of a rejects entry, and the text that follows it.
fn reject_entry(origin: &Origin, reason: Reason, why: &str) -> (u64, String) {
    (origin.line, format!("{},{}{}", reason.as_str(), csv_cell(why), origin.cells()))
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
        .map(|(origin, why)| reject_entry(&origin, why.reason(), &why.to_string()))
        .collect();
    for (origin, row) in message.sent_lines.into_iter().zip(results) {
        match row.outcome {
            Ok((token, created)) => {
                counts.tokens += 1;
                counts.new_lines.extend(created.then_some(origin.line));
                token_lines.push_str(&format!("{},{token}{}\n", origin.line, origin.cells()));
            }
            Err(refusal) => rejected_lines.push(reject_entry(&origin, refusal.reason, &refusal.detail)),
        }
    }
    counts.rejected += rejected_lines.len() as u64;
    rejected_lines.sort();
    (token_lines, rejected_lines.into_iter().map(|(line, why)| format!("{line},{why}\n")).collect())
}
