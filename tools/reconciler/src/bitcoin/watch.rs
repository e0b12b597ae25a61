//! Maintains the watched scripts and coins from the configuration and the logs, and schedules the blocks that must be
//! scanned again for them.

use super::settle::Progress;
use super::{BitcoinChain, STEP_TIME, start};
use crate::chain::Pass;
use crate::config::{KeyOnChain, PathRange};
use crate::logs;
use crate::model::{RequestRow, Settlement, SignedRequest, Status};
use crate::state::{self, mark, select, set_mark};
use rusqlite::{Connection, params};
use std::time::Instant;
use tally_chains::Wallet;
use tally_domain::{DerivationPath, Digest, KeyName, PayloadKind, Scheme, UnixMillis, WalletFormat};
use tally_settlement::bitcoin::{Payment, scripts, tree_scripts};

/// The paths that are derived for one database transaction, in about 0.2 seconds.
const PATHS_PER_COMMIT: usize = 2_000;

/// The requests that are in memory at once. A PSBT can have 15 MiB.
const REQUESTS_PER_COMMIT: usize = 8;

/// How far a node's clock may be ahead of ours. Nodes refuse to work with a much smaller difference among themselves.
const CLOCK_DIFFERENCE_MS: u64 = 5 * 60 * 1000;

/// How much earlier than the real time a block's timestamp is assumed to be at most. About an hour is usual.
const TIMESTAMP_ERROR_MS: u64 = 24 * 3600 * 1000;

/// A child key's path, and one of its scripts.
type Script = (DerivationPath, Vec<u8>);

/// The root of a key that can own coins.
pub(super) fn wallet<'a>(pass: &Pass<'a>, key: &KeyName) -> Option<&'a Wallet> {
    let wallet = pass.keys.iter().find(|watched| watched.name == *key)?.wallet.as_ref();
    wallet.filter(|wallet| wallet.scheme != Scheme::Ed25519)
}

