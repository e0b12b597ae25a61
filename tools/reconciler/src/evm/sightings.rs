//! Records the signatures that an endpoint shows and that the logs lack.
//!
//! An endpoint cannot forge a signature, but it can show a genuine one in the wrong place: from before the starting
//! block, or from another chain. Such a signature must not freeze a key.

use super::Scan;
use super::heads::Source;
use super::records::Examined;
use super::store::Int;
use super::watch::Key;
use crate::model::{FindingKind, Sighting};
use crate::state;
use alloy_primitives::{Address, B256};
use anyhow::Context as _;
use rusqlite::params;
use serde_json::json;
use tally_chain_rpc::RpcError;
use tally_domain::{Digest, UnixMillis};
use tally_settlement::evm::{Receipt, Shown, Signed};

/// The evidence that a signature was not used in the block that shows it.
enum Objection {
    /// Its nonce was used before the starting block, as the showing endpoint itself says or has said.
    Old,
    /// Another endpoint contradicts it, for this reason. Either of the two may be lying.
    Contested(String),
}

/// A verified signature, and where an endpoint shows it.
pub(super) struct Evidence {
    pub(super) signer: Address,
    pub(super) digest: B256,
    pub(super) transaction: B256,
    pub(super) block: u64,
    pub(super) is_permit: bool,
    pub(super) detail: String,
}

impl Scan<'_> {
    /// Returns whether a sighting is new.
    pub(super) fn record_sightings(&self, source: &Source, blocks: &[Examined]) -> anyhow::Result<bool> {
        let mut is_any_new = false;
        for Examined { block, shown, .. } in blocks {
            for one in shown {
                let (Shown::Transaction(signed) | Shown::Authorization(signed)) = one else { continue };
                let Some(key) = self.watch.key_of(&signed.signer) else { continue };
                if self.is_known(key, signed.signer, signed.digest)? {
                    continue;
                }
                let number = block.header.number;
                let is_transaction = matches!(one, Shown::Transaction(_));
                let reason = match self.objection(source, key, signed, number, is_transaction)? {
                    None => {
                        self.record_sighting(source, key, self.evidence(signed, number))?;
                        is_any_new = true;
                        continue;
                    }
                    // Anybody can put an old authorization into a real block, where it has no effect.
                    Some(Objection::Old) if !is_transaction => continue,
                    Some(Objection::Old) => "that nonce was used before the starting block".into(),
                    Some(Objection::Contested(reason)) => reason,
                };
                let Signed { signer, description, transaction, digest, .. } = signed;
                let detail = format!(
                    "endpoint `{}` shows in block {number} {description}. It is signed by {signer} and is in no log, \
                     but {reason}. Look it up in a block explorer, and freeze the key if it is real",
                    source.name()
                );
                self.report(FindingKind::UnverifiedActivity, *signer, &digest.to_string(), Some(*transaction), detail)?;
            }
        }
        Ok(is_any_new)
    }

    /// Whether the logs have the signature, or it has already been sighted. A digest does not cover its sender, so a
    /// thief can sign the digest of a logged request with another address.
    pub(super) fn is_known(&self, key: &Key, signer: Address, digest: B256) -> anyhow::Result<bool> {
        let query = "SELECT 1 FROM sightings WHERE chain = ?1 AND key = ?2 AND digest = ?3 AND address = ?4";
        let params = params![key.name.as_str(), digest.0, signer.to_string()];
        Ok(self.store.is_logged(signer, digest)? || self.store.value::<bool>(query, params)?.is_some())
    }

    fn objection(
        &self,
        source: &Source,
        key: &Key,
        signed: &Signed,
        block: u64,
        is_transaction: bool,
    ) -> anyhow::Result<Option<Objection>> {
        let stored = |query| anyhow::Ok(self.store.value(query, params![signed.signer.as_slice()])?.map(|Int(n)| n));
        let first_nonce = stored("SELECT min(first_nonce) FROM evm_addresses WHERE chain = ?1 AND address = ?2")?;
        let agreed_count =
            stored("SELECT max(coalesce(used_below, sample)) FROM evm_addresses WHERE chain = ?1 AND address = ?2")?;
        let working = || self.sources.iter().filter(|other| other.head().is_some());
        let is_source = |other: &Source| other.name() == source.name();
        if first_nonce.is_some_and(|first_nonce| signed.nonce < first_nonce) {
            return Ok(Some(Objection::Old));
        }
        // The endpoints have agreed that later nonces were unused, so none of them can call those old to hide a theft.
        if agreed_count.is_none_or(|count| signed.nonce < count) {
            if first_nonce.is_none() && is_before_start(source, key, signed) {
                return Ok(Some(Objection::Old));
            }
            if let Some(other) = working().find(|other| !is_source(other) && is_before_start(other, key, signed)) {
                let reason = format!("endpoint `{}` says that it is older than the starting block", other.name());
                return Ok(Some(Objection::Contested(reason)));
            }
            // A receipt says nothing about the age of an authorization, which anybody can copy into a new transaction.
            if !is_transaction && let Some(other) = working().find(|other| !confirms_unused(other, key, signed, block))
            {
                let reason =
                    format!("endpoint `{}` cannot confirm that it is newer than the starting block", other.name());
                return Ok(Some(Objection::Contested(reason)));
            }
        }
        let mut witnesses = working().filter(|other| self.sources.len() == 1 || !is_source(other));
        let is_unconfirmed = signed.chain_id.is_none() && !witnesses.any(|other| confirms_use(other, signed, block));
        let reason = "it names no chain, and no second source confirms that it was used on this one";
        Ok(is_unconfirmed.then(|| Objection::Contested(reason.into())))
    }

    fn evidence(&self, signed: &Signed, block: u64) -> Evidence {
        let Signed { signer, digest, transaction, transfer, .. } = *signed;
        let amount =
            transfer.and_then(|one| Some(format!(" ({})", self.watch.tokens.get(&one.token)?.text(one.amount))));
        let detail = format!("{}{}", signed.description, amount.unwrap_or_default());
        Evidence { signer, digest, transaction, block, is_permit: false, detail }
    }

    pub(super) fn record_sighting(&self, source: &Source, key: &Key, signed: Evidence) -> anyhow::Result<()> {
        let start_time = match self.store.start_time(&key.name)? {
            Some(time) => time,
            // Time zero asks for the most complete logs.
            None => source.header(key.start).map_or(UnixMillis(0), |header| header.time),
        };
        let owner = self.store.owners(signed.signer)?.into_iter().find(|(name, _)| *name == key.name);
        let sighting = Sighting {
            key: key.name.clone(),
            path: owner.map(|(_, path)| path).context("the state file lacks a watched address")?,
            chain: self.store.chain.into(),
            digest: Digest(signed.digest.0),
            address: signed.signer.to_string(),
            transaction: signed.transaction.to_string(),
            block: signed.block,
            start_time,
            is_permit: signed.is_permit,
            detail: signed.detail,
        };
        state::record_sighting(self.store.db, &sighting)
    }

    /// Stores the time of each key's starting block. Of different answers, the earliest asks for the most logs.
    pub(super) fn read_start_times(&self) -> anyhow::Result<()> {
        for key in &self.watch.keys {
            let has_block = |source: &&Source| source.head().is_some_and(|head| head.number >= key.start);
            let sources: Vec<_> = self.sources.iter().filter(has_block).collect();
            if self.store.start_time(&key.name)?.is_some() || !self.quorum.is_met(sources.len()) {
                continue;
            }

            // An endpoint that has discarded the block will never know its time, so nothing waits for it.
            let times = self.ask_each(&sources, |source| match source.header(key.start) {
                Err(error) if error.downcast_ref::<RpcError>().is_none_or(RpcError::is_unavailable) => Err(error),
                answer => Ok(answer.ok().map(|header| header.time.0)),
            });
            let missing = || format!("no endpoint has the starting block {}; add one with more history", key.start);
            match times.and_then(|times| times.into_iter().flatten().min().with_context(missing)) {
                Ok(time) => {
                    let update = "UPDATE evm_keys SET start_ms = ?3 WHERE chain = ?1 AND key = ?2";
                    self.store.run(update, params![key.name.as_str(), Int(time)])?;
                }
                Err(error) => self.doubts.add(self.store.chain, "starting block", format!("{error:#}")),
            }
        }
        Ok(())
    }
}

