//! Requests as CSV (RFC 4180) for spreadsheets: one row for each movement, and one for each request without any.
//!
//! Every column of amounts can be summed. Each flow has a column of its own, and a fee appears only in the first row of
//! its request.

pub(crate) mod row;

use crate::amount::Sum;
use crate::chains;
use crate::coverage::ONE_LOG;
use crate::error::ActivityError;
use crate::index::Index;
use crate::language::Language;
use crate::particulars::{Flow, Particulars};
use crate::presentation::{Presentation, PriceList};
use crate::search::{Entry, Filter, Payment, Scope};
use row::{Column, Row};
use tally_domain::UnixMillis;
use tally_policy::RiskVerdict;

/// Number of requests read per chunk, and the size at which a chunk ends after the current request.
const CHUNK_REQUESTS: u32 = 200;
const CHUNK_BYTES: usize = 256 * 1024;

pub(crate) const DROPPED: &str = "The node has dropped the requests before (UTC):";

impl Index {
    /// Returns one chunk of the file, newest request first, and the `after` cursor for the next chunk. The cursor is
    /// empty at the end. The first chunk (empty `after`) has the headings, and its first row says what the file lacks.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn csv(
        &self,
        scope: &Scope,
        filter: &Filter,
        after: &str,
        presentation: &Presentation,
    ) -> Result<(String, String), ActivityError> {
        let mut text = if after.is_empty() { Row::headings(presentation.language) } else { String::new() };
        let known_gaps = known_gaps(filter, presentation);
        let all_gaps = || [known_gaps.as_slice(), &[presentation.language.translate(ONE_LOG)]].concat().join(" ");
        let mut gaps = after.is_empty().then(all_gaps);

        let mut next = String::new();
        for entry in self.search(scope, filter, after, CHUNK_REQUESTS, 0)? {
            for mut row in self.csv_rows(&entry, presentation)? {
                row.set_text(Column::MayLack, &gaps.take().unwrap_or_default());
                text += &row.line();
            }
            next = entry.page_token();
            if text.len() >= CHUNK_BYTES {
                break;
            }
        }

        text.extend(gaps.filter(|_| !known_gaps.is_empty()).map(|gaps| Row::warning(&gaps).line()));
        Ok((text, next))
    }

    fn csv_rows(
        &self,
        entry: &Entry,
        Presentation { language, prices, .. }: &Presentation,
    ) -> Result<Vec<Row>, ActivityError> {
        let mut movements = Vec::new();
        for flow in [Flow::Out, Flow::Funding, Flow::Internal, Flow::Allowance] {
            movements.extend(self.movements(entry, flow, u32::MAX)?.into_iter().map(|one| (flow, one)));
        }
        for charge in entry.particulars.totals.iter().filter(|total| total.flow == Flow::Card) {
            let payment = Payment { asset: charge.asset.clone(), amount: charge.amount.clone(), ..Payment::default() };
            movements.push((Flow::Card, payment));
        }

        let common = request_row(entry, *language);
        let mut rows = vec![common; movements.len().max(1)];
        for (row, (flow, payment)) in rows.iter_mut().zip(&movements) {
            set_movement(row, *flow, payment, *language);
            if let Some(prices) = prices {
                set_value(row, *flow, payment, prices)?;
            }
        }

        if let Some((first, fee)) = rows.first_mut().zip(entry.particulars.fee.as_ref()) {
            first.set_number(Column::MaximumFee, &fee.amount);
            first.set_text(Column::FeeAsset, &fee.asset);
        }
        Ok(rows)
    }
}

fn known_gaps(filter: &Filter, Presentation { language, coverage, .. }: &Presentation) -> Vec<String> {
    let coverage = coverage.clone().within(filter.since, filter.until);
    let mut sentences = coverage.warnings(*language);
    let dropped = |time: u64| format!("{} {}.", language.translate(DROPPED), timestamp(time.cast_signed()));
    sentences.extend(coverage.retained_from.map(dropped));
    sentences
}

