//! The report for people: counts, and the details of what needs attention.

use super::differences::{self, Difference};
use super::requests::{self, Counts, Line, Standing};
use super::{Report, Verdict, unwatched};
use crate::acceptances::{self, AcceptedAsset};
use crate::alerts::one_line;
use crate::freeze::{self, FreezeRecord};
use crate::logs;
use crate::state::{self, StoredFinding};
use crate::watcher::ChainStatus;
use rusqlite::Connection;
use std::collections::VecDeque;
use tally_cli_support::clock::now;
use tally_domain::balances::Balance;
use tally_domain::time::format_duration;

/// The most entries of one section, so that the report fits on a screen or two.
const SECTION_MAX: usize = 10;

/// The first entries under a heading.
#[derive(Default)]
struct Section {
    entries: Vec<String>,
    omitted: u64,
}

impl Section {
    fn push(&mut self, entry: impl FnOnce() -> anyhow::Result<String>) -> anyhow::Result<()> {
        if self.entries.len() < SECTION_MAX {
            self.entries.push(entry()?);
        } else {
            self.omitted += 1;
        }
        Ok(())
    }

    fn of(entries: impl IntoIterator<Item = String>) -> Self {
        let mut entries = entries.into_iter();
        Self { entries: entries.by_ref().take(SECTION_MAX).collect(), omitted: entries.count() as u64 }
    }

    fn render(&self, heading: &str) -> String {
        let more = (self.omitted > 0).then(|| format!("and {} more; --json lists all", self.omitted));
        let lines: Vec<_> = self.entries.iter().chain(&more).map(|entry| one_line(entry)).collect();
        if lines.is_empty() { String::new() } else { format!("\n\n{heading}\n  {}", lines.join("\n  ")) }
    }
}

/// The newest requests with a status that never ends, so that old ones do not hide them.
#[derive(Default)]
struct Newest {
    lines: VecDeque<Line>,
    omitted: u64,
}

impl Newest {
    fn push(&mut self, line: Line) {
        self.omitted += u64::from(self.lines.len() == SECTION_MAX);
        self.lines.push_front(line);
        self.lines.truncate(SECTION_MAX);
    }

    fn section(&self, db: &Connection) -> anyhow::Result<Section> {
        let entries = self.lines.iter().map(|line| request(db, line)).collect::<anyhow::Result<_>>()?;
        Ok(Section { entries, omitted: self.omitted })
    }
}

pub(super) fn render(report: &Report, db: &Connection) -> anyhow::Result<String> {
    let mut outstanding = Section::default();
    let [mut unknown, mut unpaid, mut replaced, mut uncovered]: [Newest; 4] = Default::default();
    let counts = requests::each(report, db, |line| {
        match line.standing {
            Standing::Outstanding => outstanding.push(|| request(db, &line))?,
            Standing::Unknown => unknown.push(line),
            Standing::Failed if line.is_replaced() => replaced.push(line),
            Standing::Failed => unpaid.push(line),
            Standing::NotCovered if line.may_move_value() => uncovered.push(line),
            Standing::Paid | Standing::NotCovered => {}
        }
        Ok(())
    })?;
    let unwatched = unwatched::list(report, db)?.into_iter().map(|one| format!("{}: {}", one.subject, one.detail));
    let headline = match report.verdict(db)? {
        Verdict::Reconciled => "RECONCILED",
        Verdict::Findings => "FINDINGS",
        Verdict::Unknown => "UNKNOWN",
    };
    let dry_run = if report.is_dry_run { " (dry run: nothing was changed)" } else { "" };
    let Counts { paid, failed, outstanding: open, unknown: unclear, not_covered } = counts;
    let mut text = format!(
        "{headline}{dry_run}: {paid} paid, {failed} failed, {open} outstanding, {unclear} unknown, {not_covered} not \
         covered"
    );
    let totals = report.chains.iter().flat_map(|chain| &chain.holdings).flat_map(|holdings| &holdings.totals);
    for (heading, section) in [
        (
            "Findings (explain one with `tally reconcile accept --config FILE ID --note TEXT`)",
            findings(db, "accepted_ms IS NULL ORDER BY action DESC, rowid")?,
        ),
        ("Doubts", Section::of(report.doubts().iter().map(|doubt| format!("{}: {}", doubt.subject, doubt.detail)))),
        ("Warnings", Section::of(report.warnings.iter().cloned())),
        ("Not watched", Section::of(unwatched)),
        ("Signatures that may move value and are not covered", uncovered.section(db)?),
        ("Failed requests", unpaid.section(db)?),
        ("Failed requests that another transaction has replaced", replaced.section(db)?),
        ("Unknown requests", unknown.section(db)?),
        ("Outstanding requests", outstanding),
        ("Balances", Section::of(totals.filter(|total| total.amount.as_deref() != Some("0")).map(balance))),
        ("Unexplained increases and accepted decreases", changes(db)?),
        ("Accepted findings", findings(db, "accepted_ms IS NOT NULL ORDER BY accepted_ms DESC")?),
        ("Accepted assets", Section::of(acceptances::assets(db)?.iter().map(accepted_asset))),
        ("Covered", Section::of(coverage(report))),
    ] {
        text += &section.render(heading);
    }
    Ok(text)
}

