//! Bitcoin transactions as an RPC endpoint shows them. The input is the list of previous outputs, then the transaction.

use crate::Verdict;
use bitcoin::consensus::{deserialize, deserialize_partial, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::key::{Keypair, TapTweak as _};
use bitcoin::opcodes::all::OP_CHECKMULTISIG;
use bitcoin::script::{Builder, PushBytesBuf};
use bitcoin::secp256k1::{Message, Secp256k1};
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{Amount, EcdsaSighashType, OutPoint, TapSighashType, TxIn, TxOut, Txid, Witness, absolute, transaction};
use std::convert::Infallible;
use std::sync::LazyLock;
use tally_chains::bitcoin::AddressType;
use tally_domain::ExactNetwork;
use tally_settlement::bitcoin::{KeyUse, Output, Transaction};

/// A transaction with a P2PKH, a P2WPKH, a P2WSH and a Taproot input of one key.
struct Signed {
    spent: Vec<TxOut>,
    tx: bitcoin::Transaction,
    digests: Vec<[u8; 32]>,
}

static SIGNED: LazyLock<Signed> = LazyLock::new(|| {
    let secp = Secp256k1::new();
    let pair = Keypair::from_seckey_slice(&secp, &[1; 32]).unwrap();
    let key = pair.public_key();
    let value = Amount::from_sat(10_000);
    let all = EcdsaSighashType::All;
    let multisig = Builder::new().push_int(1).push_slice(key.serialize()).push_int(1).push_opcode(OP_CHECKMULTISIG);
    let [legacy, segwit, taproot] =
        [AddressType::P2pkh, AddressType::P2wpkh, AddressType::P2tr].map(|t| t.script(&key));
    let scripts = [legacy.clone(), segwit.clone(), multisig.as_script().to_p2wsh(), taproot];
    let spent = Vec::from(scripts.map(|script_pubkey| TxOut { value, script_pubkey }));
    let input = |vout| TxIn { previous_output: OutPoint::new(Txid::from_byte_array([7; 32]), vout), ..TxIn::default() };
    let version = transaction::Version::TWO;
    let lock_time = absolute::LockTime::ZERO;
    let mut tx = bitcoin::Transaction { version, lock_time, input: (0..4).map(input).collect(), output: spent.clone() };
    let mut cache = SighashCache::new(&tx);
    let digests = vec![
        cache.legacy_signature_hash(0, &legacy, 1).unwrap().to_byte_array(),
        cache.p2wpkh_signature_hash(1, &segwit, value, all).unwrap().to_byte_array(),
        cache.p2wsh_signature_hash(2, multisig.as_script(), value, all).unwrap().to_byte_array(),
        (cache.taproot_key_spend_signature_hash(3, &Prevouts::All(&spent), TapSighashType::Default).unwrap())
            .to_byte_array(),
    ];
    let message = |index: usize| Message::from_digest(digests[index]);
    let ecdsa = |index| [&secp.sign_ecdsa(&message(index), &pair.secret_key()).serialize_der()[..], &[1]].concat();
    let script_sig = Builder::new().push_slice(PushBytesBuf::try_from(ecdsa(0)).unwrap()).push_slice(key.serialize());
    tx.input[0].script_sig = script_sig.into_script();
    tx.input[1].witness = Witness::from_slice(&[ecdsa(1), key.serialize().into()]);
    tx.input[2].witness = Witness::from_slice(&[vec![], ecdsa(2), multisig.into_bytes()]);
    let schnorr = secp.sign_schnorr_no_aux_rand(&message(3), &pair.tap_tweak(&secp, None).to_keypair());
    tx.input[3].witness = Witness::from_slice(&[schnorr.serialize()]);
    Signed { spent, tx, digests }
});

pub fn transactions() -> Vec<Vec<u8>> {
    vec![[serialize(&SIGNED.spent), serialize(&SIGNED.tx)].concat()]
}

/// No input may yield a signature over a digest that the key has not signed, because that would freeze it.
pub fn transaction(input: &[u8]) -> Verdict {
    let Ok((spent, length)) = deserialize_partial::<Vec<TxOut>>(input) else {
        return Verdict::Refused("outputs".into());
    };
    let output = |output: TxOut| Output { satoshis: output.value.to_sat(), script: output.script_pubkey.into_bytes() };
    let parsed = Transaction::parse(&input[length..], spent.into_iter().map(output).collect());
    Verdict::from_result(parsed, |parsed| {
        let is_watched = |script: &[u8]| [0, 1, 3].iter().any(|i| SIGNED.spent[*i].script_pubkey.as_bytes() == script);
        let owners = |script: &[u8]| Ok::<_, Infallible>(if is_watched(script) { vec![()] } else { vec![] });
        let uses: Vec<_> = parsed.inputs(owners).unwrap().into_iter().flat_map(|input| input.keys).collect();
        let digests = uses.iter().filter_map(|(_, used)| if let KeyUse::Signed(d) = used { Some(d.0) } else { None });
        assert!(digests.clone().all(|digest| SIGNED.digests.contains(&digest)));
        if input == transactions()[0] {
            assert!(digests.clone().eq(SIGNED.digests.iter().copied()));
        }
        assert_eq!(serialize(&deserialize::<bitcoin::Transaction>(&input[length..]).unwrap()), input[length..]);
        assert!(parsed.describe(ExactNetwork::Bitcoin).bytes().all(|byte| (b' '..=b'~').contains(&byte)));
        format!("{} uses, {} signatures", uses.len(), digests.count())
    })
}
