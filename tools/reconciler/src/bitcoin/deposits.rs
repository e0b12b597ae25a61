//! Finds the outputs that pay customers' addresses, and reports those that all endpoints show as deposits.

use super::scan::{Owner, Source};
use super::{BitcoinChain, LAG_MAX_BLOCKS, watch};
use crate::chain::{Chain as _, Pass};
use crate::deposits::{self, Cause, Deposit, Wait};
use crate::state::select;
use rusqlite::{Connection, params};
use std::collections::BTreeMap;
use tally_domain::facts::Amount;
use tally_domain::{DerivationPath, KeyName};
use tally_settlement::bitcoin::{Input, KeyUse, Transaction, address, scripts};

/// Consensus lets a miner's reward be spent only with this many confirmations.
const COINBASE_CONFIRMATIONS: i64 = 100;

struct Output {
    deposit: Deposit,
    /// Whether we have paid it. `None` while its block waits to be scanned, for a script or at an endpoint.
    is_own: Option<bool>,
    /// The block that makes it final.
    final_at: i64,
}

impl BitcoinChain {
    fn takes_deposits(&self, name: &KeyName, path: &DerivationPath, block: u64) -> bool {
        self.keys.iter().any(|key| key.name == *name && key.is_customer(path) && block > key.starting_block)
    }

