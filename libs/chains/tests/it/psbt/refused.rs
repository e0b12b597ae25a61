//! PSBTs that are forged, truncated or could lose money, each with its expected fault and error code.

use super::wallet::*;
use bitcoin::psbt::{Output, PsbtSighashType};
use bitcoin::{Amount, Psbt, ScriptBuf, Witness, transaction};
use tally_chains::bitcoin::{AddressType, ForeignCoin, PSBT_MAX_BYTES, PsbtFault as F};
use tally_domain::Reason::{self, *};
use tally_domain::facts::{Facts, SpendTerms};
use tally_domain::phrase;

fn two_coins() -> (Owner, Psbt) {
    let owner = Owner::of(AddressType::P2wpkh);
    let psbt = owner.payment(&[AddressType::P2wpkh, AddressType::P2shP2wpkh]);
    (owner, psbt)
}

#[track_caller]
fn refused(change: impl FnOnce(&mut Psbt), fault: F, reason: Reason) {
    let (owner, mut psbt) = two_coins();
    change(&mut psbt);
    for bytes in [psbt.serialize(), version_two(&psbt, 0)] {
        for owner in [&owner, &owner.newer()] {
            assert_eq!((owner.fault(&bytes), owner.decode(&bytes).unwrap_err().reason()), (fault.clone(), reason));
        }
    }
}

#[test]
fn input_amounts_must_be_proven() {
    let more = Amount::from_sat(2 * COIN);
    refused(|p| p.inputs[1].non_witness_utxo.as_mut().unwrap().output[1].value = more, F::TxidMismatch, TxUnproven);
    refused(|p| p.inputs[1].witness_utxo.as_mut().unwrap().value = more, F::UtxoMismatch, TxUnproven);
    refused(|p| p.unsigned_tx.input[0].previous_output.vout = 2, F::NoSuchOutput { index: 2, outputs: 2 }, TxUnproven);
    refused(|p| p.inputs[0].non_witness_utxo = None, F::UnprovenAmount, TxUnproven);
    refused(|p| (p.inputs[0].non_witness_utxo, p.inputs[0].witness_utxo) = (None, None), F::MissingUtxo, TxUnproven);
    refused(|p| p.inputs[1].redeem_script = Some(vendor()), F::ScriptMismatch, TxUnproven);
    refused(|p| p.inputs[1].redeem_script = None, F::ScriptMismatch, TxUnproven);
    refused(|p| p.inputs[0].witness_script = Some(vendor()), F::ScriptMismatch, TxUnproven);

    // The signature of a single SegWit input commits to the whole amount spent. A legacy signature commits to no
    // amount.
    let owner = Owner::of(AddressType::P2wpkh);
    let [segwit, legacy] = [AddressType::P2wpkh, AddressType::P2pkh].map(|kind| {
        let mut psbt = owner.payment(&[kind]);
        psbt.inputs[0].non_witness_utxo = None;
        psbt
    });
    assert_valid(&segwit, &owner.sign(&segwit.serialize()).transaction);
    assert_eq!(owner.fault(&legacy.serialize()), F::UnprovenAmount);
}

#[test]
fn psbts_that_could_lose_funds_are_rejected() {
    for kind in [2, 3, 0x81, 0x82, 0x83, 0x41, 0x101] {
        refused(|p| p.inputs[1].sighash_type = Some(PsbtSighashType::from_u32(kind)), F::Sighash { kind }, TxUnsafe);
    }
    refused(|p| add_output(p, 293, vendor()), F::Dust { amount: 293, min: 294 }, TxUnsafe);
    refused(|p| add_output(p, 1, ScriptBuf::new_op_return(b"x")), F::Burn { amount: 1 }, TxUnsafe);
    let of_others = Owner::seeded(9).payment(&[AddressType::P2wpkh]);
    let foreign = |p: &mut Psbt| {
        p.inputs.push(of_others.inputs[0].clone());
        p.unsigned_tx.input.push(of_others.unsigned_tx.input[0].clone());
    };
    let [stated, own] = [9, 1].map(|seed| Owner::seeded(seed).xpub().fingerprint().to_string());
    refused(foreign, F::Foreign(ForeignCoin::OtherKey { stated, own }), TxNotOurs);
    let with_our_hint = |p: &mut Psbt| {
        foreign(p);
        p.inputs[2].bip32_derivation = p.inputs[0].bip32_derivation.clone();
    };
    let path = tally_domain::DerivationPath::parse("m/0/0").unwrap();
    refused(with_our_hint, F::Foreign(ForeignCoin::OtherScript { path }), TxNotOurs);
    let no_path = ForeignCoin::NoKeyPath { field: "bip32Derivation" };
    refused(|p| p.inputs[0].bip32_derivation.clear(), F::Foreign(no_path), TxNotOurs);
}

