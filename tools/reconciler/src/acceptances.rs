//! A person's acceptance of a difference, for one request or for an asset. A finding's own is stored with the finding.

use crate::model::{Finding, RequestRow, Status};
use crate::{freeze, state};
use rusqlite::{Connection, Row, params};
use serde::Serialize;
use tally_cli_support::clock::now;

/// When a difference was accepted, and why.
#[derive(Serialize)]
pub(crate) struct Acceptance {
    at: String,
    pub(crate) note: String,
}

/// An asset whose payments and balances may fall short by up to `percent`.
#[derive(Serialize)]
pub(crate) struct AcceptedAsset {
    pub(crate) chain: String,
    pub(crate) asset: String,
    pub(crate) percent: f64,
    pub(crate) accepted: Acceptance,
}

/// A share of a payment or a balance, in an asset with this symbol.
#[derive(Clone, Copy)]
pub(crate) struct Shortfall<'a> {
    pub(crate) chain: &'a str,
    pub(crate) asset: &'a str,
    pub(crate) percent: f64,
}

impl Shortfall<'_> {
    /// Accepts every shortfall of the asset up to this one, including those that are findings already.
    pub(crate) fn accept(self, db: &Connection, note: &str) -> anyhow::Result<()> {
        let row = params![self.chain, self.asset, self.percent, now().0.cast_signed(), note];
        db.execute("INSERT OR REPLACE INTO accepted_assets VALUES (?, ?, ?, ?, ?)", row)?;
        let covered = "SELECT id FROM shortfalls s JOIN findings ON id = finding
                       WHERE s.chain = ? AND asset = ? AND percent <= ? AND accepted_ms IS NULL";
        let read = |row: &Row<'_>| Ok(row.get::<_, String>(0)?);
        for id in state::select(db, covered, params![self.chain, self.asset, self.percent], read)? {
            freeze::accept(db, &id, note)?;
        }
        Ok(())
    }

    /// The acceptance of the asset, if it covers this shortfall.
    pub(crate) fn acceptance(self, db: &Connection) -> anyhow::Result<Option<Acceptance>> {
        let query = "SELECT * FROM accepted_assets WHERE chain = ? AND asset = ? AND percent >= ?";
        Ok(state::select(db, query, params![self.chain, self.asset, self.percent], read)?.pop())
    }

    /// Records a finding about this shortfall.
    pub(crate) fn report(self, db: &Connection, finding: &Finding) -> anyhow::Result<()> {
        let row = params![finding.id(), self.chain, self.asset, self.percent];
        db.execute("INSERT OR IGNORE INTO shortfalls VALUES (?, ?, ?, ?)", row)?;
        state::record_finding(db, finding)
    }
}

/// Accepts a request whose evidence on a chain is ambiguous. Returns whether there is one with this ID.
pub(crate) fn accept_request(db: &Connection, id: &str, note: &str) -> anyhow::Result<bool> {
    let insert = "INSERT OR REPLACE INTO accepted_requests SELECT request, tx, ?, ?
                  FROM settlements JOIN requests ON row = request WHERE status = ? AND request_id = ? AND kind != 'iso20022'";
    Ok(db.execute(insert, params![now().0.cast_signed(), note, Status::Unknown.as_str(), id])? > 0)
}

/// The acceptance of a request whose settlement names `transaction`.
pub(crate) fn of_request(
    db: &Connection,
    request: RequestRow,
    transaction: &str,
) -> anyhow::Result<Option<Acceptance>> {
    let query = "SELECT * FROM accepted_requests WHERE request = ? AND tx = ?";
    Ok(state::select(db, query, params![request.0, transaction], read)?.pop())
}

/// Whether a request has ambiguous evidence that nobody has accepted.
pub(crate) fn is_any_request_open(db: &Connection) -> anyhow::Result<bool> {
    let query =
        "SELECT 1 FROM settlements LEFT JOIN accepted_requests USING (request, tx) WHERE status = ? AND note IS NULL";
    Ok(db.prepare_cached(query)?.exists([Status::Unknown.as_str()])?)
}

pub(crate) fn assets(db: &Connection) -> anyhow::Result<Vec<AcceptedAsset>> {
    state::select(db, "SELECT * FROM accepted_assets WHERE percent > 0 ORDER BY chain, asset", [], |row| {
        Ok(AcceptedAsset {
            chain: row.get("chain")?,
            asset: row.get("asset")?,
            percent: row.get("percent")?,
            accepted: read(row)?,
        })
    })
}

fn read(row: &Row<'_>) -> anyhow::Result<Acceptance> {
    Ok(Acceptance { at: state::read_time(row, "accepted_ms")?.to_string(), note: row.get("note")? })
}
