//! Fuzzes PSBTs and Solana transactions. For accepted input, every satoshi must be accounted for, and only the decoded
//! content may be signed.

use crate::target::Verdict;
use bitcoin::bip32::{ChildNumber, Fingerprint};
use bitcoin::psbt::{Input, Output};
use bitcoin::secp256k1::PublicKey;
use bitcoin::{Address, Amount, OutPoint, Psbt, ScriptBuf, Transaction, TxIn, TxOut, absolute, transaction};
use tally_chains::bitcoin::{AddressType, address};
use tally_chains::{ChainError, Wallet, assemble, decode, solana};
use tally_domain::facts::{AssetRef, Facts};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, Digest, Edition, Network, PayloadKind, Scheme, WalletKind};

/// The generators of both curves.
const SECP256K1_KEY: &str = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";
const ED25519_KEY: &str = "5866666666666666666666666666666666666666666666666666666666666666";

fn wallet(scheme: Scheme) -> Wallet {
    let public_key = hex::decode(if scheme == Scheme::Ed25519 { ED25519_KEY } else { SECP256K1_KEY }).unwrap();
    Wallet { scheme, public_key, chain_code: Some(Digest([1; 32])), account: DerivationPath::default() }
}

/// Reads a PSBT, for a key of either scheme.
pub fn psbt(content: &[u8]) -> Verdict {
    let decode_with = |scheme, content: &[u8]| {
        wallet(scheme).decode(Edition::Two, WalletKind::Psbt, Network::Bitcoin.chain(), content)
    };
    let read = decode_with(Scheme::EcdsaSecp256k1, content)
        .or_else(|first| decode_with(Scheme::Taproot, content).map_err(|_| first));
    let Ok(decoded) = read else { return Verdict::refused(&read) };
    let unsigned = assemble(WalletKind::Psbt, content, &[]).unwrap();
    assert_eq!(unsigned.payload.len(), content.len(), "without signatures nothing is added or lost");
    assert!(assemble(WalletKind::Psbt, &[content, &[0]].concat(), &[]).is_err(), "trailing bytes are accepted");
    let Facts::Spend(facts) = decoded.facts else { return Verdict::Accepted("opaque".into()) };
    // The `bitcoin` crate reads only version 0, and also validates fields that do not concern a signer.
    if let Ok(reference) = Psbt::deserialize(content) {
        let sent: u64 = reference.unsigned_tx.output.iter().map(|output| output.value.to_sat()).sum();
        assert_eq!(facts.total_paid(&AssetRef::Native) + facts.retained(&AssetRef::Native), sent.into());
        assert_eq!(reference.fee().unwrap().to_sat(), facts.fee);
    }
    Verdict::Accepted(format!("{} paid, {} kept", facts.payouts.len(), facts.retained.len()))
}

/// Example PSBTs: one for each address type, and one in PSBT version 2.
pub fn psbts() -> Vec<Vec<u8>> {
    let example = |kind| {
        let wallet_output = |steps: [u32; 2]| {
            let key = wallet(Scheme::Taproot).key_at(&DerivationPath::new(steps.into()).unwrap()).unwrap();
            let script = |kind| {
                let address: Address<_> = address(&key, kind, Network::Bitcoin).unwrap().parse().unwrap();
                address.assume_checked().script_pubkey()
            };
            let origin = (Fingerprint::default(), steps.map(ChildNumber::from).to_vec().into());
            let redeem_script = (kind == AddressType::P2shP2wpkh).then(|| script(AddressType::P2wpkh));
            (script(kind), redeem_script, [(PublicKey::from_slice(&key).unwrap(), origin)].into())
        };
        let pay = |satoshis, script_pubkey| TxOut { value: Amount::from_sat(satoshis), script_pubkey };
        let tx = |input, output| Transaction {
            version: transaction::Version::TWO,
            lock_time: absolute::LockTime::ZERO,
            input,
            output,
        };
        let ((coin, redeem_script, bip32_derivation), (change, _, change_derivation)) =
            (wallet_output([0, 0]), wallet_output([1, 0]));
        let previous = tx(vec![TxIn::default()], vec![pay(90_000, coin)]);
        let spends = TxIn { previous_output: OutPoint::new(previous.compute_txid(), 0), ..TxIn::default() };
        let outputs = vec![
            pay(40_000, change),
            pay(40_000, ScriptBuf::new().to_p2wsh()),
            pay(0, ScriptBuf::new_op_return(b"memo")),
        ];
        let mut psbt = Psbt::from_unsigned_tx(tx(vec![spends], outputs)).unwrap();
        psbt.inputs[0] =
            Input { non_witness_utxo: Some(previous), redeem_script, bip32_derivation, ..Input::default() };
        psbt.outputs[0] = Output { bip32_derivation: change_derivation, ..Output::default() };
        psbt.serialize()
    };
    let root_script = "1600 14751e76e8199196d454941c45d1b3a323f1433bd6";
    let version_two = format!(
        "70736274ff 0102 0402000000 0104 0101 0105 0101 0106 0103 01fb 0402000000 00 0101 \
         1f905f010000000000{root_script} 010e 20{} 010f 0400000000 0112 0410270000 00 0103 08803801 0000000000 0104 \
         {root_script} 00",
        "ab".repeat(32)
    );
    let kinds = [AddressType::P2wpkh, AddressType::P2shP2wpkh, AddressType::P2pkh, AddressType::P2tr];
    kinds.map(example).into_iter().chain([hex::decode(version_two.replace(' ', "")).unwrap()]).collect()
}

