//! Decodes PSBTs built with the `bitcoin` crate, and checks that Bitcoin Core's interpreter accepts the signed
//! transactions.

mod anchors;
mod change;
mod explained;
mod own_addresses;
mod refused;
mod sweeps;
mod vectors;
pub mod wallet;

use bitcoin::consensus::deserialize;
use bitcoin::psbt::raw;
use bitcoin::{Psbt, TapNodeHash, TapSighashType, Transaction, hashes::Hash as _};
use tally_chain_tools::bitcoin::Account;
use tally_chains::bitcoin::{AddressType, PsbtFault, replacing};
use tally_domain::facts::{Facts, SpendFacts, SpendTerms};
use tally_domain::{Edition, Network, Reason, Scheme, WalletKind};
use wallet::*;

fn change_path(facts: &SpendFacts) -> String {
    facts.retained[0].paths.to.as_ref().unwrap().to_string()
}

#[test]
fn spend_of_each_address_type_passes_consensus_in_both_psbt_versions() {
    use AddressType::*;
    for kinds in [&[P2wpkh][..], &[P2shP2wpkh], &[P2pkh], &[P2tr, P2tr], &[P2wpkh, P2shP2wpkh, P2pkh]] {
        let owner = Owner::of(kinds[0]);
        let psbt = owner.payment(kinds);
        let facts = owner.facts(&psbt);
        assert_eq!(
            (facts.payouts[0].to.as_str(), facts.payouts[0].amount, facts.fee),
            (VENDOR, PAID.into(), FEE),
            "{kinds:?}"
        );
        assert_eq!((facts.retained.len(), change_path(&facts)), (1, "m/1/3".into()));
        let signed = owner.sign(&psbt.serialize());
        assert_valid(&psbt, &signed.transaction);
        let tx: Transaction = deserialize(&signed.transaction).unwrap();
        assert_eq!(signed.transaction_id, tx.compute_txid().to_string());
        // The size is guessed with the longest signatures, which are a byte or two longer than most.
        assert!(FEE.div_ceil(tx.vsize() as u64).abs_diff(facts.fee_rate) <= 1, "{} {}", tx.vsize(), facts.fee_rate);

        // Nothing but the signatures is new, and nothing is final.
        let mut returned = Psbt::deserialize(&signed.payload).unwrap();
        for input in &mut returned.inputs {
            assert_eq!(std::mem::take(&mut input.partial_sigs).len() + input.tap_key_sig.take().iter().count(), 1);
        }
        assert_eq!(returned, psbt);
        assert_eq!(owner.sign(&signed.payload), signed, "signed again, it has no key twice");

        let signed_v2 = owner.sign(&version_two(&psbt, 0b111));
        assert_eq!(signed_v2.transaction, signed.transaction);
        assert_eq!(
            signed_v2.payload,
            version_two(&Psbt::deserialize(&signed.payload).unwrap(), 0b100),
            "closed, of version 2"
        );
    }
}

#[test]
fn transaction_modified_after_signing_fails_consensus() {
    let owner = Owner::of(AddressType::P2wpkh);
    let psbt = owner.payment(&[AddressType::P2wpkh]);
    let mut tx: Transaction = deserialize(&owner.sign(&psbt.serialize()).transaction).unwrap();
    tx.output[0].value += bitcoin::Amount::ONE_SAT;
    assert!(!is_valid(&psbt, &bitcoin::consensus::serialize(&tx)));
}

