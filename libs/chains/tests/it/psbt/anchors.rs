//! Ephemeral dust, pay-to-anchor outputs, and the fee bumps that spend them.

use super::wallet::*;
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::psbt::Input;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, Psbt, ScriptBuf, Transaction, TxIn, Txid, Witness};
use tally_chains::bitcoin::AddressType::{self, *};
use tally_chains::bitcoin::{PsbtFault, replacing};
use tally_domain::facts::SpendTerms;

const ANCHOR_ADDRESS: &str = "bc1pfeessrawgf";

fn anchor() -> ScriptBuf {
    ScriptBuf::from_hex("51024e73").unwrap()
}

/// A version 3 payment that pays no fee, with one more output.
fn parent(owner: &Owner, kind: AddressType, satoshis: u64, script: ScriptBuf) -> Psbt {
    let mut psbt = owner.payment(&[kind]);
    psbt.unsigned_tx.version = Version(3);
    psbt.unsigned_tx.output[1].value = Amount::from_sat(COIN - PAID - satoshis);
    add_output(&mut psbt, satoshis, script);
    psbt
}

/// Spends the last output of `parent` as input 0, beside some of the owner's coins.
fn child(owner: &Owner, kinds: &[AddressType], parent: &Psbt) -> Psbt {
    let mut psbt = owner.payment(kinds);
    let tx = parent.unsigned_tx.clone();
    psbt.unsigned_tx.version = Version(3);
    psbt.unsigned_tx.input.insert(0, TxIn { previous_output: OutPoint::new(tx.compute_txid(), 2), ..TxIn::default() });
    let witness_utxo = Some(tx.output[2].clone());
    psbt.inputs.insert(0, Input { witness_utxo, non_witness_utxo: Some(tx), ..Input::default() });
    psbt
}

#[test]
fn empty_anchor_is_shown_but_is_no_payment_and_its_fee_bump_passes_consensus() {
    for kind in [P2wpkh, P2tr, P2pkh] {
        let owner = Owner::of(kind).newer();
        let parent = parent(&owner, kind, 0, anchor());
        let facts = owner.facts(&parent);
        assert_eq!((facts.payouts.len(), facts.retained.len(), facts.fee), (1, 1, 0));
        assert_eq!(facts.hints, ["output 2 is an anchor of 0 satoshis, which anyone can spend to add a fee"]);
        assert_valid(&parent, &owner.sign(&parent.serialize()).transaction);

        let mut child = child(&owner, &[kind], &parent);
        let facts = owner.facts(&child);
        let signed = owner.sign(&child.serialize());
        assert!(matches!(&facts.terms, SpendTerms::Bitcoin { inputs, .. } if inputs.len() == 1) && facts.fee == FEE);
        assert_eq!(facts.hints, ["input 0 spends an anchor of 0 satoshis, which needs no signature"]);
        assert_valid(&child, &signed.transaction);
        let spends = deserialize::<Transaction>(&signed.transaction).unwrap().input.remove(0);
        assert!(spends.witness.is_empty() && spends.script_sig.is_empty(), "nodes relay no other form");
        assert_eq!(Psbt::deserialize(&signed.payload).unwrap().inputs[0], child.inputs[0]);
        assert_eq!(owner.sign(&version_two(&child, 0)).transaction, signed.transaction);

        child.inputs[0].final_script_witness = Some(Witness::new());
        assert_eq!(owner.sign(&child.serialize()).transaction, signed.transaction);
    }
}

#[test]
fn dust_or_an_anchor_with_a_value_is_a_payment() {
    let owner = Owner::of(P2wpkh).newer();
    for (satoshis, script, to) in [
        (1, anchor(), ANCHOR_ADDRESS),
        (50_000, anchor(), ANCHOR_ADDRESS),
        (293, vendor(), VENDOR),
        (0, vendor(), VENDOR),
    ] {
        let psbt = parent(&owner, P2wpkh, satoshis, script);
        let payout = owner.facts(&psbt).payouts.remove(1);
        assert_eq!((payout.amount, payout.to.as_str()), (satoshis.into(), to));
        assert_valid(&psbt, &owner.sign(&psbt.serialize()).transaction);
    }
}

#[test]
fn dust_is_refused_with_a_fee_or_beside_other_dust() {
    let owner = Owner::of(P2wpkh).newer();
    let mut with_fee = parent(&owner, P2wpkh, 0, anchor());
    let mut twice = with_fee.clone();
    with_fee.unsigned_tx.output[1].value -= Amount::ONE_SAT;
    add_output(&mut twice, 0, anchor());
    let rule = "the one dust output of a transaction that pays no fee; pay at least 240";
    assert_says(&owner.refusal(&with_fee), &["TX_UNSAFE PSBT: output 2", rule]);
    assert_says(&owner.refusal(&twice), &["TX_UNSAFE PSBT: output 3", rule]);
}

