//! The calls to one Bitcoin Core node. No wallet and no index is needed.

use anyhow::{Context as _, anyhow, bail, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::time::Duration;
use tally_chain_rpc::{Endpoint, Kind, RpcError, Satoshis};
use tally_cli_support::clock::now;
use tally_domain::{ExactNetwork, UnixMillis};
use tally_settlement::bitcoin::{Coin, HeaderFields, Output, Transaction};

/// Bitcoin Core's `RPC_INVALID_ADDRESS_OR_KEY`, with which `getmempoolentry` says that it has no such transaction.
const NOT_FOUND: i64 = -5;

/// An endpoint, and what this pass has learned about it.
pub(super) struct Node {
    rpc: Endpoint,
    /// `None` if the endpoint cannot be used in this pass.
    pub(super) head: Option<Head>,
    /// The reason that the endpoint makes the result unknown. With a stale head, its blocks are still read.
    pub(super) fault: Option<String>,
    /// Why it has not shown the earlier blocks. Its new blocks still count.
    pub(super) rescan_fault: Option<String>,
}

pub(super) struct Head {
    pub(super) height: i64,
    pub(super) hash: String,
    pub(super) read_at: UnixMillis,
    pub(super) is_stale: bool,
    /// The node has pruned the blocks below this one.
    pub(super) first_kept: i64,
}

/// A block, with the output that each of its inputs spends.
pub(super) struct Block {
    pub(super) height: i64,
    pub(super) hash: String,
    pub(super) parent: Option<String>,
    pub(super) time: UnixMillis,
    pub(super) transactions: Vec<Transaction>,
}

/// The result of `scantxoutset`.
#[derive(Deserialize)]
pub(super) struct Unspent {
    pub(super) success: bool,
    pub(super) height: u32,
    pub(super) bestblock: Hash,
    pub(super) unspents: Vec<UnspentCoin>,
}

#[derive(Deserialize)]
pub(super) struct UnspentCoin {
    #[serde(rename = "scriptPubKey")]
    pub(super) script: Bytes,
    pub(super) amount: Satoshis,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Bytes(pub(super) Vec<u8>);

impl TryFrom<String> for Bytes {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        hex::decode(text).map(Self)
    }
}

/// A block hash in lower case. It is validated because reports repeat it.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Hash(pub(super) String);

impl TryFrom<String> for Hash {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        <[u8; 32] as hex::FromHex>::from_hex(text).map(|hash| Self(hex::encode(hash)))
    }
}

#[derive(Deserialize)]
struct ChainInfo {
    blocks: u32,
    bestblockhash: Hash,
    #[serde(default)]
    initialblockdownload: bool,
    pruneheight: Option<u32>,
}

#[derive(Deserialize)]
struct Header {
    time: u32,
}

#[derive(Deserialize)]
struct RawBlock {
    height: u32,
    version: i32,
    previousblockhash: Option<Hash>,
    time: u32,
    bits: String,
    nonce: u32,
    // btcd names this field `rawtx`.
    #[serde(alias = "rawtx")]
    tx: Vec<RawTransaction>,
}

#[derive(Deserialize)]
struct RawTransaction {
    hex: Bytes,
    vin: Vec<RawInput>,
}

#[derive(Deserialize)]
struct RawInput {
    coinbase: Option<IgnoredAny>,
    prevout: Option<RawOutput>,
}

#[derive(Deserialize)]
struct RawOutput {
    value: Satoshis,
    #[serde(rename = "scriptPubKey")]
    script: RawScript,
}

#[derive(Deserialize)]
struct RawScript {
    hex: Bytes,
}

impl Node {
    pub(super) fn new(rpc: Endpoint) -> Self {
        let fault = Some(format!("endpoint `{}` has not been asked yet", rpc.name()));
        Self { rpc, head: None, fault, rescan_fault: None }
    }

    pub(super) fn name(&self) -> &str {
        self.rpc.name()
    }

    /// Takes the endpoint out of this pass.
    pub(super) fn fail(&mut self, error: &anyhow::Error) {
        self.head = None;
        self.fault = Some(format!("{error:#}"));
    }

    pub(super) fn read_head(&mut self, network: ExactNetwork, max_age: Duration) {
        self.rescan_fault = None;
        if let Err(error) = self.try_read_head(network, max_age) {
            self.fail(&error);
        }
    }

