//! Decides whether a signature that a chain shows was made outside the cluster.

use crate::model::{Completeness, Doubt, Finding, FindingKind, Sighting, WatchedKey};
use crate::{logs, state};
use rusqlite::Connection;
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::UnixMillis;

/// The last sighting that existed before a read of the logs began. That read says nothing about later ones.
#[derive(Clone, Copy)]
pub(crate) struct Horizon(i64);

impl Horizon {
    pub(crate) fn now(db: &Connection) -> anyhow::Result<Self> {
        Ok(Self(db.query_row("SELECT coalesce(max(row), 0) FROM sightings", [], |row| row.get(0))?))
    }
}

/// Judges the sightings up to `horizon`. Returns a doubt for each key and chain with sightings that are missing from
/// incomplete logs. Those are judged again after the next read.
pub(crate) fn judge(
    db: &Connection,
    horizon: Horizon,
    keys: &[WatchedKey],
    completeness: impl Fn(&Sighting) -> Completeness,
) -> anyhow::Result<Vec<Doubt>> {
    let query = "SELECT * FROM sightings WHERE is_finding = 0 AND row <= ? ORDER BY row";
    let open =
        state::select(db, query, [horizon.0], |row| Ok((row.get::<_, i64>("row")?, state::read_sighting(row)?)))?;
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let transaction = db.unchecked_transaction()?;
    let mut found = BTreeSet::new();
    let mut doubts = BTreeMap::new();
    let has_whole_history = |sighting: &Sighting| {
        let since_ever = Sighting { start_time: UnixMillis(0), ..sighting.clone() };
        keys.iter().any(|key| key.name == sighting.key && !key.is_from_outside)
            && completeness(&since_ever) == Completeness::Complete
    };
    for (row, sighting) in &open {
        let Sighting { key, chain, transaction, .. } = sighting;
        if !logs::signed(db, key, &sighting.path, &sighting.digest)?.is_empty() {
            db.execute("DELETE FROM sightings WHERE row = ?", [row])?;
        } else if let Completeness::Incomplete { reason } = completeness(sighting) {
            doubts.entry((key, chain)).or_insert_with(|| doubt(sighting, &reason));
        } else if sighting.is_permit && !has_whole_history(sighting) {
            // The sighting stays open, because a node that returns may have the older log.
            state::record_finding(db, &undated_permit(sighting))?;
        } else {
            // A Bitcoin transaction has a signature for each input, but is one finding.
            if found.insert((key, chain, transaction)) {
                state::record_finding(db, &finding(sighting))?;
            }
            db.execute("UPDATE sightings SET is_finding = 1 WHERE row = ?", [row])?;
        }
    }
    transaction.commit()?;
    Ok(doubts.into_values().collect())
}

fn finding(Sighting { key, path, chain, digest, address, transaction, block, detail, .. }: &Sighting) -> Finding {
    Finding {
        kind: FindingKind::UnexplainedTransaction,
        // Anyone can replay a signature in another transaction or on another chain, so only its signer and digest count.
        subject: format!("{key} {path} {}", hex::encode(digest.0)),
        keys: vec![key.clone()],
        chain: chain.clone(),
        transaction: transaction.clone(),
        detail: format!(
            "transaction {transaction} in block {block} of {chain} has a signature by key {key} ({address}) that is \
             in no audit log: {detail}"
        ),
    }
}

fn undated_permit(sighting: &Sighting) -> Finding {
    let finding = finding(sighting);
    let detail = format!(
        "{}. The key is older than its complete logs, so this is a theft unless it was signed before the key's import \
         or recovery",
        finding.detail
    );
    Finding { kind: FindingKind::UnexplainedPermit, detail, ..finding }
}

fn doubt(Sighting { key, chain, transaction, .. }: &Sighting, reason: &str) -> Doubt {
    Doubt {
        subject: format!("signatures of key {key} on {chain}"),
        detail: format!(
            "transaction {transaction}, and possibly later ones, may be a theft: the logs that were read do not \
             contain it, but they are incomplete ({reason}). The key is not frozen automatically until they are \
             complete; if you do not recognise the transaction, run `tally freeze --key {key}`"
        ),
    }
}

#[cfg(test)]
mod tests;
