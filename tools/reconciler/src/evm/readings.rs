//! Stores the balances that have been read, for the scan to check.
//!
//! A *reading* is stored only if the balance has changed or should have changed, so unused addresses cost nothing here.
//! The first reading of a key's balances is their *opening*.

use super::store::{self, Int, Store, address, number};
use crate::model::Unwatched;
use alloy_primitives::{Address, U256};
use rusqlite::{Connection, params};
use std::collections::HashMap;
use tally_domain::KeyName;
use tally_settlement::evm::Header;

/// The mark that is 1 if a reading was dropped unchecked since the balances were last read.
pub(super) const READINGS_DROPPED: &str = "readings dropped";

/// The last reading of an address, or a later flow, which has no `amount`.
struct LastEvent {
    block: u64,
    amount: Option<U256>,
}

/// Whether balances of the asset with this symbol have been read.
pub(crate) fn has_asset(db: &Connection, chain: &str, symbol: &str) -> anyhow::Result<bool> {
    store::create_tables(db)?;
    Ok(db.prepare("SELECT 1 FROM evm_openings WHERE chain = ? AND symbol = ?")?.exists([chain, symbol])?)
}

impl Store<'_> {
    pub(super) fn put_readings(
        self,
        asset: Address,
        block: Header,
        amounts: &HashMap<Address, U256>,
    ) -> anyhow::Result<()> {
        // The last event of each address: a reading with its amount, or a later flow. SQLite takes `amount` from the row
        // with the maximum.
        let query = "SELECT address, amount, max(position) / 2 AS block FROM (
                         SELECT address, amount, 2 * block + 1 AS position FROM evm_readings
                         WHERE chain = ?1 AND asset = ?2 AND block <= ?3
                         UNION ALL SELECT address, NULL, 2 * block FROM evm_flows
                         WHERE chain = ?1 AND asset = ?2 AND block <= ?3)
                     GROUP BY address";
        let known = self.rows(query, params![asset.as_slice(), Int(block.number)], |row| {
            let amount = row.get::<_, Option<[u8; 32]>>("amount")?.map(U256::from_be_bytes);
            Ok((address(row, "address")?, LastEvent { block: number(row, "block")?, amount }))
        })?;
        let mut known: HashMap<_, _> = known.into_iter().collect();
        // A deposit can vanish before it is final, which leaves the balance as it was.
        for (account, moved_at) in self.recent_flows()?.into_keys() {
            let is_later = known.get(&account.address).is_none_or(|last| last.block < moved_at);
            if account.asset == asset && moved_at <= block.number && is_later {
                known.insert(account.address, LastEvent { block: moved_at, amount: None });
            }
        }
        for (address, amount) in amounts {
            let is_unchanged = known.get(address).map_or(amount.is_zero(), |last| last.amount == Some(*amount));
            if !is_unchanged {
                let amount = amount.to_be_bytes::<32>();
                let row = params![asset.as_slice(), address.as_slice(), Int(block.number), block.hash.0, amount];
                self.run("INSERT OR REPLACE INTO evm_readings VALUES (?1, ?2, ?3, ?4, ?5, ?6, 0)", row)?;
            }
        }
        Ok(())
    }

    pub(super) fn are_readings_checked(self, up_to: u64) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM evm_readings WHERE chain = ?1 AND is_checked = 0 AND block <= ?2 LIMIT 1";
        Ok(self.value::<bool>(query, params![Int(up_to)])?.is_none() && self.mark(READINGS_DROPPED)? != Some(1))
    }

    /// The keys without an opening of the asset, with their starting blocks, if those are not after `block`.
    pub(super) fn unopened_keys(self, asset: Address, block: u64) -> anyhow::Result<Vec<(KeyName, u64)>> {
        let query = "SELECT key, start FROM evm_keys WHERE chain = ?1 AND start <= ?3
                     AND key NOT IN (SELECT key FROM evm_openings WHERE chain = ?1 AND asset = ?2)";
        self.rows(query, params![asset.as_slice(), Int(block)], |row| {
            Ok((KeyName::parse(row.get_ref("key")?.as_str()?)?, number(row, "start")?))
        })
    }

    /// The keys whose balances at the starting block are not known.
    pub(super) fn missing_openings(self) -> anyhow::Result<Vec<Unwatched>> {
        let query = "SELECT key, max(block), cause FROM evm_openings JOIN evm_keys USING (chain, key)
                     WHERE chain = ?1 AND cause IS NOT NULL GROUP BY key";
        self.rows(query, &[], |row| {
            let (key, Int(block), cause): (String, Int, String) = row.try_into()?;
            Ok(Unwatched {
                subject: format!("{} opening balances of key {key}", self.chain),
                detail: format!("a decrease before block {block} may have gone unnoticed ({cause})"),
            })
        })
    }
}