fn findings(db: &Connection, selection: &str) -> anyhow::Result<Section> {
    let mut section = Section::default();
    let mut query = db.prepare(&format!("SELECT * FROM findings WHERE {selection}"))?;
    query.query_and_then([], state::read_finding)?.try_for_each(|stored| section.push(|| finding(db, &stored?)))?;
    Ok(section)
}

fn finding(db: &Connection, StoredFinding { id, finding, accepted, .. }: &StoredFinding) -> anyhow::Result<String> {
    let freezes = freeze::records(db, id)?.into_iter().map(|FreezeRecord { key, state, error }| {
        let error = error.map(|error| format!(", NOT FROZEN: {error}")).unwrap_or_default();
        // The record says what the reconciler has done. The key may have been unfrozen since.
        let verb = if state.ends_with("frozen") { "was " } else { "" };
        format!(" [key {key}: {verb}{}{error}]", state.replace('_', " "))
    });
    let note = accepted.as_ref().map(|(_, note)| format!(" [accepted: {note}]")).unwrap_or_default();
    Ok(format!("{id} {}{}{note}: {}", finding.kind.as_str(), freezes.collect::<String>(), finding.detail))
}

fn request(db: &Connection, line: &Line) -> anyhow::Result<String> {
    let age = format_duration(now().minus(line.signed_at.0).0 / 1_000 * 1_000);
    let note = logs::request(db, line.row)?.intent.note;
    let accepted = acceptances::of_request(db, line.row, line.transaction.as_deref().unwrap_or_default())?;
    let parts = [
        Some(format!("{} by key {}, signed {age} ago", line.id, line.key)),
        (!note.is_empty()).then(|| format!("note {note:?}")),
        line.block.map(|block| format!("in block {block}")),
        (!line.detail.is_empty()).then(|| line.detail.clone()),
        accepted.map(|accepted| format!("accepted: {}", accepted.note)),
    ];
    Ok(parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

fn changes(db: &Connection) -> anyhow::Result<Section> {
    let mut section = Section::default();
    differences::each(db, |Difference { key, chain, address, asset, block, amount }| {
        section.push(|| Ok(format!("{key} on {chain}: {amount} {asset} at {address} by block {block}")))
    })?;
    Ok(section)
}

fn accepted_asset(AcceptedAsset { chain, asset, percent, accepted }: &AcceptedAsset) -> String {
    format!("{asset} on {chain}, shortfalls of up to {percent} %: {}", accepted.note)
}

fn balance(Balance { key, chain, asset, amount, block, .. }: &Balance) -> String {
    match amount {
        Some(amount) => format!("{key} on {chain}: {amount} {asset} at block {block}"),
        None => format!("{key} on {chain}: {asset} unknown"),
    }
}

fn coverage(report: &Report) -> impl Iterator<Item = String> {
    let logs: Vec<_> = report.view.positions.iter().map(|log| format!("{} ({} entries)", log.node, log.size)).collect();
    let logs = (!logs.is_empty()).then(|| format!("the logs of {}", logs.join(", ")));
    let keys = report.chains.iter().flat_map(|ChainStatus { id, coverage, .. }| {
        coverage.keys.iter().map(move |key| {
            let addresses = key.configured_addresses + key.logged_addresses;
            let blocks = match (&coverage.last_block, coverage.final_block) {
                (Some((last, _)), final_block) if *last > key.starting_block => {
                    let last_final = final_block.map_or("none is final".into(), |block| format!("final up to {block}"));
                    format!("blocks {} to {last} ({last_final})", key.starting_block + 1)
                }
                _ => format!("no block after {}", key.starting_block),
            };
            format!(
                "{} on {id}: {addresses} {}, {blocks}",
                key.key,
                if addresses == 1 { "address" } else { "addresses" }
            )
        })
    });
    let accounts = report.accounts.iter().map(|account| {
        let periods: Vec<_> =
            account.periods.iter().map(|period| format!("{} to {}", period.from, period.to)).collect();
        format!("account {} ({}): {}", account.account, account.currency, periods.join(", "))
    });
    logs.into_iter().chain(keys).chain(accounts)
}
