//! Turns a verified signature that is in no log into a sighting, unless another endpoint contradicts it.
//!
//! A Bitcoin signature names neither a network nor a time. An endpoint could therefore invent a block with a genuine
//! spend from before the starting block, or from a test network. An honest endpoint then has neither that block, nor the
//! signature in another block, nor the coin in its UTXO set. That is a *dispute*. An endpoint that hides a theft can
//! claim the same, so a dispute alerts and does not freeze.

use super::BitcoinChain;
use super::node::Node;
use crate::logs;
use crate::model::{Finding, FindingKind, Sighting};
use crate::state::{self, select};
use anyhow::Context as _;
use rusqlite::{Connection, Row};
use std::collections::{BTreeMap, BTreeSet};
use tally_domain::{Digest, KeyName};
use tally_settlement::bitcoin::Coin;

/// A signature, as one endpoint has shown it.
struct Shown {
    row: i64,
    sighting: Sighting,
    coin: Coin,
    endpoint: String,
    block_hash: String,
    /// Whether another endpoint has shown it too.
    is_repeated: bool,
    /// Whether its block is still in the chain of a configured endpoint.
    is_in_chain: bool,
}

impl BitcoinChain {
    pub(super) fn check_signatures(&self, db: &Connection) -> anyhow::Result<()> {
        let query = "SELECT rowid, *,
                EXISTS (SELECT 1 FROM bitcoin_signatures o
                        WHERE (o.net, o.key, o.digest, o.path) = (s.net, s.key, s.digest, s.path)
                            AND o.endpoint != s.endpoint)
                    AS is_repeated,
                EXISTS (SELECT 1 FROM bitcoin_blocks b WHERE (b.net, b.height, b.hash) = (s.net, s.height, s.hash))
                    AS is_in_chain
            FROM bitcoin_signatures s WHERE net = ? AND is_open = 1";
        let all = select(db, query, [self.net()], |row| self.read_shown(db, row))?;
        if all.is_empty() {
            return Ok(());
        }
        let disputed = self.disputed(&all);
        let transaction = db.unchecked_transaction()?;
        for (shown, is_disputed) in all.iter().zip(disputed) {
            let Sighting { key, path, digest, transaction: id, .. } = &shown.sighting;
            if !is_disputed || !logs::signed(db, key, path, digest)?.is_empty() {
                state::record_sighting(db, &shown.sighting)?;
            } else if shown.is_in_chain {
                continue;
            } else {
                // No endpoint can resolve the dispute any more. Unlike a doubt, a finding can be accepted.
                self.record_unverified(db, key, id, dispute(&shown.endpoint, key.as_str(), id))?;
            }
            db.execute("UPDATE bitcoin_signatures SET is_open = 0 WHERE rowid = ?", [shown.row])?;
        }
        Ok(transaction.commit()?)
    }

    /// The ID and a description of each transaction with a disputed signature.
    pub(super) fn disputed_transactions(&self, db: &Connection) -> anyhow::Result<Vec<(String, String)>> {
        let query = "SELECT endpoint, key, tx FROM bitcoin_signatures WHERE net = ? AND is_open = 1 GROUP BY tx";
        select(db, query, [self.net()], |row| {
            let (endpoint, key, id): (String, String, String) = row.try_into()?;
            let detail = dispute(&endpoint, &key, &id);
            Ok((id, detail))
        })
    }

    pub(super) fn record_unverified(
        &self,
        db: &Connection,
        key: &KeyName,
        id: &str,
        detail: String,
    ) -> anyhow::Result<()> {
        let kind = FindingKind::UnverifiedActivity;
        let chain = self.network.chain().to_owned();
        let subject = format!("{chain} {key} {id}");
        let keys = vec![key.clone()];
        state::record_finding(db, &Finding { kind, subject, keys, chain, transaction: id.into(), detail })
    }

    /// Whether each signature is disputed: another endpoint denies its block and its coin, and none confirms either. An
    /// endpoint that is missing, stale or not yet at the starting block has no say, so it cannot delay a freeze.
    fn disputed(&self, all: &[Shown]) -> Vec<bool> {
        let mut is_confirmed = vec![None::<bool>; all.len()];
        for node in &self.nodes {
            let Some(head) = node.head.as_ref().filter(|head| !head.is_stale) else { continue };
            let is_asked = |shown: &Shown| {
                let is_past_start = head.height >= self.starting_block(&shown.sighting.key);
                is_past_start && !shown.is_repeated && shown.endpoint != node.name()
            };
            let (asked, results): (Vec<_>, Vec<_>) =
                all.iter().zip(&mut is_confirmed).filter(|(shown, _)| is_asked(shown)).unzip();
            for (result, answer) in results.into_iter().zip(confirms(node, &asked).unwrap_or_default()) {
                *result = (*result).max(Some(answer));
            }
        }
        is_confirmed.into_iter().map(|result| result == Some(false)).collect()
    }

    fn read_shown(&self, db: &Connection, row: &Row<'_>) -> anyhow::Result<Shown> {
        let key = KeyName::parse(&row.get::<_, String>("key")?)?;
        let sighting = Sighting {
            path: tally_domain::DerivationPath::parse(&row.get::<_, String>("path")?)?,
            chain: self.network.chain().into(),
            digest: Digest(row.get("digest")?),
            address: row.get("address")?,
            transaction: row.get("tx")?,
            block: row.get::<_, u32>("height")?.into(),
            start_time: self.start_time(db, &key)?,
            is_permit: false,
            detail: row.get("detail")?,
            key,
        };
        let coin = Coin::from_bytes(&row.get::<_, Vec<u8>>("coin")?).context("the state file has an invalid coin")?;
        let is_repeated = row.get("is_repeated")?;
        let is_in_chain = row.get("is_in_chain")?;
        Ok(Shown {
            row: row.get("rowid")?,
            sighting,
            coin,
            endpoint: row.get("endpoint")?,
            block_hash: row.get("hash")?,
            is_repeated,
            is_in_chain,
        })
    }
}

/// Whether an endpoint has each signature's coin unspent, or else has its block. The coins are looked up first, so that
/// a block that arrives meanwhile cannot make both answers negative.
fn confirms(node: &Node, asked: &[&Shown]) -> anyhow::Result<Vec<bool>> {
    if asked.is_empty() {
        return Ok(Vec::new());
    }
    let are_unspent = node.are_unspent(&asked.iter().map(|shown| shown.coin).collect::<Vec<_>>())?;
    let last = node.height()?;
    let mut hashes = BTreeMap::new();
    let heights: BTreeSet<_> = asked.iter().map(|shown| shown.sighting.block).collect();
    for height in heights.range(..=last) {
        hashes.insert(height, node.block_hash(height.cast_signed())?);
    }
    let has_block = |shown: &Shown| hashes.get(&shown.sighting.block) == Some(&shown.block_hash);
    Ok(asked.iter().zip(are_unspent).map(|(shown, is_unspent)| is_unspent || has_block(shown)).collect())
}

fn dispute(endpoint: &str, key: &str, id: &str) -> String {
    format!(
        "endpoint `{endpoint}` has shown transaction {id}, with a signature by `{key}` that is in no log, but another \
         endpoint has neither that block nor its coin. Look it up at a third source now, and freeze the key if \
         it was mined after the starting block"
    )
}
