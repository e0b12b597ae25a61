//! Checks that every nonce that an address has used belongs to a transaction or an authorization that was seen.
//!
//! An address's transaction count is *sampled* at a recent block, because ordinary nodes discard older state. The
//! sample is judged when that block is final. The result is `used_below`, and `first_nonce`, the count at the starting
//! block. An address *is late* if it has been watched only since a request named it, and not since the starting block.

use super::Scan;
use super::heads::Source;
use super::lanes::Lane;
use super::store::{Int, Store, address, number, optional_number};
use crate::model::FindingKind;
use alloy_primitives::Address;
use anyhow::ensure;
use rusqlite::params;
use serde_json::json;
use tally_chain_rpc::evm::Quantity;

/// The most addresses that are sampled in one pass. Those with activity come first, and the others take turns.
const SAMPLES_MAX: u64 = 100;

/// The state of a block this far behind the head is still available: Geth keeps 128 blocks.
const STATE_BLOCKS: u64 = 100;

struct Sample {
    address: Address,
    block: u64,
    count: u64,
    start: u64,
    is_late: bool,
    first_nonce: Option<u64>,
    used_below: Option<u64>,
}

impl Store<'_> {
    pub(super) fn ask_for_nonce_check(self, address: Address) -> anyhow::Result<()> {
        self.run("UPDATE evm_addresses SET is_due = 1 WHERE chain = ?1 AND address = ?2", params![address.as_slice()])?;
        Ok(())
    }

    pub(super) fn undo_nonce_checks_after(self, block: u64) -> anyhow::Result<()> {
        self.run(
            "UPDATE evm_addresses SET sample = NULL, first_nonce = NULL, used_below = NULL, sampled_at = -1,
                 is_due = is_due OR coalesce(used_below, 0) > 0
             WHERE chain = ?1 AND sampled_at > ?2",
            params![Int(block)],
        )?;
        Ok(())
    }
}

