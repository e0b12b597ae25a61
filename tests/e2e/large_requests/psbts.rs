//! Builds PSBTs with many inputs or payees, and checks their signatures with Bitcoin Core's interpreter.

use bitcoin::bip32::ChildNumber;
use bitcoin::hashes::Hash as _;
use bitcoin::psbt::Input;
use bitcoin::secp256k1::PublicKey;
use bitcoin::{Address, Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, WPubkeyHash};
use bitcoin::{absolute, transaction};
use bitcoinconsensus::{Utxo, VERIFY_ALL_PRE_TAPROOT, VERIFY_TAPROOT, verify_with_flags};
use tally_chain_tools::bitcoin::Account;
use tally_chains::Wallet;
use tally_chains::bitcoin::{AddressType, address};
use tally_domain::{DerivationPath, ExactNetwork};

const COIN_SATOSHIS: u64 = 1_000_000;
const FEE_PER_INPUT: u64 = 500;
const FEE_PER_OUTPUT: u64 = 100;

/// The interpreter parses the whole transaction for each input, so only about this many inputs are checked.
const CHECKED_INPUTS: usize = 16;

pub fn script(address: &str) -> ScriptBuf {
    address.parse::<Address<_>>().unwrap().assume_checked().script_pubkey()
}

/// The scripts of different payees.
pub fn payees(count: u32) -> Vec<ScriptBuf> {
    (0..count).map(|n| ScriptBuf::new_p2wpkh(&WPubkeyHash::hash(&n.to_be_bytes()))).collect()
}

fn transaction(input: Vec<TxIn>, output: Vec<TxOut>) -> Transaction {
    Transaction { version: transaction::Version::TWO, lock_time: absolute::LockTime::ZERO, input, output }
}

/// Divides `coins` new coins among the payees. Each coin is at a deposit address of its own, if the key has children.
pub fn spend(wallet: &Wallet, coins: u32, payees: Vec<ScriptBuf>) -> Psbt {
    let kind = AddressType::default_for(wallet.scheme);
    let fingerprint = Account::new(wallet, ExactNetwork::Bitcoin).unwrap().fingerprint().parse().unwrap();
    let coin = |index: u32| {
        let steps = if wallet.chain_code.is_some() { vec![0, index] } else { Vec::new() };
        let key = wallet.key_at(&DerivationPath::new(steps.clone()).unwrap()).unwrap();
        let script_pubkey = script(&address(&key, kind, ExactNetwork::Bitcoin).unwrap());
        let spent = TxOut { value: Amount::from_sat(COIN_SATOSHIS), script_pubkey };
        let source = TxIn { script_sig: rand::random::<[u8; 16]>().to_vec().into(), ..TxIn::default() };
        let previous = transaction(vec![source], vec![spent.clone()]);
        let previous_output = OutPoint::new(previous.compute_txid(), 0);
        let sequence = Sequence::ENABLE_RBF_NO_LOCKTIME;
        let mut input = Input { witness_utxo: Some(spent), non_witness_utxo: Some(previous), ..Input::default() };
        let origin = (fingerprint, steps.into_iter().map(ChildNumber::from).collect());
        let key = PublicKey::from_slice(&key).unwrap();
        if kind == AddressType::P2tr {
            input.tap_key_origins.insert(key.into(), (Vec::new(), origin));
        } else {
            input.bip32_derivation.insert(key, origin);
        }
        (TxIn { previous_output, sequence, ..TxIn::default() }, input)
    };
    let (tx_inputs, inputs) = (0..coins).map(coin).unzip();
    let value =
        Amount::from_sat(u64::from(coins) * (COIN_SATOSHIS - FEE_PER_INPUT) / payees.len() as u64 - FEE_PER_OUTPUT);
    let outputs = payees.into_iter().map(|script_pubkey| TxOut { value, script_pubkey }).collect();
    Psbt { inputs, ..Psbt::from_unsigned_tx(transaction(tx_inputs, outputs)).unwrap() }
}

/// Verifies the final transaction's last input, and a sample of the others.
pub fn assert_valid(psbt: &Psbt, final_transaction: &[u8]) {
    let spent: Vec<_> = psbt.inputs.iter().map(|input| input.witness_utxo.as_ref().unwrap()).collect();
    let utxo = |spent: &&TxOut| Utxo {
        script_pubkey: spent.script_pubkey.as_bytes().as_ptr(),
        script_pubkey_len: spent.script_pubkey.len() as u32,
        value: spent.value.to_sat() as i64,
    };
    let utxos: Vec<_> = spent.iter().map(utxo).collect();
    let flags = VERIFY_ALL_PRE_TAPROOT | VERIFY_TAPROOT;
    for index in (0..spent.len()).rev().step_by(spent.len().div_ceil(CHECKED_INPUTS)) {
        let script = spent[index].script_pubkey.as_bytes();
        let value = spent[index].value.to_sat();
        assert_eq!(verify_with_flags(script, value, final_transaction, Some(&utxos), index, flags), Ok(()), "{index}");
    }
}
