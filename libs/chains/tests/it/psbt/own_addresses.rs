//! The paths of the key's own outputs under edition 3.

use super::wallet::*;
use bitcoin::psbt::Output;
use bitcoin::{Psbt, ScriptBuf};
use tally_chains::ChainError;
use tally_chains::bitcoin::AddressType::*;
use tally_domain::Edition;

/// Describes the second output, after checking that the signed transaction is valid.
fn second_output(owner: &Owner, psbt: &Psbt) -> String {
    let signed = owner.sign(&psbt.serialize());
    assert!(signed.transaction.is_empty() || is_valid(psbt, &signed.transaction));
    let facts = owner.facts(psbt);
    let (list, output) = facts.retained.first().map_or_else(|| ("payout", &facts.payouts[1]), |one| ("retained", one));
    format!("{list} {:?} {}", output.payee, output.paths.to.as_ref().map_or("-".into(), ToString::to_string))
}

fn unmarked((script, _): (ScriptBuf, Output)) -> (ScriptBuf, Output) {
    (script, Output::default())
}

#[test]
fn every_output_that_the_key_derives_has_its_path() {
    let owner = Owner { account: vec![1], ..Owner::of(P2wpkh).newer() };
    let sibling = Owner { account: vec![2], ..owner.clone() };
    for (output, expected) in [
        (owner.address(P2wpkh, &[1, 3]), "retained Wallet m/1/1/3"),
        (owner.address(P2pkh, &[1, 3]), "retained Wallet m/1/1/3"),
        (owner.address(P2shP2wpkh, &[1, 3]), "retained Wallet m/1/1/3"),
        (owner.address(P2pkh, &[0, 3]), "retained Wallet m/1/0/3"),
        (owner.address(P2wpkh, &[0, 100_001]), "payout Unscanned m/1/0/100001"),
        (owner.address(P2pkh, &[2, 0]), "payout Unscanned m/1/2/0"),
        (owner.address(P2wpkh, &[]), "payout Unscanned m/1"),
        (sibling.address(P2wpkh, &[1, 3]), "payout Wallet m/2/1/3"),
        (unmarked(owner.address(P2wpkh, &[1, 3])), "payout Wallet -"),
        (Owner::seeded(9).address(P2wpkh, &[1, 3]), "payout Wallet -"),
    ] {
        assert_eq!(second_output(&owner, &spending(vec![coin(owner.address(P2wpkh, &[0, 0]))], output)), expected);
    }
}

#[test]
fn receiving_path_identifies_an_output_of_any_address_type() {
    for kind in [P2wpkh, P2shP2wpkh, P2pkh, P2tr] {
        let owner = Owner::of(kind);
        let to =
            |steps: &[u32]| spending(vec![coin(owner.address(kind, &[1, 0]))], unmarked(owner.address(kind, steps)));
        assert_eq!(second_output(&owner.paying(&["m/0/7"]), &to(&[0, 7])), "retained Wallet m/0/7");
        assert_eq!(second_output(&owner.paying(&["m"]), &to(&[])), "payout Unscanned m");
        let from_one_address = Owner { account: vec![1, 0], ..owner.paying(&["m"]) };
        assert_eq!(second_output(&from_one_address, &to(&[])), "payout Wallet m");
        let unpaid = owner.paying(&["m/0/7", "m/0/8"]).refusal(&to(&[0, 7]));
        assert_says(&unpaid, &["TX_UNSAFE", "pays nothing to bc1", "receiving path m/0/8"]);
        let older = Owner { edition: Edition::Two, ..owner.paying(&["m/0/7"]) };
        assert_eq!(older.decode(&to(&[0, 7]).serialize()), Err(ChainError::NeedsEditionThree));
    }
}

#[test]
fn hsm_key_takes_change_at_its_other_address_types() {
    let owner = Owner { has_children: false, ..Owner::of(P2wpkh) };
    let psbt = spending(vec![coin(unmarked(owner.address(P2pkh, &[])))], unmarked(owner.address(P2wpkh, &[])));
    assert_eq!(second_output(&owner, &psbt), "payout Wallet -");
    assert_eq!(second_output(&owner.newer(), &psbt), "retained Wallet m");
    assert_eq!(owner.paying(&["m/0/7"]).decode(&psbt.serialize()), Err(ChainError::HsmPath));
}

#[test]
fn multisig_output_has_a_path_only_in_the_wallet_of_the_inputs() {
    let signers = [1, 2, 3].map(Owner::seeded);
    let thieves = [1, 8, 9].map(Owner::seeded);
    let with = |(script, output): (ScriptBuf, Output)| {
        let mut psbt = multisig_payment(&signers, Wrap::P2wsh);
        psbt.unsigned_tx.output[1].script_pubkey = script;
        psbt.outputs[1] = output;
        psbt.xpub.extend(thieves.iter().map(|thief| (thief.xpub(), thief.source(&[]))));
        psbt
    };
    let at = |signers: &[Owner], steps: [u32; 2]| with(multisig(&sorted(signers, &steps), 2, Wrap::P2wsh));
    let owner = signers[0].newer();
    for (psbt, expected) in [
        (at(&signers, [0, 7]), "retained Wallet m/0/7"),
        (at(&signers, [0, 100_001]), "payout Unscanned m/0/100001"),
        (at(&thieves, [1, 3]), "payout Wallet -"),
        (at(&thieves, [0, 100_001]), "payout Wallet -"),
        (with(owner.address(P2wpkh, &[1, 3])), "payout Wallet m/1/3"),
    ] {
        assert_eq!(second_output(&owner, &psbt), expected);
    }
    assert_says(&owner.paying(&["m/1/3"]).refusal(&at(&thieves, [1, 3])), &["pays nothing to"]);
}
