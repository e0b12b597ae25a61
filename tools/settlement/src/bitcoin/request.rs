//! Reads from a client's intent what the chain will show once its transaction is mined.

use super::transaction::{Coin, unsigned_digest};
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::{PublicKey, Secp256k1};
use bitcoin::{ScriptBuf, TapNodeHash};
use tally_chains::bitcoin::{BadPsbt, Psbt, prevouts};
use tally_chains::{Decoded, Job, Wallet};
use tally_domain::facts::Facts;
use tally_domain::{DerivationPath, Digest, Edition, EditionRule, Intent, Scheme};

/// The transaction of a signed PSBT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payment {
    /// It equals [`super::Transaction::unsigned_digest`] of the mined transaction.
    pub unsigned_digest: Digest,
    /// The coins that it spends.
    pub coins: Vec<Coin>,
    /// Whether one of them is a pay-to-anchor output, which belongs to no key.
    pub spends_anchor: bool,
    /// The paths of the key's own outputs, such as change. An opaque transaction has none.
    pub output_paths: Vec<DerivationPath>,
}

impl Payment {
    /// Reads an intent whose payload is a PSBT for `wallet`.
    ///
    /// # Errors
    /// [`BadPsbt`].
    pub fn read(wallet: &Wallet, intent: &Intent) -> Result<Self, BadPsbt> {
        // Each edition only adds to what the earlier ones can parse.
        let psbt = Psbt::read(Edition::NEWEST, intent.payload())?;
        let spends_anchor = prevouts(Edition::NEWEST, &psbt)?.iter().any(|prevout| prevout.is_anchor());
        let output_paths = match decode(wallet, intent).map(|decoded| decoded.facts) {
            Some(Facts::Spend(facts)) => {
                facts.retained.into_iter().chain(facts.payouts).filter_map(|output| output.paths.to).collect()
            }
            _ => Vec::new(),
        };
        let coins = psbt.tx.input.iter().map(|input| Coin(input.previous_output)).collect();
        Ok(Self { unsigned_digest: unsigned_digest(psbt.tx), coins, spends_anchor, output_paths })
    }
}

/// The Taproot scripts with a script tree that an intent signs for, each with the path of its internal key. They cannot
/// be derived from the path alone.
pub fn tree_scripts(wallet: &Wallet, intent: &Intent) -> Vec<(DerivationPath, Vec<u8>)> {
    let script = |job: &Job| {
        let root = TapNodeHash::from_byte_array(job.to_sign.merkle_root()?.0);
        let path = job.path.within(&intent.path)?;
        let (key, _) = PublicKey::from_slice(&wallet.key_at(path)?).ok()?.x_only_public_key();
        Some((path.clone(), ScriptBuf::new_p2tr(&Secp256k1::verification_only(), key, Some(root)).into_bytes()))
    };
    let decoded = (wallet.scheme == Scheme::Taproot).then(|| decode(wallet, intent)).flatten();
    decoded.iter().flat_map(|decoded| decoded.jobs.iter()).filter_map(script).collect()
}

fn decode(wallet: &Wallet, intent: &Intent) -> Option<Decoded> {
    let Some(format) = intent.wallet_format() else {
        return tally_chains::decode(intent.payload_kind().ok()?, wallet.scheme, &intent.chain, intent.payload()).ok();
    };
    let wallet = Wallet { account: intent.path.clone(), ..wallet.clone() };
    let content = intent.transaction();
    let receiving = content.as_ref().map_or(&[][..], |content| content.receiving_paths());
    (EditionRule::BitcoinAndSolana.since().number()..=Edition::NEWEST.number())
        .rev()
        .filter_map(Edition::from_number)
        .find_map(|edition| {
            wallet.decode_with_receivers(edition, format, &intent.chain, intent.payload(), receiving).ok()
        })
}
