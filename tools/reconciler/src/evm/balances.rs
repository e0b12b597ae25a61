//! Reads the balances of all watched addresses, and adds them up.

use super::heads::{Source, TIP_BLOCKS, is_stale};
use super::reader::{Access, Owner, Reader, read_owner};
use super::readings::READINGS_DROPPED;
use super::store::Store;
use super::view::{View, is_refused};
use super::watch::{self, COIN, Unit};
use crate::chain::AddressBalance;
use crate::config::ChainConfig;
use alloy_primitives::{Address, U256};
use anyhow::Context as _;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use tally_chain_rpc::evm::{self, ADDRESSES_AT_ONCE};
use tally_domain::KeyName;
use tally_domain::balances::Balance;
use tally_policy::Bundle;
use tally_settlement::evm::{Header, Log, TRANSFER_TOPIC, TokenEvent};

/// How often more than [`ADDRESSES_AT_ONCE`] addresses are read anew; fewer are read every time. Coins can arrive through
/// an internal call, which no block or log shows. Of a token, this concerns only empty addresses that no log has named,
/// which cannot lose anything.
const COIN_INTERVAL: Duration = Duration::from_secs(15 * 60);
const TOKEN_INTERVAL: Duration = Duration::from_secs(6 * 60 * 60);

/// The number of blocks whose `Transfer` logs are held in memory at once.
const LOG_BLOCKS: u64 = 32;

/// The last balances of each asset: a token, or the native coin.
#[derive(Default)]
pub(super) struct Snapshots(HashMap<Address, Snapshot>);

struct Snapshot {
    /// The block of the first part. Others were read at later blocks if a node has discarded its state meanwhile.
    block: Header,
    /// When all addresses were last read, and under which revision of the books.
    read_at: Instant,
    revision: u64,
    /// Every address that has been read. Balances of zero are included.
    amounts: HashMap<Address, U256>,
}

impl Snapshots {
    pub(super) fn read(
        &mut self,
        store: Store<'_>,
        sources: &[Source],
        config: &ChainConfig,
        bundle: &Bundle,
        each: &mut dyn FnMut(AddressBalance),
    ) -> anyhow::Result<Vec<Balance>> {
        let assets = watch::booked_assets(bundle, store.chain);
        let owners = loop {
            let access = Access { store, sources, quorum: config.quorum, revision: store.books_revision()? };
            let result = self.refresh_all(access, config, &assets);
            if store.books_revision()? == access.revision {
                break result?;
            }
        };

        let snapshots = assets.iter().filter_map(|(asset, unit)| Some((self.0.get(asset)?, unit)));
        Ok(snapshots.flat_map(|(snapshot, unit)| snapshot.totals(store.chain, unit, &owners, each)).collect())
    }

    fn refresh_all(
        &mut self,
        access: Access<'_>,
        config: &ChainConfig,
        assets: &BTreeMap<Address, Unit>,
    ) -> anyhow::Result<Vec<Owner>> {
        let query = "SELECT address, key, path, is_late FROM evm_addresses WHERE chain = ?1";
        let owners = access.store.rows(query, &[], read_owner)?;
        access.store.set_mark(READINGS_DROPPED, 0)?;

        let mut failure = None;
        for (asset, unit) in assets {
            let read = refresh(self.0.remove(asset), access, config, *asset, &owners);
            match read.with_context(|| format!("cannot read the balances of {}", unit.symbol)) {
                Ok(snapshot) => drop(self.0.insert(*asset, snapshot)),
                // One broken token must not hide a loss of the others.
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(owners), Err)
    }
}

impl Snapshot {
    /// Whether it spares a reading of all addresses.
    fn is_usable(&self, access: Access<'_>, view: &View<'_>, asset: Address) -> anyhow::Result<bool> {
        let interval = if asset == COIN { COIN_INTERVAL } else { TOKEN_INTERVAL };
        let books = access.store.books()?;
        let mut begun = books.of_asset(asset).filter(|book| book.flows_after <= view.block.number);
        Ok(self.amounts.len() > ADDRESSES_AT_ONCE
            && self.read_at.elapsed() < interval
            && self.revision == access.revision
            && begun.all(|book| book.first_read.is_some())
            && self.block.number <= view.block.number
            && view.earlier(self.block.number)?.block == self.block)
    }

