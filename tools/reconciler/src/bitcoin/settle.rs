//! Decides what has become of each signed request, from the stored spends of its coins.

use super::BitcoinChain;
use crate::duplicates::settle_once;
use crate::model::{RequestRow, Settlement, Status};
use crate::state::{self, read_time, select};
use rusqlite::types::ToSqlOutput;
use rusqlite::{Connection, ToSql, params};
use tally_domain::{KeyName, UnixMillis};
use tally_settlement::bitcoin::Coin;

/// The requests that are decided in one database transaction, and whose coins are looked up in one batch.
const REQUESTS_PER_COMMIT: i64 = 200;

/// How much earlier than the real time the starting block's timestamp is assumed to be at most.
const START_TIME_ERROR_MS: u64 = 2 * 3600 * 1000;

/// When a request must be looked at again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// In the next pass, for the first time.
    New,
    /// In every pass, because a block that is not final concerns it, or such a block was lost.
    Changing,
    /// When one of its coins is spent. Until then it is outstanding.
    Waiting,
    /// When one of its coins is spent, which is not expected: one was missing after the starting block.
    Gone,
    /// After a reorganisation.
    Final,
}

impl ToSql for Progress {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::from(match self {
            Self::New => "new",
            Self::Changing => "changing",
            Self::Waiting => "waiting",
            Self::Gone => "gone",
            Self::Final => "final",
        }))
    }
}

struct Request {
    row: RequestRow,
    key: KeyName,
    /// The digest of a PSBT's unsigned transaction. Raw digests have none.
    unsigned: Option<[u8; 32]>,
    signed_at: UnixMillis,
    /// Each coin or digest, with the transactions that endpoints show for it.
    items: Vec<(Vec<u8>, Vec<Spend>)>,
}

struct Spend {
    height: i64,
    id: String,
    unsigned: [u8; 32],
}

impl Request {
    fn spends(&self) -> impl Iterator<Item = &Spend> {
        self.items.iter().flat_map(|(_, spends)| spends)
    }

    fn coins(&self) -> impl Iterator<Item = Coin> {
        self.items.iter().filter_map(|(item, _)| Coin::from_bytes(item))
    }

    /// `start` is the key's starting block, and `last_final` the last final block.
    fn decide(&self, start: i64, last_final: i64) -> (Progress, Option<Settlement>) {
        let is_own = |spend: &&Spend| self.unsigned.is_none_or(|unsigned| unsigned == spend.unsigned);
        let is_final = |spend: &&Spend| spend.height <= last_final;
        let settlement = |status, spend: &Spend, detail: &str| {
            let transaction = spend.id.clone();
            let block = Some(spend.height.cast_unsigned());
            Some(Settlement { status, transaction, block, detail: detail.into() })
        };
        // Several raw digests can belong to different transactions.
        let is_decided = self.unsigned.is_some() || self.items.iter().all(|(_, all)| all.iter().any(|s| is_final(&s)));
        match self.spends().filter(is_final).min_by_key(|spend| spend.height).filter(|_| is_decided) {
            Some(spend) if spend.height <= start => (Progress::Final, Some(not_covered())),
            Some(spend) if is_own(&spend) => (Progress::Final, settlement(Status::Paid, spend, "")),
            Some(spend) => (Progress::Final, settlement(Status::Failed, spend, Settlement::COIN_SPENT)),
            None => {
                let progress =
                    if self.spends().all(|spend| is_final(&spend)) { Progress::Waiting } else { Progress::Changing };
                (progress, self.spends().find(is_own).and_then(|spend| settlement(Status::Pending, spend, "")))
            }
        }
    }
}

fn not_covered() -> Settlement {
    let detail = "one of its coins was spent at or before the starting block, or has never been confirmed".into();
    Settlement { status: Status::NotCovered, transaction: String::new(), block: None, detail }
}

/// Release 0.3.0 has called every request for a transaction paid.
pub(super) fn reopen_duplicates(db: &Connection) -> anyhow::Result<()> {
    let reopen = "UPDATE bitcoin_requests SET state = ? WHERE state = ? AND unsigned IN (
                      SELECT unsigned FROM bitcoin_requests GROUP BY unsigned HAVING count(*) > 1)";
    db.execute(reopen, [Progress::Changing, Progress::Final])?;
    Ok(())
}

impl BitcoinChain {
    pub(super) fn settle_requests(&self, db: &Connection) -> anyhow::Result<()> {
        let last_final = self.last_final(self.agreed(db)?);
        self.report_unverified(db, last_final)?;
        for progress in [Progress::Changing, Progress::New] {
            let mut after = RequestRow::default();
            while let requests @ [.., last] = self.requests(db, progress, after)?.as_slice() {
                self.settle_batch(db, requests, progress, last_final)?;
                after = last.row;
            }
        }
        Ok(())
    }

