//! What one node's log lacks. Nodes do not fetch the requests that they have missed, so every total must say this.
//!
//! `log_mark` records when the log began, and when the node took up work as a new or restored machine. `start` has each
//! start of the node. The log does not record a stop, so `down_since` is the last time at which it shows the node at
//! work. It is null for the first start.

use crate::csv::timestamp;
use crate::error::ActivityError;
use crate::event::IndexEvent;
use crate::index::Index;
use crate::language::Language;
use rusqlite::{Connection, params};
use serde::Serialize;
use tally_domain::UnixMillis;
use tally_domain::approval::APPROVAL_WINDOW_MAX_MS;
use tally_events::Kind;
use tally_proto::v1;

/// How long after its start a node may still miss results. Its peers first have to reach it again, which takes seconds.
const RECONNECT_MS: u64 = 60_000;

/// How long after a period a downtime still matters to it. A request can be signed for this long after it was made, and
/// most outcomes and replacements follow sooner.
const AFTERMATH_MS: u64 = APPROVAL_WINDOW_MAX_MS;

/// The most downtimes in an answer. Beyond that, the oldest become one long downtime.
const DOWNTIMES_MAX: usize = 1_000;

/// The most downtimes that a sentence names one by one.
const NAMED_MAX: usize = 5;

pub(crate) const ONE_LOG: &str = "This is one node's log, without what other nodes signed with their own HSMs or while \
     they could not reach it. For a complete period, run `tally report` with the endpoints of all signers.";
pub(crate) const WITNESS: &str =
    "This node is or was a witness, and may lack requests: a witness sees only those that need a limit or an approval.";
pub(crate) const DOWN: &str = "This node was stopped, and may lack requests, within these times (UTC):";
pub(crate) const JOINED: &str =
    "This machine is new or was restored, and may lack requests. The report is complete only from (UTC):";

/// The known gaps of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Coverage {
    pub node: String,
    /// Whether it is or was a witness.
    pub witness: bool,
    /// When it was stopped, oldest first.
    pub downtimes: Vec<Downtime>,
    /// The time until which the log may lack requests, because the machine is new or was restored.
    pub missing_until: Option<u64>,
    /// The time before which the node has dropped single requests. Totals still have them.
    pub retained_from: Option<u64>,
    /// The signers, whose logs together have every payment.
    #[serde(skip)]
    pub signers: Vec<String>,
}

/// A period, in Unix milliseconds, within which the node was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Downtime {
    /// The last time at which the log shows the node at work.
    pub since: u64,
    /// When its peers had reached it again.
    pub until: u64,
}

impl Coverage {
    /// Keeps the gaps that affect a period.
    #[must_use]
    pub fn within(mut self, since: Option<u64>, until: Option<u64>) -> Self {
        let since = since.unwrap_or(0);
        let until = until.unwrap_or(u64::MAX).saturating_add(AFTERMATH_MS);
        self.downtimes.retain(|down| since < down.until && down.since < until);
        self.missing_until.take_if(|end| *end < since);
        self.retained_from.take_if(|start| *start < since);
        self
    }

    /// A sentence for each kind of gap, apart from retention.
    pub fn warnings(&self, language: Language) -> Vec<String> {
        let time = |time: u64| timestamp(time.cast_signed());
        let mut sentences = Vec::new();
        sentences.extend(self.missing_until.map(|end| format!("{} {}.", language.translate(JOINED), time(end))));
        sentences.extend(self.witness.then(|| language.translate(WITNESS)));

        let downtimes = at_most(self.downtimes.clone(), NAMED_MAX);
        let periods: Vec<_> =
            downtimes.iter().map(|down| format!("{} – {}", time(down.since), time(down.until))).collect();
        sentences
            .extend((!periods.is_empty()).then(|| format!("{} {}.", language.translate(DOWN), periods.join(", "))));
        sentences
    }
}