impl BitcoinChain {
    /// Does a bounded amount of work. Returns whether everything that the configuration and the logs name is watched.
    pub(super) fn update_watched(&self, pass: &Pass<'_>) -> anyhow::Result<bool> {
        let db = pass.db;
        let deadline = Instant::now() + STEP_TIME;
        let transaction = db.unchecked_transaction()?;
        self.report_skipped_blocks(db)?;
        self.update_endpoints(db)?;
        self.update_keys(pass)?;
        transaction.commit()?;
        for key in &self.keys {
            let Some(wallet) = wallet(pass, &key.name) else { continue };
            while self.derive_more(db, key, wallet)? {
                if Instant::now() > deadline {
                    return Ok(false);
                }
            }
        }
        while self.read_more_requests(pass)? {
            if Instant::now() > deadline {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The numbers of configured and of logged addresses. Returns `None` until all configured ones are watched.
    pub(super) fn address_counts(&self, db: &Connection, key: &KeyOnChain) -> anyhow::Result<Option<(u64, u64)>> {
        let query = "SELECT configured, logged FROM bitcoin_keys WHERE net = ? AND key = ? AND derived = ?";
        let paths = i64::try_from(key.paths.iter().map(PathRange::count).sum::<u64>())?;
        let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, u32>(0)?.into(), row.get::<_, u32>(1)?.into()));
        Ok(select(db, query, params![self.net(), key.name.as_str(), paths], read)?.pop())
    }

    fn update_endpoints(&self, db: &Connection) -> anyhow::Result<()> {
        let net = self.net();
        let first = self.first_block();
        let query = "SELECT endpoint FROM bitcoin_endpoints WHERE net = ? ORDER BY rank";
        let stored = select(db, query, [net], |row| Ok(row.get::<_, String>(0)?))?;
        let first_mark = format!("{net} first");
        let has_same_endpoints = stored.iter().eq(self.nodes.iter().map(|node| node.name()));
        self.update_joining(db, has_same_endpoints)?;
        if has_same_endpoints && mark(db, &first_mark)? == Some(first) {
            return Ok(());
        }
        for old in stored.iter().filter(|old| self.nodes.iter().all(|node| node.name() != *old)) {
            self.forget_blocks(db, old, 0)?;
            db.execute("DELETE FROM bitcoin_endpoints WHERE net = ? AND endpoint = ?", [net, old])?;
        }
        for (rank, node) in (0_i64..).zip(&self.nodes) {
            let insert = "INSERT INTO bitcoin_endpoints VALUES (?1, ?2, ?3, 0) ON CONFLICT DO UPDATE SET rank = ?3";
            db.execute(insert, params![net, node.name(), rank])?;
        }
        // Balances follow the first endpoint's blocks, and may rest on a removed endpoint or on blocks that are skipped.
        db.execute("UPDATE bitcoin_scripts SET satoshis = NULL WHERE net = ?", [net])?;
        db.execute("DELETE FROM bitcoin_movements WHERE net = ?", [net])?;
        set_mark(db, &first_mark, first)?;
        self.set_tip(db, first - 1)?;
        self.set_agreed(db, first - 1)
    }

    /// Starts again for each key whose settings have changed.
    fn update_keys(&self, pass: &Pass<'_>) -> anyhow::Result<()> {
        let db = pass.db;
        let net = self.net();
        let settings = |key: &KeyOnChain| {
            let deposits = key.deposits.iter().map(|range| format!("deposits:{range}"));
            let ranges: Vec<_> = key.paths.iter().map(PathRange::to_string).chain(deposits).collect();
            let root = hex::encode(&wallet(pass, &key.name)?.public_key);
            Some((key.name.to_string(), format!("{root} {} {}", key.starting_block, ranges.join(" "))))
        };
        let wanted: Vec<_> = self.keys.iter().filter_map(|key| Some((settings(key)?, start(key)))).collect();
        let query = "SELECT key, settings FROM bitcoin_keys WHERE net = ?";
        let stored: Vec<(String, String)> = select(db, query, [net], |row| Ok((row.get(0)?, row.get(1)?)))?;
        for (name, _) in stored.iter().filter(|old| wanted.iter().all(|(new, _)| new != *old)) {
            for table in ["keys", "scripts", "requests", "signatures", "unverified"] {
                db.execute(&format!("DELETE FROM bitcoin_{table} WHERE net = ? AND key = ?"), [net, name])?;
            }
        }
        for ((name, settings), start) in wanted.iter().filter(|(new, _)| !stored.contains(new)) {
            db.execute("INSERT INTO bitcoin_keys (net, key, settings) VALUES (?, ?, ?)", [net, name, settings])?;
            set_mark(db, &self.requests_mark(), 0)?;
            self.scan_again(db, *start)?;
        }
        Ok(())
    }

    /// The starting block in the settings that [`Self::update_keys`] has stored, if they have `deposits`.
    pub(super) fn stored_start_of_deposits(&self, db: &Connection, key: &KeyName) -> anyhow::Result<Option<i64>> {
        let query = "SELECT settings FROM bitcoin_keys WHERE net = ? AND key = ? AND settings LIKE '% deposits:%'";
        let settings = select(db, query, [self.net(), key.as_str()], |row| Ok(row.get::<_, String>(0)?))?.pop();
        Ok(settings.and_then(|settings| settings.split(' ').nth(1)?.parse().ok()))
    }

    fn requests_mark(&self) -> String {
        format!("{} requests", self.net())
    }

    fn scan_again(&self, db: &Connection, from: i64) -> anyhow::Result<()> {
        db.execute("UPDATE bitcoin_endpoints SET next = min(next, ?) WHERE net = ?", params![from, self.net()])?;
        let reopen = "UPDATE bitcoin_outputs SET is_own = NULL WHERE net = ? AND height >= ?";
        db.execute(reopen, params![self.net(), from])?;
        Ok(())
    }

    /// Stores the scripts of the next configured paths. Returns `false` if there were none.
    fn derive_more(&self, db: &Connection, key: &KeyOnChain, wallet: &Wallet) -> anyhow::Result<bool> {
        if self.address_counts(db, key)?.is_some() {
            return Ok(false);
        }
        let net = self.net();
        let name = key.name.as_str();
        let query = "SELECT derived FROM bitcoin_keys WHERE net = ? AND key = ?";
        let derived: u32 = db.query_row(query, [net, name], |row| row.get(0))?;
        let paths = key.paths.iter().flat_map(PathRange::paths).skip(derived.try_into()?);
        let paths: Vec<_> = paths.take(PATHS_PER_COMMIT).collect();
        let new: Vec<_> = paths.iter().flat_map(|path| scripts_at(wallet, path)).collect();
        let transaction = db.unchecked_transaction()?;
        let update =
            "UPDATE bitcoin_keys SET derived = derived + ?, configured = configured + ? WHERE net = ? AND key = ?";
        db.execute(update, params![i64::try_from(paths.len())?, self.add_scripts(db, &key.name, &new)?, net, name])?;
        transaction.commit()?;
        Ok(!paths.is_empty())
    }

    /// Returns the number of scripts that were not watched yet.
    fn add_scripts(&self, db: &Connection, key: &KeyName, scripts: &[Script]) -> anyhow::Result<i64> {
        let insert = "INSERT OR IGNORE INTO bitcoin_scripts (net, script, key, path) VALUES (?, ?, ?, ?)";
        let mut insert = db.prepare_cached(insert)?;
        let mut added = 0;
        for (path, script) in scripts {
            added += insert.execute(params![self.net(), script, key.as_str(), path.to_string()])?;
        }
        Ok(added.try_into()?)
    }

    /// Watches what the next requests in the logs name. Returns `false` if there were none.
    fn read_more_requests(&self, pass: &Pass<'_>) -> anyhow::Result<bool> {
        let after = RequestRow(mark(pass.db, &self.requests_mark())?.unwrap_or(0));
        let requests = logs::requests_after(pass.db, after, REQUESTS_PER_COMMIT)?;
        let Some(last) = requests.last() else { return Ok(false) };
        let transaction = pass.db.unchecked_transaction()?;
        for request in &requests {
            let key = self.keys.iter().find(|key| key.name == request.intent.key);
            if let Some((key, wallet)) = key.zip(wallet(pass, &request.intent.key)) {
                self.add_request(pass.db, key, wallet, request)?;
            }
        }
        set_mark(pass.db, &self.requests_mark(), last.row.0)?;
        transaction.commit()?;
        Ok(true)
    }

    fn add_request(
        &self,
        db: &Connection,
        key: &KeyOnChain,
        wallet: &Wallet,
        request: &SignedRequest,
    ) -> anyhow::Result<()> {
        let intent = &request.intent;
        let mut paths: Vec<_> = request.digests.iter().map(|(path, _)| path.clone()).collect();
        let mut has_new_coin = false;
        match intent.payload_kind() {
            Ok(PayloadKind::Wallet(WalletFormat::Psbt)) if intent.chain == self.network.chain() => {
                match Payment::read(wallet, intent) {
                    Ok(Payment { unsigned_digest, coins, spends_anchor, output_paths }) => {
                        let coins = coins.into_iter().map(|coin| coin.to_bytes());
                        has_new_coin = self.add_items(db, request, Some(unsigned_digest), coins)? && spends_anchor;
                        paths.extend(output_paths);
                    }
                    Err(error) => {
                        let detail = format!("its PSBT cannot be read ({error}); use the version of the nodes");
                        let unknown =
                            Settlement { status: Status::Unknown, transaction: "".into(), block: None, detail };
                        state::settle(db, request.row, Some(&unknown))?;
                    }
                }
            }
            Ok(PayloadKind::RawDigest | PayloadKind::RawDigests) => {
                self.add_items(db, request, None, request.digests.iter().map(|(_, digest)| digest.0.to_vec()))?;
            }
            _ => {}
        }
        paths.retain(|path| !key.paths.iter().any(|range| range.contains(path)));
        let named = paths.iter().flat_map(|path| scripts_at(wallet, path)).chain(tree_scripts(wallet, intent));
        let added = self.add_scripts(db, &key.name, &named.collect::<Vec<_>>())?;
        if added > 0 || has_new_coin {
            let update = "UPDATE bitcoin_keys SET logged = logged + ? WHERE net = ? AND key = ?";
            db.execute(update, params![added, self.net(), key.name.as_str()])?;
            self.scan_again_since(db, request.signed_at)?;
        }
        Ok(())
    }

    /// Stores a request with its coins or digests. Returns `false` if it was stored before.
    fn add_items(
        &self,
        db: &Connection,
        request: &SignedRequest,
        unsigned: Option<Digest>,
        items: impl Iterator<Item = Vec<u8>>,
    ) -> anyhow::Result<bool> {
        let net = self.net();
        let row = request.row.0;
        let key = request.intent.key.as_str();
        let unsigned = unsigned.map(|digest| digest.0);
        let signed_ms = request.signed_at.0.cast_signed();
        let insert = "INSERT OR IGNORE INTO bitcoin_requests VALUES (?, ?, ?, ?, ?, ?)";
        let added = db.prepare_cached(insert)?.execute(params![net, row, key, unsigned, signed_ms, Progress::New])?;
        let mut insert = db.prepare_cached("INSERT OR IGNORE INTO bitcoin_items VALUES (?, ?, ?)")?;
        for item in items {
            insert.execute(params![net, row, item])?;
        }
        Ok(added > 0)
    }

    /// Schedules the scanned blocks that can have been mined after a time. Usually there are none.
    fn scan_again_since(&self, db: &Connection, time: UnixMillis) -> anyhow::Result<()> {
        let [seen, stamped] = [CLOCK_DIFFERENCE_MS, TIMESTAMP_ERROR_MS].map(|ms| time.minus(ms).0.cast_signed());
        let query = "SELECT min(height) FROM bitcoin_blocks WHERE net = ? AND seen_ms >= ? AND time_ms >= ?";
        let from: Option<i64> = db.query_row(query, params![self.net(), seen, stamped], |row| row.get(0))?;
        from.map_or(Ok(()), |from| self.scan_again(db, from))
    }
}

fn scripts_at(wallet: &Wallet, path: &DerivationPath) -> Vec<Script> {
    scripts(wallet, path).into_iter().map(|script| (path.clone(), script)).collect()
}