    /// Stores the outputs to customers, as one endpoint shows them.
    pub(super) fn store_outputs(
        &self,
        pass: &Pass<'_>,
        Source { node, block }: &Source<'_>,
        transaction: &Transaction,
        inputs: &[Input<'_, Owner>],
    ) -> anyhow::Result<()> {
        if self.keys.iter().all(|key| key.deposits.is_empty()) {
            return Ok(());
        }
        let is_own = inputs.iter().flat_map(|input| &input.keys).any(|(_, used)| *used != KeyUse::NotNeeded);
        let mature = block.height + if inputs.is_empty() { COINBASE_CONFIRMATIONS - 1 } else { 0 };
        let mut insert =
            pass.db.prepare_cached("INSERT OR REPLACE INTO bitcoin_outputs VALUES (?, ?, ?, ?, ?, ?, ?)")?;
        for (index, (script, satoshis)) in (0..).zip(transaction.outputs()) {
            for Owner { key, path } in self.owners(pass.db, script)? {
                // Scripts with a Taproot tree are watched too, but others may be able to spend them.
                let is_plain =
                    watch::wallet(pass, &key).is_some_and(|root| scripts(root, &path).contains(&script.into()));
                if satoshis == 0 || !is_plain || !self.takes_deposits(&key, &path, block.height.cast_unsigned()) {
                    continue;
                }
                let deposit = Deposit {
                    key,
                    chain: self.id().into(),
                    path: path.to_string(),
                    address: address(script, self.network).unwrap_or_default(),
                    asset: self.asset(pass).into(),
                    contract: None,
                    output: Some(index),
                    amount: Amount::from(u128::from(satoshis)).format(self.network.decimals()),
                    units: satoshis.to_string(),
                    sender: inputs.first().and_then(|input| address(input.script, self.network)),
                    transaction: Some(transaction.id()),
                    block: block.height.cast_unsigned(),
                    block_hash: block.hash.clone(),
                };
                let data = serde_json::to_string(&deposit)?;
                insert.execute(params![self.net(), block.height, deposit.id(), node.name(), mature, is_own, data])?;
            }
        }
        Ok(())
    }

    /// Removes the deposits, even final ones, in whose place the endpoints have newly agreed on another block.
    pub(super) fn remove_replaced(&self, db: &Connection, from: i64, tip: i64) -> anyhow::Result<()> {
        for deposit in deposits::since(db, self.id(), from.try_into()?)? {
            if deposit.block.cast_signed() <= tip && self.is_gone(db, &deposit)? {
                deposits::remove(db, &deposit)?;
            }
        }
        Ok(())
    }

    /// Whether the deposit's block has left every endpoint's chain. A block that none has been asked for has not.
    fn is_gone(&self, db: &Connection, deposit: &Deposit) -> anyhow::Result<bool> {
        let height = deposit.block.cast_signed();
        let query = "SELECT hash FROM bitcoin_blocks WHERE net = ? AND height = ?";
        let shown: Vec<String> = select(db, query, params![self.net(), height], |row| Ok(row.get(0)?))?;
        let is_known = !shown.is_empty() || self.highest_head().is_some_and(|head| head < height);
        Ok(is_known && !shown.contains(&deposit.block_hash))
    }

    /// The numbers of undecided outputs that are final, or would be if every endpoint kept up.
    pub(super) fn waiting_deposits(&self, db: &Connection) -> anyhow::Result<BTreeMap<Wait, u64>> {
        let mut is_deriving = false;
        for key in &self.keys {
            is_deriving |= self.address_counts(db, key)?.is_none();
        }

        let tip = self.tip(db)?;
        let due = self.highest_head().map_or(tip, |head| tip.max(head - LAG_MAX_BLOCKS));
        let mut counts = BTreeMap::<_, u64>::new();
        for Output { deposit, is_own, final_at } in self.outputs(db, due)? {
            let wait = match is_own {
                _ if final_at > due || deposits::is_decided(db, &deposit)? => continue,
                _ if is_deriving => Wait::Addresses,
                _ if final_at > tip => Wait::Endpoints,
                None => Wait::Rescan,
                Some(_) => Wait::Logs,
            };
            *counts.entry(wait).or_default() += 1;
        }
        Ok(counts)
    }

    /// The stored outputs up to a block. If all endpoints have shown a block alike, the row of any of them will do.
    fn outputs(&self, db: &Connection, last: i64) -> anyhow::Result<Vec<Output>> {
        let query = "SELECT data, max(is_own) AS is_own, max(mature, height + ?3) AS final_at FROM bitcoin_outputs
                     WHERE net = ?1 AND height <= ?2 GROUP BY height, id ORDER BY height, id";
        select(db, query, params![self.net(), last, self.confirmations - 1], |row| {
            let deposit = deposits::read(row)?;
            let is_own = if self.is_shown_alike(db, deposit.block.cast_signed())? { row.get("is_own")? } else { None };
            Ok(Output { deposit, is_own, final_at: row.get("final_at")? })
        })
    }

    pub(super) fn report_deposits(
        &self,
        pass: &Pass<'_>,
        has_all_logs: &dyn Fn(&KeyName) -> bool,
    ) -> anyhow::Result<()> {
        let db = pass.db;
        // Complete logs name every script that has signed, including the excluded ones. They have been read again since
        // the scan.
        let may_report = self.keys.iter().all(|key| key.deposits.is_empty())
            || (self.keys.iter().all(|key| has_all_logs(&key.name)) && self.update_watched(pass)?);
        let transaction = db.unchecked_transaction()?;
        for deposit in deposits::pending(db, self.id())? {
            if self.is_gone(db, &deposit)? || !self.counts_in(&deposit, deposit.block)? {
                deposits::remove(db, &deposit)?;
            }
        }
        if may_report {
            self.report_outputs(db)?;
        }
        Ok(transaction.commit()?)
    }

    /// The configuration or the bundle may have changed since an output was stored.
    pub(super) fn counts_in(&self, deposit: &Deposit, block: u64) -> anyhow::Result<bool> {
        Ok(self.takes_deposits(&deposit.key, &DerivationPath::parse(&deposit.path)?, block))
    }

    fn report_outputs(&self, db: &Connection) -> anyhow::Result<()> {
        let tip = self.tip(db)?;
        for Output { deposit, is_own, final_at } in self.outputs(db, tip)? {
            let is_final = final_at <= tip;
            match (is_own, is_final) {
                _ if !self.counts_in(&deposit, deposit.block)? => {
                    if is_final && self.counts_in(&deposit, u64::MAX)? {
                        deposits::review(db, &deposit, Cause::BeforeStart)?;
                    }
                }
                (None, _) | (Some(true), false) => continue,
                (Some(false), false) => deposits::seen(db, &deposit)?,
                (Some(false), true) => deposits::finalize(db, &deposit)?,
                (Some(true), true) => deposits::review(db, &deposit, Cause::OwnTransfer)?,
            }
            if is_final {
                let delete = "DELETE FROM bitcoin_outputs WHERE net = ? AND height = ? AND id = ?";
                db.execute(delete, params![self.net(), deposit.block.cast_signed(), deposit.id()])?;
            }
        }
        Ok(())
    }
}
