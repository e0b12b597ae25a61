//! Samples of EVM content, payment files, messages, raw digests and JWTs.

use super::Sample;
use crate::common::bundle::{STRANGER, USDC, VENDOR};
use crate::common::content::{
    Content, PAYMASTER, VAULT, batch_vectors, bytes, evm, evm_call, number, plain, typed, typed_document, wallet,
};
use serde_json::{Value, json};
use tally_chains::reserves::{Chain, Challenge};
use tally_domain::facts::{JwtFacts, PERMIT2};
use tally_domain::jwt::JwtContent;
use tally_domain::signatures::RawDigest;
use tally_domain::{DerivationPath, Digest, ExactNetwork, PayloadKind, Scheme};

const SAFE: &str = "0x5afe5afe5afe5afe5afe5afe5afe5afe5afe5afe";
const WORD: &str = "0x1111111111111111111111111111111111111111111111111111111111111111";
const ZERO: &str = "0x0000000000000000000000000000000000000000";

/// The attribution (ERC-8021) to the application `shop`.
const ATTRIBUTION: &str = "73686f70040080218021802180218021802180218021";

pub(super) fn all() -> Vec<Sample> {
    [transactions(), calls(), batches(), typed_data(), vec![payment_file()], other_content()]
        .into_iter()
        .flatten()
        .collect()
}

/// A sample of content to sign, together with the path and the note of its intent.
pub(super) fn signing(name: &str, fields: Value, build: impl Fn(&Value) -> Option<Content> + 'static) -> Sample {
    Sample::new(name, json!({ "content": fields, "path": "m/0/5", "note": "as agreed" }), move |bundle, all| {
        let path = DerivationPath::parse(&plain(&all["path"])).unwrap();
        Content { path, note: plain(&all["note"]), ..build(&all["content"])? }.shown(bundle)
    })
}

fn transaction(name: &str, fields: Value) -> Sample {
    signing(&format!("EVM {name}"), fields, |tx| Some(evm(tx)))
}

fn document(name: &str, fields: Value) -> Sample {
    signing(&format!("EVM {name}"), fields, |document| Some(typed(document)))
}

fn token_transfer() -> Value {
    json!({ "function": "transfer(address to,uint256 amount)", "to": VENDOR, "amount": 5 })
}

/// Each type of transaction, as a transfer, an unknown call and a contract creation.
fn transactions() -> Vec<Sample> {
    let access_list = json!([{ "address": USDC, "storageKey": WORD }]);
    let types = [
        ("legacy", json!({ "gasPrice": 20 })),
        ("EIP-2930", json!({ "gasPrice": 20, "accessList": access_list })),
        ("EIP-1559", json!({ "maxFeePerGas": 20, "maxPriorityFeePerGas": 1, "accessList": access_list })),
    ];
    let effects = [
        ("transfer", json!({ "to": VENDOR })),
        ("unknown call", json!({ "to": VENDOR, "data": "0xd0e30db00102" })),
        ("creation", json!({ "data": "0x60806040" })),
    ];
    let mut samples = Vec::new();
    for (kind, fees) in &types {
        for (name, effect) in &effects {
            let mut tx = json!({ "chainId": 1, "nonce": 7, "gas": 100_000, "value": 500 });
            let fields = [fees, effect].into_iter().flat_map(|part| part.as_object().unwrap().clone());
            tx.as_object_mut().unwrap().extend(fields);
            samples.push(transaction(&format!("{kind} {name}"), tx));
        }
    }
    samples
}