impl From<Coverage> for v1::Coverage {
    fn from(Coverage { node, witness, downtimes, retained_from, signers, missing_until: _ }: Coverage) -> Self {
        let downtime = |Downtime { since, until }| v1::Downtime { since_ms: since, until_ms: until };
        let downtimes = downtimes.into_iter().map(downtime).collect();
        Self { node, witness, downtimes, signers, retained_from_ms: retained_from.unwrap_or(0) }
    }
}

/// Joins the oldest downtimes into one, so that `max` remain.
fn at_most(mut downtimes: Vec<Downtime>, max: usize) -> Vec<Downtime> {
    let since = downtimes.first().map_or(0, |first| first.since);
    downtimes.drain(..downtimes.len().saturating_sub(max));
    if let Some(first) = downtimes.first_mut() {
        first.since = since;
    }
    downtimes
}

pub(crate) fn record(c: &Connection, event: &IndexEvent) -> Result<(), ActivityError> {
    let [leaf, time] = [event.entry, event.time.0].map(u64::cast_signed);
    if event.entry == 0 || matches!(event.kind, Kind::NodeJoined | Kind::NodeAccepted) {
        c.execute("INSERT INTO log_mark VALUES (?1, ?2)", [leaf, time])?;
    }
    if event.kind == Kind::NodeStarted {
        let down_since = (event.entry > 0).then_some(0);
        c.execute("INSERT OR REPLACE INTO start VALUES (?1, ?2, ?3)", params![leaf, time, down_since])?;
        narrow_downtimes(c, event.entry..event.entry + 1)?;
    }
    Ok(())
}

/// Moves the beginning of the downtimes before these entries up to the last request or start that the index has before
/// them. Other entries do not count, because an operator's commands write some while the node is stopped.
pub(crate) fn narrow_downtimes(c: &Connection, starts: std::ops::Range<u64>) -> rusqlite::Result<()> {
    let sql = "UPDATE start SET down_since = max(
                   down_since,
                   coalesce((SELECT time FROM event WHERE event.leaf < start.leaf AND seq IS NOT NULL
                             ORDER BY event.leaf DESC LIMIT 1), 0),
                   coalesce((SELECT time FROM start AS earlier WHERE earlier.leaf < start.leaf
                             ORDER BY earlier.leaf DESC LIMIT 1), 0))
               WHERE leaf >= ?1 AND leaf < ?2";
    c.prepare_cached(sql)?.execute([starts.start, starts.end].map(u64::cast_signed)).map(|_| ())
}

impl Index {
    /// When the node finished its state sync, or was last accepted after a restore. In a cluster that was rebuilt, the
    /// start of the log counts too.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn joined_at(&self, is_rebuilt: bool) -> Result<Option<UnixMillis>, ActivityError> {
        let mut query = self.connection.prepare_cached("SELECT max(time) FROM log_mark WHERE leaf > 0 OR ?1")?;
        let time: Option<i64> = query.query_one([is_rebuilt], |row| row.get(0))?;
        Ok(time.map(|time| UnixMillis(time.cast_unsigned())))
    }

    /// The periods within which the node was stopped, oldest first and without overlap.
    ///
    /// # Errors
    /// [`ActivityError`].
    pub fn downtimes(&self) -> Result<Vec<Downtime>, ActivityError> {
        // A clock that was set back can put a start before the stop.
        let mut query = self.connection.prepare_cached(
            "SELECT min(down_since, time), max(down_since, time) FROM start WHERE down_since IS NOT NULL ORDER BY 1",
        )?;
        let mut all: Vec<Downtime> = Vec::new();
        for row in query.query_map([], |row| <(i64, i64)>::try_from(row))? {
            let (since, started) = row?;
            let next = Downtime { since: since.cast_unsigned(), until: started.cast_unsigned() + RECONNECT_MS };
            match all.last_mut() {
                Some(last) if next.since <= last.until => last.until = last.until.max(next.until),
                _ => all.push(next),
            }
        }
        Ok(at_most(all, DOWNTIMES_MAX))
    }
}
