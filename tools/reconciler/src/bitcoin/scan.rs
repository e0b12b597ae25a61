//! Reads blocks, one at a time, and stores what they show about the watched scripts and coins.

use super::node::{Block, Head, Node};
use super::settle::Progress;
use super::{BitcoinChain, STEP_TIME};
use crate::chain::{Pass, Scanned};
use crate::logs;
use crate::state::select;
use anyhow::ensure;
use rusqlite::{Connection, TransactionBehavior, params};
use std::collections::BTreeMap;
use std::time::Instant;
use tally_domain::{DerivationPath, Digest, KeyName};
use tally_settlement::bitcoin::{Input, KeyUse, Transaction, address};

/// A block at one endpoint.
pub(super) struct Source<'a> {
    pub(super) node: &'a Node,
    pub(super) block: &'a Block,
}

/// The child key that a watched script belongs to.
pub(super) struct Owner {
    pub(super) key: KeyName,
    pub(super) path: DerivationPath,
}

impl BitcoinChain {
    /// Scans for a bounded time, new blocks first, because they may show a theft. A failing endpoint stops no other.
    pub(super) fn scan_blocks(&mut self, pass: &Pass<'_>) -> anyhow::Result<()> {
        let follow = |node: &Node| node.head.as_ref().map_or(Ok(()), |head| self.follow(pass, node, head));
        let results: Vec<_> = self.nodes.iter().map(follow).collect();
        for (node, result) in self.nodes.iter_mut().zip(results) {
            result.unwrap_or_else(|error| node.fail(&error));
        }

        let rescan = |node: &Node| self.rescan(pass, node, node.head.as_ref()?).err();
        let errors: Vec<_> = self.nodes.iter().map(rescan).collect();
        for (node, error) in self.nodes.iter_mut().zip(errors) {
            node.rescan_fault = error.map(|error| format!("the scan of earlier blocks has stopped: {error:#}"));
        }
        self.update_agreement(pass.db)
    }

    /// What remains to be read. Blocks that an endpoint has failed to show are a doubt instead, so that a run ends.
    pub(super) fn progress(&self, db: &Connection, is_watching: bool) -> anyhow::Result<Scanned> {
        let mut most = 0_i64;
        let mut is_at_heads = is_watching;
        for node in &self.nodes {
            let Some(head) = &node.head else { continue };
            let next_new = self.next_new(db, node, head)?;
            let next = if node.rescan_fault.is_some() { next_new } else { self.next(db, node)? };
            most = most.max(head.height + 1 - next);
            is_at_heads &= next_new > head.height;
        }
        Ok(match most.cast_unsigned() {
            blocks_left if !is_at_heads => Scanned::Part { blocks_left },
            0 => Scanned::All,
            blocks_left => Scanned::Heads { blocks_left },
        })
    }

    fn follow(&self, pass: &Pass<'_>, node: &Node, head: &Head) -> anyhow::Result<()> {
        self.rewind(pass.db, node, head)?;
        self.scan_heights(pass, node, head, self.next_new(pass.db, node, head)?..=head.height)
    }

    pub(super) fn scan_heights(
        &self,
        pass: &Pass<'_>,
        node: &Node,
        head: &Head,
        heights: impl Iterator<Item = i64>,
    ) -> anyhow::Result<()> {
        let db = pass.db;
        let deadline = Instant::now() + STEP_TIME;
        for height in heights {
            let block = node.block(height)?;
            let fits = self.top(db, node, height)?.is_none_or(|(stored, hash)| match height - stored {
                0 => hash == block.hash,
                1 => Some(hash) == block.parent,
                _ => true,
            });
            ensure!(fits, "endpoint `{}` changed its chain while block {height} was read; run again", node.name());
            let inputs = self.verify_inputs(db, &block)?;
            let transaction = db.unchecked_transaction()?;
            self.store_block(pass, &Source { node, block: &block }, inputs, head)?;
            transaction.commit()?;
            if Instant::now() > deadline {
                break;
            }
        }
        Ok(())
    }

