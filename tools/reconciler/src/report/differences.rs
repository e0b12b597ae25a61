//! The changes of balances that nothing explains, but that are not findings.

use rusqlite::Connection;

/// An increase, or a decrease within what was accepted for its asset.
#[derive(serde::Serialize)]
pub(super) struct Difference {
    pub(super) key: String,
    pub(super) chain: String,
    pub(super) address: String,
    pub(super) asset: String,
    /// The block at which it was noticed.
    pub(super) block: i64,
    /// In whole units, with a sign.
    pub(super) amount: String,
}

/// Passes each difference to `each`, the newest of a chain first.
pub(super) fn each(db: &Connection, mut each: impl FnMut(Difference) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let mut query = db.prepare(
        "SELECT key, chain, address, asset, block, sign || amount FROM differences ORDER BY chain, block DESC",
    )?;
    for row in query.query_map([], |row| row.try_into())? {
        let (key, chain, address, asset, block, amount) = row?;
        each(Difference { key, chain, address, asset, block, amount })?;
    }
    Ok(())
}