    fn totals(&self, chain: &str, unit: &Unit, owners: &[Owner], each: &mut dyn FnMut(AddressBalance)) -> Vec<Balance> {
        let format = |amount: U256| unit.whole(amount);
        let mut sums = BTreeMap::<&KeyName, (Option<U256>, u64)>::new();
        for Owner { address, key, path, .. } in owners {
            let amount = self.amounts.get(address).copied().unwrap_or_default();
            let (sum, count) = sums.entry(key).or_insert((Some(U256::ZERO), 0));
            *sum = sum.and_then(|sum| sum.checked_add(amount));
            *count += 1;
            if !amount.is_zero() {
                let address = address.to_string();
                let asset = unit.symbol.clone();
                let amount = format(amount);
                each(AddressBalance { key: key.clone(), path: path.clone(), address, asset, amount });
            }
        }
        let total = |(key, (sum, addresses)): (&KeyName, (Option<U256>, u64))| Balance {
            key: key.clone(),
            chain: chain.into(),
            asset: unit.symbol.clone(),
            amount: sum.map(format),
            block: self.block.number,
            block_time: self.block.time,
            addresses,
        };
        sums.into_iter().map(total).collect()
    }
}

fn refresh(
    previous: Option<Snapshot>,
    access: Access<'_>,
    config: &ChainConfig,
    asset: Address,
    owners: &[Owner],
) -> anyhow::Result<Snapshot> {
    let mut reader = Reader::new(access, asset, u64::MAX)?;
    let block = reader.view.block;
    let mut snapshot = Snapshot { block, read_at: Instant::now(), revision: access.revision, amounts: HashMap::new() };
    if let Some(mut old) = previous
        && old.is_usable(access, &reader.view, asset)?
    {
        if asset != COIN {
            old.amounts.retain(|_, amount| amount.is_zero());
            reader.view.agree(|source| forget_touched(&mut old, source, asset, block.number))?;
            snapshot = Snapshot { block, ..old };
        } else if owners.iter().all(|owner| old.amounts.contains_key(&owner.address)) {
            return Ok(old);
        }
    }

    // A node that is catching up does not yet show all that an earlier state file may have reported.
    let mut heads = access.sources.iter().filter_map(Source::head);
    let is_current = heads.all(|head| head.number <= block.number + TIP_BLOCKS) && !is_stale(block, config);

    let unread: Vec<_> = owners.iter().filter(|owner| !snapshot.amounts.contains_key(&owner.address)).collect();
    let mut refusal = Ok(());
    for part in unread.chunks(ADDRESSES_AT_ONCE) {
        match reader.read(part) {
            // A token may refuse to state one address's balance, which must not hide the other parts.
            Err(error) if is_refused(&error) => refusal = Err(error),
            amounts => snapshot.amounts.extend(part.iter().map(|owner| owner.address).zip(amounts?)),
        }
    }
    refusal?;

    if is_current {
        reader.finish(block.number)?;
    }
    Ok(snapshot)
}

/// Removes the addresses that an endpoint shows in a transfer from the snapshot's block on. The logs of that block may
/// have been late the last time.
fn forget_touched(snapshot: &mut Snapshot, source: &Source, token: Address, last: u64) -> anyhow::Result<()> {
    let filter = json!({ "address": [format!("{token:#x}")], "topics": [TRANSFER_TOPIC.to_string()] });
    for first in (snapshot.block.number..=last).step_by(LOG_BLOCKS as usize) {
        for log in evm::logs::<Log>(&source.endpoint, &filter, first..=last.min(first + LOG_BLOCKS - 1))? {
            if let Some((from, TokenEvent::Transfer { to, .. })) = log.token_event() {
                snapshot.amounts.remove(&from);
                snapshot.amounts.remove(&to);
            }
        }
    }
    Ok(())
}
