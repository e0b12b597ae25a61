//! Each input or output that is not recognised is named, with the reason and what the wallet must add.

use super::wallet::*;
use bitcoin::psbt::{Input, Output};
use bitcoin::taproot::TaprootBuilder;
use bitcoin::{Psbt, ScriptBuf, Witness};
use tally_chains::bitcoin::AddressType::*;

/// Asserts that both editions give one hint, with these parts.
#[track_caller]
fn assert_hint(owner: &Owner, psbt: &Psbt, parts: &[&str]) {
    for hints in [owner.facts(psbt).hints, owner.newer().facts(psbt).hints] {
        assert!(hints.len() == 1 && !hints[0].contains(';'), "{hints:?}");
        assert_says(&hints[0], parts);
    }
}

#[track_caller]
fn assert_refusal(owner: &Owner, psbt: &Psbt, parts: &[&str]) {
    assert_says(&owner.refusal(psbt), parts);
    assert_says(&owner.newer().refusal(psbt), parts);
}

#[test]
fn multisig_output_that_is_not_change_has_a_hint() {
    let signers = [1, 2, 3].map(Owner::seeded);
    let owner = &signers[0];
    let honest = multisig_payment(&signers, Wrap::P2wsh);
    assert!(owner.facts(&honest).hints.is_empty());
    let without_xpubs = Psbt { xpub: Default::default(), ..honest.clone() };
    let expected = "output 1 contains this key, and counts as change only if the PSBT has the cosigners' xpubs";
    assert_hint(owner, &without_xpubs, &[expected]);

    let with = |(script, output): (ScriptBuf, Output)| {
        let mut psbt = honest.clone();
        psbt.unsigned_tx.output[1].script_pubkey = script;
        psbt.outputs[1] = output;
        psbt
    };
    let at = |signers: &[Owner], steps: &[u32], needed| multisig(&sorted(signers, steps), needed, Wrap::P2wsh);
    assert_hint(owner, &with(at(&[1, 2, 9].map(Owner::seeded), &[1, 3], 2)), &["add the xpub of every cosigner"]);
    assert_hint(owner, &with(at(&signers, &[1, 3], 1)), &["script type, threshold, cosigners"]);
    assert_hint(owner, &with(at(&signers, &[7, 1, 3], 2)), &["at m/7/1/3", "m/1/i, with i up to 100000"]);
    let (script, output) = at(&signers, &[1, 3], 2);
    let no_paths = Output { bip32_derivation: Default::default(), ..output.clone() };
    assert_hint(owner, &with((script.clone(), no_paths)), &["output 1", "add `bip32Derivation`"]);
    let no_script = with((script, Output { witness_script: None, ..output }));
    assert_refusal(owner, &no_script, &["TX_UNSAFE PSBT: output 1", "add its `witnessScript`"]);
    let single_key = owner.newer().facts(&with(owner.address(P2wpkh, &[1, 3]))).hints;
    assert_says(&single_key[0], &["output 1", "out of the inputs' multisig wallet"]);
}

