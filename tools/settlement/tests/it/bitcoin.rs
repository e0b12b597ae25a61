//! Signatures in Bitcoin transactions. Bitcoin Core's interpreter confirms that each test transaction is valid.

use bitcoin::consensus::serialize;
use bitcoin::hashes::{Hash as _, sha256d};
use bitcoin::key::{Keypair, TapTweak as _};
use bitcoin::opcodes::all::{OP_CHECKMULTISIG, OP_NOP};
use bitcoin::script::{Builder, PushBytesBuf};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, SecretKey, ecdsa};
use bitcoin::sighash::{Annex, Prevouts, SighashCache};
use bitcoin::{Amount, EcdsaSighashType, OutPoint, ScriptBuf, TapNodeHash, TapSighashType, TxIn, TxOut, Txid, Witness};
use std::convert::Infallible;
use tally_chains::bitcoin::AddressType;
use tally_domain::{Digest, ExactNetwork};
use tally_settlement::bitcoin::{BadTransaction, HeaderFields, KeyUse, Output, Transaction};

const OURS: u8 = 1;

fn secret(number: u8) -> SecretKey {
    SecretKey::from_slice(&[number; 32]).unwrap()
}

fn public(number: u8) -> PublicKey {
    secret(number).public_key(&Secp256k1::new())
}

fn pushes(stack: &[Vec<u8>]) -> ScriptBuf {
    stack
        .iter()
        .map(|item| PushBytesBuf::try_from(item.clone()).unwrap())
        .fold(Builder::new(), Builder::push_slice)
        .into_script()
}

/// A transaction whose second input spends the coin under test.
struct Spend {
    tx: bitcoin::Transaction,
    spent: Vec<TxOut>,
}

impl Spend {
    fn new(script: ScriptBuf, outputs: usize) -> Self {
        let input =
            |vout| TxIn { previous_output: OutPoint::new(Txid::from_byte_array([7; 32]), vout), ..TxIn::default() };
        let output = |script_pubkey, satoshis| TxOut { value: Amount::from_sat(satoshis), script_pubkey };
        let tx = bitcoin::Transaction {
            version: bitcoin::transaction::Version::TWO,
            lock_time: bitcoin::absolute::LockTime::ZERO,
            input: vec![input(0), input(1)],
            output: vec![output(AddressType::P2wpkh.script(&public(9)), 1_000); outputs],
        };
        Self { tx, spent: vec![output(ScriptBuf::new_p2a(), 240), output(script, 50_000)] }
    }

    fn digest(&self, code: &ScriptBuf, is_segwit: bool, kind: u8) -> Digest {
        let mut cache = SighashCache::new(&self.tx);
        if !is_segwit {
            return Digest(cache.legacy_signature_hash(1, code, kind.into()).unwrap().to_byte_array());
        }
        let mut data = Vec::new();
        let standard = EcdsaSighashType::from_consensus(kind.into());
        cache.segwit_v0_encode_signing_data_to(&mut data, 1, code, self.spent[1].value, standard).unwrap();
        data.splice(data.len() - 4.., [kind, 0, 0, 0]);
        Digest(sha256d::Hash::hash(&data).to_byte_array())
    }

    fn unlock(&mut self, stack: &[Vec<u8>], is_segwit: bool, redeem: Option<ScriptBuf>) {
        let input = &mut self.tx.input[1];
        if is_segwit {
            input.witness = Witness::from_slice(stack);
            input.script_sig = pushes(redeem.map(ScriptBuf::into_bytes).as_slice());
        } else {
            input.script_sig = pushes(stack);
        }
    }

    fn is_valid(&self) -> bool {
        let utxo = |TxOut { value, script_pubkey }: &TxOut| bitcoinconsensus::Utxo {
            script_pubkey: script_pubkey.as_bytes().as_ptr(),
            script_pubkey_len: script_pubkey.len() as u32,
            value: value.to_sat() as i64,
        };
        let utxos = self.spent.iter().map(utxo).collect::<Vec<_>>();
        let coin = &self.spent[1];
        let rules = bitcoinconsensus::VERIFY_ALL_PRE_TAPROOT | bitcoinconsensus::VERIFY_TAPROOT;
        let script = coin.script_pubkey.as_bytes();
        let raw = serialize(&self.tx);
        bitcoinconsensus::verify_with_flags(script, coin.value.to_sat(), &raw, Some(&utxos), 1, rules).is_ok()
    }

    fn parse(&self) -> Transaction {
        let output =
            |output: &TxOut| Output { script: output.script_pubkey.to_bytes(), satoshis: output.value.to_sat() };
        Transaction::parse(&serialize(&self.tx), self.spent.iter().map(output).collect()).unwrap()
    }

