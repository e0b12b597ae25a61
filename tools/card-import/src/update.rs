//! `--update`: gives the cards that were already stored the details in the file, one request at a time.
//!
//! Only the expiry date can be read without `reveal`. The other details are sent, and the node says which it changed.

use super::Surveyed;
use super::origin::Origin;
use super::result_files::{ResultFile, input_line};
use super::rows::Card;
use super::transfer::to_row;
use anyhow::ensure;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::io::Write as _;
use tally_cli_support::output::UsageError;
use tally_client::cards::{CardDetails, CardInfo, CardUpdate};
use tally_client::{BoundCard, CardRow, Client, ClientError, RequestParams};
use tally_domain::token::{CardToken, Reuse};
use tally_domain::{KeyName, Reason, Subject};
use tally_tokenization::Call;

/// The refusals that concern only one card. Any other stops the run.
const CARD_REFUSALS: [Reason; 4] =
    [Reason::TokenSuspended, Reason::TokenUsedUp, Reason::TokenExpired, Reason::TokenShredded];

/// What became of a stored card.
#[derive(PartialEq, thiserror::Error, Debug)]
enum Outcome {
    /// Listed, because the customer may have removed this card since the first file.
    #[error("added")]
    Added,
    #[error("unchanged")]
    Unchanged,
    #[error("changed: {0}")]
    Changed(String),
    #[error("possibly changed before the interruption")]
    Unknown,
    #[error("skipped: {0}")]
    Skipped(&'static str),
}

const CONFLICT: Outcome = Outcome::Skipped("another line has this card with other details");

/// The cards that a run has added, changed or skipped.
#[derive(Default, serde::Serialize)]
pub struct Updates {
    pub cards: Vec<Listed>,
    /// Includes earlier runs.
    pub skipped: usize,
}

#[derive(serde::Serialize)]
pub struct Listed {
    #[serde(flatten)]
    pub origin: Origin,
    pub result: String,
}

impl Updates {
    fn add(&mut self, origin: Origin, outcome: &Outcome) {
        self.skipped += usize::from(matches!(outcome, Outcome::Skipped(_)));
        self.cards.extend((*outcome != Outcome::Unchanged).then(|| Listed { origin, result: outcome.to_string() }));
    }
}

/// The cards of a file, as a domain has them.
pub struct StoredCards<'a> {
    pub client: &'a Client,
    pub domain: &'a KeyName,
    pub note: &'a str,
    pub file: &'a Surveyed,
}

