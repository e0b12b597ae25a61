//! Classification of outputs as change, payment or invalid under edition 2.

use super::wallet::*;
use bitcoin::ScriptBuf;
use bitcoin::psbt::Output;
use tally_chains::ChainError;
use tally_chains::bitcoin::{AddressType, PsbtFault};
use tally_domain::Reason;
use tally_domain::facts::{Facts, Payee};

/// Returns the classification of a PSBT's second output.
fn verdict(owner: &Owner, psbt: &bitcoin::Psbt) -> String {
    match owner.decode(&psbt.serialize()).map(|decoded| decoded.facts) {
        Ok(Facts::Spend(facts)) => {
            facts.retained.first().map_or("paid".into(), |kept| kept.paths.to.as_ref().unwrap().to_string())
        }
        Err(error) if error.reason() != Reason::TxUnsafe => panic!("{error}"),
        Err(ChainError::Psbt(bad)) => match bad.fault {
            PsbtFault::LostChange { .. } => "lost".into(),
            PsbtFault::FalseChange { .. } => "FalseChange".into(),
            PsbtFault::NeedsEditionThree { .. } => "needs edition 3".into(),
            other => format!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

#[test]
fn output_is_change_only_if_its_script_derives_from_a_path_the_wallet_scans() {
    use AddressType::*;
    for kind in [P2wpkh, P2tr] {
        let owner = Owner::of(kind);
        let thief = Owner::seeded(9);
        let own = |steps: &[u32]| owner.address(kind, steps);
        let theirs = thief.address(kind, &[1, 3]);
        let mut with_our_fingerprint = theirs.1.clone();
        with_our_fingerprint.bip32_derivation.values_mut().for_each(|source| *source = owner.source(&[1, 3]));
        with_our_fingerprint.tap_key_origins.values_mut().for_each(|(_, source)| *source = owner.source(&[1, 3]));
        for (change, expected) in [
            (own(&[1, 100_000]), "m/1/100000"),
            (own(&[0, 9]), "m/0/9"),
            ((own(&[0, 1]).0, Output::default()), "m/0/1"),
            ((own(&[1, 3]).0, Output::default()), "paid"),
            (theirs.clone(), "paid"),
            ((theirs.0.clone(), own(&[1, 3]).1), "FalseChange"),
            ((theirs.0, with_our_fingerprint), "FalseChange"),
            (own(&[1, 100_001]), "lost"),
            (own(&[1, 1_900_000_000]), "lost"),
            (own(&[2, 0]), "lost"),
            (own(&[7, 1, 3]), "lost"),
            (own(&[]), "lost"),
        ] {
            let psbt = spending(vec![coin(own(&[0, 0])), coin(own(&[0, 1]))], change);
            assert_eq!(verdict(&owner, &psbt), expected, "{kind:?}");
        }
        // Spending a small coin that was sent to an unscanned address does not make that address valid for change.
        let far = own(&[77, 1_900_000_000]);
        assert_eq!(verdict(&owner, &spending(vec![coin(own(&[0, 0])), coin(far.clone())], far)), "lost");
    }
}

#[test]
fn change_of_another_type_or_account_does_not_pass_for_change() {
    use AddressType::*;
    let owner = Owner { account: vec![1], ..Owner::of(P2wpkh) };
    let sibling = Owner { account: vec![2], ..owner.clone() };
    for (change, expected) in [
        (owner.address(P2pkh, &[1, 3]), "needs edition 3"),
        (owner.address(P2tr, &[1, 3]), "FalseChange"),
        (owner.address(P2pkh, &[0, 3]), "paid"),
        (sibling.address(P2wpkh, &[1, 3]), "paid"),
    ] {
        assert_eq!(verdict(&owner, &spending(vec![coin(owner.address(P2wpkh, &[0, 0]))], change)), expected);
    }
}

#[test]
fn multisig_output_is_change_only_if_it_matches_the_wallet_of_all_inputs() {
    let signers = [1, 2, 3].map(Owner::seeded);
    let thieves = [1, 8, 9].map(Owner::seeded);
    let honest = multisig_payment(&signers, Wrap::P2wsh);
    let with = |(script, output): (ScriptBuf, Output)| {
        let mut psbt = honest.clone();
        psbt.unsigned_tx.output[1].script_pubkey = script;
        psbt.outputs[1] = output;
        psbt.xpub.extend(thieves.iter().map(|thief| (thief.xpub(), thief.source(&[]))));
        psbt
    };
    let at = |signers: &[Owner], steps: [u32; 2], needed, wrap| multisig(&sorted(signers, &steps), needed, wrap);
    let mut shuffled = sorted(&signers, &[1, 3]);
    shuffled.rotate_left(1);
    let mut of_two_indices = sorted(&signers[..2], &[1, 3]);
    of_two_indices.extend(sorted(&signers[2..], &[1, 999_999_999]));
    of_two_indices.sort_by_key(|(key, _)| key.serialize());
    let of_thieves = at(&thieves, [1, 3], 2, Wrap::P2wsh);
    let coins = vec![coin(at(&signers, [0, 0], 2, Wrap::P2wsh)), coin(at(&thieves, [0, 0], 2, Wrap::P2wsh))];
    let smuggled = bitcoin::Psbt { xpub: with(of_thieves.clone()).xpub, ..spending(coins, of_thieves.clone()) };
    for (psbt, expected) in [
        (honest.clone(), "m/1/3"),
        (with(at(&signers, [1, 4], 2, Wrap::P2wsh)), "m/1/4"),
        (bitcoin::Psbt { xpub: Default::default(), ..honest.clone() }, "paid"),
        (with(at(&signers, [1, 3], 1, Wrap::P2wsh)), "paid"),
        (with(at(&signers, [1, 3], 2, Wrap::P2sh)), "paid"),
        (with(at(&signers, [1, 1_900_000_000], 2, Wrap::P2wsh)), "paid"),
        (with(multisig(&shuffled, 2, Wrap::P2wsh)), "paid"),
        (with(multisig(&of_two_indices, 2, Wrap::P2wsh)), "paid"),
        (with(of_thieves.clone()), "paid"),
        (smuggled, "paid"),
        (with((of_thieves.0, honest.outputs[1].clone())), "FalseChange"),
    ] {
        assert_eq!(verdict(&signers[0], &psbt), expected);
        if expected == "paid" {
            let newer = signers[0].newer().facts(&psbt).payouts.remove(1);
            assert_eq!(newer.paths.to.is_some(), newer.payee == Payee::Unscanned, "a path only in the same wallet");
        } else {
            assert_eq!(verdict(&signers[0].newer(), &psbt), expected);
        }
    }
}