    /// What the transaction shows about the key that owns one script.
    fn uses(&self, watched: &ScriptBuf) -> Vec<KeyUse> {
        let owners = |script: &[u8]| Ok::<_, Infallible>(if script == watched.as_bytes() { vec![()] } else { vec![] });
        let transaction = self.parse();
        transaction.inputs(owners).unwrap().into_iter().flat_map(|input| input.keys).map(|((), used)| used).collect()
    }
}

fn sign(key: u8, digest: Digest) -> ecdsa::Signature {
    Secp256k1::new().sign_ecdsa(&Message::from_digest(digest.0), &secret(key))
}

fn encode(signature: ecdsa::Signature, kind: u8) -> Vec<u8> {
    [&signature.serialize_der()[..], &[kind]].concat()
}

fn single(
    address: AddressType,
    outputs: usize,
    kind: u8,
    change: fn(ecdsa::Signature) -> ecdsa::Signature,
) -> (Spend, Digest) {
    let key = public(OURS);
    let is_segwit = address != AddressType::P2pkh;
    let mut spend = Spend::new(address.script(&key), outputs);
    let digest = spend.digest(&AddressType::P2pkh.script(&key), is_segwit, kind);
    let redeem = (address == AddressType::P2shP2wpkh).then(|| AddressType::P2wpkh.script(&key));
    spend.unlock(&[encode(change(sign(OURS, digest)), kind), key.serialize().into()], is_segwit, redeem);
    (spend, digest)
}

const ECDSA_TYPES: [AddressType; 3] = [AddressType::P2pkh, AddressType::P2shP2wpkh, AddressType::P2wpkh];

/// With one output, `SIGHASH_SINGLE` has no output for the second input, and the legacy digest is a constant.
#[test]
fn every_hash_type_byte_is_verified() {
    for (address, outputs) in ECDSA_TYPES.into_iter().flat_map(|address| [(address, 1), (address, 2)]) {
        for kind in 0..=u8::MAX {
            let (spend, digest) = single(address, outputs, kind, |signature| signature);
            assert!(spend.is_valid(), "{address:?} {kind}");
            assert_eq!(spend.uses(&spend.spent[1].script_pubkey), [KeyUse::Signed(digest)], "{address:?} {kind}");
        }
    }
}

#[test]
fn malleated_transaction_has_the_same_digests() {
    let (original, digest) = single(AddressType::P2pkh, 1, 1, |signature| signature);
    let (mut changed, _) = single(AddressType::P2pkh, 1, 1, |signature| {
        let compact = signature.serialize_compact();
        let high = SecretKey::from_slice(&compact[32..]).unwrap().negate().secret_bytes();
        ecdsa::Signature::from_compact(&[&compact[..32], &high].concat()).unwrap()
    });
    changed.tx.input[1].script_sig.push_opcode(OP_NOP);
    assert!(changed.is_valid());
    assert_eq!(changed.uses(&changed.spent[1].script_pubkey), [KeyUse::Signed(digest)]);
    assert_ne!(changed.parse().id(), original.parse().id());
    assert_eq!(changed.parse().unsigned_digest(), original.parse().unsigned_digest());
}

#[test]
fn signature_of_another_transaction_or_key_is_not_verified() {
    for address in ECDSA_TYPES {
        let (mut spend, _) = single(address, 1, 1, |signature| signature);
        let script = spend.spent[1].script_pubkey.clone();
        assert_eq!(spend.uses(&address.script(&public(2))), []);
        spend.tx.output[0].value = Amount::ONE_SAT;
        assert_eq!(spend.uses(&script), [KeyUse::Unverified]);

        // An endpoint claims that a stranger's valid spend is from our script.
        let (mut spend, _) = single(address, 1, 1, |signature| signature);
        spend.spent[1].script_pubkey = address.script(&public(2));
        assert_eq!(spend.uses(&address.script(&public(2))), [KeyUse::Unverified]);
    }
}

