//! Policy bundles: their writes and their rows.
//!
//! The rules are the checks in `tally_ports::store::rules`, which decide whether a write is allowed. They are unrelated
//! to policy rules. In the SQL, `tightens` marks a restrictive change, `due` is the end of the time lock, and
//! `previous` is the digest of the preceding bundle.

use crate::read::name;
use crate::sql::{all, column, first, run};
use parking_lot::Mutex;
use rusqlite::{Connection, Row, params};
use std::collections::HashMap;
use tally_domain::activation::BundleName;
use tally_domain::activation::rounds::{Round, VoteKind};
use tally_domain::{Digest, NodeName, UnixMillis};
use tally_ports::store::rules::ActiveBundle;
use tally_ports::store::{BundleRow, BundleWrite, RoundRow, StoreError, VetoRow};

/// Stores the rows of a write that the rules have allowed.
pub fn store(c: &Connection, write: &BundleWrite) -> Result<(), StoreError> {
    match write {
        BundleWrite::Begin { bundle, envelope, at } => put_first_bundle(c, *bundle, envelope.as_deref(), *at),
        BundleWrite::Propose { bundle, previous, envelope, restrictive: is_restrictive, at, vote_due_at: due } => {
            let sql = "INSERT INTO bundle (version, digest, previous, envelope, tightens, first_seen, due)
                       VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)";
            let version = bundle.version.cast_signed();
            let at = at.0.cast_signed();
            let due = due.0.cast_signed();
            run(c, sql, params![version, bundle.digest.0, previous.0, envelope, is_restrictive, at, due]).map(|_| ())
        }
        BundleWrite::Vote { previous, bundle, message, .. } => vote(c, *previous, *bundle, message),
        BundleWrite::Round { previous, row } => put_round(c, *previous, row),
        BundleWrite::Discard { version } => {
            run(c, "DELETE FROM bundle WHERE version = ?1", params![version.cast_signed()]).map(|_| ())
        }
        BundleWrite::Veto { bundle, vetoed_by: by, message, at } => {
            let sql = "INSERT INTO bundle_veto (digest, node, version, statement, updated_at)
                       VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO NOTHING";
            let version = bundle.version.cast_signed();
            let at = at.0.cast_signed();
            run(c, sql, params![bundle.digest.0, by.as_str(), version, message, at]).map(|_| ())
        }
        BundleWrite::Activate { bundle, previous, envelope, certificate, at } => {
            // The quorum's bundle replaces another one with the same version that this node saw first.
            let version = bundle.version.cast_signed();
            let at = at.0.cast_signed();
            run(c, "DELETE FROM bundle WHERE version = ?1 AND digest <> ?2", params![version, bundle.digest.0])?;
            let sql = "INSERT INTO bundle (version, digest, previous, envelope, tightens, first_seen, due, certificate,
                                           activated_at)
                       VALUES (?1, ?2, ?3, ?4, 0, ?6, ?6, ?5, ?6)
                       ON CONFLICT (version) DO UPDATE SET certificate = ?5, activated_at = ?6";
            run(c, sql, params![version, bundle.digest.0, previous.0, envelope, certificate, at])?;
            set_active(c, *bundle, true)
        }
        BundleWrite::StillActive { .. } => Ok(()),
    }
}

fn put_first_bundle(
    c: &Connection,
    bundle: BundleName,
    envelope: Option<&[u8]>,
    at: UnixMillis,
) -> Result<(), StoreError> {
    if let Some(envelope) = envelope {
        let sql = "INSERT INTO bundle (version, digest, envelope, tightens, first_seen, due)
                   VALUES (?1, ?2, ?3, 0, ?4, ?4)
                   ON CONFLICT DO NOTHING";
        run(c, sql, params![bundle.version.cast_signed(), bundle.digest.0, envelope, at.0.cast_signed()])?;
    }
    set_active(c, bundle, envelope.is_some())
}

fn vote(c: &Connection, previous: Digest, bundle: BundleName, message: &[u8]) -> Result<(), StoreError> {
    let sql = "INSERT INTO bundle_vote (previous, version, digest, statement) VALUES (?1, ?2, ?3, ?4)";
    run(c, sql, params![previous.0, bundle.version.cast_signed(), bundle.digest.0, message]).map(|_| ())
}

fn put_round(c: &Connection, previous: Digest, RoundRow { kind, round, proof }: &RoundRow) -> Result<(), StoreError> {
    let sql = "INSERT INTO bundle_round (previous, digest, repeatable, voted, version, number, proof)
               VALUES (?1, ?2, ?3, ?6 IS NOT NULL, ?4, ?5, ?6)
               ON CONFLICT DO UPDATE SET number = ?5, proof = ?6 WHERE number < ?5";
    let version = round.bundle.version.cast_signed();
    let number = round.number.cast_signed();
    let is_repeatable = *kind == VoteKind::Repeatable;
    run(c, sql, params![previous.0, round.bundle.digest.0, is_repeatable, version, number, proof]).map(|_| ())
}