/// The cells that all rows of a request share.
fn request_row(entry: &Entry, language: Language) -> Row {
    let Particulars { kind, operation, chain, risks, .. } = &entry.particulars;
    let verdict = |risk: &RiskVerdict| match risk.answer().as_str() {
        "" => format!("{}: {}", risk.provider, language.translate("no verdict")),
        answer => format!("{}: {answer}", risk.provider),
    };
    let texts: [(Column, &str); 19] = [
        (Column::Tenant, &entry.tenant),
        (Column::Request, &entry.id),
        (Column::Client, &entry.client),
        (Column::Action, &entry.action),
        (Column::Key, &entry.key),
        (Column::State, &language.translate(&entry.state)),
        (Column::Note, &entry.note),
        (Column::Rule, &entry.rule),
        (Column::Reason, &entry.reason),
        (Column::ApprovedBy, &entry.approvers.join(" ")),
        (Column::Transaction, &entry.transaction),
        (Column::Kind, &language.translate(kind)),
        (Column::ExactAction, operation),
        (Column::Chain, &chains::name(chain, language)),
        (Column::ChainId, chain),
        (Column::Replaced, &language.translate(if entry.replaced { "yes" } else { "" })),
        (Column::RiskVerdict, &risks.iter().map(verdict).collect::<Vec<_>>().join(" / ")),
        (Column::ReportedAt, &entry.reported_at),
        (Column::Slot, entry.exclusion.as_deref().unwrap_or_default()),
    ];

    let mut row = Row::empty();
    texts.into_iter().for_each(|(column, text)| row.set_text(column, text));
    row.set_number(Column::Time, &timestamp(entry.time));
    row.set_number(Column::SignedAt, &entry.signed.map(timestamp).unwrap_or_default());
    row
}

fn set_movement(row: &mut Row, flow: Flow, Payment { asset, amount, address, payee }: &Payment, language: Language) {
    row.set_text(Column::Asset, asset);
    row.set_text(Column::Address, address);
    row.set_text(Column::Payee, payee);
    match flow {
        Flow::Out => row.set_number(Column::Amount, amount),
        Flow::Funding => row.set_number(Column::FundingAmount, amount),
        Flow::Internal => row.set_number(Column::InternalAmount, amount),
        Flow::Card => row.set_number(Column::CardAmount, amount),
        Flow::Allowance if amount.is_empty() => row.set_text(Column::Allowance, &language.translate("unlimited")),
        Flow::Allowance => row.set_number(Column::Allowance, amount),
        Flow::Uncounted => {}
    }
}

/// Values are exact, so that their sum is the report's total before it is rounded.
fn set_value(row: &mut Row, flow: Flow, payment: &Payment, prices: &PriceList) -> Result<(), ActivityError> {
    let Some(price) = prices.listed.get(&payment.asset) else { return Ok(()) };
    row.set_number(Column::Price, price);
    row.set_text(Column::PriceCurrency, &prices.currency);
    row.set_number(Column::PriceDate, &prices.date);

    let column = match flow {
        Flow::Out => Column::Value,
        Flow::Funding => Column::FundingValue,
        _ => return Ok(()),
    };
    let value = prices.value(&payment.asset, Sum::of(std::slice::from_ref(&payment.amount))?);
    row.set_number(column, &value.ok_or(ActivityError::InvalidAmount)?.text());
    Ok(())
}

/// `2026-12-01 08:00:00`, which spreadsheets read as a time.
pub(crate) fn timestamp(time: i64) -> String {
    UnixMillis(time.cast_unsigned()).to_string().replace('T', " ").chars().take("2026-12-01 08:00:00".len()).collect()
}

/// `2026-12-01`.
pub(crate) fn day(time: i64) -> String {
    timestamp(time).chars().take("2026-12-01".len()).collect()
}
