//! Turns what the chains show about customers' deposits into events. docs/integrate/deposits.md describes them.
//!
//! No function here opens a transaction, so a chain commits its progress together with the events. A rescan may repeat
//! any call.

mod journal;
mod list;
mod wait;
mod webhooks;

pub(crate) use list::List;
pub(crate) use wait::Wait;
pub(crate) use webhooks::Deliveries;

use crate::model::{Finding, FindingKind};
use crate::state::{record_finding, select};
use journal::Event;
use rusqlite::{Connection, Row, params};
use serde::{Deserialize, Serialize};
use tally_domain::{Digest, KeyName};

pub(crate) const TABLES: &str = "
    -- The deposits that are seen or final. One that is removed is deleted.
    CREATE TABLE IF NOT EXISTS deposits (
        id TEXT PRIMARY KEY, chain TEXT NOT NULL, block INTEGER NOT NULL, is_final INTEGER NOT NULL, data TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS deposits_by_block ON deposits (chain, is_final, block);
    CREATE TABLE IF NOT EXISTS deposit_events (
        row INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, cursor TEXT NOT NULL UNIQUE, time_ms INTEGER NOT NULL,
        body TEXT NOT NULL);
    CREATE INDEX IF NOT EXISTS reviews ON deposit_events (body ->> '$.data.cause') WHERE instr(id, 'review');";

/// Funds that have arrived at a customer's address. The fields are the `data` of its events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) key: KeyName,
    pub(crate) chain: String,
    pub(crate) path: String,
    pub(crate) address: String,
    pub(crate) asset: String,
    pub(crate) contract: Option<String>,
    pub(crate) output: Option<u32>,
    pub(crate) amount: String,
    pub(crate) units: String,
    pub(crate) sender: Option<String>,
    /// `None` if only a balance shows the funds.
    pub(crate) transaction: Option<String>,
    pub(crate) block: u64,
    pub(crate) block_hash: String,
}

impl Deposit {
    /// It depends only on the chain, not on names in a bundle. **A change would make ledgers credit deposits again.**
    pub(crate) fn id(&self) -> String {
        let origin = self.transaction.clone().unwrap_or_else(|| self.block.to_string());
        let part = self.output.map(|index| index.to_string()).or_else(|| self.contract.clone()).unwrap_or_default();
        Digest::of(format!("{} {origin} {} {part}", self.chain, self.address).to_lowercase().as_bytes()).to_string()
    }

    fn into_removal(self) -> Finding {
        let subject = format!("{} {}", self.id(), self.block_hash);
        let Self { key, chain, transaction, amount, asset, path, .. } = self;
        let detail =
            format!("a reorganisation removed a final deposit of {amount} {asset} to {path}; check its credit");
        let transaction = transaction.unwrap_or_default();
        Finding { kind: FindingKind::RemovedDeposit, subject, keys: vec![key], chain, transaction, detail }
    }
}

/// Why a person must look at a deposit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    UnexplainedIncrease,
    AmountMismatch,
    OwnTransfer,
    FinalRemoved,
    FinalAgain,
    BeforeStart,
    PossibleRepeat,
}

/// What a ledger was last told about a deposit.
enum Standing {
    Seen(Deposit),
    Final(Deposit),
}

/// Reports a deposit in a block that may still be replaced.
pub(crate) fn seen(db: &Connection, deposit: &Deposit) -> anyhow::Result<()> {
    match standing(db, deposit)? {
        Some(Standing::Seen(old)) if old.block_hash != deposit.block_hash || old.units != deposit.units => {
            remove(db, &old)?;
        }
        Some(_) => return Ok(()),
        None if journal::has(db, "review", deposit)? => return Ok(()),
        None => {}
    }
    journal::append(db, Event::Seen, deposit)?;
    store(db, deposit, false)
}

/// Tells ledgers to credit a deposit. The endpoints must agree on it, and that its block is final.
pub(crate) fn finalize(db: &Connection, deposit: &Deposit) -> anyhow::Result<()> {
    if matches!(standing(db, deposit)?, Some(Standing::Final(old)) if old.block_hash != deposit.block_hash) {
        remove(db, deposit)?;
    }
    seen(db, deposit)?;
    // After a review, a person may have credited it or reversed the credit, so no `final` follows.
    let event = match standing(db, deposit)? {
        Some(Standing::Seen(_)) => Event::Final,
        None if journal::has(db, "final", deposit)? => Event::Review(Cause::FinalAgain),
        None | Some(Standing::Final(_)) => return Ok(()),
    };
    journal::append(db, event, deposit)?;
    store(db, deposit, true)
}

/// Reports funds that must not be credited without a person's decision.
pub(crate) fn review(db: &Connection, deposit: &Deposit, cause: Cause) -> anyhow::Result<()> {
    // A rescan queues decided deposits again.
    if cause == Cause::BeforeStart && is_decided(db, deposit)? {
        return Ok(());
    }
    if matches!(standing(db, deposit)?, Some(Standing::Seen(_))) {
        remove(db, deposit)?;
    }
    journal::append(db, Event::Review(cause), deposit)
}

/// Reports that the chain no longer has a deposit.
pub(crate) fn remove(db: &Connection, deposit: &Deposit) -> anyhow::Result<()> {
    match standing(db, deposit)? {
        Some(Standing::Seen(old)) => journal::append(db, Event::Removed, &old)?,
        Some(Standing::Final(old)) => {
            journal::append(db, Event::Review(Cause::FinalRemoved), &old)?;
            record_finding(db, &old.into_removal())?;
        }
        None => return Ok(()),
    }
    db.execute("DELETE FROM deposits WHERE id = ?", [deposit.id()])?;
    Ok(())
}

/// Whether a ledger or a person may have credited a deposit.
pub(crate) fn is_decided(db: &Connection, deposit: &Deposit) -> anyhow::Result<bool> {
    Ok(journal::has(db, "final", deposit)? || journal::has(db, "review", deposit)?)
}

/// The deposits that are seen and not final.
pub(crate) fn pending(db: &Connection, chain: &str) -> anyhow::Result<Vec<Deposit>> {
    select(db, "SELECT data FROM deposits WHERE chain = ? AND is_final = 0 ORDER BY block", [chain], read)
}

/// The deposits in `block` and later ones, final or not.
pub(crate) fn since(db: &Connection, chain: &str, block: u64) -> anyhow::Result<Vec<Deposit>> {
    let query = "SELECT data FROM deposits WHERE chain = ? AND is_final IN (0, 1) AND block >= ? ORDER BY block";
    select(db, query, params![chain, i64::try_from(block)?], read)
}

/// Reads the column `data`.
pub(crate) fn read(row: &Row<'_>) -> anyhow::Result<Deposit> {
    Ok(serde_json::from_str(&row.get::<_, String>("data")?)?)
}

fn standing(db: &Connection, deposit: &Deposit) -> anyhow::Result<Option<Standing>> {
    let convert = |row: &Row<'_>| read(row).map(if row.get("is_final")? { Standing::Final } else { Standing::Seen });
    Ok(select(db, "SELECT * FROM deposits WHERE id = ?", [deposit.id()], convert)?.pop())
}

fn store(db: &Connection, deposit: &Deposit, is_final: bool) -> anyhow::Result<()> {
    let mut insert = db.prepare_cached("INSERT OR REPLACE INTO deposits VALUES (?, ?, ?, ?, ?)")?;
    let data = serde_json::to_string(deposit)?;
    insert.execute(params![deposit.id(), deposit.chain, i64::try_from(deposit.block)?, is_final, data])?;
    Ok(())
}

#[cfg(test)]
mod tests;