fn calls() -> Vec<Sample> {
    let approve = json!({ "function": "approve(address spender,uint256 amount)", "spender": VENDOR, "amount": 5 });
    let attributed = format!("{}{ATTRIBUTION}", plain(&token_transfer()));
    let calls = [
        ("token transfer", USDC, token_transfer()),
        ("transfer of an unlisted token", STRANGER, token_transfer()),
        ("attributed transfer", USDC, attributed.into()),
        ("approve", USDC, approve.clone()),
        ("approve of an unlisted token", STRANGER, approve.clone()),
        ("multicall", USDC, json!({ "function": "multicall(bytes[] calls)", "calls": [token_transfer(), approve] })),
        (
            "transferFrom",
            USDC,
            json!({
                "function": "transferFrom(address from,address to,uint256 amount)", "from": STRANGER, "to": VENDOR, "amount": 5,
            }),
        ),
        (
            "permit",
            USDC,
            json!({
                "function": "permit(address owner,address spender,uint256 amount,uint256 deadline,uint8 v,bytes32 r,bytes32 s)",
                "owner": STRANGER, "spender": VENDOR, "amount": 5, "deadline": 1_900_000_000, "v": 27, "r": WORD, "s": WORD,
            }),
        ),
        (
            "permit of DAI",
            USDC,
            json!({
                "function": "permit(address holder,address spender,uint256 permitNonce,uint256 expiry,bool allowed,uint8 v,bytes32 r,bytes32 s)",
                "holder": STRANGER, "spender": VENDOR, "permitNonce": 1, "expiry": 1_900_000_000, "allowed": true, "v": 27,
                "r": WORD, "s": WORD,
            }),
        ),
        (
            "approve of Permit2",
            PERMIT2,
            json!({
                "function": "approve(address token,address spender,uint160 amount,uint48 expiration)",
                "token": USDC, "spender": VENDOR, "amount": 5, "expiration": 1_900_000_000,
            }),
        ),
        (
            "setApprovalForAll",
            STRANGER,
            json!({
                "function": "setApprovalForAll(address operator,bool approved)", "operator": VENDOR, "approved": true,
            }),
        ),
        (
            "NFT transfer",
            STRANGER,
            json!({
                "function": "safeTransferFrom(address from,address to,uint256 id,bytes extra)",
                "from": SAFE, "to": VENDOR, "id": 5, "extra": "0x",
            }),
        ),
        (
            "NFT transfers",
            STRANGER,
            json!({
                "function": "safeBatchTransferFrom(address from,address to,uint256[] ids,uint256[] amounts,bytes extra)",
                "from": SAFE, "to": VENDOR, "ids": [1, 2], "amounts": [3, 4], "extra": "0x",
            }),
        ),
        (
            "call with an ABI",
            VAULT,
            json!({
                "function": "deposit(uint256 assets,address receiver)", "assets": 5, "receiver": VENDOR,
            }),
        ),
    ];
    calls.into_iter().map(|(name, to, data)| transaction(name, evm_call(to, "0", data))).collect()
}

fn batches() -> Vec<Sample> {
    let submit = |inner: Value| {
        let data = json!({
            "function": "execTransaction(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 \
                baseGas,uint256 gasPrice,address gasToken,address refundReceiver,bytes signatures)",
            "to": USDC, "value": 0, "data": inner, "operation": 0, "safeTxGas": 0, "baseGas": 0, "gasPrice": 0,
            "gasToken": ZERO, "refundReceiver": ZERO, "signatures": WORD,
        });
        evm_call(SAFE, "0", data)
    };
    let mut samples = vec![
        transaction("batch through execTransaction", submit(token_transfer())),
        transaction("opaque batch", submit("0xd0e30db0".into())),
    ];
    let mut vectors = batch_vectors();
    vectors["user operation 0.8, execute"]["typed"]["message"]["paymasterAndData"] =
        format!("{PAYMASTER}{}", "00".repeat(33)).into();
    // The samples above have the arguments of `execTransaction` by name, which its exceptions need.
    for (name, mut vector) in vectors.into_iter().filter(|(name, _)| !name.starts_with("execTransaction")) {
        let name = format!("batch {name}");
        if let Some(message) = vector.pointer_mut("/typed/message") {
            // viem adds it, and it is not signed.
            message.as_object_mut().unwrap().remove("signature");
        }
        samples.push(match vector.get("transaction") {
            Some(tx) => transaction(&name, tx.clone()),
            None => document(&name, vector["typed"].clone()),
        });
    }
    samples
}

fn typed_data() -> Vec<Sample> {
    let permit = "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)";
    let allowed = json!({ "owner": STRANGER, "spender": VENDOR, "value": 5, "nonce": 1, "deadline": 1_900_000_000 });
    let authorization = "TransferWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 \
        validBefore,bytes32 nonce)";
    let paid = json!({ "from": STRANGER, "to": VENDOR, "value": 5, "validAfter": 1, "validBefore": 9, "nonce": WORD });
    let mail = json!({ "to": VENDOR, "contents": "Hello", "numbers": [1, 2], "amount": 5 });
    let mut mail = typed_document("Mail(address to,string contents,uint256[] numbers,uint256 amount)", STRANGER, mail);
    mail["domain"]["salt"] = WORD.into();
    let mut unlisted_safe = batch_vectors()["SafeTx, one call"]["typed"].clone();
    unlisted_safe["domain"]["verifyingContract"] = STRANGER.into();
    let mut opaque_safe = batch_vectors()["SafeTx, one call"]["typed"].clone();
    opaque_safe["message"]["data"] = "0xd0e30db0".into();
    vec![
        document("typed data", mail),
        document("typed data, permit", typed_document(permit, USDC, allowed)),
        document("typed data, authorization", typed_document(authorization, USDC, paid)),
        document("typed data of an unlisted Safe", unlisted_safe),
        document("typed data of a Safe, opaque", opaque_safe),
    ]
}

