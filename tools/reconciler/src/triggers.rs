//! Applies the configured triggers to new findings, and finds bursts of denials.

use crate::alerts;
use crate::config::{Action, Denials, Triggers};
use crate::freeze;
use crate::logs::Denial;
use crate::model::{Finding, FindingKind};
use crate::state::{self, StoredFinding};
use rusqlite::Connection;
use serde_json::json;
use std::collections::BTreeSet;
use tally_domain::time::format_duration;
use tally_domain::{KeyName, UnixMillis};

/// Queues the alert and the freezes of each new finding. The action is stored, so a later change of the configuration
/// does not affect the finding.
pub(crate) fn fire(db: &Connection, triggers: &Triggers, watched: &[KeyName]) -> anyhow::Result<()> {
    let query = "SELECT * FROM findings WHERE action IS NULL";
    if !db.prepare_cached(query)?.exists([])? {
        return Ok(());
    }
    let transaction = db.unchecked_transaction()?;
    for StoredFinding { id, finding, accepted, .. } in state::select(db, query, [], state::read_finding)? {
        let Finding { kind, keys, chain, transaction, detail, .. } = finding;
        let keys = if kind == FindingKind::Audit { watched } else { &keys };
        let action = if accepted.is_some() || keys.is_empty() { Action::Alert } else { triggers.action(kind) };
        db.execute("UPDATE findings SET action = ? WHERE id = ?", [action.as_str(), &id])?;
        if action == Action::Freeze {
            keys.iter().try_for_each(|key| freeze::queue(db, &id, key))?;
        }
        let members = json!({
            "finding": id, "kind": kind.as_str(), "keys": keys, "chain": chain, "transaction": transaction,
            "action": action.as_str(),
        });
        alerts::raise(db, alerts::Kind::Finding, &format!("{id} ({}): {detail}", kind.as_str()), members)?;
    }
    Ok(transaction.commit()?)
}

/// Records and returns the time since which `denials` has been set to freeze, or zero if it only alerts.
pub(crate) fn arm_denials(db: &Connection, trigger: Denials, now: UnixMillis) -> anyhow::Result<UnixMillis> {
    const MARK: &str = "denials freeze since";
    let since = match trigger.action {
        Action::Alert => 0,
        Action::Freeze => state::mark(db, MARK)?.filter(|since| *since > 0).unwrap_or(now.0.cast_signed()),
    };
    state::set_mark(db, MARK, since)?;
    Ok(UnixMillis(since.cast_unsigned()))
}

/// Records a finding for each new burst in `denials`, which are sorted by client and time. A burst ends when its client
/// has had no denial for a whole window. One that was over before `armed_since` names no key, so it freezes none.
pub(crate) fn find_bursts(
    db: &Connection,
    denials: &[Denial],
    trigger: Denials,
    armed_since: UnixMillis,
) -> anyhow::Result<()> {
    let window = u64::try_from(trigger.window.as_millis())?;
    for of_client in denials.chunk_by(|a, b| a.client == b.client) {
        let Some(client) = of_client.first().map(|denial| &denial.client) else { continue };
        let mut requests = BTreeSet::new();
        let of_client: Vec<_> = of_client.iter().filter(|denial| requests.insert(&denial.request)).collect();
        // The time of the last denial that belongs to a burst.
        let mark = format!("denials of {client}");
        let stored = state::mark(db, &mark)?.map(|ms| UnixMillis(ms.cast_unsigned()));
        let mut burst_end = stored;
        let mut findings = Vec::new();
        for (index, denial) in of_client.iter().enumerate() {
            if let Some(end) = burst_end.filter(|end| denial.at <= end.plus(window)) {
                burst_end = Some(end.max(denial.at));
            } else if let Some(burst) = (index + 1).checked_sub(trigger.count).and_then(|i| of_client.get(i..=index))
                && let Some(first) = burst.first().filter(|first| denial.at <= first.at.plus(window))
            {
                let keys: BTreeSet<_> = burst.iter().map(|denial| denial.key.clone()).collect();
                let names = keys.iter().map(KeyName::as_str).collect::<Vec<_>>().join(", ");
                let count = trigger.count;
                let span = format_duration(window);
                let at = first.at;
                findings.push(Finding {
                    kind: FindingKind::Denials,
                    subject: format!("{client} {}", first.request),
                    keys: keys.into_iter().filter(|_| denial.at.plus(window) >= armed_since).collect(),
                    chain: String::new(),
                    transaction: String::new(),
                    detail: format!("client {client} had {count} requests for {names} denied within {span} of {at}"),
                });
                burst_end = Some(denial.at);
            }
        }
        if let Some(end) = burst_end.filter(|_| burst_end != stored) {
            let transaction = db.unchecked_transaction()?;
            findings.iter().try_for_each(|finding| state::record_finding(db, finding))?;
            state::set_mark(db, &mark, end.0.cast_signed())?;
            transaction.commit()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
