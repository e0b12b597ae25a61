//! Builds the report tables for a period.

mod figures;
mod html;
pub(crate) mod money;
mod table;

pub use html::html;
pub use table::{Table, in_reading_order};

use crate::coverage::ONE_LOG;
use crate::csv::{day, timestamp};
use crate::error::ActivityError;
use crate::index::Index;
use crate::language::Language;
use crate::presentation::Presentation;
use crate::search::Scope;
use crate::totals::DAY_MS;
use figures::{Change, EventGroup, Figures};
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use table::EMPTY_REMARK;
use tally_domain::{Digest, NodeName, Reason, UnixMillis};

/// Maximum number of changes listed in one table, which is several printed pages.
const LISTED_MAX: usize = 500;

/// The remark under the summary of a report that reaches back beyond the node's retention period.
const TOTALS_REMARK: &str =
    "Older requests are counted from daily totals, in whole days. Single requests are kept from (UTC):";

/// The most rows of payments by key that a screen shows. With 1,000 keys there are thousands.
const SCREEN_ROWS_MAX: usize = 200;

/// The remark under payments that are summed over all keys.
const ALL_KEYS_REMARK: &str = "There are too many keys to list here. The saved report lists each key.";

/// Whether a report has the payments of each key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRows {
    /// It always has them.
    All,
    /// It has them if they fit on a screen, and otherwise the sums of each tenant.
    IfFew,
}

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
    pub node: NodeName,
    /// Number of log entries.
    pub size: u64,
    /// Merkle root of those entries.
    pub root: Digest,
    /// The node's signed checkpoint over the size and root.
    pub checkpoint: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Its heading, with the period.
    pub title: String,
    pub tables: Vec<Table>,
    /// Whether the summary's remark names a gap in the node's log.
    pub has_gaps: bool,
    #[serde(skip)]
    language: Language,
}

impl Report {
    /// The report as one printable file.
    pub fn html(&self) -> String {
        html(&self.title, &self.tables, self.language)
    }

    /// Replaces the English explanations of denials with those in `meanings`, which has them by error code.
    #[must_use]
    pub fn with_meanings(mut self, meanings: &BTreeMap<String, String>) -> Self {
        for row in self.tables.iter_mut().filter(|table| table.id == "refusals").flat_map(|table| &mut table.rows) {
            if let [code, _rule, meaning, _count] = row.as_mut_slice()
                && let Some(translated) = meanings.get(code)
            {
                meaning.clone_from(translated);
            }
        }
        self
    }

    /// Keeps only those limits in the report whose use the reader may see.
    #[must_use]
    pub fn with_limits(mut self, is_visible: impl Fn(&str) -> bool) -> Self {
        for table in self.tables.iter_mut().filter(|table| table.id == "limits") {
            table.codes.retain(|row| row.first().is_some_and(|id| is_visible(id)));
            table.rows.clone_from(&table.codes);
            if table.rows.is_empty() {
                table.remark = self.language.translate(EMPTY_REMARK);
            }
        }
        self
    }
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
    rows: VecDeque<Change>,
    /// Whether older rows were dropped.
    is_truncated: bool,
}

impl Counts {
    fn list(&mut self, change: Change) {
        let Changes { rows, is_truncated } = match change.kind.split_once('.').unwrap_or_default() {
            ("bundle", _) => &mut self.policy_changes,
            ("backup", _) => &mut self.backups,
            _ => &mut self.key_changes,
        };
        rows.push_back(change);
        *is_truncated |= rows.len() > LISTED_MAX && rows.pop_front().is_some();
    }

    fn add(&mut self, EventGroup { day: start, kind, actor, detail }: EventGroup, count: u64) {
        match kind.as_str() {
            "request.signed" => *self.days.entry(day(start)).or_default() += count,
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
    /// begins or ends within a day for which only totals remain, it is extended to that whole day.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn report(
        &self,
        scope: &Scope,
        period: Period,
        root: &LogRoot,
        Presentation { language, prices, coverage }: &Presentation,
        key_rows: KeyRows,
    ) -> Result<Report, ActivityError> {
        let period = Period {
            since: self.pruned_day(period.since)?.unwrap_or(period.since),
            until: self.pruned_day(period.until.minus(1))?.map_or(period.until, |day| day.plus(DAY_MS)),
        };
        let figures = Figures::new(&self.connection, scope, period, root.size);
        let mut counts = Counts::default();
        for (group, count) in figures.events()? {
            counts.add(group, count.cast_unsigned());
        }
        figures.changes(|change| counts.list(change))?;

        let language = *language;
        let by_key = figures.payments_by_key(if key_rows == KeyRows::All { usize::MAX } else { SCREEN_ROWS_MAX })?;
        let is_by_tenant = by_key.is_none();
        let payments = by_key.map_or_else(|| figures.payments_by_tenant(), Ok)?;
        let mut payments_table = money::payments_table(&payments, language);
        if is_by_tenant {
            payments_table.add_remark(&language.translate(ALL_KEYS_REMARK));
        }
        let mut tables = tables(counts, payments_table, root, language);
        tables.push(money::totals_table(&payments, prices.as_ref(), &language.translate(ONE_LOG), language));

        let warnings = coverage.clone().within(Some(period.since.0), Some(period.until.0)).warnings(language);
        let dropped = self.complete_since.filter(|time| period.since <= *time);
        let dropped =
            dropped.map(|time| format!("{} {}", language.translate(TOTALS_REMARK), timestamp(time.0.cast_signed())));
        if let Some(summary) = tables.first_mut() {
            warnings.iter().chain(&dropped).for_each(|sentence| summary.add_remark(sentence));
        }

        let [since, until] =
            [period.since, period.until].map(|time| timestamp(i64::try_from(time.0).unwrap_or(i64::MAX)));
        let title = format!("{}: {since} – {until} UTC", language.translate("Report"));
        Ok(Report { title, tables, has_gaps: !warnings.is_empty(), language })
    }
}

fn change_row(Change { entry, time, kind, key, actor, detail, requester }: Change) -> Vec<String> {
    let actor = match requester {
        Some(requester) if actor.is_empty() => requester,
        Some(requester) => format!("{requester}, {actor}"),
        None => actor,
    };
    let description = [detail, actor].join(" ").trim().to_owned();
    vec![timestamp(time), kind, key.unwrap_or_default(), description, entry.to_string()]
}

fn tables(counts: Counts, payments: Table, root: &LogRoot, language: Language) -> Vec<Table> {
    let table = |id, title, columns: &[&str], rows| Table::new(id, title, columns, rows, language);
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
        table("summary", "Summary", &["What", "Count"], totals.map(total).into()),
        table("signatures", "Signatures by day (UTC)", &["Day", "Signatures"], days.collect()),
        payments,
        table("refusals", "Refusals", &["Reason", "Rule", "Meaning", "Count"], refusals.collect()),
        table("approvals", "Approvals", &["Person", "Approvals", "Rejections"], approvers.collect()),
        table(
            "limits",
            "Limits nearly exhausted",
            &["Limit", "Highest use, %", "Times without room"],
            limits.collect(),
        ),
    ];
    let lists = [
        ("rules", "Policy changes", policy_changes),
        ("keys", "Keys and freezes", key_changes),
        ("backups", "Backups", backups),
    ];
    for (id, title, Changes { rows, is_truncated }) in lists {
        let rows = rows.into_iter().map(change_row).collect();
        let listed = table(id, title, &["Time (UTC)", "What", "Key", "Detail", "Leaf"], rows);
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
    ));
    all
}