#[test]
fn taproot_needs_no_previous_transactions_and_spends_outputs_with_scripts() {
    let owner = Owner::of(AddressType::P2tr);
    let mut psbt = owner.payment(&[AddressType::P2tr; 2]);
    let scripts = TapNodeHash::from_byte_array([9; 32]);
    let key = owner.key(&[0, 1]).x_only_public_key().0;
    let locked = bitcoin::ScriptBuf::new_p2tr(&bitcoin::key::Secp256k1::new(), key, Some(scripts));
    psbt.inputs.iter_mut().for_each(|input| input.non_witness_utxo = None);
    psbt.inputs[0].sighash_type = Some(TapSighashType::All.into());
    psbt.inputs[1].witness_utxo.as_mut().unwrap().script_pubkey = locked;
    assert_says(&owner.refusal(&psbt), &["TX_NOT_OURS PSBT: input 1", "add `tapMerkleRoot`"]);
    psbt.inputs[1].tap_merkle_root = Some(scripts);
    let signed = owner.sign(&psbt.serialize());
    assert_valid(&psbt, &signed.transaction);
    let tx: Transaction = deserialize(&signed.transaction).unwrap();
    assert_eq!(tx.input.iter().map(|input| input.witness[0].len()).collect::<Vec<_>>(), [65, 64]);
}

#[test]
fn multisig_signature_is_added_and_the_last_one_finalises() {
    let signers = [Owner::seeded(1), Owner::seeded(2), Owner::seeded(3)];
    for wrap in [Wrap::P2wsh, Wrap::P2shP2wsh, Wrap::P2sh] {
        let psbt = multisig_payment(&signers, wrap);
        let first = signers[2].sign(&psbt.serialize());
        assert_eq!((first.transaction.len(), first.transaction_id.as_str()), (0, ""));
        assert_valid(&psbt, &signers[0].sign(&first.payload).transaction);

        let mut stale = Psbt::deserialize(&first.payload).unwrap();
        stale.unsigned_tx.output[0].value += bitcoin::Amount::ONE_SAT;
        assert_eq!(signers[0].fault(&stale.serialize()), PsbtFault::CosignerSignature);
        assert_says(&Owner::seeded(4).refusal(&psbt), &["TX_NOT_OURS", "belongs to another key"]);
    }
}

#[test]
fn key_paths_are_found_in_any_wallet_convention_and_unknown_fields_are_preserved() {
    let hardened = |step: u32| step | 1 << 31;
    let owner = Owner { account: vec![44, 7], ..Owner::of(AddressType::P2wpkh) };
    for origin in [vec![44, 7], vec![], vec![hardened(84), hardened(0), hardened(0)], vec![0]] {
        let mut psbt = Owner { origin: Some(origin), ..owner.clone() }.payment(&[AddressType::P2wpkh; 2]);
        psbt.inputs[1].unknown.insert(raw::Key { type_value: 0xf0, key: vec![1] }, vec![2]);
        assert_eq!(change_path(&owner.facts(&psbt)), "m/44/7/1/3");
        let signed = owner.sign(&psbt.serialize());
        assert_valid(&psbt, &signed.transaction);
        assert_eq!(Psbt::deserialize(&signed.payload).unwrap().inputs[1].unknown, psbt.inputs[1].unknown);
    }
    let other_account = Owner { account: vec![44, 8], ..owner.clone() };
    let refusal = other_account.refusal(&owner.payment(&[AddressType::P2wpkh]));
    assert_says(&refusal, &["TX_NOT_OURS", "path m/44/7/0/0, which is outside the request's path m/44/8"]);
}

#[test]
fn edition_two_signs_a_hundred_inputs_and_refuses_one_more() {
    let owner = Owner::of(AddressType::P2wpkh);
    let psbt = owner.payment(&[AddressType::P2wpkh; 100]);
    assert_valid(&psbt, &owner.sign(&psbt.serialize()).transaction);
    let refusal = owner.refusal(&owner.payment(&[AddressType::P2wpkh; 101]));
    assert_says(&refusal, &["OVERSIZED", "101 inputs, but the maximum is 100", "`edition = 3`"]);
}

