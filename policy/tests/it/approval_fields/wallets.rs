//! Samples of Bitcoin, Solana and Tron.

use super::Sample;
use crate::common::content::{Content, bytes, number, plain, tron, tron_encoded, tron_vectors, wallet};
use bitcoin::bip32::{ChildNumber, Fingerprint};
use bitcoin::secp256k1::PublicKey;
use bitcoin::{
    Amount, CompressedPublicKey, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, absolute, transaction,
};
use serde_json::{Value, json};
use tally_chains::solana::{address, parse_address, token_account};
use tally_domain::solana::SolanaTransaction;
use tally_domain::{DerivationPath, ExactNetwork, PayloadKind, Scheme, WalletFormat};

const KEY: &str = "0x1111111111111111111111111111111111111111111111111111111111111111";
const SOLANA_USDC: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
const TOKEN_PROGRAM: &str = "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA";

pub(super) fn all() -> Vec<Sample> {
    let bitcoin = |script: &str| {
        json!({
            "version": 1, "lockTime": 800_000, "coin": 0, "sequence": 5, "inputPath": 3, "inputAmount": 1_000_000,
            "script": script, "amount": 100_000, "changePath": 4, "changeAmount": 890_000, "memo": "invoice 7",
        })
    };
    let solana = json!({
        "path": "m/0/5", "blockhash": KEY, "nonceAccount": KEY.replace('1', "2"), "unitLimit": 200_000,
        "unitPrice": 1_000_000, "to": KEY.replace('1', "3"), "lamports": 5_000_000, "source": KEY.replace('1', "4"),
        "mint": alloy_primitives::hex::encode_prefixed(parse_address(SOLANA_USDC).unwrap()),
        "owner": KEY.replace('1', "5"), "units": 250, "memo": "invoice 7",
    });
    let mut opaque_solana = solana.clone();
    opaque_solana["call"] = json!({ "program": KEY.replace('1', "6"), "data": "0x0102" });
    let mut samples = vec![
        Sample::new("Bitcoin", bitcoin(&format!("0x0014{}", "11".repeat(20))), |bundle, tx| psbt(tx).shown(bundle)),
        Sample::new("opaque Bitcoin", bitcoin(&format!("0x21{}ac", "02".repeat(33))), |bundle, tx| {
            psbt(tx).shown(bundle)
        }),
        Sample::new("Solana", solana, |bundle, tx| solana_transaction(tx).shown(bundle)),
        Sample::new("opaque Solana", opaque_solana, |bundle, tx| solana_transaction(tx).shown(bundle)),
    ];
    for (name, network, scheme, format) in [
        ("address proof of Bitcoin", ExactNetwork::Bitcoin, Scheme::EcdsaSecp256k1, WalletFormat::BitcoinMessage),
        ("address proof of Solana", ExactNetwork::Solana, Scheme::Ed25519, WalletFormat::SolanaMessage),
    ] {
        samples.push(super::samples::signing(name, "0x48656c6c6f".into(), move |message| {
            let content = Content::new(PayloadKind::Wallet(format), bytes(message));
            Some(Content { scheme, chain: network.chain().into(), ..content })
        }));
    }
    let vectors = tron_vectors();
    for name in ["trx-memo", "trx-permission", "usdt", "usdt-with-trx", "mint", "delegate-period"] {
        let fields = vectors[name]["raw_data"].clone();
        samples.push(Sample::new(&format!("Tron {name}"), fields, |bundle, tx| tron(tx)?.shown(bundle)));
    }
    for name in ["trc10", "vote"] {
        let encoded = format!("0x{}", plain(&vectors[name]["raw_data_hex"])).into();
        samples.push(Sample::new("opaque Tron", encoded, |bundle, hex| tron_encoded(bytes(hex)).shown(bundle)));
    }
    samples
}

/// One input, a payment, change and a memo.
fn psbt(tx: &Value) -> Content {
    let own = |branch: u32, index: &Value| {
        let steps = vec![branch, number(index)];
        let key = wallet(Scheme::EcdsaSecp256k1, DerivationPath::default())
            .key_at(&DerivationPath::new(steps.clone()).unwrap());
        let key = PublicKey::from_slice(&key.unwrap()).unwrap();
        let origin = (Fingerprint::default(), steps.into_iter().map(ChildNumber::from).collect());
        (ScriptBuf::new_p2wpkh(&CompressedPublicKey(key).wpubkey_hash()), [(key, origin)].into())
    };
    let pay = |script_pubkey, amount: &Value| TxOut { value: Amount::from_sat(number(amount)), script_pubkey };
    let (input_script, input_paths) = own(0, &tx["inputPath"]);
    let (change_script, change_paths) = own(1, &tx["changePath"]);
    let parent = Transaction {
        version: transaction::Version::TWO,
        lock_time: absolute::LockTime::from_consensus(number(&tx["coin"])),
        input: vec![TxIn::default()],
        output: vec![pay(input_script, &tx["inputAmount"])],
    };
    let previous_output = OutPoint::new(parent.compute_txid(), 0);
    let memo = bitcoin::script::PushBytesBuf::try_from(plain(&tx["memo"]).into_bytes()).unwrap();
    let mut psbt = Psbt::from_unsigned_tx(Transaction {
        version: transaction::Version(number(&tx["version"])),
        lock_time: absolute::LockTime::from_consensus(number(&tx["lockTime"])),
        input: vec![TxIn { previous_output, sequence: Sequence(number(&tx["sequence"])), ..TxIn::default() }],
        output: vec![
            pay(bytes(&tx["script"]).into(), &tx["amount"]),
            pay(change_script, &tx["changeAmount"]),
            pay(ScriptBuf::new_op_return(memo), &0.into()),
        ],
    })
    .unwrap();
    psbt.inputs[0].non_witness_utxo = Some(parent);
    psbt.inputs[0].bip32_derivation = input_paths;
    psbt.outputs[1].bip32_derivation = change_paths;
    let content = Content::new(PayloadKind::Wallet(WalletFormat::Psbt), psbt.serialize());
    Content { chain: ExactNetwork::Bitcoin.chain().into(), ..content }
}