/// This node's answers in the voting rounds for the successor of a bundle.
pub fn rounds(c: &Connection, previous: &Digest) -> Result<Vec<RoundRow>, StoreError> {
    let sql = "SELECT version, digest, number, repeatable, proof FROM bundle_round WHERE previous = ?1
               ORDER BY digest, repeatable, voted";
    all(c, sql, [previous.0], |row| {
        let round = Round { number: column::<i64>(row, 2)?.cast_unsigned(), bundle: bundle_name(row, 0)? };
        let kind = if column(row, 3)? { VoteKind::Repeatable } else { VoteKind::Permanent };
        Ok(RoundRow { kind, round, proof: column(row, 4)? })
    })
}

fn set_active(c: &Connection, bundle: BundleName, signed: bool) -> Result<(), StoreError> {
    let sql = "INSERT INTO bundle_active (one, version, digest, signed) VALUES (1, ?1, ?2, ?3)
               ON CONFLICT DO UPDATE SET version = ?1, digest = ?2, signed = ?3";
    run(c, sql, params![bundle.version.cast_signed(), bundle.digest.0, signed]).map(|_| ())
}

pub fn active(c: &Connection) -> Result<Option<ActiveBundle>, StoreError> {
    first(c, "SELECT version, digest, signed FROM bundle_active", [], |row| {
        Ok(ActiveBundle { name: bundle_name(row, 0)?, signed: column(row, 2)? })
    })
}

pub fn names(c: &Connection) -> Result<Vec<BundleName>, StoreError> {
    all(c, "SELECT version, digest FROM bundle", [], |row| bundle_name(row, 0))
}

/// Caches the rows of the bundles up to the active one, which no longer change.
///
/// Most columns are stored after the envelope, and SQLite follows all of its pages to reach them. Without the cache,
/// each listing would read every large bundle that the node has ever had.
#[derive(Default)]
pub struct SettledBundles(Mutex<HashMap<Digest, BundleRow>>);

impl SettledBundles {
    /// All signed bundles, by number.
    pub fn all(&self, c: &Connection) -> Result<Vec<BundleRow>, StoreError> {
        let mut settled = self.0.lock();
        let active = active(c)?.filter(|active| active.signed).map(|active| active.name.version);
        let sql = "SELECT b.version, b.digest, v.statement
                   FROM bundle b LEFT JOIN bundle_vote v ON v.digest = b.digest ORDER BY b.version";
        let mut rows = Vec::new();
        for (name, vote) in all(c, sql, [], |row| Ok((bundle_name(row, 0)?, column(row, 2)?)))? {
            if let Some(cached) = settled.get(&name.digest) {
                rows.push(BundleRow { vote, ..cached.clone() });
            } else if let Some(row) = bundle_row(c, name.version)? {
                if Some(name.version) <= active {
                    settled.insert(row.bundle.digest, row.clone());
                }
                rows.push(row);
            }
        }
        Ok(rows)
    }
}

fn bundle_row(c: &Connection, version: u64) -> Result<Option<BundleRow>, StoreError> {
    let sql = "SELECT b.version, b.digest, b.previous, b.first_seen, b.due, b.tightens, v.statement,
                      b.certificate, b.activated_at
               FROM bundle b LEFT JOIN bundle_vote v ON v.digest = b.digest WHERE b.version = ?1";
    first(c, sql, [version.cast_signed()], |row| {
        let certificate: Option<Vec<u8>> = column(row, 7)?;
        let at: Option<i64> = column(row, 8)?;
        Ok(BundleRow {
            bundle: bundle_name(row, 0)?,
            previous: column::<Option<[u8; 32]>>(row, 2)?.map(Digest),
            first_seen: UnixMillis(column::<i64>(row, 3)?.cast_unsigned()),
            vote_due_at: UnixMillis(column::<i64>(row, 4)?.cast_unsigned()),
            restrictive: column(row, 5)?,
            vote: column(row, 6)?,
            activated: certificate.zip(at.map(|at| UnixMillis(at.cast_unsigned()))),
        })
    })
}

/// A signed bundle, encoded.
pub fn envelope(c: &Connection, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError> {
    first(c, "SELECT envelope FROM bundle WHERE digest = ?1", [digest.0], |row| column(row, 0))
}

pub fn vetoed_by(c: &Connection, bundle: &Digest) -> Result<Vec<NodeName>, StoreError> {
    all(c, "SELECT node FROM bundle_veto WHERE digest = ?1", [bundle.0], |row| name(row, 0))
}

/// All vetoes, by bundle and node.
pub fn vetoes(c: &Connection) -> Result<Vec<VetoRow>, StoreError> {
    all(c, "SELECT version, digest, node, statement FROM bundle_veto ORDER BY digest, node", [], |row| {
        Ok(VetoRow { bundle: bundle_name(row, 0)?, vetoed_by: name(row, 2)?, message: column(row, 3)? })
    })
}

fn bundle_name(row: &Row<'_>, first_column: usize) -> Result<BundleName, StoreError> {
    let version = column::<i64>(row, first_column)?.cast_unsigned();
    Ok(BundleName { version, digest: Digest(column(row, first_column + 1)?) })
}
