//! Builds the report tables for a period in one pass over its events.

mod html;

use crate::amount::Sum;
use crate::conditions::Conditions;
use crate::csv::timestamp;
use crate::error::ActivityError;
use crate::index::Index;
use crate::language::Language;
use crate::retention::DAY_MS;
use crate::search::Scope;
use rusqlite::params_from_iter;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use tally_domain::{Digest, NodeName, Reason, UnixMillis};

/// Maximum number of changes listed in one table, which is several printed pages.
const LISTED_MAX: usize = 500;

/// The remark under the summary of a report that reaches back beyond the node's retention period.
const TOTALS_REMARK: &str =
    "Older requests are counted from daily totals, in whole days. Single requests are kept from (UTC):";

/// A time range.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    /// The start, inclusive.
    pub since: UnixMillis,
    /// The end, exclusive.
    pub until: UnixMillis,
}

/// The log that a report is made from.
#[derive(Debug, Clone)]
pub struct LogRoot {
    /// The node that owns the log.
    pub node: NodeName,
    /// Number of log entries.
    pub size: u64,
    /// Merkle root of those entries.
    pub root: Digest,
    /// The node's signed checkpoint over the size and root.
    pub checkpoint: String,
}

/// One table of a report. All cells are text in the report's language.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Table {
    /// Machine-readable name, the same in every language.
    pub id: &'static str,
    /// Its heading.
    pub title: String,
    /// The headings of its columns. They are the only names that programs have for columns, so they must not change.
    pub columns: Vec<String>,
    /// Its rows.
    pub rows: Vec<Vec<String>>,
    /// The same rows, with codes such as `final` or `key.refreshed` in place of translated labels.
    pub codes: Vec<Vec<String>>,
    /// The column whose whole numbers are drawn as bars.
    pub bars: Option<usize>,
    /// A remark shown below the table. May be empty.
    pub remark: String,
}

/// A report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Its heading, with the period.
    pub title: String,
    /// Its tables.
    pub tables: Vec<Table>,
    #[serde(skip)]
    language: Language,
}

#[derive(Default)]
struct Counts {
    kinds: BTreeMap<String, u64>,
    days: BTreeMap<String, u64>,
    refusals: BTreeMap<(String, String), u64>,
    approvers: BTreeMap<String, Decisions>,
    limits: BTreeMap<String, LimitUse>,
    policy_changes: Changes,
    key_changes: Changes,
    backups: Changes,
}

/// The decisions of one approver.
#[derive(Default)]
struct Decisions {
    approvals: u64,
    rejections: u64,
}

#[derive(Default)]
struct LimitUse {
    highest_percent: u64,
    times_reached: u64,
}

/// The newest rows of a table of changes.
#[derive(Default)]
struct Changes {
    rows: VecDeque<Vec<String>>,
    /// Whether older rows were dropped.
    is_truncated: bool,
}

/// A row of the index's `event` or `event_total` table.
struct Event {
    /// The position of the event's entry in the audit log.
    entry: i64,
    time: i64,
    kind: String,
    key: Option<String>,
    actor: String,
    detail: String,
    count: u64,
}

impl Event {
    fn read(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        let (entry, time, kind, key, actor, detail, count) = row.try_into()?;
        Ok(Self { entry, time, kind, key, actor, detail, count: i64::cast_unsigned(count) })
    }
}

impl Counts {
    fn add(&mut self, Event { entry, time, kind, key, actor, detail, count }: Event) {
        let list = match kind.split_once('.').unwrap_or_default() {
            ("bundle", _) => Some(&mut self.policy_changes),
            ("backup", _) => Some(&mut self.backups),
            ("request" | "limit", _) => None,
            _ => Some(&mut self.key_changes),
        };
        if let Some(Changes { rows, is_truncated }) = list {
            let description = [detail.as_str(), actor.as_str()].join(" ").trim().to_owned();
            rows.push_back(vec![
                timestamp(time),
                kind.clone(),
                key.unwrap_or_default(),
                description,
                entry.to_string(),
            ]);
            *is_truncated |= rows.len() > LISTED_MAX && rows.pop_front().is_some();
        }
        match kind.as_str() {
            "request.signed" => {
                *self.days.entry(timestamp(time).chars().take("2026-12-01".len()).collect()).or_default() += count
            }
            "request.refused" => *self.refusals.entry((detail, actor)).or_default() += count,
            "request.approved" => self.approvers.entry(actor).or_default().approvals += count,
            "request.rejected" => self.approvers.entry(actor).or_default().rejections += count,
            "limit.nearly_used" | "limit.reached" => {
                let limit = self.limits.entry(actor).or_default();
                limit.highest_percent = detail.parse().unwrap_or(0).max(limit.highest_percent);
                limit.times_reached += count * u64::from(kind == "limit.reached");
            }
            _ => {}
        }
        *self.kinds.entry(kind).or_default() += count;
    }
}

