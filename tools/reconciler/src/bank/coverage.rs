//! The accounts and periods that the imported statements cover, and what is missing from them.

use super::early_files::{self, Uncovered};
use super::{create_tables, json, rows};
use crate::config::Action;
use crate::model::{Doubt, Finding};
use crate::state;
use rusqlite::Connection;
use serde::{Deserialize, Serialize};
use tally_settlement::camt;

/// What the statements cover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) accounts: Vec<AccountCoverage>,
    /// At most one for the statements of each account, and those about files that were due before them.
    pub(crate) doubts: Vec<Doubt>,
}

/// The statements of one account in one currency.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AccountCoverage {
    pub(crate) account: String,
    pub(crate) currency: String,
    pub(crate) statements: u64,
    pub(crate) periods: Vec<Period>,
    /// In whole units, with a minus sign for an overdraft.
    pub(crate) closing_balance: String,
    pub(crate) closing_date: String,
}

/// The first and the last day of a run of statements.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Period {
    pub(crate) from: String,
    pub(crate) to: String,
}

#[derive(Serialize, Deserialize)]
struct Summary {
    /// `None` until the account has a statement with all of its pages.
    coverage: Option<AccountCoverage>,
    doubts: Vec<String>,
}

/// The coverage of every account. It is computed again only for accounts with a new statement.
pub(crate) fn coverage(db: &Connection) -> anyhow::Result<Coverage> {
    create_tables(db)?;
    let query = "SELECT account, currency, total, summary FROM bank_accounts ORDER BY account, currency";
    let accounts: Vec<(String, String, String, Option<String>)> = rows(db, query, [], |row| row.try_into())?;
    let mut coverage = Coverage::default();
    for (account, currency, total, cached) in accounts {
        let summary = match cached {
            Some(cached) => serde_json::from_str(&cached)?,
            None => summarise(db, &account, &currency, total.parse()?)?,
        };
        coverage.accounts.extend(summary.coverage);
        if !summary.doubts.is_empty() {
            let subject = format!("account {account} in {currency}");
            coverage.doubts.push(Doubt { subject, detail: summary.doubts.join(". Also, ") });
        }
    }
    coverage.doubts.extend(early(db, &coverage.accounts)?.iter().map(early_files::doubt));
    Ok(coverage)
}

/// If `id` names the doubt about an early file, makes it a finding, which the caller accepts in the same transaction.
pub(crate) fn record_doubt_as_finding(db: &Connection, id: &str) -> anyhow::Result<()> {
    if let Some(finding) = early(db, &coverage(db)?.accounts)?.iter().find(|finding| finding.id() == id) {
        state::record_finding(db, finding)?;
        // The doubt has had its alert, so the triggers must not send another.
        db.execute("UPDATE findings SET action = ? WHERE id = ?", [Action::Alert.as_str(), id])?;
    }
    Ok(())
}

fn early(db: &Connection, accounts: &[AccountCoverage]) -> anyhow::Result<Vec<Finding>> {
    let mut files = Vec::new();
    for AccountCoverage { account, currency, periods, .. } in accounts {
        // Every period counts, because equal balances can hide missing statements between two of them.
        let mut after = None;
        for period in periods {
            files.extend(early_files::open(db, &Uncovered { account, currency, after, before: &period.from })?);
            after = Some(period.to.as_str());
        }
    }
    Ok(files)
}

fn summarise(db: &Connection, account: &str, currency: &str, total: i128) -> anyhow::Result<Summary> {
    let query = "SELECT id, group_concat(number, ', ' ORDER BY number) FROM bank_pages
        WHERE account = ? AND currency = ? AND waiting IS NOT NULL GROUP BY id ORDER BY id";
    let doubts = rows(db, query, [account, currency], |row| {
        let (id, numbers): (String, String) = row.try_into()?;
        Ok(format!("statement `{id}` has more pages than those imported ({numbers}); import the missing pages"))
    })?;
    let query = "SELECT span FROM bank_statements WHERE account = ? AND currency = ?";
    let spans = rows(db, query, [account, currency], |row| json(row, 0))?;
    let mut summary = Summary { coverage: None, doubts };
    if let Some(found) = camt::continuity(&spans, total) {
        let periods = found.periods.iter().map(|(from, to)| Period { from: from.to_string(), to: to.to_string() });
        summary.coverage = Some(AccountCoverage {
            account: account.into(),
            currency: currency.into(),
            statements: spans.len().try_into()?,
            periods: periods.collect(),
            closing_balance: found.closing.number(),
            closing_date: found.closing_day.to_string(),
        });
        summary.doubts.extend(found.doubts);
    }
    let update = "UPDATE bank_accounts SET summary = ? WHERE account = ? AND currency = ?";
    db.execute(update, [&serde_json::to_string(&summary)?, account, currency])?;
    Ok(summary)
}
