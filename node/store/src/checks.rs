//! Checks of peers' messages: pending ones, interrupted ones, and the bans of peers that failed one.
//!
//! A node records a check as pending before it verifies a peer's threshold protocol messages, and deletes the record
//! afterwards. A record that remains at the next start shows that the node stopped during the check. A check that was
//! interrupted for an unknown reason is counted, and does not ban the peer.

use crate::read::{name, number, parse};
use crate::sql::{all, column, run};
use rusqlite::{Connection, params};
use tally_domain::{Digest, Epoch, KeyName, NodeName, UnixMillis};
use tally_ports::store::{BanRow, InterruptedCheck, PendingCheck, StoreError};

pub fn ban(c: &Connection, key: &KeyName, epoch: Epoch, peer: &NodeName, reason: &str) -> Result<(), StoreError> {
    run(
        c,
        "INSERT INTO ban (key, epoch, peer, what) VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING",
        params![key.as_str(), epoch.0, peer.as_str(), reason],
    )
    .map(|_| ())
}

/// Lifts a ban at an operator's request. Rows of earlier epochs still count as bans, so they are deleted too.
pub fn lift_ban(c: &Connection, key: &KeyName, peer: &NodeName) -> Result<(), StoreError> {
    run(c, "DELETE FROM ban WHERE key = ?1 AND peer = ?2", params![key.as_str(), peer.as_str()]).map(|_| ())
}

pub fn put_pending(
    c: &Connection,
    session: &Digest,
    key: &KeyName,
    epoch: Epoch,
    peers: &[NodeName],
) -> Result<(), StoreError> {
    let peers: Vec<&str> = peers.iter().map(NodeName::as_str).collect();
    run(
        c,
        "INSERT OR REPLACE INTO pending_check (session, key, epoch, peers) VALUES (?1, ?2, ?3, ?4)",
        params![session.0, key.as_str(), epoch.0, peers.join(",")],
    )
    .map(|_| ())
}

pub fn put_interrupted(c: &Connection, row: &InterruptedCheck) -> Result<(), StoreError> {
    let sql = "INSERT OR REPLACE INTO interrupted_check (key, peer, times, last_at) VALUES (?1, ?2, ?3, ?4)";
    run(c, sql, params![row.key.as_str(), row.peer.as_str(), row.count, row.last_at.0.cast_signed()]).map(|_| ())
}

pub fn reset_interrupted(c: &Connection, key: &KeyName) -> Result<(), StoreError> {
    run(c, "DELETE FROM interrupted_check WHERE key = ?1", params![key.as_str()]).map(|_| ())
}

pub fn bans(c: &Connection) -> Result<Vec<BanRow>, StoreError> {
    all(c, "SELECT key, epoch, peer, what FROM ban ORDER BY key, epoch, peer", [], |row| {
        Ok(BanRow { key: name(row, 0)?, epoch: Epoch(column(row, 1)?), peer: name(row, 2)?, check: column(row, 3)? })
    })
}

pub fn pending_checks(c: &Connection) -> Result<Vec<PendingCheck>, StoreError> {
    all(c, "SELECT session, key, epoch, peers FROM pending_check ORDER BY session", [], |row| {
        let peers: String = column(row, 3)?;
        Ok(PendingCheck {
            session: Digest(column(row, 0)?),
            key: name(row, 1)?,
            epoch: Epoch(column(row, 2)?),
            peers: peers.split(',').filter(|p| !p.is_empty()).map(parse).collect::<Result<_, _>>()?,
        })
    })
}

/// Interrupted checks, by key and peer.
pub fn all_interrupted(c: &Connection) -> Result<Vec<InterruptedCheck>, StoreError> {
    all(c, "SELECT key, peer, times, last_at FROM interrupted_check ORDER BY key, peer", [], |row| {
        Ok(InterruptedCheck {
            key: name(row, 0)?,
            peer: name(row, 1)?,
            count: column(row, 2)?,
            last_at: UnixMillis(number(row, 3)?),
        })
    })
}
