//! Ties the transactions that an endpoint shows to the hash of their block.

use super::Transaction;
use bitcoin::block::{Header, Version};
use bitcoin::hashes::Hash as _;
use bitcoin::{BlockHash, CompactTarget, merkle_tree};

/// The fields of a block header except the Merkle root.
#[derive(Debug, Clone, Copy)]
pub struct HeaderFields<'a> {
    pub version: i32,
    /// The previous block's hash in hex. The genesis block has none.
    pub parent: Option<&'a str>,
    /// The timestamp, in seconds.
    pub time: u32,
    /// The target in compact form, in hex.
    pub bits: &'a str,
    pub nonce: u32,
}

impl HeaderFields<'_> {
    /// The hash of the block with these transactions, as RPC methods write it. It covers neither witnesses nor previous
    /// outputs. Returns `None` if a field is malformed or there is no transaction.
    pub fn block_hash(&self, transactions: &[Transaction]) -> Option<String> {
        let ids = transactions.iter().map(|transaction| transaction.tx.compute_txid());
        let header = Header {
            version: Version::from_consensus(self.version),
            prev_blockhash: self.parent.map_or(Some(BlockHash::all_zeros()), |parent| parent.parse().ok())?,
            merkle_root: merkle_tree::calculate_root(ids)?.to_raw_hash().into(),
            time: self.time,
            bits: CompactTarget::from_unprefixed_hex(self.bits).ok()?,
            nonce: self.nonce,
        };
        Some(header.block_hash().to_string())
    }
}
