//! Applies one event to the index.

use crate::amount::sortable;
use crate::error::ActivityError;
use rusqlite::{Connection, OptionalExtension as _, params};
use serde_json::Value;
use tally_domain::{Reason, UnixMillis};
use tally_events::{Kind, RequestDetails};
use tally_policy::lookalike_key;

/// Maximum length of a request summary shown in a list.
const SUMMARY_MAX_CHARS: usize = 300;

/// An event to be indexed.
#[derive(Debug, Clone)]
pub struct IndexEvent {
    /// Its type.
    pub kind: Kind,
    /// Position of its audit log entry.
    pub entry: u64,
    /// The time when the entry was written.
    pub time: UnixMillis,
    /// Its `data`, as `docs/events.schema.json` has it.
    pub data: Value,
    /// The approver's reason, if the event is a rejection.
    pub reason: String,
}

impl IndexEvent {
    /// A field as text; empty if there is none.
    pub(crate) fn text(&self, field: &str) -> &str {
        self.data.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    fn display(&self, field: &str) -> String {
        self.data
            .get(field)
            .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            .unwrap_or_default()
    }

    /// Returns the `actor` and `detail` columns, which histories and reports display.
    fn actor_and_detail(&self) -> (String, String) {
        let (actor, detail) = match self.kind {
            Kind::Rejected => return (self.display("person"), self.reason.clone()),
            Kind::Approved => ("person", ""),
            Kind::Submitted => ("client", ""),
            Kind::Permitted => ("rule", ""),
            Kind::PendingApproval => ("", "until"),
            Kind::Refused | Kind::Failed => ("rule", "reason"),
            Kind::Signed => ("", "transaction_id"),
            Kind::Reported => ("by", "progress"),
            Kind::LimitNearlyUsed | Kind::LimitReached => ("limit", "used_percent"),
            Kind::BundleProposed | Kind::BundleActivated | Kind::BundleVetoed | Kind::BundleForked => ("by", "version"),
            Kind::KeyReshared | Kind::BackupWritten => ("", "epoch"),
            Kind::KekChanged | Kind::DomainChanged => ("", "change"),
            _ => ("by", "scheme"),
        };
        (self.display(actor), self.display(detail))
    }
}

pub(crate) fn apply(
    c: &Connection,
    event: &IndexEvent,
    details: impl FnOnce() -> Result<RequestDetails, ActivityError>,
) -> Result<(), ActivityError> {
    let family = event.kind.word().split('.').next().unwrap_or_default();
    let seq = match family {
        "request" | "limit" => match request(c, event, details)? {
            Some(seq) => advance(c, seq, event).map(|()| Some(seq))?,
            None => return Ok(()),
        },
        "node" => return Ok(()),
        _ => None,
    };
    let (actor, detail) = event.actor_and_detail();
    let [tenant, key] =
        ["tenant", "key"].map(|field| Some(event.text(field)).filter(|name| seq.is_none() && !name.is_empty()));
    let (entry, time, kind) = (event.entry.cast_signed(), event.time.0.cast_signed(), event.kind.word());
    let mut insert = c.prepare_cached("INSERT INTO event VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    insert.execute(params![entry, time, kind, seq, tenant, key, actor, detail])?;
    Ok(())
}

/// Returns the request's sequence number, inserting the request if it is new. Returns `None` if the event names no
/// request, or if its request ID belongs to a different intent.
fn request(
    c: &Connection,
    event: &IndexEvent,
    details: impl FnOnce() -> Result<RequestDetails, ActivityError>,
) -> Result<Option<i64>, ActivityError> {
    let [tenant, id, intent] = ["tenant", "request", "intent"].map(|field| event.text(field));
    let mut find = c.prepare_cached("SELECT seq, intent, reason FROM detail WHERE id = ?1 AND tenant = ?2")?;
    let existing: Option<(i64, String, String)> = find.query_one([id, tenant], |row| row.try_into()).optional()?;
    match existing {
        _ if tenant.is_empty() => return Ok(None),
        Some((seq, existing, _)) if existing == intent => return Ok(Some(seq)),
        // This is the only error that leaves a request ID free for reuse.
        Some((seq, _, reason)) if reason == Reason::ValidityTooLong.as_str() => {
            for table in ["request", "detail", "payment", "event"] {
                c.execute(&format!("DELETE FROM {table} WHERE seq = ?1"), [seq])?;
            }
        }
        Some(_) => return Ok(None),
        None => {}
    }
    let RequestDetails { note, summary, payouts } = details()?;
    let amount = |one: &tally_policy::Payout| one.amount.clone().unwrap_or_else(|| one.units.to_string());
    let sorted = || payouts.iter().filter_map(|one| sortable(&amount(one)));
    let payees = payouts.iter().map(|one| format!("{} {}\n", one.to, one.payee.as_deref().unwrap_or_default()));
    let (time, payees) = (event.time.0.cast_signed(), payees.collect::<String>().to_lowercase());
    let mut insert = c.prepare_cached("INSERT INTO request VALUES (NULL, ?1, ?2, ?3, 'asked', '', ?4, ?5, ?6, ?7)")?;
    let seq = insert.insert(params![
        time,
        tenant,
        event.text("key"),
        sorted().min(),
        sorted().max(),
        note.to_lowercase(),
        payees
    ])?;
    let sql = "INSERT INTO detail (seq, tenant, id, intent, client, action, note, summary, payments)
               VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)";
    let summary: String = summary.chars().take(SUMMARY_MAX_CHARS).collect();
    let (client, action, count) = (event.text("client"), event.text("action"), payouts.len().cast_signed());
    c.prepare_cached(sql)?.execute(params![seq, tenant, id, intent, client, action, note, summary, count])?;
    let mut insert = c.prepare_cached("INSERT INTO payment VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)")?;
    for (position, one) in (0_i64..).zip(&payouts) {
        let unknown = || format!("units of {}", one.contract.as_deref().unwrap_or("the native coin"));
        let (asset, amount) = (one.asset.clone().unwrap_or_else(unknown), amount(one));
        let [sortable, payee, likeness] =
            [sortable(&amount), one.payee.clone(), lookalike_key(&one.to)].map(Option::unwrap_or_default);
        insert.execute(params![seq, position, asset, amount, sortable, one.to, payee, likeness])?;
    }
    Ok(Some(seq))
}

/// Ranks states by finality. A request never moves to a lower rank, because a node may receive events late, or report
/// `expired` for a request that other nodes signed.
fn finality(state: &str) -> u8 {
    match state {
        "sent" | "final" | "unpaid" => 4,
        "signed" => 3,
        "rejected" | "cancelled" => 2,
        "expired" => 1,
        _ => 0,
    }
}

fn advance(c: &Connection, seq: i64, event: &IndexEvent) -> Result<(), ActivityError> {
    let state = match (event.kind, event.text("progress")) {
        (Kind::Submitted | Kind::Approved | Kind::LimitNearlyUsed | Kind::LimitReached, _) => return Ok(()),
        (Kind::Reported, "failed") => "unpaid",
        (Kind::Reported, progress) => progress,
        (kind, _) => kind.word().trim_start_matches("request."),
    };
    let sql = "SELECT state, groups, reported FROM request JOIN detail USING (seq) WHERE seq = ?1";
    let (before, mut groups, reported): (String, String, String) =
        c.prepare_cached(sql)?.query_one([seq], |row| row.try_into())?;
    if finality(state) < finality(&before) || event.text("at") < reported.as_str() {
        return Ok(());
    }
    let paths =
        event.data.get("needs").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_array).flatten();
    for group in paths.clone().filter_map(|path| path.get("groups")?.as_object()).flat_map(serde_json::Map::keys) {
        if !groups.contains(&format!(",{group},")) {
            groups.extend([",", group, ","]);
        }
    }
    c.prepare_cached("UPDATE request SET state = ?2, groups = ?3 WHERE seq = ?1")?
        .execute(params![seq, state, groups])?;
    let rule = paths.clone().find_map(|path| path.get("rule")?.as_str()).unwrap_or(event.text("rule"));
    let reason = if event.kind == Kind::Rejected { &event.reason } else { event.text("reason") };
    // A transaction ID that the node computed from the signed transaction overrides any that a client reports.
    let sql = "UPDATE detail SET rule = iif(?2 = '', rule, ?2), reason = ?3, reported = ?5, transaction_id = coalesce(
                   (SELECT detail FROM event WHERE seq = ?1 AND kind = 'request.signed' AND detail NOT IN ('', 'null')),
                   nullif(?4, ''), transaction_id)
               WHERE seq = ?1";
    c.prepare_cached(sql)?.execute(params![seq, rule, reason, event.text("transaction_id"), event.text("at")])?;
    if event.kind == Kind::Signed {
        let sql = "INSERT OR IGNORE INTO paid
                   SELECT tenant, key, likeness, address FROM request JOIN payment USING (seq) WHERE seq = ?1";
        c.prepare_cached(sql)?.execute([seq])?;
    }
    Ok(())
}