    /// The inputs of each transaction. Anyone can make this slow with decoy signatures, so it must not hold the write
    /// lock, which freezes need.
    fn verify_inputs<'b>(&self, db: &Connection, block: &'b Block) -> anyhow::Result<Vec<Vec<Input<'b, Owner>>>> {
        // This saves a read lock for each lookup.
        let _snapshot = rusqlite::Transaction::new_unchecked(db, TransactionBehavior::Deferred)?;
        block.transactions.iter().map(|transaction| transaction.inputs(|script| self.owners(db, script))).collect()
    }

    /// Forgets the blocks that are no longer in the endpoint's chain.
    fn rewind(&self, db: &Connection, node: &Node, head: &Head) -> anyhow::Result<()> {
        let mut limit = i64::MAX;
        let mut first_lost = None;
        while let Some((height, hash)) = self.top(db, node, limit)? {
            let is_current = match height.cmp(&head.height) {
                std::cmp::Ordering::Less => node.block_hash(height)? == hash,
                std::cmp::Ordering::Equal => head.hash == hash,
                std::cmp::Ordering::Greater => false,
            };
            if is_current {
                break;
            }
            limit = height - 1;
            first_lost = Some(height);
        }
        let Some(from) = first_lost else { return Ok(()) };
        let transaction = db.unchecked_transaction()?;
        self.forget_blocks(db, node.name(), from)?;
        Ok(transaction.commit()?)
    }

    /// Removes an endpoint's blocks from a height upwards. Their signatures remain evidence.
    pub(super) fn forget_blocks(&self, db: &Connection, endpoint: &str, from: i64) -> anyhow::Result<()> {
        let reopen = "UPDATE bitcoin_requests SET state = ?4 WHERE net = ?1 AND request IN (
                          SELECT request FROM bitcoin_spends JOIN bitcoin_items USING (net, item)
                          WHERE net = ?1 AND endpoint = ?2 AND height >= ?3)";
        db.execute(reopen, params![self.net(), endpoint, from, Progress::Changing])?;
        for statement in [
            "DELETE FROM bitcoin_blocks WHERE net = ?1 AND endpoint = ?2 AND height >= ?3",
            "DELETE FROM bitcoin_spends WHERE net = ?1 AND endpoint = ?2 AND height >= ?3",
            "DELETE FROM bitcoin_outputs WHERE net = ?1 AND endpoint = ?2 AND height >= ?3",
            "DELETE FROM bitcoin_unverified WHERE net = ?1 AND endpoint = ?2 AND height >= ?3",
            "DELETE FROM bitcoin_movements WHERE net = ?1 AND height >= ?3
                 AND ?2 IN (SELECT endpoint FROM bitcoin_endpoints WHERE net = ?1 AND rank = 0)",
            "UPDATE bitcoin_endpoints SET next = min(next, ?3) WHERE net = ?1 AND endpoint = ?2",
        ] {
            db.execute(statement, params![self.net(), endpoint, from])?;
        }
        self.set_tip(db, self.tip(db)?.min(from - 1))?;
        self.set_agreed(db, self.agreed(db)?.min(from - 1))
    }

    /// Storing a block again only adds the rows of scripts and coins that were not watched before.
    fn store_block(
        &self,
        pass: &Pass<'_>,
        source: &Source<'_>,
        inputs: Vec<Vec<Input<'_, Owner>>>,
        head: &Head,
    ) -> anyhow::Result<()> {
        let db = pass.db;
        let net = self.net();
        let endpoint = source.node.name();
        let block = source.block;
        let mut content = format!("{} {}", block.hash, block.time.0).into_bytes();
        for (transaction, inputs) in block.transactions.iter().zip(inputs) {
            content.extend(transaction.fingerprint().0);
            self.store_outputs(pass, source, transaction, &inputs)?;
            self.store_transaction(db, source, transaction, inputs)?;
        }
        let content = Digest::of(&content).0;
        let [time_ms, seen_ms] = [block.time, head.read_at].map(|time| time.0.cast_signed());
        let upsert = "INSERT INTO bitcoin_blocks VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
                      ON CONFLICT DO UPDATE SET content = ?5 WHERE content = ?5";
        let values = params![net, block.height, endpoint, block.hash, content, time_ms, seen_ms];
        let is_unchanged = db.prepare_cached(upsert)?.execute(values)? == 1;
        ensure!(is_unchanged, "endpoint `{endpoint}` has changed the content of block {}; replace it", block.height);
        if self.nodes.first().is_some_and(|first| first.name() == endpoint) {
            self.store_movements(db, block)?;
        }
        if block.height == self.next(db, source.node)? {
            let update = "UPDATE bitcoin_endpoints SET next = ? WHERE net = ? AND endpoint = ?";
            db.prepare_cached(update)?.execute(params![block.height + 1, net, endpoint])?;
        }
        Ok(())
    }

    pub(super) fn owners(&self, db: &Connection, script: &[u8]) -> anyhow::Result<Vec<Owner>> {
        let query = "SELECT key, path FROM bitcoin_scripts WHERE net = ? AND script = ?";
        select(db, query, params![self.net(), script], |row| {
            let (key, path): (String, String) = row.try_into()?;
            Ok(Owner { key: KeyName::parse(&key)?, path: DerivationPath::parse(&path)? })
        })
    }

    fn store_movements(&self, db: &Connection, block: &Block) -> anyhow::Result<()> {
        let mut sums = BTreeMap::<_, i64>::new();
        for (script, satoshis) in block.transactions.iter().flat_map(Transaction::movements) {
            if !self.owners(db, script)?.is_empty() {
                let sum = sums.entry(script).or_default();
                *sum = sum.saturating_add(satoshis);
            }
        }
        let mut insert = db.prepare_cached("INSERT OR IGNORE INTO bitcoin_movements VALUES (?, ?, ?, ?)")?;
        for (script, satoshis) in sums {
            insert.execute(params![self.net(), script, block.height, satoshis])?;
        }
        Ok(())
    }

    fn store_transaction(
        &self,
        db: &Connection,
        source: &Source<'_>,
        transaction: &Transaction,
        inputs: Vec<Input<'_, Owner>>,
    ) -> anyhow::Result<()> {
        let mut is_requested = db.prepare_cached("SELECT 1 FROM bitcoin_items WHERE net = ? AND item = ?")?;
        let mut items = Vec::new();
        let mut id = None;
        for input in inputs {
            let coin = input.coin.to_bytes();
            if input.keys.is_empty() && !is_requested.exists(params![self.net(), coin])? {
                continue;
            }
            items.push(coin);
            let id = id.get_or_insert_with(|| transaction.id());
            for (owner, used) in &input.keys {
                if let KeyUse::Signed(digest) = used {
                    items.push(digest.0.to_vec());
                }
                if source.block.height > self.starting_block(&owner.key) {
                    self.store_key_use(db, source, (id, transaction), &input, (owner, *used))?;
                }
            }
        }
        let Some(id) = id else { return Ok(()) };
        let unsigned = transaction.unsigned_digest().0;
        let mut insert = db.prepare_cached("INSERT OR IGNORE INTO bitcoin_spends VALUES (?, ?, ?, ?, ?, ?)")?;
        let mut wake = db.prepare_cached(
            "UPDATE bitcoin_requests SET state = ?3 WHERE net = ?1 AND state != ?4
                 AND request IN (SELECT request FROM bitcoin_items WHERE net = ?1 AND item = ?2)",
        )?;
        for item in items {
            insert.execute(params![self.net(), item, source.node.name(), source.block.height, id, unsigned])?;
            wake.execute(params![self.net(), item, Progress::Changing, Progress::Final])?;
        }
        Ok(())
    }

    fn store_key_use(
        &self,
        db: &Connection,
        Source { node, block }: &Source<'_>,
        (id, transaction): (&str, &Transaction),
        input: &Input<'_, Owner>,
        (Owner { key, path }, used): (&Owner, KeyUse),
    ) -> anyhow::Result<()> {
        let net = self.net();
        let name = key.as_str();
        let address = address(input.script, self.network).unwrap_or_default();
        match used {
            KeyUse::Signed(digest) if logs::signed(db, key, path, &digest)?.is_empty() => {
                let insert = "INSERT OR REPLACE INTO bitcoin_signatures VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 1)";
                let coin = input.coin.to_bytes();
                let detail = transaction.describe(self.network);
                let path = path.to_string();
                let endpoint = node.name();
                let Block { height, hash, .. } = block;
                let row = params![net, name, digest.0, path, endpoint, height, hash, coin, address, id, detail];
                db.prepare_cached(insert)?.execute(row)?;
            }
            KeyUse::Unverified => {
                let detail = format!(
                    "a coin at {address} was spent in block {} without a verifiable signature by the key, for example \
                     through a Taproot script path; the transaction {}",
                    block.height,
                    transaction.describe(self.network)
                );
                let insert = "INSERT OR IGNORE INTO bitcoin_unverified VALUES (?, ?, ?, ?, ?, ?)";
                db.prepare_cached(insert)?.execute(params![net, name, id, node.name(), block.height, detail])?;
            }
            KeyUse::Signed(_) | KeyUse::NotNeeded => {}
        }
        Ok(())
    }
}