impl Index {
    /// Builds a report of the events in `period` that are visible in `scope` and covered by `root`. If the period
    /// begins or ends within a day that has daily totals, it is extended to that whole day.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn report(
        &self,
        scope: &Scope,
        period: Period,
        root: &LogRoot,
        language: Language,
    ) -> Result<Report, ActivityError> {
        let period = Period {
            since: self.day_with_totals(period.since)?.unwrap_or(period.since),
            until: self.day_with_totals(period.until.minus(1))?.map_or(period.until, |day| day.plus(DAY_MS)),
        };
        let mut conditions = Conditions::default();
        let [since, until, size] =
            [period.since.0, period.until.0, root.size].map(|n| conditions.bind(i64::try_from(n).unwrap_or(i64::MAX)));
        let (requests, others) = (conditions.visibility(scope, "request"), conditions.visibility(scope, "event"));
        let events = format!(
            "event LEFT JOIN request USING (seq) WHERE event.time >= {since} AND event.time < {until} AND leaf < {size}
             AND iif(seq IS NULL, {others} OR (event.key IS NULL AND event.tenant IS NULL), {requests})"
        );
        let totals = format!("AS request WHERE time >= {since} AND time < {until} AND {requests}");
        let mut counts = Counts::default();
        let mut query = self.connection.prepare(&format!(
            "SELECT leaf, event.time, kind, event.key, who, detail, 1 FROM {events}
             UNION ALL SELECT 0, time, kind, NULL, who, detail, count FROM event_total {totals}"
        ))?;
        for event in query.query_map(params_from_iter(&conditions.values), Event::read)? {
            counts.add(event?);
        }
        let mut sums: BTreeMap<[String; 4], (u64, Sum)> = BTreeMap::new();
        let mut query = self.connection.prepare(&format!(
            "SELECT tenant, key, asset, state, amount, 1 FROM request JOIN payment USING (seq)
             WHERE flow = 'out' AND seq IN (SELECT seq FROM {events} AND kind = 'request.signed')
             UNION ALL SELECT tenant, key, asset, state, amount, count FROM payment_total {totals}"
        ))?;
        for payment in query.query_map(params_from_iter(&conditions.values), |row| row.try_into())? {
            let (tenant, key, asset, state, amount, payments): (_, _, _, String, String, i64) = payment?;
            let (count, sum) = sums.entry([tenant, key, asset, state]).or_default();
            *count += payments.cast_unsigned();
            sum.add(&amount)?;
        }
        let payment_rows = sums
            .into_iter()
            .map(|(label, (count, sum))| label.into_iter().chain([count.to_string(), sum.text()]).collect());
        let [since, until] =
            [period.since, period.until].map(|time| timestamp(i64::try_from(time.0).unwrap_or(i64::MAX)));
        let title = format!("{}: {since} – {until} UTC", language.translate("Report"));
        let mut tables = tables(counts, payment_rows.collect(), root, language);
        if let Some((summary, time)) = tables.first_mut().zip(self.complete_since.filter(|time| period.since <= *time))
        {
            summary.remark = format!("{} {}", language.translate(TOTALS_REMARK), timestamp(time.0.cast_signed()));
        }
        Ok(Report { title, tables, language })
    }
}