#[test]
fn unrelayable_transactions_are_rejected_in_both_psbt_versions() {
    refused(|p| p.unsigned_tx.version = transaction::Version(4), F::TransactionVersion { version: 4 }, TxType);
    refused(|p| p.unsigned_tx.version = transaction::Version(0), F::TransactionVersion { version: 0 }, TxType);
    refused(|p| p.inputs[0].final_script_witness = Some(Witness::from_slice(&[[1]])), F::Final, TxType);
    refused(|p| p.unsigned_tx.input[1] = p.unsigned_tx.input[0].clone(), F::DuplicateInput, TxUnparseable);
    refused(|p| add_output(p, FEE + 1, vendor()), F::Overspent, TxUnparseable);
    refused(|p| add_output(p, u64::MAX, vendor()), F::Amount, TxUnparseable);
    refused(|p| (p.unsigned_tx.output, p.outputs) = Default::default(), F::Empty, TxUnparseable);
    let too_heavy = F::TooHeavy {
        virtual_bytes: 100_046,
        max: 100_000,
        what: phrase!("psbt.transaction", "a transaction"),
        inputs: 2,
        fit: 1,
    };
    refused(|p| add_output(p, 0, [vec![0x6a], vec![0; 99_800]].concat().into()), too_heavy, Oversized);
}

#[test]
fn truncated_files_and_trailing_bytes_are_rejected() {
    let (owner, psbt) = two_coins();
    for bytes in [psbt.serialize(), version_two(&psbt, 0)] {
        assert_eq!(owner.fault(&[&bytes[..], &[0]].concat()), F::TrailingBytes { count: 1 });
        (5..bytes.len()).for_each(|cut| assert_eq!(owner.fault(&bytes[..cut]), F::Truncated, "{cut}"));
    }
    let with = |map: usize, key: &[u8], value: &[u8]| {
        let mut maps = maps(&psbt.serialize());
        maps[map].push((key.into(), value.into()));
        owner.fault(&encode_maps(&maps))
    };
    assert_eq!(with(1, &[1], &[]), F::Duplicate { kind: 1 });
    assert_eq!(with(0, &[0xfb], &[1, 0, 0, 0]), F::Version { version: 1 });
    assert_eq!(with(0, &[0xfb], &[2, 0, 0, 0]), F::Field { kind: 0 });
    assert_eq!(with(3, &[3], &[0; 8]), F::Field { kind: 3 }, "an amount beside the transaction's");
    for (map, kind) in [(0, 0x07), (0, 0x09), (1, 0x1a), (1, 0x1d), (3, 0x08), (3, 0x09)] {
        assert!(matches!(with(map, &[kind], &[]), F::Unsupported { .. }), "{kind}");
    }
    assert_eq!(with(1, &[0xf0], &vec![0; PSBT_MAX_BYTES]), F::TooLarge);
    assert_eq!(with(1, &[0xf0], &vec![0; 3 << 20]), F::TooLargeForEdition);
    assert_eq!(owner.fault(b"cHNidP8BAH"), F::Magic);

    // No allocation is sized by a number read from the file.
    let mut maps = maps(&version_two(&psbt, 0));
    maps[0].iter_mut().find(|(key, _)| *key == [4]).unwrap().1 = vec![0xff, 0, 0, 0, 0, 16, 0, 0, 0];
    assert_eq!(owner.fault(&encode_maps(&maps)), F::TooManyInputs { count: 1 << 36 });
    let many = (0..40_000_u32).map(|n| ([&[0xf0], &n.to_be_bytes()[..]].concat(), Vec::new()));
    assert_eq!(owner.fault(&encode_maps(&[many.collect()])), F::TooManyRecords);
}

#[test]
fn memos_and_lock_times_are_facts_and_a_script_without_an_address_is_opaque() {
    let (owner, mut psbt) = two_coins();
    add_output(&mut psbt, 0, ScriptBuf::new_op_return(b"invoice 7"));
    add_output(&mut psbt, 0, ScriptBuf::new_op_return([0, 0xff]));
    psbt.unsigned_tx.lock_time = bitcoin::absolute::LockTime::from_consensus(900_000);
    let lock_time = |psbt: &Psbt| match owner.facts(psbt).terms {
        SpendTerms::Bitcoin { lock_time, .. } => lock_time,
        other => panic!("{other:?}"),
    };
    assert_eq!((owner.facts(&psbt).memos, lock_time(&psbt)), (vec!["invoice 7".into(), "0x00ff".into()], 0));
    psbt.unsigned_tx.input[1].sequence = bitcoin::Sequence::ENABLE_RBF_NO_LOCKTIME;
    assert_eq!(lock_time(&psbt), 900_000);

    add_output(&mut psbt, 1_000, vec![0x51].into());
    let Facts::Opaque(opaque) = owner.decode(&psbt.serialize()).unwrap().facts else { panic!() };
    assert_eq!(opaque.description, "output 4 pays a script that has no address");
    let anyone = ScriptBuf::from(vec![0x51]);
    let input = bitcoin::psbt::Input { witness_script: Some(anyone.clone()), ..Default::default() };
    let unknown = spending(vec![(anyone.to_p2wsh(), input)], (vendor(), Output::default()));
    assert_eq!(owner.fault(&unknown.serialize()), F::UnknownScript);
}