impl Scan<'_> {
    /// `common` is the last block that the endpoints have shown alike. Returns 1 if work remains, and otherwise 0.
    pub(super) fn check_nonces(&self, common: u64) -> anyhow::Result<u64> {
        let Some(tip) = self.store.lane(Lane::Tip)? else { return Ok(0) };
        let block = if common - tip.agreed <= STATE_BLOCKS { tip.agreed } else { common };
        let sources = self.standing(Lane::Tip, block)?.witnesses;
        if !self.quorum.is_met(sources.len()) {
            return Ok(0);
        }

        let sampled = self.sample(&sources, block);
        let result = sampled.and_then(|has_more| Ok(self.judge_samples(&sources, tip.agreed)? || has_more));
        Ok(result.map(u64::from).unwrap_or_else(|error| {
            self.doubts.add(self.store.chain, "nonces", format!("{error:#}"));
            0
        }))
    }

    /// Returns whether more addresses are due.
    fn sample(&self, sources: &[&Source], block: u64) -> anyhow::Result<bool> {
        let query = "SELECT address, is_due FROM evm_addresses a INDEXED BY evm_addresses_to_sample
                     WHERE chain = ?1 AND sample IS NULL
                       AND (SELECT start FROM evm_keys k WHERE k.chain = ?1 AND k.key = a.key) <= ?2
                       AND (is_due OR sampled_at < ?2)
                     ORDER BY is_due DESC, sampled_at LIMIT ?3";
        let chosen = self.store.rows(query, params![Int(block), Int(SAMPLES_MAX)], |row| {
            Ok((address(row, "address")?, row.get::<_, bool>("is_due")?))
        })?;
        let call = |address: &Address| ("eth_getTransactionCount", json!([format!("{address:#x}"), Quantity(block)]));
        let calls: Vec<_> = chosen.iter().map(|(address, _)| call(address)).collect();
        let answers = self.ask_each(sources, |source| {
            let counts = source.endpoint.batch::<Quantity>(&calls)?.into_iter().map(|count| Ok(count?.0));
            let counts = counts.collect::<anyhow::Result<Vec<u64>>>()?;
            // A zero can mean that the state is gone. `count` then fails, and does so for any address.
            if let Some(((address, _), _)) = chosen.iter().zip(&counts).find(|(_, count)| **count == 0) {
                source.count(*address, block)?;
            }
            Ok(counts)
        })?;
        self.store.atomically(|| {
            let mut has_more = chosen.len() as u64 == SAMPLES_MAX && chosen.iter().all(|(_, is_due)| *is_due);
            for (position, (address, _)) in chosen.iter().enumerate() {
                let counts = || answers.iter().filter_map(|counts| counts.get(position).copied());
                if counts().min() != counts().max() {
                    let detail = format!(
                        "the endpoints disagree about the transaction count of {address} at block {block}; compare \
                         them with a block explorer, and replace the one that is wrong"
                    );
                    self.doubts.add(self.store.chain, "nonces", detail);
                    has_more = false;
                    continue;
                }
                self.store.run(
                    "UPDATE evm_addresses SET sample = ?3, sampled_at = ?4, is_due = 0
                     WHERE chain = ?1 AND address = ?2",
                    params![address.as_slice(), counts().min().map(Int), Int(block)],
                )?;
            }
            Ok(has_more)
        })
    }

    /// Returns whether blocks must be scanned again first.
    fn judge_samples(&self, sources: &[&Source], final_block: u64) -> anyhow::Result<bool> {
        let query = "SELECT address, sample, sampled_at, start, is_late, first_nonce, used_below
                     FROM evm_addresses INDEXED BY evm_addresses_sampled JOIN evm_keys USING (chain, key)
                     WHERE chain = ?1 AND sample IS NOT NULL AND sampled_at <= ?2";
        let samples = self.store.rows(query, params![Int(final_block)], |row| {
            Ok(Sample {
                address: address(row, "address")?,
                block: number(row, "sampled_at")?,
                count: number(row, "sample")?,
                start: number(row, "start")?,
                is_late: row.get("is_late")?,
                first_nonce: optional_number(row, "first_nonce")?,
                used_below: optional_number(row, "used_below")?,
            })
        })?;
        let first_nonces =
            samples.iter().map(|sample| self.first_nonce(sources, sample)).collect::<anyhow::Result<Vec<_>>>()?;
        self.store.atomically(|| {
            for (sample, first_nonce) in samples.iter().zip(first_nonces) {
                if !self.judge_sample(sample, first_nonce)? {
                    self.store.rescan_after(sample.start)?;
                    self.store.run(
                        "UPDATE evm_addresses SET is_late = 0 WHERE chain = ?1 AND is_late
                         AND key IN (SELECT key FROM evm_keys WHERE chain = ?1 AND start >= ?2)",
                        params![Int(sample.start)],
                    )?;
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    /// The count at the starting block. If no endpoint has that state, it is taken from what the scan has seen.
    /// Answers that differ are an error: a high one would make a theft look old, and a low one an old transaction new.
    fn first_nonce(&self, sources: &[&Source], sample: &Sample) -> anyhow::Result<u64> {
        if let Some(known) = sample.first_nonce.or((sample.count == 0).then_some(0)) {
            return Ok(known);
        }
        let answers = self.ask_each(sources, |source| match source.count(sample.address, sample.start) {
            Err(error) if error.is_unavailable() => Err(error.into()),
            answer => Ok(answer.ok()),
        })?;
        let stated: Vec<_> = answers.into_iter().flatten().collect();
        if sample.is_late && !self.quorum.is_met(stated.len()) {
            return Ok(0);
        }
        let query = "SELECT nonce FROM evm_uses INDEXED BY evm_uses_by_nonce
                     WHERE chain = ?1 AND address = ?2 AND source = '' AND is_transaction AND block > ?3
                     ORDER BY nonce LIMIT 1";
        let seen =
            self.store.value(query, params![sample.address.as_slice(), Int(sample.start)])?.map(|Int(nonce)| nonce);
        let highest = seen.unwrap_or(u64::MAX).min(sample.count);
        let lowest = stated.iter().copied().fold(highest, u64::min);
        ensure!(
            stated.iter().all(|count| highest.min(*count) == lowest),
            "the endpoints disagree about the transaction count of {} at the starting block {}; compare them with a \
             block explorer, and replace the one that is wrong",
            sample.address,
            sample.start
        );
        if lowest > 0 {
            self.ask_each(sources, |source| self.check_code(source, sample.address))?;
        }
        Ok(lowest)
    }

    /// An address that was used before the starting block may have been delegated then, which no scanned block shows.
    fn check_code(&self, source: &Source, address: Address) -> anyhow::Result<()> {
        let code: String = source.endpoint.call("eth_getCode", json!([format!("{address:#x}"), "latest"]))?;
        if code == "0x" {
            return Ok(());
        }
        let detail = format!(
            "endpoint `{}` shows that {address} is delegated to a contract (EIP-7702), which can move its funds \
             unnoticed; look the address up in a block explorer, and move the funds or revoke the delegation",
            source.name()
        );
        self.report(FindingKind::UnverifiedActivity, address, "delegation", None, detail)
    }

    /// Returns false, and changes nothing, if a late address has used nonces that were not seen.
    fn judge_sample(&self, sample: &Sample, first_nonce: u64) -> anyhow::Result<bool> {
        let Sample { address, block, count, .. } = *sample;
        let from = sample.used_below.unwrap_or(first_nonce);
        let query = "SELECT DISTINCT nonce FROM evm_uses INDEXED BY evm_uses_by_nonce
                     WHERE chain = ?1 AND address = ?2 AND source = '' AND nonce >= ?3 AND nonce < ?4 ORDER BY nonce";
        let seen = self
            .store
            .rows(query, params![address.as_slice(), Int(from), Int(count)], |row| Ok(number(row, "nonce")?))?;
        let missing = count.saturating_sub(from) - seen.len() as u64;
        if missing > 0 {
            if sample.is_late {
                return Ok(false);
            }
            let first = from + seen.iter().zip(from..).take_while(|(seen, expected)| *seen == expected).count() as u64;
            let detail = format!(
                "{address} has used {count} nonces by block {block}, but the endpoints showed no transaction for \
                 {missing} of them, beginning with nonce {first}; look the address up in a block explorer"
            );
            self.report(FindingKind::UnverifiedActivity, address, &format!("nonce {first}"), None, detail)?;
        }
        self.store.run(
            "UPDATE evm_addresses SET sample = NULL, first_nonce = ?3, used_below = ?4
             WHERE chain = ?1 AND address = ?2",
            params![address.as_slice(), Int(first_nonce), Int(count.max(from))],
        )?;
        Ok(true)
    }
}
