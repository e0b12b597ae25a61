//! Decides on which blocks the endpoints agree.

use super::BitcoinChain;
use crate::state::{mark, select, set_mark};
use rusqlite::{Connection, params};

impl BitcoinChain {
    /// The highest block that all endpoints have shown alike, with no dispute below it. It confirms deposits. It is
    /// above the last agreed block while an endpoint has earlier blocks left to show.
    pub(super) fn tip(&self, db: &Connection) -> anyhow::Result<i64> {
        Ok(mark(db, &format!("{} tip", self.net()))?.unwrap_or(-1).max(self.agreed(db)?))
    }

    pub(super) fn set_tip(&self, db: &Connection, height: i64) -> anyhow::Result<()> {
        set_mark(db, &format!("{} tip", self.net()), height)
    }

    pub(super) fn is_shown_alike(&self, db: &Connection, height: i64) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM bitcoin_blocks WHERE net = ? AND height = ? GROUP BY content HAVING count(*) = ?";
        Ok(db.prepare_cached(query)?.exists(params![self.net(), height, i64::try_from(self.nodes.len())?])?)
    }

    pub(super) fn first_disputed(&self, db: &Connection) -> anyhow::Result<Option<i64>> {
        let query = "SELECT height FROM bitcoin_blocks WHERE net = ? AND height > ?
                     GROUP BY height HAVING count(DISTINCT content) > 1 ORDER BY height LIMIT 1";
        Ok(select(db, query, params![self.net(), self.agreed(db)?], |row| Ok(row.get::<_, i64>(0)?))?.pop())
    }

    pub(super) fn update_agreement(&self, db: &Connection) -> anyhow::Result<()> {
        let old_agreed = self.agreed(db)?;
        let mut agreed = old_agreed;
        while self.is_shown_alike(db, agreed + 1)? {
            agreed += 1;
        }

        let old_tip = self.tip(db)?;
        let disputed = self.first_disputed(db)?.unwrap_or(i64::MAX);
        let query = "SELECT height FROM bitcoin_blocks WHERE net = ? AND height > ? AND height < ?
                     GROUP BY height HAVING count(*) = ? ORDER BY height DESC LIMIT 1";
        let values = params![self.net(), agreed, disputed, i64::try_from(self.nodes.len())?];
        let tip = select(db, query, values, |row| Ok(row.get::<_, i64>(0)?))?.pop().unwrap_or(agreed);
        if agreed == old_agreed && tip == old_tip {
            return Ok(());
        }

        let unchanged = if agreed == old_agreed { old_tip } else { old_agreed };
        let transaction = db.unchecked_transaction()?;
        self.remove_replaced(db, unchanged + 1, tip)?;
        self.set_agreed(db, agreed)?;
        self.set_tip(db, tip)?;
        Ok(transaction.commit()?)
    }
}