    fn settle_batch(
        &self,
        db: &Connection,
        requests: &[Request],
        progress: Progress,
        last_final: i64,
    ) -> anyhow::Result<()> {
        let mut old = Vec::new();
        for request in requests.iter().filter(|request| progress == Progress::New && request.unsigned.is_some()) {
            let latest = self.start_time(db, &request.key)?.plus(START_TIME_ERROR_MS);
            if request.spends().next().is_none() && request.signed_at <= latest {
                old.push(request);
            }
        }
        let missing = self.missing_coins(db, old.iter().flat_map(|request| request.coins()).collect())?;
        let transaction = db.unchecked_transaction()?;
        for request in requests {
            let (mut next, mut settlement) = request.decide(self.starting_block(&request.key), last_final);
            if old.iter().any(|other| other.row == request.row) {
                // Without an answer from every endpoint, the next pass asks again.
                let Some(missing) = &missing else { continue };
                for coin in request.coins().filter(|coin| missing.contains(coin)) {
                    if !self.is_expected(db, coin)? {
                        next = Progress::Gone;
                        settlement = Some(not_covered());
                    }
                }
            }
            if let Some(paid) = settlement.take_if(|settlement| settlement.status == Status::Paid) {
                let first = self.first_signer(db, request)?;
                settlement = Some(settle_once(db, self.network.chain(), request.row, first, paid)?);
            }
            // A raw digest that Bitcoin has never shown may be settled by another chain.
            if settlement.is_some() || progress != Progress::New || request.unsigned.is_some() {
                state::settle(db, request.row, settlement.as_ref())?;
            }
            let update = "UPDATE bitcoin_requests SET state = ? WHERE net = ? AND request = ?";
            db.prepare_cached(update)?.execute(params![next, self.net(), request.row.0])?;
        }
        Ok(transaction.commit()?)
    }

    /// Returns the coins that no endpoint has, in its UTXO set or its mempool. Returns `None` unless every endpoint
    /// answers and is at the last agreed block, because a block that is not scanned yet could have spent them.
    fn missing_coins(&self, db: &Connection, mut coins: Vec<Coin>) -> anyhow::Result<Option<Vec<Coin>>> {
        let agreed = self.agreed_block(db, self.agreed(db)?)?.map(|block| block.hash);
        for node in &self.nodes {
            if coins.is_empty() {
                break;
            }
            if node.head.is_none() || node.rescan_fault.is_some() {
                return Ok(None);
            }
            let absent = |coins: Vec<Coin>, found: Vec<bool>| -> Vec<Coin> {
                coins.into_iter().zip(found).filter_map(|(coin, is_found)| (!is_found).then_some(coin)).collect()
            };
            coins = absent(coins.clone(), node.are_unspent(&coins)?);
            coins = absent(coins.clone(), node.are_unconfirmed(&coins)?);
            if Some(node.best_hash()?) != agreed {
                return Ok(None);
            }
        }
        Ok(Some(coins))
    }

    /// The first request that has made one of this request's signatures. Requests that sign other inputs, or sign with
    /// another key of a multisig, are parts of the same payment.
    fn first_signer(&self, db: &Connection, request: &Request) -> anyhow::Result<RequestRow> {
        let query = "SELECT coalesce(min(request), ?1) FROM log_digests own
                     CROSS JOIN log_digests other ON other.digest = own.digest AND other.path = own.path
                     CROSS JOIN bitcoin_requests ON net = ?2 AND request = other.row
                     WHERE own.row = ?1 AND key = ?3 AND unsigned IS ?4";
        let values = params![request.row.0, self.net(), request.key.as_str(), request.unsigned];
        Ok(RequestRow(db.prepare_cached(query)?.query_row(values, |row| row.get(0))?))
    }

    /// Whether a coin is an output of an outstanding request.
    fn is_expected(&self, db: &Connection, coin: Coin) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM bitcoin_requests WHERE unsigned = ? AND +net = ? AND state = ?";
        Ok(db.prepare_cached(query)?.exists(params![coin.parent_digest().0, self.net(), Progress::Waiting])?)
    }

    fn requests(&self, db: &Connection, progress: Progress, after: RequestRow) -> anyhow::Result<Vec<Request>> {
        let net = self.net();
        let spends = |item: &[u8]| {
            let query = "SELECT height, tx, unsigned FROM bitcoin_spends WHERE net = ? AND item = ?";
            let read =
                |row: &rusqlite::Row<'_>| Ok(Spend { height: row.get(0)?, id: row.get(1)?, unsigned: row.get(2)? });
            select(db, query, params![net, item], read)
        };
        let items = |request: i64| {
            let query = "SELECT item FROM bitcoin_items WHERE net = ? AND request = ?";
            select(db, query, params![net, request], |row| {
                let item: Vec<u8> = row.get(0)?;
                spends(&item).map(|spends| (item, spends))
            })
        };
        let query =
            "SELECT * FROM bitcoin_requests WHERE net = ? AND state = ? AND request > ? ORDER BY request LIMIT ?";
        select(db, query, params![net, progress, after.0, REQUESTS_PER_COMMIT], |row| {
            Ok(Request {
                row: RequestRow(row.get("request")?),
                key: KeyName::parse(&row.get::<_, String>("key")?)?,
                unsigned: row.get("unsigned")?,
                signed_at: read_time(row, "signed_ms")?,
                items: items(row.get("request")?)?,
            })
        })
    }

    /// A final block is agreed, so all endpoints show these spends.
    fn report_unverified(&self, db: &Connection, last_final: i64) -> anyhow::Result<()> {
        let transaction = db.unchecked_transaction()?;
        let take = "DELETE FROM bitcoin_unverified WHERE net = ? AND height <= ? RETURNING key, tx, detail";
        let read = |row: &rusqlite::Row<'_>| Ok(<(String, String, String)>::try_from(row)?);
        for (key, id, detail) in select(db, take, params![self.net(), last_final], read)? {
            self.record_unverified(db, &KeyName::parse(&key)?, &id, detail)?;
        }
        Ok(transaction.commit()?)
    }
}
