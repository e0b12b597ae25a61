//! Queues alerts in the state file, prints them, and passes them to the program `on_alert` at least once.

use crate::model::Doubt;
use crate::state;
use crate::tenants::Retry;
use anyhow::{Context as _, ensure};
use rusqlite::{Connection, params};
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tally_cli_support::clock::now;
use tally_cli_support::output::{Printer, error_chain, merge};
use tally_domain::time::format_duration;
use tokio::io::AsyncWriteExt as _;
use tokio::runtime::Handle;

/// How long `on_alert` may run. It is enough for an HTTPS call with a retry.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one round delivers alerts, so that a backlog does not stop the report.
const ROUND_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Finding,
    Frozen,
    FreezeFailed,
    Doubt,
    DoubtEnded,
}

/// Queues an alert. Call it in the transaction that records its cause.
pub(crate) fn raise(db: &Connection, kind: Kind, message: &str, members: Value) -> anyhow::Result<()> {
    let document = merge(json!({ "alert": kind, "time": now().to_string(), "message": message }), members);
    db.prepare_cached("INSERT INTO alerts (document) VALUES (?)")?.execute([document.to_string()])?;
    Ok(())
}

/// Alerts for the doubts that have begun. If `doubts` are all that exist, also alerts for those that have ended.
pub(crate) fn track_doubts(db: &Connection, doubts: &[Doubt], are_all: bool) -> anyhow::Result<()> {
    let known = state::select(db, "SELECT * FROM doubts", [], |row| {
        Ok((row.get::<_, String>("subject")?, state::read_time(row, "since_ms")?))
    })?;
    for Doubt { subject, detail } in doubts.iter().filter(|doubt| known.iter().all(|(s, _)| *s != doubt.subject)) {
        let transaction = db.unchecked_transaction()?;
        db.execute("INSERT OR IGNORE INTO doubts VALUES (?, ?)", params![subject, now().0.cast_signed()])?;
        raise(db, Kind::Doubt, &format!("{subject}: {detail}"), json!({ "subject": subject }))?;
        transaction.commit()?;
    }
    for (subject, since) in known.iter().filter(|(s, _)| are_all && doubts.iter().all(|doubt| doubt.subject != *s)) {
        let transaction = db.unchecked_transaction()?;
        db.execute("DELETE FROM doubts WHERE subject = ?", [subject])?;
        let message = format!("{subject}: no longer in doubt, after {}", format_duration(now().minus(since.0).0));
        raise(db, Kind::DoubtEnded, &message, json!({ "subject": subject }))?;
        transaction.commit()?;
    }
    Ok(())
}

/// Replaces control characters, because text from a chain, a bank or a note must not move the cursor or forge a line.
pub(crate) fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Delivers the queued alerts.
pub(crate) struct Courier {
    /// Prints to standard output. `None` if that is reserved for the report.
    printer: Option<Printer>,
    /// The program and its arguments, or empty.
    program: Vec<String>,
    runtime: Handle,
    retry: Retry,
    /// Why the program failed the last time.
    pub(crate) error: Option<String>,
}

impl Courier {
    pub(crate) fn new(printer: Option<Printer>, program: Vec<String>, runtime: Handle) -> Self {
        Self { printer, program, runtime, retry: Retry::default(), error: None }
    }

    /// Prints the new alerts, and passes some to the program. Returns whether another round is needed.
    pub(crate) fn deliver(&mut self, db: &Connection) -> anyhow::Result<bool> {
        let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, i64>(0)?, row.get::<_, String>(1)?));
        let new = state::select(db, "SELECT row, document FROM alerts WHERE NOT is_printed ORDER BY row", [], read)?;
        for (_, document) in &new {
            self.print(&serde_json::from_str(document)?);
        }
        if let Some((last, _)) = new.last() {
            let keep = "UPDATE alerts SET is_printed = 1 WHERE row <= ?";
            db.execute(if self.program.is_empty() { "DELETE FROM alerts WHERE row <= ?" } else { keep }, [last])?;
        }
        let began = Instant::now();
        // An alert that the program rejects must not block the later ones.
        let query = "SELECT row, document FROM alerts WHERE is_printed ORDER BY attempts, row LIMIT 1";
        while let Some((program, arguments)) = self.program.split_first().filter(|_| self.retry.is_due())
            && let Some((row, document)) = state::select(db, query, [], read)?.pop()
        {
            if began.elapsed() > ROUND_MAX {
                return Ok(true);
            }
            if let Err(error) = self.runtime.block_on(run(program, arguments, &document)) {
                db.execute("UPDATE alerts SET attempts = attempts + 1 WHERE row = ?", [row])?;
                self.retry.record_failure();
                self.error = Some(format!("on_alert: {}; the alerts are kept, and sent later", error_chain(&error)));
            } else {
                db.execute("DELETE FROM alerts WHERE row = ?", [row])?;
                self.retry = Retry::default();
                self.error = None;
            }
        }
        Ok(false)
    }

    fn print(&self, document: &Value) {
        let text = |name| document.get(name).and_then(Value::as_str).unwrap_or_default();
        let line = one_line(&format!("{} {} {}", text("time"), text("alert").to_uppercase(), text("message")));
        match self.printer {
            Some(printer) if printer.is_json() => printer.json_line(document),
            Some(printer) => printer.print_line(&line),
            // The report has the same facts. Only what is urgent is printed ahead of it.
            None if text("alert").starts_with("doubt") => (),
            None => drop(writeln!(std::io::stderr(), "{line}")),
        }
    }
}

async fn run(program: &str, arguments: &[String], document: &str) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::new(program);
    // Its output must not get into the report.
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true);
    let mut child = command.spawn().with_context(|| format!("cannot start {program}"))?;
    let exit = async {
        if let Some(mut stdin) = child.stdin.take() {
            // A program need not read its input; its exit status decides.
            drop(stdin.write_all(format!("{document}\n").as_bytes()).await);
        }
        child.wait().await
    };
    let status = tokio::time::timeout(PROGRAM_TIMEOUT, exit).await.ok();
    let status = status.with_context(|| format!("{program} did not exit within {PROGRAM_TIMEOUT:?}"))??;
    ensure!(status.success(), "{program} failed ({status})");
    Ok(())
}

#[cfg(test)]
mod tests;