#[test]
fn replacement_is_anchored_to_a_coin_that_both_transactions_spend() {
    let owner = Owner::of(AddressType::P2wpkh);
    let anchor = |psbt: &[u8]| match owner.decode(psbt).unwrap().facts {
        Facts::Spend(SpendFacts { terms: SpendTerms::Bitcoin { exclusion_outpoint: anchor, .. }, .. }) => anchor,
        other => panic!("{other:?}"),
    };
    let [first, more, most] = [1, 9, 12].map(|coins| owner.payment(&vec![AddressType::P2wpkh; coins]).serialize());
    assert_ne!(anchor(&more), anchor(&first), "a coin was added that sorts before the first");
    let second = owner.sign(&replacing(&more, &first).unwrap()).payload;
    assert_eq!([anchor(&second), anchor(&replacing(&most, &second).unwrap())], [anchor(&first); 2]);

    assert!(matches!(replacing(&first, &more).unwrap_err().fault, PsbtFault::NoReplacement { .. }));
    let mut forged = Psbt::deserialize(&second).unwrap();
    forged.inputs.remove(0);
    forged.unsigned_tx.input.remove(0);
    forged.unsigned_tx.output[1].value -= bitcoin::Amount::from_sat(COIN);
    assert!(matches!(owner.fault(&forged.serialize()), PsbtFault::NoReplacement { .. }), "nodes check the mark");
}

#[test]
fn network_is_identified_by_genesis_block_and_has_its_own_address_format() {
    use bitcoin::Network as Its;
    let owner = Owner::of(AddressType::P2wpkh);
    let psbt = owner.payment(&[AddressType::P2wpkh]).serialize();
    let read = |edition, chain: &str| owner.wallet().decode(edition, WalletKind::Psbt, chain, &psbt);
    let all = [
        (Its::Bitcoin, "bc1"),
        (Its::Testnet, "tb1"),
        (Its::Testnet4, "tb1"),
        (Its::Signet, "tb1"),
        (Its::Regtest, "bcrt1"),
    ];
    for (network, (its, prefix)) in Network::ALL.into_iter().zip(all) {
        let genesis = bitcoin::constants::genesis_block(its).block_hash().to_string();
        assert_eq!(network.chain(), format!("bip122:{}", &genesis[..32]));
        let Facts::Spend(facts) = read(Edition::Two, network.chain()).unwrap().facts else { panic!() };
        assert!(facts.payouts[0].to.starts_with(prefix));
    }
    for chain in ["", "bitcoin", "eip155:1", "bip122:12a765e31ffd4059bada1e25190f6e98", Network::Solana.chain()] {
        assert_eq!(read(Edition::Two, chain).unwrap_err().reason(), Reason::ChainMismatch, "{chain}");
    }
    assert_eq!(read(Edition::One, Network::Bitcoin.chain()).unwrap_err().reason(), Reason::ParameterRange);
    let solana_wallet = tally_chains::Wallet { scheme: Scheme::Ed25519, ..owner.wallet() };
    let refused = solana_wallet.decode(Edition::Two, WalletKind::Psbt, Network::Bitcoin.chain(), &psbt);
    assert_eq!(refused.unwrap_err().reason(), Reason::KeyScheme);
}

#[test]
fn hsm_key_has_a_single_address() {
    let owner = Owner { has_children: false, ..Owner::of(AddressType::P2wpkh) };
    let mut psbt = owner.payment(&[AddressType::P2wpkh; 2]);
    psbt.inputs.iter_mut().for_each(|input| input.bip32_derivation.clear());
    psbt.outputs[1].bip32_derivation.clear();
    assert_eq!(change_path(&owner.facts(&psbt)), "m");
    assert_valid(&psbt, &owner.sign(&psbt.serialize()).transaction);
    let account = Account::new(&owner.wallet(), Network::Bitcoin.into()).unwrap();
    assert!(account.xpub().is_none() && !account.descriptor(AddressType::P2wpkh, "0").contains('*'));
    let below = Owner { has_children: true, ..owner.clone() }.payment(&[AddressType::P2wpkh]);
    assert_says(&owner.refusal(&below), &["TX_NOT_OURS", "a key in an HSM has no child keys"]);
}
