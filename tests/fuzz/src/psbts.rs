//! Fuzzes PSBTs under both editions that sign them. For accepted input, every satoshi must be accounted for, every path
//! must derive its output's address, and only the decoded content may be signed.

use crate::target::Verdict;
use bitcoin::bip32::{ChildNumber, Fingerprint};
use bitcoin::psbt::{Input, Output};
use bitcoin::secp256k1::PublicKey;
use bitcoin::{Address, Amount, OutPoint, Psbt, ScriptBuf, Transaction, TxIn, TxOut, absolute, transaction};
use tally_chains::bitcoin::{AddressType, address};
use tally_chains::{ChainError, Decoded, Wallet, assemble};
use tally_domain::facts::{Facts, Payout, SpendFacts, SpendTerms};
use tally_domain::{DerivationPath, Digest, Edition, ExactNetwork, Scheme, WalletKind};

/// The generator of secp256k1.
const KEY: &str = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";

/// The receiving path that each accepted PSBT is also tried with.
const RECEIVER: [u32; 2] = [0, 7];

fn wallet(scheme: Scheme) -> Wallet {
    let public_key = hex::decode(KEY).unwrap();
    Wallet { scheme, public_key, chain_code: Some(Digest([1; 32])), account: DerivationPath::default() }
}

fn path(steps: [u32; 2]) -> DerivationPath {
    DerivationPath::new(steps.into()).unwrap()
}

fn decode(wallet: &Wallet, edition: Edition, content: &[u8], to: &[DerivationPath]) -> Result<Decoded, ChainError> {
    wallet.decode_with_receivers(edition, WalletKind::Psbt.into(), ExactNetwork::Bitcoin.chain(), content, to)
}

fn outputs(facts: &SpendFacts) -> impl Iterator<Item = &Payout> {
    facts.payouts.iter().chain(&facts.retained)
}

/// Reads a PSBT, for a key of either scheme.
pub fn psbt(content: &[u8]) -> Verdict {
    let decode_with = |scheme| decode(&wallet(scheme), Edition::Three, content, &[]).map(|all| (wallet(scheme), all));
    let read = decode_with(Scheme::EcdsaSecp256k1).or_else(|first| decode_with(Scheme::Taproot).map_err(|_| first));
    let Ok((wallet, decoded)) = read else { return Verdict::refused(&read) };
    let unsigned = assemble(WalletKind::Psbt, content, &[]).unwrap();
    assert_eq!(unsigned.payload.len(), content.len(), "without signatures nothing is added or lost");
    assert!(assemble(WalletKind::Psbt, &[content, &[0]].concat(), &[]).is_err(), "trailing bytes are accepted");
    let older = decode(&wallet, Edition::Two, content, &[]);
    assert!(older.iter().all(|older| older.jobs == decoded.jobs), "the editions sign different digests");
    let Facts::Spend(facts) = decoded.facts else { return Verdict::Accepted("opaque".into()) };
    // The `bitcoin` crate reads only version 0, and also validates fields that do not concern a signer.
    if let Ok(reference) = Psbt::deserialize(content) {
        check_against(&reference, &facts);
    }
    let is_named = match decode(&wallet, Edition::Three, content, &[path(RECEIVER)]).map(|named| named.facts) {
        Ok(Facts::Spend(named)) => {
            assert!(outputs(&named).any(|one| one.paths.to == Some(path(RECEIVER))), "an unpaid receiver is accepted");
            check_paths(&wallet, &named);
            true
        }
        Err(ChainError::UnpaidReceiver { .. }) => false,
        other => panic!("a receiving path changes what the transaction is: {other:?}"),
    };
    check_paths(&wallet, &facts);
    let counts = [facts.payouts.len(), facts.retained.len(), facts.hints.len()];
    Verdict::Accepted(format!("{counts:?}, edition 2: {}, receiver: {is_named}", older.is_ok()))
}

fn check_against(reference: &Psbt, facts: &SpendFacts) {
    let tx = &reference.unsigned_tx;
    let sent: u64 = tx.output.iter().map(|output| output.value.to_sat()).sum();
    assert_eq!(outputs(facts).map(|one| one.amount).sum::<u128>(), u128::from(sent));
    assert_eq!(reference.fee().unwrap().to_sat(), facts.fee);
    let dust = tx.output.iter().filter(|output| output.value < output.script_pubkey.minimal_non_dust()).count();
    assert!(dust <= usize::from(facts.fee == 0), "dust that nodes do not relay is accepted");
    let SpendTerms::Bitcoin { inputs, exclusion_outpoint, .. } = &facts.terms else { panic!("not Bitcoin") };
    let spent = tx.input.iter().zip(reference.iter_funding_utxos());
    let signed: Vec<_> =
        spent.filter(|(_, coin)| coin.as_ref().unwrap().script_pubkey != ScriptBuf::new_p2a()).collect();
    assert_eq!(inputs.len(), signed.len());
    assert!(
        signed.iter().any(|(input, _)| bitcoin::consensus::serialize(&input.previous_output) == exclusion_outpoint)
    );
}

