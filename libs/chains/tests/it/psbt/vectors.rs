//! The vectors of BIP-174, 370, 371, 341, 322, 84 and 86.

use super::wallet::*;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::bip32::Xpub;
use bitcoin::consensus::deserialize;
use bitcoin::hashes::Hash as _;
use bitcoin::psbt::{Input, PsbtSighashType};
use bitcoin::{Psbt, TapNodeHash};
use serde_json::Value;
use tally_chain_tools::bitcoin::Account;
use tally_chains::bitcoin::{AddressType, PsbtFault, address, replacing};
use tally_chains::{ChainError, ProducedSignature, Wallet, assemble};
use tally_domain::facts::{Facts, SpendTerms};
use tally_domain::{DerivationPath, Digest, Edition, ExactNetwork, Scheme, WalletKind};

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../vectors/bips/bitcoin.json")).unwrap()
}

fn from_base64(value: &Value) -> Vec<u8> {
    BASE64_STANDARD.decode(value.as_str().unwrap()).unwrap()
}

fn from_hex(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().unwrap()).unwrap()
}

fn single(scheme: Scheme, public_key: Vec<u8>) -> Wallet {
    Wallet { scheme, public_key, chain_code: None, account: DerivationPath::default() }
}

#[test]
fn bip_174_and_bip_371_vectors_are_accepted_or_rejected_as_specified() {
    let vectors = vectors();
    for (bip, counts) in [("bip174", [5, 5]), ("bip371", [10, 6])] {
        let [invalid, valid] = ["invalid", "valid"].map(|which| vectors[bip][which].as_array().unwrap());
        assert_eq!([invalid.len(), valid.len()], counts);
        // `replacing` parses the whole PSBT and needs no key.
        for psbt in invalid.iter().map(from_base64) {
            assert!(replacing(&psbt, &psbt).is_err(), "{}", hex::encode(psbt));
        }
        for psbt in valid.iter().map(from_base64) {
            let mut marked = maps(&replacing(&psbt, &psbt).unwrap());
            marked[0].pop();
            assert_eq!(encode_maps(&marked), psbt);
        }
    }
}

#[test]
fn assembling_the_bip_371_signature_gives_the_published_signed_psbt() {
    let valid = &vectors()["bip371"]["valid"];
    let unsigned = from_base64(&valid[0]);
    let signed = Psbt::deserialize(&from_base64(&valid[1])).unwrap();
    let Input { tap_internal_key, tap_key_sig, witness_utxo, .. } = signed.inputs[0].clone();
    let wallet = single(Scheme::Taproot, [&[2][..], &tap_internal_key.unwrap().serialize()].concat());
    let jobs =
        wallet.decode(Edition::Two, WalletKind::Psbt, ExactNetwork::BitcoinTestnet.chain(), &unsigned).unwrap().jobs;
    let script = witness_utxo.unwrap().script_pubkey;
    let signature = tap_key_sig.unwrap().to_vec();
    let produced = ProducedSignature {
        public_key: &script.as_bytes()[2..],
        signed_bytes: jobs.first().to_sign.message(),
        signature: &signature,
    };
    let assembled = assemble(WalletKind::Psbt, &unsigned, &[produced]).unwrap();
    assert_eq!(Psbt::deserialize(&assembled.payload).unwrap(), signed);
    assert_valid(&signed, &assembled.transaction);
}

