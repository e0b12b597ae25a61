//! Decodes a 1 MiB PSBT that has 100 inputs with full previous transactions. The baseline hashes the same bytes as for
//! a transaction id. Also prints the memory that one decode uses, from the kernel's high-water mark.
#![allow(clippy::unwrap_used, clippy::print_stdout, missing_docs, reason = "a benchmark fails loudly")]

use bitcoin::bip32::{ChildNumber, Fingerprint};
use bitcoin::hashes::{Hash as _, sha256d};
use bitcoin::psbt::Input;
use bitcoin::secp256k1::PublicKey;
use bitcoin::{
    Amount, CompressedPublicKey, OutPoint, Psbt, ScriptBuf, Transaction, TxIn, TxOut, absolute, transaction,
};
use criterion::{Criterion, criterion_group, criterion_main};
use tally_chains::Wallet;
use tally_domain::{DerivationPath, Digest, Edition, Network, Scheme, WalletKind};

/// Outputs of each previous transaction, as in an exchange's batch.
const PAYEES: usize = 333;

fn psbt(wallet: &Wallet) -> Vec<u8> {
    let (version, lock_time) = (transaction::Version::TWO, absolute::LockTime::ZERO);
    let coin = |index: u32| {
        let key =
            PublicKey::from_slice(&wallet.key_at(&DerivationPath::new(vec![0, index]).unwrap()).unwrap()).unwrap();
        let script_pubkey = ScriptBuf::new_p2wpkh(&CompressedPublicKey(key).wpubkey_hash());
        let output = vec![TxOut { value: Amount::from_sat(100_000), script_pubkey }; PAYEES];
        let previous = Transaction { version, lock_time, input: vec![TxIn::default()], output };
        let origin = (Fingerprint::default(), [0, index].map(ChildNumber::from).to_vec().into());
        let spends = TxIn { previous_output: OutPoint::new(previous.compute_txid(), 0), ..TxIn::default() };
        (
            spends,
            Input { non_witness_utxo: Some(previous), bip32_derivation: [(key, origin)].into(), ..Input::default() },
        )
    };
    let (input, inputs) = (0..100).map(coin).unzip();
    let output = vec![TxOut { value: Amount::from_sat(9_900_000), script_pubkey: ScriptBuf::new().to_p2wsh() }];
    Psbt { inputs, ..Psbt::from_unsigned_tx(Transaction { version, lock_time, input, output }).unwrap() }.serialize()
}

fn peak_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok()).unwrap()
}

fn reading(criterion: &mut Criterion) {
    let public_key = hex::decode("0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798").unwrap();
    let chain_code = Some(Digest([1; 32]));
    let wallet = Wallet { scheme: Scheme::EcdsaSecp256k1, public_key, chain_code, account: DerivationPath::default() };
    let psbt = psbt(&wallet);
    let read = || wallet.decode(Edition::Two, WalletKind::Psbt, Network::Bitcoin.chain(), &psbt).unwrap();
    // Building the PSBT left freed memory that decoding would reuse unmeasured. A new thread gets its own arena.
    let grown = std::thread::scope(|scope| {
        let measure = || {
            // Sets the mark back to what is resident now.
            let _ = std::fs::write("/proc/self/clear_refs", "5");
            let before = peak_kib();
            drop(read());
            peak_kib().saturating_sub(before)
        };
        scope.spawn(measure).join().unwrap()
    });
    println!("a PSBT of {} KiB: reading takes {grown} KiB more", psbt.len() / 1024);
    criterion.bench_function("read", |bencher| bencher.iter(read));
    criterion.bench_function("floor", |bencher| bencher.iter(|| sha256d::Hash::hash(&psbt)));
}

criterion_group!(benches, reading);
criterion_main!(benches);