    fn try_read_head(&mut self, network: ExactNetwork, max_age: Duration) -> anyhow::Result<()> {
        let name = self.rpc.name();
        // A CAIP-2 name has the first half of the genesis block's hash.
        let served: String = "bip122:".chars().chain(self.block_hash(0)?.chars().take(32)).collect();
        let served = ExactNetwork::of_chain(&served).map_or(served.as_str(), |network| network.name());
        ensure!(served == network.name(), "endpoint `{name}` serves {served}, not {network}; correct its URL");
        let info: ChainInfo = self.rpc.call("getblockchaininfo", json!([]))?;
        let height = i64::from(info.blocks);
        let hash = info.bestblockhash.0;
        let read_at = now();
        ensure!(
            !info.initialblockdownload,
            "endpoint `{name}` is in its initial block download, at block {height}; wait until it has caught up"
        );
        let header: Header = self.rpc.call("getblockheader", json!([hash]))?;
        let age = (read_at.0 / 1000).saturating_sub(header.time.into());
        let is_stale = age > max_age.as_secs();
        self.fault = is_stale.then(|| {
            format!(
                "the last block at endpoint `{name}`, number {height}, is {age} seconds old, which exceeds \
                 `max_head_age`; check that its node has peers"
            )
        });
        self.head = Some(Head { height, hash, read_at, is_stale, first_kept: info.pruneheight.map_or(0, i64::from) });
        Ok(())
    }

    pub(super) fn block_hash(&self, height: i64) -> anyhow::Result<String> {
        Ok(self.rpc.call::<Hash>("getblockhash", json!([height]))?.0)
    }

    pub(super) fn height(&self) -> Result<u64, RpcError> {
        self.rpc.call("getblockcount", json!([]))
    }

    pub(super) fn best_hash(&self) -> anyhow::Result<String> {
        Ok(self.rpc.call::<Hash>("getbestblockhash", json!([]))?.0)
    }

    pub(super) fn block(&self, height: i64) -> anyhow::Result<Block> {
        let name = self.name();
        let hash = self.block_hash(height)?;
        let block: RawBlock = self.rpc.call("getblock", json!([hash, 3])).map_err(|error| match error.kind {
            Kind::Pruned => anyhow!(
                "endpoint `{name}` has pruned block {height}; use a node that has it, or choose a later starting \
                 block and look for unreported deposits before it by hand"
            ),
            _ => error.into(),
        })?;
        ensure!(i64::from(block.height) == height, "endpoint `{name}` returned another block for {height}; replace it");
        let convert = |transaction: RawTransaction| {
            let spent = transaction.vin.into_iter().filter(|input| input.coinbase.is_none()).map(|input| {
                input.prevout.map(|output| Output { script: output.script.hex.0, satoshis: output.value.0 })
            });
            let Some(spent) = spent.collect() else {
                bail!(
                    "endpoint `{name}` omits the previous outputs in block {height}; use Bitcoin Core 23 or later, \
                     with that block and its undo data unpruned"
                );
            };
            Transaction::parse(&transaction.hex.0, spent)
                .with_context(|| format!("replace endpoint `{name}`, which shows a bad transaction in block {height}"))
        };
        let transactions: Vec<_> = block.tx.into_iter().map(convert).collect::<anyhow::Result<_>>()?;
        let parent = block.previousblockhash.map(|hash| hash.0);
        let time = UnixMillis(u64::from(block.time) * 1000);
        let RawBlock { version, nonce, .. } = block;
        let header = HeaderFields { version, parent: parent.as_deref(), time: block.time, bits: &block.bits, nonce };
        ensure!(
            header.block_hash(&transactions).as_ref() == Some(&hash),
            "endpoint `{name}` shows transactions that do not match the hash of block {height}; replace it"
        );
        Ok(Block { height, hash, parent, time, transactions })
    }

    /// Whether each coin exists and is unspent at the node's last block. The mempool is ignored.
    pub(super) fn are_unspent(&self, coins: &[Coin]) -> Result<Vec<bool>, RpcError> {
        let calls: Vec<_> =
            coins.iter().map(|coin| ("gettxout", json!([coin.parent_id(), coin.index(), false]))).collect();
        self.rpc.batch::<Option<IgnoredAny>>(&calls)?.into_iter().map(|found| Ok(found?.is_some())).collect()
    }

    /// Whether the transaction that creates each coin is in the node's mempool.
    pub(super) fn are_unconfirmed(&self, coins: &[Coin]) -> Result<Vec<bool>, RpcError> {
        let calls: Vec<_> = coins.iter().map(|coin| ("getmempoolentry", json!([coin.parent_id()]))).collect();
        let is_found = |entry: Result<IgnoredAny, RpcError>| match entry {
            Err(error) if error.code == Some(NOT_FOUND) => Ok(false),
            other => other.map(|_| true),
        };
        self.rpc.batch(&calls)?.into_iter().map(is_found).collect()
    }

    /// Searches the node's whole UTXO set. This takes minutes on the main network, and a node runs one search at a time.
    pub(super) fn unspent(&self, scripts: &[Vec<u8>]) -> Result<Unspent, RpcError> {
        let descriptors = scripts.iter().map(|script| format!("raw({})", hex::encode(script))).collect::<Value>();
        self.rpc.call_slow("scantxoutset", Value::Array(vec!["start".into(), descriptors]))
    }
}
