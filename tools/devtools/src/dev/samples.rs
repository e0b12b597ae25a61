//! Sample Bitcoin and Solana transactions for a key, built as a wallet would, from fictitious UTXOs and accounts. Used
//! by the demo, `tally bench` and `tally dev samples`.

use super::exchange;
use super::files::{BITCOIN_VENDORS, Mode, SOLANA_VENDOR, USDC_MINT, USDC_UNIT};
use super::receiver::SECRET_FILE;
use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::bip32::{ChildNumber, KeySource};
use bitcoin::psbt::{Input, Output};
use bitcoin::secp256k1::PublicKey;
use bitcoin::{Address, Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, absolute, transaction};
use serde_json::{Value, json};
use std::path::PathBuf;
use tally_chain_tools::bitcoin::Account;
use tally_chains::bitcoin::{AddressType, address};
use tally_chains::{Wallet, solana};
use tally_cli_support::output::CommandOutput;
use tally_cli_support::profile::ProfileArg;
use tally_cli_support::public_key::wallet;
use tally_domain::{DerivationPath, Digest, ExactNetwork, KeyName, Scheme};

/// The value of each UTXO: 0.05 BTC.
const UTXO_SATOSHIS: u64 = 5_000_000;

/// The fee for each input and output, in satoshis: about 10 per virtual byte.
const FEE_PER_ITEM: u64 = 500;

/// An address from the BIP-84 test vectors that is not in the development policy's list of vendors.
const UNLISTED_ADDRESS: &str = "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu";

/// `tally dev samples`
#[derive(Debug, clap::Args)]
pub struct Samples {
    /// The name of a key with the purpose `transaction`.
    ///
    /// A key that networks.toml binds to Ethereum or Tron gets samples for that chain. Otherwise, an ed25519 key gets
    /// Solana samples, and any other key gets Bitcoin samples.
    key: KeyName,
    /// The directory to write the samples to.
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Instead of transactions, write the configurations of `tally send` and `tally reconcile` for an exchange on anvil.
    #[arg(long)]
    configs: bool,
}

impl Samples {
    pub async fn run(self, profile: &ProfileArg) -> anyhow::Result<CommandOutput> {
        let key = profile.client()?.exact_key(&self.key).await?.key;
        let wallet = wallet(&key, &DerivationPath::default())?;
        let as_json = |all: Vec<(_, Value)>| all.into_iter().map(|(name, tx)| (name, format!("{tx:#}"))).collect();
        let as_base64 = |all: [(_, Vec<u8>); 2]| all.map(|(name, bytes)| (name, BASE64_STANDARD.encode(bytes))).into();
        let pay = |change| psbt(&wallet, 0, 2, [1_000_000, 6_000_000], change);
        let files: Vec<(&str, String)> = match key.network.as_deref() {
            _ if self.configs => exchange::configs(&self.key, profile.path()?)?,
            Some("eip155:1") => as_json(exchange::ethereum(&wallet)?),
            Some(chain) if chain == ExactNetwork::Tron.chain() => as_json(exchange::tron(&wallet)?),
            _ if wallet.scheme == Scheme::Ed25519 => as_base64([
                ("usdc-250.solana", usdc_transfer(&wallet, 250)?),
                ("usdc-2500.solana", usdc_transfer(&wallet, 2_500)?),
            ]),
            _ => as_base64([("vendors.psbt", pay(Change::Own)?), ("false-change.psbt", pay(Change::Elsewhere)?)]),
        };
        std::fs::create_dir_all(&self.out).with_context(|| format!("cannot create {}", self.out.display()))?;
        let mut paths = Vec::new();
        for (name, text) in files {
            let mode = if name == SECRET_FILE { Mode::Secret } else { Mode::Public };
            tally_cli_support::disk::create(&self.out.join(name), format!("{text}\n"), mode)?;
            paths.push(self.out.join(name).display().to_string());
        }
        Ok(CommandOutput::success(paths.join("\n"), json!({ "files": paths })))
    }
}

/// Where the output that is marked as change goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Own,
    Elsewhere,
}

fn script(address: &str) -> anyhow::Result<ScriptBuf> {
    Ok(address.parse::<Address<_>>()?.assume_checked().script_pubkey())
}