#[test]
fn multisig_spend_counts_only_with_our_signature() {
    let keys = [2, OURS, 3]
        .into_iter()
        .fold(Builder::new().push_int(2), |script, key| script.push_slice(public(key).serialize()));
    let script = keys.push_int(3).push_opcode(OP_CHECKMULTISIG).into_script();
    let wrappings = [
        (script.to_p2sh(), false, None),
        (script.to_p2wsh(), true, None),
        (script.to_p2wsh().to_p2sh(), true, Some(script.to_p2wsh())),
    ];
    for (output, is_segwit, redeem) in wrappings {
        for signers in [[2, OURS], [OURS, 3], [2, 3]] {
            let mut spend = Spend::new(output.clone(), 2);
            // Each signer chooses a hash type of their own.
            let signatures = signers.map(|key| encode(sign(key, spend.digest(&script, is_segwit, key)), key));
            let ours = KeyUse::Signed(spend.digest(&script, is_segwit, OURS));
            spend.unlock(&[&[vec![]], &signatures[..], &[script.to_bytes()]].concat(), is_segwit, redeem.clone());
            assert!(spend.is_valid());
            let expected = if signers.contains(&OURS) { ours } else { KeyUse::NotNeeded };
            assert_eq!(spend.uses(&AddressType::P2wpkh.script(&public(OURS))), [expected]);
        }
    }
}

#[test]
fn key_that_a_script_repeats_is_examined_once() {
    let script = pushes(&vec![public(OURS).serialize().to_vec(); 20]);
    let mut spend = Spend::new(script.to_p2wsh(), 2);
    let digest = spend.digest(&script, true, 1);
    for (signer, expected) in [(2, KeyUse::NotNeeded), (OURS, KeyUse::Signed(digest))] {
        spend.unlock(&[encode(sign(signer, digest), 1), script.to_bytes()], true, None);
        assert_eq!(spend.uses(&AddressType::P2wpkh.script(&public(OURS))), [expected]);
    }
}

#[test]
fn taproot_key_path_with_every_hash_type_an_annex_and_a_tree() {
    let secp = Secp256k1::new();
    let trees = [None, Some(TapNodeHash::from_byte_array([5; 32]))];
    for (tree, annex) in trees.into_iter().flat_map(|tree| [(tree, None), (tree, Some(&[0x50, 1][..]))]) {
        for kind in [0, 1, 2, 3, 0x81, 0x82, 0x83] {
            let script = ScriptBuf::new_p2tr(&secp, public(OURS).x_only_public_key().0, tree);
            let mut spend = Spend::new(script.clone(), 2);
            let all = Prevouts::All(&spend.spent);
            let hash_type = TapSighashType::from_consensus_u8(kind).unwrap();
            let parsed_annex = annex.map(|annex| Annex::new(annex).unwrap());
            let digest = SighashCache::new(&spend.tx).taproot_signature_hash(1, &all, parsed_annex, None, hash_type);
            let digest = digest.unwrap().to_byte_array();
            let key = Keypair::from_secret_key(&secp, &secret(OURS)).tap_tweak(&secp, tree).to_keypair();
            let mut signature = secp.sign_schnorr_no_aux_rand(&Message::from_digest(digest), &key).serialize().to_vec();
            signature.extend(Some(kind).filter(|kind| *kind != 0));
            let stack: Vec<_> = [signature].into_iter().chain(annex.map(Vec::from)).collect();
            spend.unlock(&stack, true, None);
            assert!(spend.is_valid());
            assert_eq!(spend.uses(&script), [KeyUse::Signed(Digest(digest))]);
            spend.spent[1].value = Amount::ONE_SAT;
            assert_eq!(spend.uses(&script), [KeyUse::Unverified]);
        }
    }
}

#[test]
fn impossible_transactions_are_refused() {
    let raw = serialize(&Spend::new(ScriptBuf::new(), 1).tx);
    let parse =
        |raw: &[u8], satoshis, count| Transaction::parse(raw, vec![Output { script: vec![], satoshis }; count]).err();
    assert_eq!(parse(&raw, 1, 2), None);
    assert_eq!(parse(&[&raw[..], &[0]].concat(), 1, 2), Some(BadTransaction::Encoding));
    assert_eq!(parse(&raw, 1, 1), Some(BadTransaction::PreviousOutputs { inputs: 2, outputs: 1 }));
    assert_eq!(parse(&raw, Amount::MAX_MONEY.to_sat() + 1, 2), Some(BadTransaction::Amount));
}

#[test]
fn genesis_block_has_the_hash_that_names_the_network() {
    let coinbase = serialize(&bitcoin::constants::genesis_block(bitcoin::Network::Bitcoin).txdata[0]);
    let mut transactions = vec![Transaction::parse(&coinbase, vec![]).unwrap()];
    let header = HeaderFields { version: 1, parent: None, time: 1_231_006_505, bits: "1d00ffff", nonce: 2_083_236_893 };
    let name = |transactions: &[Transaction]| format!("bip122:{:.32}", header.block_hash(transactions).unwrap());
    assert_eq!(name(&transactions), ExactNetwork::Bitcoin.chain());
    transactions.push(Spend::new(ScriptBuf::new(), 1).parse());
    assert_ne!(name(&transactions), ExactNetwork::Bitcoin.chain());
}