/// The examples have no multisig, and a mutation cannot produce a script's hash.
fn check_paths(wallet: &Wallet, facts: &SpendFacts) {
    assert!(facts.retained.iter().all(|one| one.paths.to.is_some()));
    for (to, path) in outputs(facts).filter_map(|one| Some((&one.to, one.paths.to.as_ref()?))) {
        let key = wallet.key_at(path).unwrap();
        let is_at = |kind: &AddressType| address(&key, *kind, ExactNetwork::Bitcoin).unwrap() == *to;
        assert!(AddressType::for_scheme(wallet.scheme).iter().any(is_at), "{path} does not derive {to}");
    }
}

/// One of the key's addresses, and what a PSBT says of it as an output.
fn own(kind: AddressType, steps: [u32; 2]) -> (ScriptBuf, Output) {
    let key = wallet(Scheme::Taproot).key_at(&path(steps)).unwrap();
    let script = |kind| {
        let address: Address<_> = address(&key, kind, ExactNetwork::Bitcoin).unwrap().parse().unwrap();
        address.assume_checked().script_pubkey()
    };
    let origin = (Fingerprint::default(), steps.map(ChildNumber::from).to_vec().into());
    let redeem_script = (kind == AddressType::P2shP2wpkh).then(|| script(AddressType::P2wpkh));
    let bip32_derivation = [(PublicKey::from_slice(&key).unwrap(), origin)].into();
    (script(kind), Output { redeem_script, bip32_derivation, ..Output::default() })
}

/// An amount at an address.
type Funds = (u64, (ScriptBuf, Output));

fn example(version: i32, coins: Vec<Funds>, payments: Vec<Funds>) -> Vec<u8> {
    let pay = |satoshis, script_pubkey| TxOut { value: Amount::from_sat(satoshis), script_pubkey };
    let version = transaction::Version(version);
    let lock_time = absolute::LockTime::ZERO;
    let spend = |(amount, (script, Output { redeem_script, bip32_derivation, .. })): Funds| {
        let previous =
            Transaction { version, lock_time, input: vec![TxIn::default()], output: vec![pay(amount, script)] };
        let spends = TxIn { previous_output: OutPoint::new(previous.compute_txid(), 0), ..TxIn::default() };
        (spends, Input { non_witness_utxo: Some(previous), redeem_script, bip32_derivation, ..Input::default() })
    };
    let (input, inputs) = coins.into_iter().map(spend).unzip();
    let (output, outputs) = payments.into_iter().map(|(amount, (script, map))| (pay(amount, script), map)).unzip();
    let unsigned = Psbt::from_unsigned_tx(Transaction { version, lock_time, input, output }).unwrap();
    Psbt { inputs, outputs, ..unsigned }.serialize()
}

/// Example PSBTs: one for each address type, three that need edition 3, and one in PSBT version 2.
pub fn psbts() -> Vec<Vec<u8>> {
    use AddressType::{P2pkh, P2shP2wpkh, P2tr, P2wpkh};
    let bare = |script| (script, Output::default());
    let payee = || bare(ScriptBuf::new().to_p2wsh());
    let anchor = || bare(ScriptBuf::new_p2a());
    let coin = |kind| (90_000, own(kind, [0, 0]));
    let payment = |kind| {
        let memo = bare(ScriptBuf::new_op_return(b"memo"));
        example(2, vec![coin(kind)], vec![(40_000, own(kind, [1, 0])), (40_000, payee()), (0, memo)])
    };
    let own_outputs = [own(P2pkh, [1, 0]), own(P2wpkh, [0, 100_001]), bare(own(P2wpkh, RECEIVER).0)];
    let of_edition_three = [
        example(2, vec![coin(P2wpkh)], own_outputs.map(|output| (20_000, output)).into()),
        example(3, vec![coin(P2wpkh)], vec![(90_000, payee()), (0, anchor())]),
        example(3, vec![(0, anchor()), coin(P2tr)], vec![(80_000, own(P2tr, [1, 0]))]),
    ];
    let root_script = "1600 14751e76e8199196d454941c45d1b3a323f1433bd6";
    let version_two = format!(
        "70736274ff 0102 0402000000 0104 0101 0105 0101 0106 0103 01fb 0402000000 00 0101 \
         1f905f010000000000{root_script} 010e 20{} 010f 0400000000 0112 0410270000 00 0103 08803801 0000000000 0104 \
         {root_script} 00",
        "ab".repeat(32)
    );
    let payments = [P2wpkh, P2shP2wpkh, P2pkh, P2tr].map(payment);
    payments.into_iter().chain(of_edition_three).chain([hex::decode(version_two.replace(' ', "")).unwrap()]).collect()
}