/// Whether an endpoint says that the nonce was used by the starting block. A node that has discarded the state of that
/// block may still have the receipt.
fn is_before_start(source: &Source, key: &Key, signed: &Signed) -> bool {
    match source.count(signed.signer, key.start) {
        Ok(count) => signed.nonce < count,
        Err(_) => {
            let params = json!([signed.transaction.to_string()]);
            let receipt = source.endpoint.call_once::<Option<Receipt>>("eth_getTransactionReceipt", params);
            receipt.is_ok_and(|receipt| receipt.is_some_and(|receipt| receipt.block <= key.start))
        }
    }
}

/// Whether an endpoint says that the nonce was unused at the starting block, or, without that state, before this block.
fn confirms_unused(source: &Source, key: &Key, signed: &Signed, block: u64) -> bool {
    let before = source.head().map_or(0, |head| head.number).min(block - 1).max(key.start);
    let count = |block| source.count(signed.signer, block);
    count(key.start).or_else(|_| count(before)).is_ok_and(|count| count <= signed.nonce)
}

/// Whether an endpoint says that the nonce was used in this block, or, without that block's state, at all.
fn confirms_use(source: &Source, signed: &Signed, block: u64) -> bool {
    let Some(head) = source.head().filter(|head| head.number >= block) else { return false };
    let count = |block| source.count(signed.signer, block);
    let after = count(block).or_else(|_| count(head.number)).unwrap_or_default();
    (count(block - 1).unwrap_or_default()..after).contains(&signed.nonce)
}
