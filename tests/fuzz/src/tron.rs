//! Fuzzes Tron transactions and their files. A second, schema-less protobuf reader must find the same payment.

use crate::target::Verdict;
use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::Value;
use tally_chain_tools::tron::Unsigned;
use tally_chains::tron::format_address;
use tally_chains::{Wallet, decode_hsm};
use tally_domain::facts::{AssetRef, Facts, Payout};
use tally_domain::{DerivationPath, Digest, Edition, ExactHsmScheme, ExactNetwork, PayloadKind, Scheme, WalletFormat};

pub const DICTIONARY: &[&str] = &[
    "\"raw_data\"",
    "\"raw_data_hex\"",
    "\"transaction\"",
    "\"Permission_id\"",
    "\"call_value\"",
    "\"lock\"",
    "TransferContract",
    "TriggerSmartContract",
];

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../../libs/chains/tests/vectors/tron/transactions.json")).unwrap()
}

static WALLET: std::sync::LazyLock<Wallet> = std::sync::LazyLock::new(|| Wallet {
    scheme: Scheme::EcdsaSecp256k1,
    public_key: hex::decode(vectors()["public_key"].as_str().unwrap()).unwrap(),
    chain_code: Some(Digest([1; 32])),
    account: DerivationPath::default(),
});

/// The fields of a message, each as its number, its integer value and its bytes. They must be in ascending order.
struct Fields<'a>(Vec<(u32, u64, &'a [u8])>);

impl<'a> Fields<'a> {
    fn of(mut bytes: &'a [u8]) -> Self {
        let mut all = Vec::new();
        while !bytes.is_empty() {
            let (number, kind) = decode_key(&mut bytes).unwrap();
            let value = decode_varint(&mut bytes).unwrap();
            assert!(matches!(kind, WireType::Varint | WireType::LengthDelimited));
            let length = if kind == WireType::Varint { 0 } else { usize::try_from(value).unwrap() };
            all.push((number, value, bytes.split_off(..length).unwrap()));
        }
        assert!(all.is_sorted_by(|a, b| a.0 < b.0), "a field is repeated or out of order");
        Self(all)
    }

    fn get(&self, number: u32) -> (u64, &'a [u8]) {
        self.0.iter().find(|field| field.0 == number).map(|field| (field.1, field.2)).unwrap_or_default()
    }

    fn numbers(&self) -> Vec<u32> {
        self.0.iter().map(|field| field.0).collect()
    }
}

/// The payment of a contract, which must have no other field.
fn payment(contract: &Fields<'_>) -> (AssetRef, u128, String) {
    let value = Fields::of(Fields::of(contract.get(2).1).get(2).1);
    let address = |bytes: &[u8]| format_address(bytes.last_chunk().unwrap());
    assert_eq!(contract.numbers(), [1, 2]);
    if contract.get(1).0 == 1 {
        assert_eq!(value.numbers(), [1, 2, 3]);
        return (AssetRef::Native, value.get(3).0.into(), address(value.get(2).1));
    }
    let data = value.get(4).1;
    assert_eq!((contract.get(1).0, value.numbers(), data.len()), (31, vec![1, 2, 4], 68));
    assert!(data.starts_with(&[0xa9, 0x05, 0x9c, 0xbb]) && data[36..52] == [0; 16]);
    let amount = u128::from_be_bytes(*data.last_chunk().unwrap());
    (AssetRef::Contract(address(value.get(2).1)), amount, address(&data[..36]))
}

/// Decodes a `raw_data` as a node does.
pub fn transaction(content: &[u8]) -> Verdict {
    let read = WALLET.decode(Edition::Three, WalletFormat::TronTransaction, ExactNetwork::Tron.chain(), content);
    let Ok(decoded) = read else { return Verdict::refused(&read) };
    assert_eq!(decoded.jobs.first().to_sign.digest(), Digest::of(content));
    assert!(decode_hsm(PayloadKind::Message, ExactHsmScheme::EcdsaSecp256k1, "", content).is_err());
    assert_eq!(Unsigned::read(content).unwrap().raw_data(), content);
    let raw = Fields::of(content);
    match decoded.facts {
        Facts::Spend(facts) => {
            let [Payout { asset, amount, to, .. }] = facts.payouts.as_slice() else { panic!("{facts:?}") };
            assert_eq!((asset.clone(), *amount, to.clone()), payment(&Fields::of(raw.get(11).1)));
            assert!(*asset == AssetRef::Native || facts.fee > raw.get(18).0);
            Verdict::Accepted(format!("{} memos, token {}", facts.memos.len(), asset.contract().is_some()))
        }
        Facts::Opaque(facts) => {
            let kind = facts.instructions[0].split('.').next().unwrap();
            let url = Fields::of(Fields::of(raw.get(11).1).get(2).1).get(1).1;
            assert!(url.ends_with(format!(".{kind}").as_bytes()));
            Verdict::Accepted(format!("{kind} {}", facts.instructions.len()))
        }
        other => panic!("{other:?}"),
    }
}

/// Reads a client's file. The content must be the one that a JSON file states in hex and by its ID.
pub fn file(bytes: &[u8]) -> Verdict {
    let read = Unsigned::read(bytes);
    let Ok(unsigned) = &read else { return Verdict::refused(&read) };
    let document: Value = serde_json::from_slice(bytes).unwrap_or_default();
    for (member, actual) in [("raw_data_hex", unsigned.raw_data()), ("txID", &Digest::of(unsigned.raw_data()).0)] {
        let stated = document[member].as_str().filter(|_| document.get("transaction").is_none());
        let stated = stated.and_then(|digits| hex::decode(digits).ok()).filter(|stated| !stated.is_empty());
        assert!(stated.is_none_or(|stated| stated == actual), "{member} differs");
    }
    Verdict::Accepted(format!("{:?}", transaction(unsigned.raw_data())))
}

/// The transactions of TronWeb that the root key signs.
fn documents() -> Vec<Value> {
    let Value::Object(all) = vectors() else { panic!("the vectors are not an object") };
    let is_of_root = |(name, one): &(String, Value)| one.get("raw_data_hex").is_some() && name != "usdt-sweep";
    all.into_iter().filter(is_of_root).map(|(_, one)| one).collect()
}

pub fn transactions() -> Vec<Vec<u8>> {
    documents().iter().map(|one| hex::decode(one["raw_data_hex"].as_str().unwrap()).unwrap()).collect()
}

/// Whole documents, hex, and documents with only `raw_data`, in which a change is not refused as a mismatch.
pub fn files() -> Vec<Vec<u8>> {
    let all = vectors();
    let alone = ["trx-memo", "usdt-with-trc10", "delegate-period", "stake"];
    let alone = alone.map(|name| serde_json::json!({ "raw_data": all[name]["raw_data"] }));
    let others = [all["tronpy-usdt"].clone(), all["usdt"]["raw_data_hex"].clone()];
    documents().iter().chain(&alone).chain(&others).map(|one| one.to_string().into_bytes()).collect()
}
