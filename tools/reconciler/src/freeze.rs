//! Freezes keys for findings, once for each finding.
//!
//! A freeze is queued in the state file before it is requested, so a crash cannot lose it. Its note names the findings,
//! so the logs show that it was made even if the state file does not.

use crate::alerts::{self, Kind};
use crate::logs;
use crate::model::{FindingKind, WatchedKey};
use crate::state::{self, StoredFinding};
use crate::tenants::{Retry, Tenants};
use anyhow::Context as _;
use futures_util::future::join_all;
use rusqlite::{Connection, params};
use serde_json::json;
use std::collections::BTreeMap;
use tally_cli_support::clock::now;
use tally_cli_support::output::error_chain;
use tally_client::{Client, ClientError, RequestParams};
use tally_domain::{Digest, KeyName, Scope};

/// The most freezes that the reconciler keeps in force for one key. Each node has room for only 64, for all keys. More
/// than one is useful, because an unfreeze that was prepared earlier does not lift a later freeze.
const IN_FORCE_MAX: usize = 4;

/// The most findings that fit into a note, after the kind and a transaction hash.
const NOTE_FINDINGS_MAX: usize = 5;

/// What has become of the freeze of one key for one finding.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    Frozen,
    AlreadyFrozen,
    Cancelled,
    WouldFreeze,
}

impl State {
    fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Frozen => "frozen",
            Self::AlreadyFrozen => "already_frozen",
            Self::Cancelled => "cancelled",
            Self::WouldFreeze => "would_freeze",
        }
    }
}

/// A row of the table `freezes`, for the report.
#[derive(serde::Serialize)]
pub(crate) struct FreezeRecord {
    pub(crate) key: String,
    pub(crate) state: String,
    pub(crate) error: Option<String>,
}

pub(crate) fn queue(db: &Connection, finding: &str, key: &KeyName) -> anyhow::Result<()> {
    let insert = "INSERT OR IGNORE INTO freezes (finding, key, state) VALUES (?, ?, ?)";
    db.execute(insert, [finding, key.as_str(), State::Pending.as_str()])?;
    Ok(())
}

pub(crate) fn records(db: &Connection, finding: &str) -> anyhow::Result<Vec<FreezeRecord>> {
    state::select(db, "SELECT key, state, error FROM freezes WHERE finding = ?", [finding], |row| {
        Ok(FreezeRecord { key: row.get(0)?, state: row.get(1)?, error: row.get(2)? })
    })
}

/// Records a user's explanation of a finding, and cancels its queued freezes. Returns whether the finding exists.
pub(crate) fn accept(db: &Connection, finding: &str, note: &str) -> anyhow::Result<bool> {
    let cancel = "UPDATE freezes SET state = ?, error = NULL WHERE finding = ? AND state = ?";
    db.execute(cancel, [State::Cancelled.as_str(), finding, State::Pending.as_str()])?;
    let accept = "UPDATE findings SET accepted_ms = ?, accepted_note = ? WHERE id = ?";
    Ok(db.execute(accept, params![now().0.cast_signed(), note, finding])? == 1)
}

/// Carries out the queued freezes.
pub(crate) struct Freezer {
    tenants: Tenants,
    is_dry_run: bool,
    /// The keys whose last freeze failed, with the error that was alerted.
    failures: BTreeMap<KeyName, (Retry, String)>,
}

impl Freezer {
    pub(crate) fn new(tenants: Tenants, is_dry_run: bool) -> Self {
        Self { tenants, is_dry_run, failures: BTreeMap::new() }
    }

    /// Tries each queued freeze that is due. Call it only after the logs have been read.
    pub(crate) fn run(&mut self, db: &Connection, watched: &[WatchedKey]) -> anyhow::Result<()> {
        let query = "SELECT DISTINCT key FROM freezes WHERE state = ?";
        let read = |row: &rusqlite::Row<'_>| Ok(KeyName::parse(&row.get::<_, String>(0)?)?);
        let keys = state::select(db, query, [State::Pending.as_str()], read)?;
        self.failures.retain(|key, _| keys.contains(key));
        for key in keys {
            if self.failures.get(&key).is_some_and(|(retry, _)| !retry.is_due()) {
                continue;
            }
            if let Err(error) = self.freeze_key(db, &key, watched) {
                self.record_failure(db, key, error_chain(&error))?;
            }
        }
        Ok(())
    }

