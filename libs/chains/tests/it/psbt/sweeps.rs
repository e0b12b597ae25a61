//! Sweeps of many deposits under edition 3, and the limits on their size.

use super::wallet::*;
use bitcoin::consensus::deserialize;
use bitcoin::{OutPoint, Psbt, Transaction, transaction};
use tally_chains::bitcoin::AddressType::{self, *};
use tally_chains::bitcoin::{PSBT_MAX_BYTES, PsbtFault};
use tally_domain::facts::SpendTerms;

/// Spends coins to one change output. They cycle through this many addresses, because deriving one is slow in a test.
fn sweep(kind: AddressType, coins: usize, addresses: u32) -> (Owner, Psbt) {
    let owner = Owner::of(kind).newer();
    let deposits: Vec<_> = (0..addresses).map(|index| coin(owner.address(kind, &[0, index]))).collect();
    let mut psbt = spending(deposits.into_iter().cycle().take(coins).collect(), owner.address(kind, &[1, 0]));
    psbt.unsigned_tx.output.remove(0);
    psbt.outputs.remove(0);
    (owner, psbt)
}

fn without_last_input(mut psbt: Psbt) -> Psbt {
    psbt.inputs.pop();
    psbt.unsigned_tx.input.pop();
    psbt.unsigned_tx.output[0].value -= bitcoin::Amount::from_sat(COIN);
    psbt
}

#[test]
fn sweep_of_five_hundred_deposits_passes_consensus() {
    let (owner, psbt) = sweep(P2wpkh, 500, 500);
    let SpendTerms::Bitcoin { inputs, .. } = owner.facts(&psbt).terms else { panic!() };
    assert_eq!((inputs.len(), inputs[499].to_string()), (500, "m/0/499".into()));
    assert_valid(&psbt, &owner.sign(&psbt.serialize()).transaction);
}

#[test]
fn refusal_of_an_overweight_sweep_says_how_many_inputs_fit() {
    for (kind, name, fit) in
        [(P2tr, "P2TR", 1_738), (P2wpkh, "P2WPKH", 1_469), (P2shP2wpkh, "P2SH-P2WPKH", 1_098), (P2pkh, "P2PKH", 675)]
    {
        let (owner, psbt) = sweep(kind, fit + 1, 2);
        let count = format!("the first {fit} of its {} inputs fit", fit + 1);
        assert_says(&owner.refusal(&psbt), &["OVERSIZED", "at most 100000", &count]);
        assert_says(&PsbtFault::TooManyInputs { count: 3_000 }.to_string(), &[&format!("{fit} {name}")]);
    }
    let (owner, psbt) = sweep(P2wpkh, 2_500, 1);
    for bytes in [psbt.serialize(), version_two(&psbt, 0)] {
        assert_eq!(owner.fault(&bytes), PsbtFault::TooManyInputs { count: 2_500 });
    }
}

#[test]
fn heaviest_sweep_is_signed_within_the_standard_weight() {
    let (owner, psbt) = sweep(P2tr, 1_738, 2);
    let signed = owner.sign(&psbt.serialize()).transaction;
    // The interpreter parses and hashes the whole transaction for each input, so checking all would take a minute.
    assert!(are_inputs_valid(&psbt, &signed, [0, 1, 252, 253, 1_000, 1_737]));
    let tx: Transaction = deserialize(&signed).unwrap();
    assert!((400_000 - 230..=400_000).contains(&tx.weight().to_wu()), "{}", tx.weight());
}

#[test]
fn version_three_is_limited_to_ten_thousand_virtual_bytes_from_edition_three() {
    let (owner, mut psbt) = sweep(P2wpkh, 147, 2);
    psbt.unsigned_tx.version = transaction::Version(3);
    let limit = "at most 10000 for a version 3 transaction: the first 146 of its 147 inputs fit";
    assert_says(&owner.refusal(&psbt), &["OVERSIZED", limit]);
    let fitting = without_last_input(psbt);
    assert_valid(&fitting, &owner.sign(&fitting.serialize()).transaction);

    let older = Owner::of(P2pkh);
    let mut psbt = sweep(P2pkh, 70, 2).1;
    psbt.unsigned_tx.version = transaction::Version(3);
    assert_eq!(older.decode(&psbt.serialize()).unwrap().jobs.count(), 70, "edition 2 decides as it always has");
    assert_says(&older.newer().refusal(&psbt), &["the first 67 of its 70 inputs fit"]);
}

#[test]
fn five_hundred_deposits_from_batches_of_950_withdrawals_fit_the_size_limit() {
    let (owner, mut psbt) = sweep(P2wpkh, 500, 1);
    let small = psbt.serialize().len();
    // One input stands for all, because hashing 15 MB is slow in a test. The padding stands for the others.
    let batch = psbt.inputs[0].non_witness_utxo.as_mut().unwrap();
    batch.output.resize(950, pay(777, vendor()));
    psbt.unsigned_tx.input[0].previous_output = OutPoint::new(batch.compute_txid(), 1);
    let mut maps = maps(&psbt.serialize());
    maps[0].push((vec![0xf0], vec![0; 499 * (psbt.serialize().len() - small)]));
    let padded = encode_maps(&maps);
    assert!((14 << 20..=PSBT_MAX_BYTES).contains(&padded.len()), "{}", padded.len());
    assert_eq!(owner.decode(&padded).unwrap().jobs.count(), 500);
}

#[test]
fn multisig_sweep_finds_its_change_among_many_inputs() {
    let signers = [1, 2, 3].map(|seed| Owner::seeded(seed).newer());
    let at = |steps: [u32; 2]| multisig(&sorted(&signers, &steps), 2, Wrap::P2wsh);
    let coins = (0..120).map(|index| coin(at([0, index]))).collect();
    let psbt = Psbt { xpub: multisig_payment(&signers, Wrap::P2wsh).xpub, ..spending(coins, at([1, 3])) };
    assert_eq!(signers[0].facts(&psbt).retained.len(), 1);
    assert_valid(&psbt, &signers[1].sign(&signers[0].sign(&psbt.serialize()).payload).transaction);
}