#[test]
fn single_key_output_that_is_not_change_has_a_hint() {
    let owner = Owner { account: vec![1], ..Owner::of(P2wpkh) };
    let to = |output| spending(vec![coin(owner.address(P2wpkh, &[1, 700]))], output);
    for (steps, path) in [(&[1, 3][..], "m/1/1/3"), (&[1, 720], "m/1/1/720"), (&[], "m/1")] {
        let unmarked = to((owner.address(P2shP2wpkh, steps).0, Output::default()));
        assert_hint(&owner, &unmarked, &[&format!("output 1 pays this key at {path},"), "add `bip32Derivation`"]);
    }
    let sibling = Owner { account: vec![2], ..owner.clone() }.address(P2wpkh, &[1, 3]);
    assert_hint(&owner, &to(sibling), &["at m/2/1/3", "outside the request's path m/1"]);
    let stranger = Owner::seeded(9);
    let fingerprints = [&stranger, &owner].map(|one| one.xpub().fingerprint().to_string());
    assert_hint(&owner, &to(stranger.address(P2wpkh, &[1, 3])), &[&fingerprints[0], &fingerprints[1]]);
    let script = ScriptBuf::from(vec![0x51]);
    let custom = Output { witness_script: Some(script.clone()), ..owner.address(P2wpkh, &[1, 3]).1 };
    assert_hint(&owner, &to((script.to_p2wsh(), custom)), &["a single key or plain multisig"]);
    assert_says(&owner.facts(&to(owner.address(P2pkh, &[0, 3]))).hints[0], &["its address type", "`edition = 3`"]);
    assert_refusal(&owner, &to(owner.address(P2tr, &[1, 3])), &["an ECDSA key cannot spend a Taproot output"]);
    assert_says(&owner.refusal(&to(owner.address(P2wpkh, &[0, 100_001]))), &["`edition = 3`", "`max_index`"]);

    let owner = Owner::of(P2tr);
    let tree = TaprootBuilder::new().add_leaf(0, script).unwrap().try_into_taptree().unwrap();
    let script =
        ScriptBuf::new_p2tr(&bitcoin::key::Secp256k1::new(), owner.key(&[1, 3]).into(), Some(tree.root_hash()));
    let output = Output { tap_tree: Some(tree), ..owner.address(P2tr, &[1, 3]).1 };
    assert_hint(&owner, &spending(vec![coin(owner.address(P2tr, &[0, 0]))], (script, output)), &["no script tree"]);
}

#[test]
fn hints_are_bounded_and_an_empty_anchor_is_always_among_them() {
    let owner = Owner::of(P2wpkh).newer();
    let stranger = Owner::seeded(9).address(P2wpkh, &[1, 3]);
    let mut psbt = owner.payment(&[P2wpkh]);
    for _ in 0..10 {
        psbt.unsigned_tx.output.push(pay(FEE / 10, stranger.0.clone()));
        psbt.outputs.push(stranger.1.clone());
    }
    add_output(&mut psbt, 0, ScriptBuf::new_p2a());
    let hints = owner.facts(&psbt).hints;
    assert_says(&hints[0], &["output 12 is an anchor"]);
    assert_eq!(hints[8..], ["3 more inputs or outputs have hints"]);
}

#[test]
fn input_that_is_not_recognised_is_refused_with_the_cause() {
    let owner = Owner::of(P2wpkh);
    let of = |coin| spending(vec![coin], (vendor(), Output::default()));
    let no_path = of((owner.address(P2wpkh, &[0, 7]).0, Input::default()));
    let advice = "input 0: the input has no key path: add `bip32Derivation`, or give `--path`";
    assert_refusal(&owner, &no_path, &["TX_NOT_OURS", advice]);
    assert_valid(&no_path, &Owner { account: vec![0, 7], ..owner.clone() }.sign(&no_path.serialize()).transaction);

    let (script, mut input) = coin(owner.address(P2wpkh, &[0, 7]));
    input.bip32_derivation.values_mut().for_each(|source| *source = owner.source(&[0, 8]));
    assert_refusal(&owner, &of((script, input)), &["TX_NOT_OURS", "does not derive the stated public key"]);
    let taproot = owner.address(P2tr, &[0, 7]);
    assert_refusal(&owner, &of(coin(taproot.clone())), &["TX_NOT_OURS", "Taproot coins need a Taproot key"]);
    assert_refusal(&Owner::of(P2tr), &of((taproot.0, Input::default())), &["add `tapBip32Derivation`"]);
}

#[test]
fn payjoin_is_told_apart_from_a_finalised_psbt() {
    let owner = Owner::of(P2wpkh);
    let finalised = || Input { final_script_witness: Some(Witness::from_slice(&[[1]])), ..Input::default() };
    let ours = owner.address(P2wpkh, &[0, 0]);
    let theirs = Owner::seeded(9).address(P2wpkh, &[0, 0]).0;
    let of = |first| spending(vec![first, (theirs.clone(), finalised())], owner.address(P2wpkh, &[1, 0]));
    let expected = "TX_TYPE PSBT: input 1 is somebody else's: PayJoin is not signed; send the original payment";
    assert_refusal(&owner, &of(coin(ours.clone())), &[expected]);
    assert_refusal(&owner, &of((ours.0, finalised())), &["TX_TYPE PSBT: input 0: it is already finalised"]);
}