/// Builds a PSBT that pays both vendors from `coins` UTXOs. Each `number` yields different UTXOs.
pub fn psbt(
    wallet: &Wallet,
    number: u64,
    coins: u32,
    vendor_amounts: [u64; 2],
    change: Change,
) -> anyhow::Result<Vec<u8>> {
    let kind = AddressType::default_for(wallet.scheme);
    let fingerprint = Account::new(wallet, ExactNetwork::Bitcoin)?.fingerprint().parse()?;
    let derive_child = |steps: [u32; 2]| -> anyhow::Result<(PublicKey, KeySource, ScriptBuf)> {
        let steps = if wallet.chain_code.is_some() { steps.to_vec() } else { Vec::new() };
        let key = wallet
            .key_at(&DerivationPath::new(steps.clone())?)
            .context("the key has no child key at this derivation path")?;
        let origin = (fingerprint, steps.into_iter().map(ChildNumber::from).collect());
        Ok((PublicKey::from_slice(&key)?, origin, script(&address(&key, kind, ExactNetwork::Bitcoin)?)?))
    };
    let pay = |satoshis, script_pubkey| TxOut { value: Amount::from_sat(satoshis), script_pubkey };
    let transaction = |input, output| Transaction {
        version: transaction::Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input,
        output,
    };
    let mut tx_inputs = Vec::new();
    let mut inputs = Vec::new();
    for index in 0..coins {
        let (key, origin, script) = derive_child([0, index])?;
        let funding_input =
            TxIn { script_sig: number.to_le_bytes().to_vec().into(), sequence: Sequence(index), ..TxIn::default() };
        let previous = transaction(vec![funding_input], vec![pay(UTXO_SATOSHIS, script.clone())]);
        tx_inputs.push(TxIn {
            previous_output: OutPoint::new(previous.compute_txid(), 0),
            sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
            ..TxIn::default()
        });
        let mut input = Input {
            witness_utxo: Some(pay(UTXO_SATOSHIS, script)),
            non_witness_utxo: Some(previous),
            ..Input::default()
        };
        if kind == AddressType::P2tr {
            input.tap_key_origins.insert(key.into(), (Vec::new(), origin));
        } else {
            input.bip32_derivation.insert(key, origin);
        }
        inputs.push(input);
    }
    let (key, origin, change_script) = derive_child([1, 0])?;
    let change_satoshis =
        u64::from(coins) * (UTXO_SATOSHIS - FEE_PER_ITEM) - 3 * FEE_PER_ITEM - vendor_amounts.iter().sum::<u64>();
    let vendors =
        BITCOIN_VENDORS.into_iter().zip(vendor_amounts).map(|(vendor, satoshis)| Ok(pay(satoshis, script(vendor)?)));
    let change_script = if change == Change::Own { Ok(change_script) } else { script(UNLISTED_ADDRESS) };
    let outputs = vendors
        .chain([change_script.map(|change_script| pay(change_satoshis, change_script))])
        .collect::<anyhow::Result<_>>()?;
    let mut change_output = Output::default();
    if kind == AddressType::P2tr {
        change_output.tap_key_origins.insert(key.into(), (Vec::new(), origin));
    } else {
        change_output.bip32_derivation.insert(key, origin);
    }
    let unsigned = Psbt::from_unsigned_tx(transaction(tx_inputs, outputs))?;
    Ok(Psbt { inputs, outputs: vec![Output::default(), Output::default(), change_output], ..unsigned }.serialize())
}

/// Pays the vendor USDC from the key's own address, under a durable nonce, and creates the vendor's token account if it
/// is missing.
pub fn usdc_transfer(wallet: &Wallet, usdc_amount: u64) -> anyhow::Result<Vec<u8>> {
    let sender: [u8; 32] = wallet.public_key.as_slice().try_into()?;
    let vendor = solana::parse_address(SOLANA_VENDOR)?;
    let mint = solana::parse_address(USDC_MINT)?;
    let token_account_for =
        |owner| solana::token_account(owner, &mint).context("cannot derive the Solana token account");
    let nonce = Digest::of(&usdc_amount.to_le_bytes()).0;
    let mut accounts =
        vec![sender, Digest::of(&sender).0, token_account_for(&sender)?, token_account_for(&vendor)?, vendor, mint];
    for program in [
        "SysvarRecentB1ockHashes11111111111111111111",
        "11111111111111111111111111111111",
        "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA",
        "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL",
    ] {
        accounts.push(solana::parse_address(program)?);
    }
    // Each instruction is a program index, followed by its length-prefixed accounts and data.
    let advance_nonce = [7, 3, 1, 6, 0, 4, 4, 0, 0, 0];
    let create_if_missing = [9, 6, 0, 3, 4, 5, 7, 8, 1, 1];
    let transfer_checked = [&[8, 4, 2, 5, 3, 0, 10, 12][..], &(usdc_amount * USDC_UNIT).to_le_bytes(), &[6]].concat();
    // There is one signer, and the last six of the ten accounts are read-only.
    let header = [1, 0, 6, 10];
    let parts = [
        &[1][..],
        &[0; 64],
        &header,
        accounts.as_flattened(),
        &nonce,
        &[3],
        &advance_nonce,
        &create_if_missing,
        &transfer_checked,
    ];
    Ok(parts.concat())
}