/// Translates the label in a row of the table `id`.
fn translated(id: &str, row: &[String], language: Language) -> Vec<String> {
    let cell = |(column, text): (usize, &String)| match (id, column) {
        ("summary" | "roots", 0) | ("payments", 3) => language.translate(text),
        ("rules" | "keys" | "backups", 1) => language.translate(&text.replace('.', " ")),
        _ => text.clone(),
    };
    row.iter().enumerate().map(cell).collect()
}

fn tables(counts: Counts, payment_rows: Vec<Vec<String>>, root: &LogRoot, language: Language) -> Vec<Table> {
    let table = |id, title, columns: &[&str], rows: Vec<Vec<String>>, bars| Table {
        id,
        title: language.translate(title),
        columns: columns.iter().map(|column| language.translate(column)).collect(),
        remark: if rows.is_empty() { language.translate("Nothing in this period.") } else { String::new() },
        rows: rows.iter().map(|row| translated(id, row, language)).collect(),
        codes: rows,
        bars,
    };
    let Counts { kinds, days, refusals, approvers, limits, policy_changes, key_changes, backups } = counts;
    let totals = [
        ("Requests", "asked"),
        ("Signatures", "signed"),
        ("Refusals", "refused"),
        ("Approvals", "approved"),
        ("Rejections", "rejected"),
    ];
    let total = |(label, kind): (&str, &str)| {
        vec![label.to_owned(), kinds.get(&format!("request.{kind}")).unwrap_or(&0).to_string()]
    };
    let days = days.into_iter().map(|(day, count)| vec![day, count.to_string()]);
    let refusals = refusals.into_iter().map(|((reason, rule), count)| {
        let meaning = Reason::parse(&reason).map(Reason::sentence).unwrap_or_default().to_owned();
        vec![reason, rule, meaning, count.to_string()]
    });
    let approvers = approvers
        .into_iter()
        .map(|(name, stats)| vec![name, stats.approvals.to_string(), stats.rejections.to_string()]);
    let limits = limits
        .into_iter()
        .map(|(id, stats)| vec![id, stats.highest_percent.to_string(), stats.times_reached.to_string()]);
    let mut all = vec![
        table("summary", "Summary", &["What", "Count"], totals.map(total).into(), Some(1)),
        table("signatures", "Signatures by day (UTC)", &["Day", "Signatures"], days.collect(), Some(1)),
        table(
            "payments",
            "Signed payments",
            &["Tenant", "Key", "Asset", "State", "Payments", "Amount"],
            payment_rows,
            None,
        ),
        table("refusals", "Refusals", &["Reason", "Rule", "Meaning", "Count"], refusals.collect(), Some(3)),
        table("approvals", "Approvals", &["Person", "Approvals", "Rejections"], approvers.collect(), Some(1)),
        table(
            "limits",
            "Limits nearly exhausted",
            &["Limit", "Highest use, %", "Times without room"],
            limits.collect(),
            Some(1),
        ),
    ];
    let lists = [
        ("rules", "Policy changes", policy_changes),
        ("keys", "Keys and freezes", key_changes),
        ("backups", "Backups", backups),
    ];
    for (id, title, Changes { rows, is_truncated }) in lists {
        let listed = table(id, title, &["Time (UTC)", "What", "Key", "Detail", "Leaf"], rows.into(), None);
        all.push(if is_truncated {
            Table { remark: language.translate("Only the newest are listed."), ..listed }
        } else {
            listed
        });
    }
    let LogRoot { node, size, root, checkpoint } = root;
    let command = format!(
        "tally audit export --out logs && tally audit verify logs --bundle FIRST.bundle --root {node}:{size}:{root}"
    );
    let rows = [("Node", node.to_string()), ("Leaves of its log", size.to_string()), ("Root", root.to_string())];
    let rows = rows.into_iter().chain([("Signed checkpoint", checkpoint.clone()), ("Command", command)]);
    let first = language.translate("The cluster's first policy bundle, whose digest the nodes have pinned.");
    let rows = rows.chain([("FIRST.bundle", first)]);
    all.push(table(
        "roots",
        "How to check this report",
        &["What", "Detail"],
        rows.map(|(label, text)| vec![label.to_owned(), text]).collect(),
        None,
    ));
    all
}
