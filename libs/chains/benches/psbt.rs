//! Decodes sweeps whose inputs have full previous transactions, from 100 inputs up to the standard weight, and inserts
//! their signatures. The baseline hashes the same bytes as for a transaction id. Also prints the memory that one decode
//! uses, from the kernel's high-water mark.
#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark fails loudly")]

use bitcoin::bip32::{ChildNumber, Fingerprint};
use bitcoin::hashes::{Hash as _, sha256d};
use bitcoin::psbt::Input;
use bitcoin::secp256k1::{PublicKey, Secp256k1};
use bitcoin::{
    Amount, CompressedPublicKey, OutPoint, Psbt, ScriptBuf, Transaction, TxIn, TxOut, absolute, transaction,
};
use criterion::{Criterion, criterion_group, criterion_main};
use std::time::Duration;
use tally_chains::{ProducedSignature, Wallet, assemble};
use tally_domain::{DerivationPath, Digest, Edition, Network, Scheme, WalletKind};

/// Each sweep's name, its number of inputs, and the number of outputs of each previous transaction. 333 and 950 outputs
/// are the batch withdrawals of an exchange. The legacy sweep's signature hashes take quadratic time.
const SWEEPS: [(&str, u32, usize); 6] = [
    ("p2wpkh", 100, 333),
    ("p2wpkh", 500, 333),
    ("p2wpkh", 1_469, 333),
    ("p2wpkh-largest-file", 500, 950),
    ("p2tr", 1_738, 2),
    ("p2pkh", 675, 2),
];

fn psbt(wallet: &Wallet, name: &str, coins: u32, payees: usize) -> Vec<u8> {
    let version = transaction::Version::TWO;
    let lock_time = absolute::LockTime::ZERO;
    let coin = |index: u32| {
        let key =
            PublicKey::from_slice(&wallet.key_at(&DerivationPath::new(vec![0, index]).unwrap()).unwrap()).unwrap();
        let script_pubkey = match name {
            "p2tr" => ScriptBuf::new_p2tr(&Secp256k1::verification_only(), key.into(), None),
            "p2pkh" => ScriptBuf::new_p2pkh(&CompressedPublicKey(key).pubkey_hash()),
            _ => ScriptBuf::new_p2wpkh(&CompressedPublicKey(key).wpubkey_hash()),
        };
        let output = vec![TxOut { value: Amount::from_sat(100_000), script_pubkey }; payees];
        let previous = Transaction { version, lock_time, input: vec![TxIn::default()], output };
        let origin = (Fingerprint::default(), [0, index].map(ChildNumber::from).to_vec().into());
        let spends = TxIn { previous_output: OutPoint::new(previous.compute_txid(), 0), ..TxIn::default() };
        (
            spends,
            Input { non_witness_utxo: Some(previous), bip32_derivation: [(key, origin)].into(), ..Input::default() },
        )
    };
    let (input, inputs) = (0..coins).map(coin).unzip();
    let output = vec![TxOut { value: Amount::from_sat(9_900_000), script_pubkey: ScriptBuf::new().to_p2wsh() }];
    Psbt { inputs, ..Psbt::from_unsigned_tx(Transaction { version, lock_time, input, output }).unwrap() }.serialize()
}

fn peak_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse().ok()).unwrap()
}

fn sweeps(criterion: &mut Criterion) {
    let public_key = hex::decode("0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798").unwrap();
    for (name, coins, payees) in SWEEPS {
        let scheme = if name == "p2tr" { Scheme::Taproot } else { Scheme::EcdsaSecp256k1 };
        let chain_code = Some(Digest([1; 32]));
        let account = DerivationPath::default();
        let wallet = Wallet { scheme, public_key: public_key.clone(), chain_code, account };
        sweep(criterion, &format!("{name}/{coins}"), &wallet, &psbt(&wallet, name, coins, payees));
    }
}

fn sweep(criterion: &mut Criterion, name: &str, wallet: &Wallet, psbt: &[u8]) {
    let read = || wallet.decode(Edition::Three, WalletKind::Psbt, Network::Bitcoin.chain(), psbt).unwrap();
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
    println!("{name}: a PSBT of {} KiB: reading takes {grown} KiB more", psbt.len() / 1024);
    // Assembly checks each signature's key and digest, but does not verify it.
    let signing_key = |path| {
        let key = PublicKey::from_slice(&wallet.key_at(path).unwrap()).unwrap();
        match wallet.scheme {
            Scheme::Taproot => ScriptBuf::new_p2tr(&Secp256k1::new(), key.into(), None).into_bytes().split_off(2),
            _ => key.serialize().into(),
        }
    };
    let jobs = read().jobs;
    let signed: Vec<_> = jobs.iter().map(|job| (signing_key(&job.path), job.to_sign.to_bytes())).collect();
    let produced: Vec<_> = signed
        .iter()
        .map(|(public_key, signed_bytes)| ProducedSignature { public_key, signed_bytes, signature: &[1; 64] })
        .collect();
    let mut group = criterion.benchmark_group(name);
    group.sample_size(10).warm_up_time(Duration::from_millis(300)).measurement_time(Duration::from_secs(2));
    group.bench_function("read", |bencher| bencher.iter(read));
    group.bench_function("assemble", |bencher| bencher.iter(|| assemble(WalletKind::Psbt, psbt, &produced).unwrap()));
    group.bench_function("floor", |bencher| bencher.iter(|| sha256d::Hash::hash(psbt)));
}

criterion_group!(benches, sweeps);
criterion_main!(benches);