    fn freeze_key(&self, db: &Connection, key: &KeyName, watched: &[WatchedKey]) -> anyhow::Result<()> {
        let record = watched.iter().find(|record| record.name == *key);
        let client =
            self.tenants.client(&record.context("the logs have no record of a watched key of that name")?.tenant)?;
        let mut findings = Vec::new();
        for finding in pending(db, key)? {
            if logs::has_freeze_with_note(db, key, &client.profile().client, &finding.id)? {
                let message = format!("key {key} was frozen for this finding earlier, and is not frozen again");
                finish(db, key, &[finding], State::Frozen, None, &message)?;
            } else {
                findings.push(finding);
            }
        }
        if self.is_dry_run {
            return finish(db, key, &findings, State::WouldFreeze, None, "");
        }
        let mut rest = findings.as_slice();
        while !rest.is_empty() && !self.has_enough_freezes(db, client, key)? {
            let (named, later) = rest.split_at(rest.len().min(NOTE_FINDINGS_MAX));
            match self.tenants.runtime.block_on(request(client, key, &note(named))) {
                Ok((digest, message)) => finish(db, key, named, State::Frozen, Some(digest), &message)?,
                // Somebody has reacted to the alert. A retry after their unfreeze would stop their rescue.
                Err(_) if !self.tenants.runtime.block_on(in_force(client, key)).is_empty() => break,
                Err(error) => return Err(error.into()),
            }
            rest = later;
        }
        finish(db, key, rest, State::AlreadyFrozen, None, &format!("key {key} is already frozen; no freeze was added"))
    }

    fn has_enough_freezes(&self, db: &Connection, client: &Client, key: &KeyName) -> anyhow::Result<bool> {
        let query = "SELECT DISTINCT intent_digest FROM freezes WHERE key = ? AND intent_digest IS NOT NULL";
        let mut own = state::select(db, query, [key.as_str()], |row| Ok(Digest(row.get(0)?)))?;
        if own.len() >= IN_FORCE_MAX {
            let in_force = self.tenants.runtime.block_on(in_force(client, key));
            own.retain(|digest| in_force.contains(digest));
        }
        Ok(own.len() >= IN_FORCE_MAX)
    }

    fn record_failure(&mut self, db: &Connection, key: KeyName, error: String) -> anyhow::Result<()> {
        let transaction = db.unchecked_transaction()?;
        let (retry, alerted) = self.failures.entry(key.clone()).or_default();
        retry.record_failure();
        let update = "UPDATE freezes SET error = ? WHERE key = ? AND state = ?";
        db.execute(update, [&error, key.as_str(), State::Pending.as_str()])?;
        if let Some(first) = pending(db, &key)?.first().filter(|_| *alerted != error) {
            let message = format!(
                "key {key} is NOT FROZEN for finding {}: {error}. The freeze is retried, but do not wait: run `tally \
                 freeze --key {key}`",
                first.id
            );
            alerts::raise(db, Kind::FreezeFailed, &message, json!({ "finding": first.id, "key": key }))?;
        }
        *alerted = error;
        Ok(transaction.commit()?)
    }
}

fn pending(db: &Connection, key: &KeyName) -> anyhow::Result<Vec<StoredFinding>> {
    let query = "SELECT findings.* FROM freezes JOIN findings ON id = finding WHERE state = ? AND key = ?
                 ORDER BY findings.rowid";
    state::select(db, query, [State::Pending.as_str(), key.as_str()], state::read_finding)
}

