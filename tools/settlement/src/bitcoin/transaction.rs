//! A transaction as an RPC endpoint shows it, with the outputs that it spends.

use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::{Amount, OutPoint, ScriptBuf, TxOut};
use tally_domain::{Digest, ExactNetwork};

/// The outputs that a description names. A batch of withdrawals has hundreds.
const DESCRIBED_OUTPUTS_MAX: usize = 3;

/// The reason that an endpoint's transaction cannot be part of a valid block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadTransaction {
    /// The bytes do not decode.
    #[error("its bytes are not a Bitcoin transaction")]
    Encoding,
    /// The endpoint has not given one previous output for each input.
    #[error("it has {inputs} inputs, but {outputs} previous outputs are given")]
    PreviousOutputs {
        /// The number of inputs.
        inputs: usize,
        /// The number of previous outputs.
        outputs: usize,
    },
    /// An amount is impossible.
    #[error("it has an amount above 21 million bitcoins")]
    Amount,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output {
    pub script: Vec<u8>,
    pub satoshis: u64,
}

/// The outpoint of a coin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Coin(pub(super) OutPoint);

impl Coin {
    /// Reads the result of [`Coin::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        deserialize(bytes).ok().map(Self)
    }

    /// The 36 bytes by which a transaction names the coin.
    pub fn to_bytes(self) -> Vec<u8> {
        serialize(&self.0)
    }

    /// The ID of the transaction that created the coin, as RPC methods write it.
    pub fn parent_id(self) -> String {
        self.0.txid.to_string()
    }

    /// That ID as a digest. If all inputs of the parent are native SegWit, it equals [`Transaction::unsigned_digest`].
    pub fn parent_digest(self) -> Digest {
        Digest(self.0.txid.to_byte_array())
    }

    /// The index among the parent's outputs.
    pub fn index(self) -> u32 {
        self.0.vout
    }
}

/// A transaction with the output that each input spends. A coinbase transaction spends none.
#[derive(Debug, Clone)]
pub struct Transaction {
    pub(super) tx: bitcoin::Transaction,
    pub(super) spent: Vec<TxOut>,
}

impl Transaction {
    /// Decodes a transaction in the network's encoding.
    ///
    /// # Errors
    /// [`BadTransaction`].
    pub fn parse(bytes: &[u8], spent: Vec<Output>) -> Result<Self, BadTransaction> {
        let tx: bitcoin::Transaction = deserialize(bytes).map_err(|_| BadTransaction::Encoding)?;
        let inputs = if tx.is_coinbase() { 0 } else { tx.input.len() };
        if inputs != spent.len() {
            return Err(BadTransaction::PreviousOutputs { inputs, outputs: spent.len() });
        }
        let convert = |Output { script, satoshis }| TxOut {
            value: Amount::from_sat(satoshis),
            script_pubkey: ScriptBuf::from_bytes(script),
        };
        let spent: Vec<_> = spent.into_iter().map(convert).collect();
        if spent.iter().chain(&tx.output).any(|output| output.value > Amount::MAX_MONEY) {
            return Err(BadTransaction::Amount);
        }
        Ok(Self { tx, spent })
    }

    /// The transaction ID, as explorers write it.
    pub fn id(&self) -> String {
        self.tx.compute_txid().to_string()
    }

    /// The hash of the transaction without its signatures. Unlike the ID, a miner or a cosigner cannot change it.
    pub fn unsigned_digest(&self) -> Digest {
        unsigned_digest(self.tx.clone())
    }

    /// A hash of everything that the endpoint has stated, to compare it with another endpoint's statement.
    pub fn fingerprint(&self) -> Digest {
        Digest::of(&[serialize(&self.tx), serialize(&self.spent)].concat())
    }

    /// The script and amount of each input and output. The amounts of inputs are negative.
    pub fn movements(&self) -> impl Iterator<Item = (&[u8], i64)> {
        let signed =
            self.spent.iter().map(|output| (output, -1)).chain(self.tx.output.iter().map(|output| (output, 1)));
        signed.map(|(output, sign)| (output.script_pubkey.as_bytes(), sign * output.value.to_sat().cast_signed()))
    }

    /// The script and amount of each output.
    pub fn outputs(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.tx.output.iter().map(|output| (output.script_pubkey.as_bytes(), output.value.to_sat()))
    }

    /// Describes the largest outputs, for an alert.
    pub fn describe(&self, network: ExactNetwork) -> String {
        let mut outputs: Vec<_> = self.tx.output.iter().collect();
        outputs.sort_by_key(|output| std::cmp::Reverse(output.value));
        let describe = |output: &&TxOut| {
            let amount = tally_domain::facts::Amount::from(u128::from(output.value.to_sat()));
            let payee = super::address(output.script_pubkey.as_bytes(), network);
            let payee = payee.as_deref().unwrap_or("a script without an address");
            format!("{} BTC to {payee}", amount.format(network.decimals()))
        };
        let named: Vec<_> = outputs.iter().take(DESCRIBED_OUTPUTS_MAX).map(describe).collect();
        match outputs.len() - named.len() {
            0 => format!("pays {}", named.join(", ")),
            rest => format!("pays {}, and has {rest} more outputs", named.join(", ")),
        }
    }
}

pub(super) fn unsigned_digest(mut tx: bitcoin::Transaction) -> Digest {
    // The ID never covers witnesses.
    tx.input.iter_mut().for_each(|input| input.script_sig = ScriptBuf::new());
    Digest(tx.compute_txid().to_byte_array())
}