impl StoredCards<'_> {
    /// Fails unless the home node would update cards. It checks the rules and the edition before it looks for a token.
    pub async fn check_updatable(&self) -> anyhow::Result<()> {
        // This comes first, so that an outage is not blamed on the rules.
        let reuse = self.client.domain(self.domain).await?.reuse;
        let token = CardToken::parse("import-check")?;
        let details = CardDetails::new().transaction_link_id("0");
        let errors = [self.send(&token, 0, None, details).await.err(), self.show(&token).await.err()];
        if let Some(error) = errors.into_iter().flatten().find(|error| reason(error) != Some(Reason::TokenNotFound)) {
            let needs = "--update needs edition 4, and rules for `update_card` and `show_token`; no card was sent";
            return Err(anyhow::Error::new(error).context(needs));
        }
        let why = "--update needs a domain that reuses tokens; this one would store every card again";
        ensure!([Reuse::PerDomain, Reuse::PerSubject].iter().any(|it| it.as_str() == reuse), UsageError(why.into()));
        Ok(())
    }

    /// Lists the new cards and the expiry dates that would change. It searches, because tokenizing would store cards.
    pub async fn dry_run(&self) -> anyhow::Result<Updates> {
        let mut updates = Updates::default();
        let mut records = self.file.records()?;
        while let Some((origin, card)) = records.next_card(&self.file.survey.parser)? {
            if self.file.survey.duplicates.is_ambiguous(origin.line) {
                updates.add(origin, &CONFLICT);
                continue;
            }
            let (row, details) = to_row(self.file.survey.duplicates.latest(origin.line, card), origin.line);
            let subject = row.subject.clone();
            let mut outcome = Outcome::Added;
            for token in self.search(row).await? {
                let stored = self.show(&token).await?;
                let is_same_card = stored.token.subject.as_deref() == subject.as_ref().map(Subject::as_str);
                if is_same_card && stored.token.state == "active" {
                    outcome = compare_expiry(&details, &stored);
                    break;
                } else if is_same_card && stored.token.state != "expired" {
                    // An import replaces an expired token, so that card counts as added.
                    outcome = Outcome::Skipped("the token is not active");
                }
            }
            updates.add(origin, &outcome);
        }
        Ok(updates)
    }

    /// Updates the cards in the text of the output file, except those of `new_lines` and those that `list` already has.
    pub async fn update_all(&self, output: &str, new_lines: &[u64], list: ResultFile) -> anyhow::Result<Updates> {
        let tokens: HashMap<u64, &str> =
            output.lines().filter_map(|entry| input_line(entry).zip(entry.split(',').nth(1))).collect();
        let results = list.entries.lines().filter_map(|entry| entry.split(',').nth(2));
        let skipped = results.filter(|result| result.starts_with("skipped: ")).count();
        let mut updates = Updates { cards: Vec::new(), skipped };
        let last_done_line = list.last_line();
        let interrupted_line = list.incomplete_line;
        let mut list = list.save()?;
        let mut records = self.file.records()?;
        while let Some((origin, card)) = records.next_card(&self.file.survey.parser)? {
            let line = origin.line;
            let Some(token) = tokens.get(&line).filter(|_| line > last_done_line) else { continue };
            // If the response is lost, this half of the entry tells the next run so.
            write!(list, "{line},{token},")?;
            let card = self.file.survey.duplicates.latest(line, card);
            let outcome = match self.file.survey.duplicates.is_ambiguous(line) {
                true => CONFLICT,
                false if new_lines.binary_search(&line).is_ok() => Outcome::Added,
                false => match self.update(&CardToken::parse(token)?, card).await {
                    Ok(Outcome::Unchanged) if interrupted_line == Some(line) => Outcome::Unknown,
                    Ok(outcome) => outcome,
                    Err(e) => Outcome::Skipped(reason(&e).filter(|r| CARD_REFUSALS.contains(r)).ok_or(e)?.as_str()),
                },
            };
            writeln!(list, "{outcome}{}", origin.cells())?;
            updates.add(origin, &outcome);
        }
        list.sync_all()?;
        Ok(updates)
    }

    async fn update(&self, token: &CardToken, mut card: Card) -> Result<Outcome, ClientError> {
        let stored = self.show(token).await?;
        match compare_expiry(&card.details, &stored) {
            Outcome::Unchanged => card.details.expiry = None,
            Outcome::Changed(_) => {}
            skipped => return Ok(skipped),
        }
        if card.details.is_empty() {
            return Ok(Outcome::Unchanged);
        }
        self.send(token, stored.revision, card.subject, card.details).await
    }

    async fn send(
        &self,
        token: &CardToken,
        revision: u32,
        subject: Option<Subject>,
        details: CardDetails,
    ) -> Result<Outcome, ClientError> {
        let update = CardUpdate::new(token.clone(), revision, subject, details)?;
        let intent = self.client.sign_intent(update.params(self.domain.clone()).note(self.note))?;
        let changed = self.client.update_card(&intent, &update).await?.changed;
        Ok(if changed.is_empty() { Outcome::Unchanged } else { Outcome::Changed(changed.join(" ")) })
    }

    pub async fn search(&self, row: CardRow) -> Result<Vec<CardToken>, ClientError> {
        let bound = BoundCard::with_random_salt(row.number, row.subject)?;
        let intent = self.client.sign_intent(self.params(Call::Search { card: bound.commitment() }))?;
        Ok(self.client.search(&intent, &bound).await?.tokens)
    }

    pub async fn show(&self, token: &CardToken) -> Result<CardInfo, ClientError> {
        self.client.card(&self.client.sign_intent(self.params(Call::Show { token: token.clone() }))?).await
    }

    fn params(&self, call: Call) -> RequestParams {
        RequestParams::tokens(self.domain.clone(), "", call).note(self.note)
    }
}

pub fn reason(error: &ClientError) -> Option<Reason> {
    Some(error.refused()?.reason)
}

/// A later stored date shows that the row is out of date. As `2030-04`, dates sort like their text.
fn compare_expiry(details: &CardDetails, stored: &CardInfo) -> Outcome {
    match details.expiry.cmp(&stored.card_expiry.map(|date| date.to_string())) {
        Ordering::Greater => Outcome::Changed("expiry".into()),
        Ordering::Less if details.expiry.is_some() => Outcome::Skipped("the stored expiry date is later"),
        Ordering::Less | Ordering::Equal => Outcome::Unchanged,
    }
}