/// Reads a transaction of Solana, or its message.
pub fn transaction(bytes: &[u8]) -> Verdict {
    let content = SolanaTransaction { transaction: bytes.into(), ..SolanaTransaction::default() }.to_bytes();
    let read =
        wallet(Scheme::Ed25519).decode(Edition::Two, WalletKind::SolanaTransaction, Network::Solana.chain(), &content);
    let Ok(decoded) = read else { return Verdict::refused(&read) };
    let message = decoded.jobs.first().to_sign.message();
    assert!(
        bytes.ends_with(message)
            && assemble(WalletKind::SolanaTransaction, &content, &[]).unwrap().payload.ends_with(message)
    );
    assert_eq!(decode(PayloadKind::Message, Scheme::Ed25519, "", message), Err(ChainError::SolanaTransaction));
    let Facts::Spend(facts) = decoded.facts else { return Verdict::Accepted("opaque".into()) };
    assert_eq!(facts.expires(), solana::expires(&content));
    Verdict::Accepted(format!(
        "{:?}",
        facts.payouts.iter().map(|one| (one.method, one.payee)).take(3).collect::<Vec<_>>()
    ))
}

/// A legacy message, a whole transaction, and a message of version 0, each with every instruction that is understood.
pub fn transactions() -> Vec<Vec<u8>> {
    let (payer, payee, mint): ([u8; 32], _, _) =
        (hex::decode(ED25519_KEY).unwrap().try_into().unwrap(), [3; 32], [4; 32]);
    let programs = [
        "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA",
        "ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL",
        "ComputeBudget111111111111111111111111111111",
        "MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr",
    ];
    let [source, destination] = [payer, payee].map(|owner| solana::token_account(&owner, &mint).unwrap());
    let mut accounts = vec![payer, payee, mint, source, destination, [0; 32]];
    accounts.extend(programs.map(|program| solana::parse_address(program).unwrap()));
    let instructions: [&[u8]; 8] = [
        &[5, 3, 1, 2, 0, 4, 4, 0, 0, 0],
        &[8, 0, 5, 2, 0, 1, 0, 0],
        &[8, 0, 9, 3, 1, 0, 0, 0, 0, 0, 0, 0],
        &[5, 2, 0, 1, 12, 2, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0],
        &[7, 6, 0, 4, 1, 2, 5, 6, 1, 1],
        &[6, 4, 3, 2, 4, 0, 10, 12, 7, 0, 0, 0, 0, 0, 0, 0, 6],
        &[6, 3, 3, 4, 0, 9, 3, 7, 0, 0, 0, 0, 0, 0, 0],
        &[9, 0, 2, b'h', b'i'],
    ];
    let message = [&[1, 0, 5, 10][..], accounts.as_flattened(), &[9; 32], &[8], &instructions.concat()].concat();
    vec![[&[1][..], &[0; 64], &message].concat(), [&[0x80][..], &message, &[0]].concat(), message]
}
