//! Debited files that were due before a run of an account's statements. Such a debit may be the file's second one.

use super::rows;
use crate::model::{Doubt, Finding, FindingKind};
use rusqlite::{Connection, params};
use tally_settlement::camt::{Day, Debited, Progress};

/// The longest that a bank is closed. A file that is due then is paid later, and those days may have no statement.
const CLOSED_MAX_DAYS: u8 = 5;

/// The days without a statement before a period that an account's statements cover.
pub(super) struct Uncovered<'a> {
    pub(super) account: &'a str,
    pub(super) currency: &'a str,
    /// The last day of the previous period, if there is one.
    pub(super) after: Option<&'a str>,
    /// The first day of the period.
    pub(super) before: &'a str,
}

/// Stores when the debited transfers of a file were due.
pub(super) fn record_debits(db: &Connection, file: i64, progress: &Progress) -> anyhow::Result<()> {
    let signed = Day(db.query_row("SELECT signed_day FROM bank_files WHERE row = ?", [file], |row| row.get(0))?);
    db.execute("DELETE FROM bank_debits WHERE file = ?", [file])?;
    for (Debited { account, currency, execution }, transfers) in &progress.debited {
        // Some payers write a date in the past to mean "at once".
        let due = execution.unwrap_or(signed).max(signed);
        let values = params![file, account, currency, due.to_string(), i64::try_from(*transfers)?];
        db.execute("INSERT INTO bank_debits VALUES (?, ?, ?, ?, ?)", values)?;
    }
    Ok(())
}

/// The files of these days that nobody has accepted, each as the finding that would record its acceptance.
pub(super) fn open(db: &Connection, days: &Uncovered<'_>) -> anyhow::Result<Vec<Finding>> {
    let Uncovered { account, currency, after, before } = days;
    let closed_days = if after.is_some() { CLOSED_MAX_DAYS } else { 0 };
    let query = "SELECT digest, message_id, due, sum(transfers) FROM bank_debits JOIN bank_files ON row = file
        WHERE account = ? AND currency = ? AND due > ? AND due < date(?, ?) GROUP BY due, digest ORDER BY due, digest";
    let values = params![account, currency, after.unwrap_or_default(), before, format!("-{closed_days} days")];
    let files: Vec<(String, String, String, i64)> = rows(db, query, values, |row| row.try_into())?;
    let mut open = Vec::new();
    for (digest, message_id, due, transfers) in files {
        let finding = Finding {
            kind: FindingKind::Bank,
            // The count is part of the subject, so that an acceptance does not hide the debit of a further transfer.
            subject: format!("early:{digest}:{account}:{currency}:{due}:{transfers}"),
            keys: Vec::new(),
            chain: String::new(),
            transaction: String::new(),
            detail: format!(
                "the payment file `{message_id}` was due on {due}, but the next statement of account {account} in \
                 {currency} begins on {before}, so its debit may be a second payment"
            ),
        };
        if !db.prepare_cached("SELECT 1 FROM findings WHERE id = ?")?.exists([finding.id()])? {
            open.push(finding);
        }
    }
    Ok(open)
}

pub(super) fn doubt(early: &Finding) -> Doubt {
    let id = early.id();
    let detail = format!(
        "{}; import the earlier statements, or check with the bank and run `tally reconcile accept {id} --config FILE \
         --note TEXT`",
        early.detail
    );
    Doubt { subject: format!("debit {id}"), detail }
}