#[test]
fn edition_two_refuses_anchors_with_its_old_reasons_and_names_edition_three() {
    let owner = Owner::of(P2wpkh);
    let [empty, funded] = [0, 240].map(|satoshis| parent(&owner, P2wpkh, satoshis, anchor()));
    let mut finalised = child(&owner, &[P2wpkh], &empty);
    finalised.inputs[0].final_script_witness = Some(Witness::new());
    for (psbt, reason) in [
        (&empty, "TX_UNSAFE"),
        (&child(&owner, &[P2wpkh], &empty), "TX_UNPARSEABLE"),
        (&child(&owner, &[P2wpkh], &funded), "TX_TYPE"),
        (&finalised, "TX_TYPE"),
    ] {
        assert_says(&owner.refusal(psbt), &[reason, "anchor", "`edition = 3`"]);
    }
    assert_eq!(owner.facts(&funded).payouts[1].to, ANCHOR_ADDRESS);
}

#[test]
fn anchor_input_cannot_hide_a_fee_or_identify_the_payment() {
    let owner = Owner::of(P2wpkh).newer();
    let mut bump = child(&owner, &[P2wpkh], &parent(&owner, P2wpkh, 240, anchor()));
    assert_eq!(owner.facts(&bump).fee, FEE + 240);
    bump.inputs[0].non_witness_utxo = None;
    assert_says(&owner.refusal(&bump), &["TX_UNPROVEN PSBT: input 0"]);

    // Taproot needs no previous transaction, so the client can choose the lowest possible outpoint.
    let owner = Owner::of(P2tr).newer();
    let mut bump = child(&owner, &[P2tr], &parent(&owner, P2tr, 0, anchor()));
    let lowest = OutPoint::new(Txid::all_zeros(), 0);
    bump.inputs[0].non_witness_utxo = None;
    bump.unsigned_tx.input[0].previous_output = lowest;
    let SpendTerms::Bitcoin { exclusion_outpoint, .. } = owner.facts(&bump).terms else { panic!() };
    assert_eq!(serialize(&bump.unsigned_tx.input[1].previous_output), exclusion_outpoint);
    let replacement = replacing(&owner.payment(&[P2tr]).serialize(), &bump.serialize()).unwrap();
    assert_eq!(maps(&replacement)[0].last().unwrap().1, exclusion_outpoint);
    let mut forged = maps(&bump.serialize());
    forged[0].push((b"\xfc\x05tally\x00".into(), serialize(&lowest)));
    assert!(matches!(owner.fault(&encode_maps(&forged)), PsbtFault::NoReplacement { .. }));
}

#[test]
fn fee_bump_that_nodes_would_not_relay_is_refused() {
    let owner = Owner::of(P2wpkh).newer();
    let parent = parent(&owner, P2wpkh, 0, anchor());
    let changed = |change: fn(&mut Psbt)| {
        let mut psbt = child(&owner, &[P2wpkh], &parent);
        change(&mut psbt);
        owner.refusal(&psbt)
    };
    assert_says(&changed(|p| p.unsigned_tx.version = Version::TWO), &["TX_TYPE PSBT: input 0", "use version 3"]);
    assert_says(&changed(|p| p.inputs[0].final_script_witness = Some(Witness::from_slice(&[[1]]))), &["TX_TYPE"]);
    let alone = changed(|p| {
        p.inputs.pop();
        p.unsigned_tx.input.pop();
    });
    assert_says(&alone, &["TX_NOT_OURS", "all inputs are anchors"]);
    let large = owner.refusal(&child(&owner, &[P2wpkh; 14], &parent));
    assert_says(&large, &["OVERSIZED", "at most 1000 for", "the first 14 of its 15 inputs fit"]);

    let mut tiny = owner.payment(&[P2wpkh]);
    (tiny.unsigned_tx.output, tiny.outputs) = Default::default();
    add_output(&mut tiny, COIN - FEE, anchor());
    assert_says(&owner.refusal(&tiny), &["TX_TYPE", "fewer than 65 bytes"]);
}

#[test]
fn own_output_of_zero_value_is_spent_unless_it_could_be_a_bip_322_message() {
    let owner = Owner::of(P2tr).newer();
    let (script, key_path) = coin(owner.address(P2tr, &[1, 9]));
    let mut parent = parent(&owner, P2tr, 0, script);
    let bump = |parent: &Psbt| {
        let mut psbt = child(&owner, &[P2tr], parent);
        psbt.inputs[0].tap_key_origins = key_path.tap_key_origins.clone();
        psbt
    };
    let mut psbt = bump(&parent);
    assert_valid(&psbt, &owner.sign(&psbt.serialize()).transaction);
    psbt.inputs[0].non_witness_utxo = None;
    assert_eq!(owner.fault(&psbt.serialize()), PsbtFault::Amount);
    parent.unsigned_tx.input[0].previous_output = OutPoint::null();
    assert_eq!(owner.fault(&bump(&parent).serialize()), PsbtFault::Amount);
}