/// Records the end of queued freezes, together with their alerts.
fn finish(
    db: &Connection,
    key: &KeyName,
    findings: &[StoredFinding],
    state: State,
    intent: Option<Digest>,
    message: &str,
) -> anyhow::Result<()> {
    let transaction = db.unchecked_transaction()?;
    for StoredFinding { id, finding, .. } in findings {
        let is_theft = matches!(
            finding.kind,
            FindingKind::UnexplainedTransaction | FindingKind::UnexplainedPermit | FindingKind::TokenOutflow
        );
        let runbook = if is_theft { "docs/runbooks/rescue-funds.md" } else { "docs/runbooks/freezes.md" };
        let update = "UPDATE freezes SET state = ?, intent_digest = ?, error = NULL WHERE finding = ? AND key = ?";
        db.execute(update, params![state.as_str(), intent.map(|digest| digest.0), id, key.as_str()])?;
        if state != State::WouldFreeze {
            alerts::raise(
                db,
                Kind::Frozen,
                &format!("{message} (finding {id}); follow {runbook}"),
                json!({ "finding": id, "key": key }),
            )?;
        }
    }
    Ok(transaction.commit()?)
}

/// The note of a freeze. A thief chooses the hash, and nodes refuse a note with a card number. Only a complete hash is
/// included: each run of digits in it is next to a letter, or is too long for a card number.
fn note(findings: &[StoredFinding]) -> String {
    let Some(StoredFinding { finding: first, .. }) = findings.first() else { return String::new() };
    let digits = first.transaction.strip_prefix("0x").unwrap_or(&first.transaction);
    let is_hash = hex::decode_to_slice(digits, &mut [0; 32]).is_ok();
    let hash = if is_hash { format!(" {}", first.transaction) } else { String::new() };
    let ids: Vec<_> = findings.iter().map(|finding| finding.id.as_str()).collect();
    format!("reconcile: {}{hash}; finding {}", first.kind.as_str(), ids.join(" "))
}

/// Freezes a key. Returns the digest of the intent, and the text of the alert.
async fn request(client: &Client, key: &KeyName, note: &str) -> Result<(Digest, String), ClientError> {
    let intent = client.sign_intent(RequestParams::freeze(&Scope::Key(key.clone()))?.note(note))?;
    let frozen = client.freeze(&intent).await?;
    let mut message = format!("key {key} is frozen");
    if !client.not_yet_stopped(&frozen).await.is_ok_and(|keys| keys.is_empty()) {
        // The node may be cut off from peers that this client can reach.
        join_all(nodes(client).map(async |node| node.freeze(&intent).await)).await;
        let waiting: Vec<_> = frozen.told.waiting.iter().map(ToString::to_string).collect();
        let waiting = waiting.join(", ");
        message += &format!(", but {waiting} may not have the freeze yet and could sign; see `tally node status`");
    }
    Ok((frozen.freeze.intent_digest, message))
}

/// The intents of the key's freezes that most nodes list. A single node could be behind, or lie.
async fn in_force(client: &Client, key: &KeyName) -> Vec<Digest> {
    let lists = join_all(nodes(client).map(async |node| node.freezes().await.unwrap_or_default())).await;
    let of_key = |freeze: &&tally_client::FreezeInfo| freeze.scope.key() == Some(key);
    let listed_by = |digest: &Digest| {
        lists.iter().filter(|list| list.iter().filter(of_key).any(|freeze| freeze.intent_digest == *digest)).count()
    };
    let digests = lists.iter().flatten().filter(of_key).map(|freeze| freeze.intent_digest);
    digests.filter(|digest| 2 * listed_by(digest) > lists.len()).collect()
}

fn nodes(client: &Client) -> impl Iterator<Item = Client> {
    (0..).map_while(|index| client.pinned(index))
}

/// Asks the cluster whether each key could be frozen. Returns a warning for each that could not.
pub(crate) fn check_permissions(tenants: &Tenants, keys: &[WatchedKey]) -> Result<Vec<String>, ClientError> {
    let mut warnings = Vec::new();
    for WatchedKey { name, tenant, .. } in keys {
        let Ok(client) = tenants.client(tenant) else { continue };
        let intent = client.sign_intent(RequestParams::freeze(&Scope::Key(name.clone()))?)?;
        let evaluation = tenants.runtime.block_on(client.simulate(&intent, None))?;
        if evaluation.verdict != "permit" {
            let id = &client.profile().client;
            let reason = evaluation.reason.unwrap_or(evaluation.verdict);
            warnings.push(format!("client {id} may not freeze key {name} ({reason}); permit that in the policy"));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests;