/// Its fields are the texts of all elements of a sample that has most of the optional ones.
fn payment_file() -> Sample {
    let xml = include_str!("../../../../libs/chains/tests/samples/pain.001.001.09.xml");
    // With a control sum, nodes would refuse every other amount.
    let xml = xml.replace("<CtrlSum>20000</CtrlSum>", "");
    let mut open = Vec::new();
    let mut texts = Vec::new();
    for (tag, text) in xml.split('<').skip(2).map(|part| part.split_once('>').unwrap()) {
        match tag.strip_prefix('/') {
            Some(_) => drop(open.pop()),
            None => open.push(tag.split(' ').next().unwrap()),
        }
        texts.extend((!text.trim().is_empty()).then(|| json!({ open.join("."): text })));
    }
    signing("payment file", json!({ "texts": texts, "currency": "JPY" }), move |fields| {
        let texts = fields["texts"].as_array().unwrap().iter();
        let mut texts = texts.flat_map(|text| text.as_object().unwrap().values());
        let fill = |part: &str| match part.split_once('>') {
            Some((tag, text)) if !text.trim().is_empty() => format!("{tag}>{}", plain(texts.next().unwrap())),
            _ => part.to_owned(),
        };
        let xml = xml.split('<').map(fill).collect::<Vec<_>>().join("<");
        let xml = xml.replace("Ccy=\"JPY\"", &format!("Ccy={}", fields["currency"]));
        Some(Content::new(PayloadKind::Iso20022, xml.into_bytes()))
    })
}

fn other_content() -> Vec<Sample> {
    let of_kind = |kind| move |hex: &Value| Some(Content::new(kind, bytes(hex)));
    let digest = |hex: &Value| Digest::from_slice(&bytes(hex)).unwrap();
    let list =
        json!([{ "digest": WORD, "path": "m/0/5/1", "merkleRoot": WORD }, { "digest": WORD, "path": "m/0/5/2" }]);
    let claims = json!({
        "type": "at+jwt", "issuer": "us", "audiences": ["one", "two"], "subject": "you", "issuedAt": 1_800_000_000,
        "expiresAt": 1_800_000_600, "claims": ["scope"], "digest": WORD,
    });
    let bitcoin = || ExactNetwork::Bitcoin.chain().to_owned();
    vec![
        signing("message", "0x48656c6c6f".into(), of_kind(PayloadKind::Message)),
        signing("long binary message", format!("0x{}", "ff".repeat(65)).into(), of_kind(PayloadKind::PersonalMessage)),
        signing("BIP-137 message", "0x48656c6c6f".into(), move |hex| {
            Some(Content { chain: bitcoin(), ..Content::new(PayloadKind::Bip137Message, bytes(hex)) })
        }),
        signing("trial message", WORD.into(), of_kind(PayloadKind::Trial)),
        signing("proof of reserves", json!({ "challenge": "audit 7", "block": WORD }), |fields| {
            let key = wallet(Scheme::EcdsaSecp256k1, DerivationPath::default())
                .key_at(&DerivationPath::parse("m/0/5").unwrap())?;
            let chain = Chain::parse("eip155:1")?;
            let challenge = Challenge::new(chain, &plain(&fields["challenge"]), fields["block"].as_str()).ok()?;
            Some(Content::new(PayloadKind::TypedData, challenge.content(&tally_chains::evm_address(&key).ok()?)))
        }),
        signing("raw digest", WORD.into(), of_kind(PayloadKind::RawDigest)),
        signing(
            "raw digest with a Merkle root",
            format!("0x{}", "11".repeat(64)).into(),
            of_kind(PayloadKind::RawDigest),
        ),
        Sample::new("raw digests", list, move |bundle, list| {
            let entry = |one: &Value| RawDigest {
                digest: digest(&one["digest"]),
                path: DerivationPath::parse(&plain(&one["path"])).unwrap(),
                merkle_root: one.get("merkleRoot").map(digest),
            };
            let list: Vec<_> = list.as_array().unwrap().iter().map(entry).collect();
            Content::new(PayloadKind::RawDigests, RawDigest::encode_list(&list)).shown(bundle)
        }),
        signing("JWT", claims, move |jwt| {
            let texts = |name: &str| jwt[name].as_array().unwrap().iter().map(plain).collect();
            let facts = JwtFacts {
                token_type: plain(&jwt["type"]),
                issuer: plain(&jwt["issuer"]),
                audiences: texts("audiences"),
                subject: plain(&jwt["subject"]),
                issued_at: number(&jwt["issuedAt"]),
                expires_at: number(&jwt["expiresAt"]),
                claims: texts("claims"),
            };
            let content = JwtContent { algorithm: "ES256", facts, digest: digest(&jwt["digest"]).0.into() };
            Some(Content::new(PayloadKind::Jwt, content.to_bytes()))
        }),
    ]
}