type Key = [u8; 32];

/// A durable nonce, a compute budget, payments in SOL and in a token, a memo, and any `call` of another program.
fn solana_transaction(tx: &Value) -> Content {
    let key = |value: &Value| -> Key { bytes(value).try_into().unwrap() };
    let named = |text: &str| parse_address(text).unwrap();
    let data = |tag: &[u8], amount: &Value| [tag, &number::<u64>(amount).to_le_bytes()].concat();
    let path = DerivationPath::parse(&plain(&tx["path"])).unwrap();
    let signer: Key = wallet(Scheme::Ed25519, path.clone()).key_at(&path).unwrap().try_into().unwrap();
    let budget = named("ComputeBudget111111111111111111111111111111");
    let destination = token_account(&key(&tx["owner"]), &key(&tx["mint"])).unwrap();
    let token_accounts = vec![key(&tx["source"]), key(&tx["mint"]), destination, signer];
    let mut instructions = vec![
        ([0; 32], vec![key(&tx["nonceAccount"]), [7; 32], signer], vec![4, 0, 0, 0]),
        (budget, vec![], [&[2][..], &number::<u32>(&tx["unitLimit"]).to_le_bytes()].concat()),
        (budget, vec![], data(&[3], &tx["unitPrice"])),
        ([0; 32], vec![signer, key(&tx["to"])], data(&[2, 0, 0, 0], &tx["lamports"])),
        (named(TOKEN_PROGRAM), token_accounts, [data(&[12], &tx["units"]), vec![6]].concat()),
        (named("MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr"), vec![], plain(&tx["memo"]).into_bytes()),
    ];
    instructions.extend(tx.get("call").map(|call| (key(&call["program"]), vec![signer], bytes(&call["data"]))));
    let described = SolanaTransaction {
        transaction: solana_message(signer, key(&tx["blockhash"]), &instructions),
        payees: vec![address(&key(&tx["owner"]))],
        ..SolanaTransaction::default()
    };
    let content = Content::new(PayloadKind::Wallet(WalletFormat::SolanaTransaction), described.to_bytes());
    Content { scheme: Scheme::Ed25519, chain: ExactNetwork::Solana.chain().into(), path, ..content }
}

fn solana_content(instructions: &[(Key, Vec<Key>, Vec<u8>)]) -> Content {
    let root = DerivationPath::default();
    let signer: Key = wallet(Scheme::Ed25519, root.clone()).key_at(&root).unwrap().try_into().unwrap();
    let transaction = solana_message(signer, [5; 32], instructions);
    let described = SolanaTransaction { transaction, ..SolanaTransaction::default() };
    let content = Content::new(PayloadKind::Wallet(WalletFormat::SolanaTransaction), described.to_bytes());
    Content { scheme: Scheme::Ed25519, chain: ExactNetwork::Solana.chain().into(), ..content }
}

#[test]
fn the_owner_of_a_new_token_account_is_shown_before_edition_4_too() {
    let initialize = (parse_address(TOKEN_PROGRAM).unwrap(), vec![[8; 32], [7; 32]], [&[18][..], &[9; 32]].concat());
    let content = solana_content(&[initialize]);
    let owner = format!("makes {} the owner of {}", address(&[9; 32]), address(&[8; 32]));
    for edition in [3, 4] {
        let shown = content.shown(&crate::common::content::policy(edition)).unwrap();
        assert_eq!([shown.signed.contains(&owner), shown.unsigned.contains(&owner)], [edition == 4, edition < 4]);
    }
}

/// A legacy message. An instruction is its program, its accounts and its data.
fn solana_message(signer: Key, blockhash: Key, instructions: &[(Key, Vec<Key>, Vec<u8>)]) -> Vec<u8> {
    let mut accounts = vec![signer];
    let mut index = |key: &Key| {
        if !accounts.contains(key) {
            accounts.push(*key);
        }
        accounts.iter().position(|other| other == key).unwrap() as u8
    };
    let mut compiled = vec![instructions.len() as u8];
    for (program, named, data) in instructions {
        compiled.extend([index(program), named.len() as u8]);
        compiled.extend(named.iter().map(&mut index));
        compiled.push(data.len() as u8);
        compiled.extend(data);
    }
    [&[1, 0, 0, accounts.len() as u8], accounts.as_flattened(), &blockhash, &compiled].concat()
}