#[test]
fn lock_times_match_bip_370() {
    let owner = Owner::of(AddressType::P2wpkh);
    let mut psbt = owner.payment(&[AddressType::P2wpkh; 2]);
    psbt.unsigned_tx.input[0].sequence = bitcoin::Sequence::ZERO;
    for case in vectors()["bip370"].as_array().unwrap() {
        // The vectors have no coins, so their lock time requirements are copied into a PSBT that does.
        let theirs = maps(&from_base64(&case["psbt"]));
        let mut ours = maps(&version_two(&psbt, 0));
        let inputs = theirs.iter().skip(1).take_while(|map| map.iter().any(|(key, _)| *key == [0x0e]));
        for (map, ours) in inputs.zip(&mut ours[1..]) {
            ours.extend(map.iter().filter(|(key, _)| *key == [0x11] || *key == [0x12]).cloned());
        }
        match (owner.decode(&encode_maps(&ours)), case["lock_time"].as_u64()) {
            (Ok(tally_chains::Decoded { facts: Facts::Spend(facts), .. }), Some(expected)) => {
                assert!(
                    matches!(facts.terms, SpendTerms::Bitcoin { lock_time, .. } if u64::from(lock_time) == expected)
                );
                assert!(replacing(&from_base64(&case["psbt"]), &from_base64(&case["psbt"])).is_ok());
            }
            (Err(ChainError::Psbt(bad)), None) => assert_eq!(bad.fault, PsbtFault::LockTimes),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn outputs_and_digests_match_bip_341() {
    let vectors = &vectors()["bip341"];
    for output in vectors["outputs"].as_array().unwrap() {
        let root = (!output["merkle_root"].is_null())
            .then(|| TapNodeHash::from_slice(&from_hex(&output["merkle_root"])).unwrap());
        let coin = (from_hex(&output["script"]).into(), Input { tap_merkle_root: root, ..Input::default() });
        let psbt = spending(vec![coin], (vendor(), Default::default())).serialize();
        let wallet = single(Scheme::Taproot, [vec![2], from_hex(&output["internal_key"])].concat());
        let decoded = wallet.decode(Edition::Two, WalletKind::Psbt, ExactNetwork::Bitcoin.chain(), &psbt).unwrap();
        assert_eq!(decoded.jobs.first().to_sign.merkle_root(), root.map(|root| Digest(root.to_byte_array())));
    }
    let mut unsigned = Psbt::from_unsigned_tx(deserialize(&from_hex(&vectors["transaction"])).unwrap()).unwrap();
    for (input, spent) in unsigned.inputs.iter_mut().zip(vectors["spent"].as_array().unwrap()) {
        input.witness_utxo = Some(pay(spent["amountSats"].as_u64().unwrap(), from_hex(&spent["scriptPubKey"]).into()));
    }
    for case in vectors["inputs"].as_array().unwrap() {
        let index = case["index"].as_u64().unwrap() as usize;
        let kind = case["hash_type"].as_u64().unwrap() as u32;
        let mut psbt = unsigned.clone();
        psbt.inputs[index].sighash_type = Some(PsbtSighashType::from_u32(kind));
        let script = from_hex(&vectors["spent"][index]["scriptPubKey"]);
        let witness = from_hex(&case["witness"]);
        let produced = ProducedSignature {
            public_key: &script[2..],
            signed_bytes: &from_hex(&case["digest"]),
            signature: &witness[..64],
        };
        match assemble(WalletKind::Psbt, &psbt.serialize(), &[produced]) {
            Ok(signed) if kind <= 1 => {
                assert_eq!(
                    Psbt::deserialize(&signed.payload).unwrap().inputs[index].tap_key_sig.unwrap().to_vec(),
                    witness
                );
                let other = ProducedSignature { signed_bytes: &[7; 32], ..produced };
                assert_eq!(assemble(WalletKind::Psbt, &psbt.serialize(), &[other]), Err(ChainError::StraySignature));
            }
            Err(ChainError::Psbt(bad)) if kind > 1 => assert_eq!(bad.fault, PsbtFault::Sighash { kind }),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn bip_322_signatures_interoperate_with_other_implementations() {
    for (address, message, signature) in [
        (
            "bc1q9vza2e8x573nczrlzms0wvx3gsqjx7vavgkx0l",
            "",
            "AkcwRAIgM2gBAQqvZX15ZiysmKmQpDrG83avLIT492QBzLnQIxYCIBaTpOaD20qRlEylyxFSeEA2ba9YOixpX8z46TSDtS40ASECx/EgAxlkQpQ9hYjgGu6EBCPMVPwVIVJqO4XCsMvViHI=",
        ),
        (
            "bc1qqthe0hz8klx90e7stf6shclhsvqd5ly96pn53v",
            "2V6TUTMSH4VQ3Z7WZWKYD7DFNH",
            "AkgwRQIhALC6hdfxNy1n45d7UXSskRBdfZW0Al259E1kDMpipdYkAiAJPfZqb+WurZuf1apU5xeE6Igui9dvt5tihQLDvxlY1AEhAqbnruyo677ktQjio7XOchO3w51Dh9AbRVngha5jtNfT",
        ),
    ] {
        let bytes = BASE64_STANDARD.decode(signature).unwrap();
        let witness: bitcoin::Witness = deserialize(&bytes).unwrap();
        let wallet = single(Scheme::EcdsaSecp256k1, witness[1].into());
        let decoded = wallet
            .decode(Edition::Two, WalletKind::BitcoinMessage, ExactNetwork::Bitcoin.chain(), message.as_bytes())
            .unwrap();
        assert!(matches!(&decoded.facts, Facts::AddressProof(proof) if proof.address == address));
        let digest = decoded.jobs.first().to_sign.message();
        let signature = bitcoin::ecdsa::Signature::from_slice(&witness[0]).unwrap().signature;
        let key = bitcoin::secp256k1::PublicKey::from_slice(&witness[1]).unwrap();
        let signed = bitcoin::secp256k1::Message::from_digest_slice(digest).unwrap();
        bitcoin::key::Secp256k1::new().verify_ecdsa(&signed, &signature, &key).unwrap();
        let produced = ProducedSignature {
            public_key: &witness[1],
            signed_bytes: digest,
            signature: &signature.serialize_compact(),
        };
        assert_eq!(assemble(WalletKind::BitcoinMessage, message.as_bytes(), &[produced]).unwrap().payload, bytes);
    }
    for kind in [AddressType::P2wpkh, AddressType::P2tr] {
        let owner = Owner { account: vec![0, 7], ..Owner::of(kind) };
        let address = bitcoin::Address::from_script(&owner.address(kind, &[]).0, bitcoin::Network::Bitcoin).unwrap();
        let witness = BASE64_STANDARD.encode(owner.sign_as(WalletKind::BitcoinMessage, b"Hello World").payload);
        let verified =
            |message| bip322::verify_simple_encoded(&address.to_string(), message, &format!("smp{witness}")).ok();
        assert!(matches!(verified("Hello World"), Some(bip322::Verification::Valid { .. })));
        assert_eq!(verified("Hello world"), None);
    }
}

#[test]
fn addresses_match_bip_84_and_bip_86() {
    // The accounts of the mnemonic "abandon ... about".
    let secp = bitcoin::key::Secp256k1::new();
    let seed = "5eb00bbddcf069084889a8ab9155568165f5c453ccb85e70811aaed6f6da5fc19a5ac40b389cd370d086206dec8aa6c43daea6690f20ad3d8d48b2d2ce9e38e4";
    let master = bitcoin::bip32::Xpriv::new_master(bitcoin::NetworkKind::Main, &hex::decode(seed).unwrap()).unwrap();
    for (origin, kind, path, expected) in [
        ("84h/0h/0h", AddressType::P2wpkh, "m/0/0", "bc1qcr8te4kr609gcawutmrza0j4xv80jy8z306fyu"),
        ("84h/0h/0h", AddressType::P2wpkh, "m/1/0", "bc1q8c6fshw2dlwun7ekn9qwf37cu2rn755upcp6el"),
        ("86h/0h/0h", AddressType::P2tr, "m/0/0", "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr"),
    ] {
        let root = master.derive_priv(&secp, &origin.parse::<bitcoin::bip32::DerivationPath>().unwrap()).unwrap();
        let wallet = Owner { root, ..Owner::of(kind) }.wallet();
        let key = wallet.key_at(&DerivationPath::parse(path).unwrap()).unwrap();
        assert_eq!(address(&key, kind, ExactNetwork::Bitcoin).unwrap(), expected);
        let [main, test] =
            [ExactNetwork::Bitcoin, ExactNetwork::BitcoinSignet].map(|network| Account::new(&wallet, network).unwrap());
        assert_eq!(main.xpub().unwrap().parse::<Xpub>().unwrap().public_key, Xpub::from_priv(&secp, &root).public_key);
        let start = |key: Option<String>| key.unwrap()[..4].to_owned();
        let slip = [AddressType::P2wpkh, AddressType::P2shP2wpkh]
            .map(|kind| [start(main.slip132(kind)), start(test.slip132(kind))]);
        assert_eq!((start(test.xpub()), slip.concat().join(" ")), ("tpub".into(), "zpub vpub ypub upub".into()));
    }
}
