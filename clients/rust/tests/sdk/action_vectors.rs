//! Checks this client against `clients/action-vectors.json`, which the other languages' SDKs also pass.

use crate::files::Files;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::Value;
use std::collections::BTreeMap;
use tally_client::{Profile, RequestParams};
use tally_domain::jwt::JwtContent;
use tally_domain::outcome::{Outcome, Progress};
use tally_domain::solana::SolanaTransaction;
use tally_domain::transaction::TransactionContent;
use tally_domain::{
    DerivationPath, Digest, EncryptionContext, ExactAction, ExactHsmKeySpec, ExactHsmScheme, ExactPurpose, KeyName,
    KeySpec, Network, NodeName, PayloadKind, PublicKey, Purpose, RequestId, Scheme, Threshold, UnixMillis,
    WalletFormat, WrapCall, WrappedKey,
};
use tally_proto::v1;
use tally_tokenization::Call;
use tally_tokenization::pan::Form;

fn vectors(name: &str) -> Vec<Value> {
    let all: Value = serde_json::from_str(include_str!("../../../action-vectors.json")).unwrap();
    all[name].as_array().unwrap().clone()
}

fn text<'a>(vector: &'a Value, name: &str) -> &'a str {
    vector[name].as_str().unwrap()
}

fn bytes(vector: &Value, name: &str) -> Vec<u8> {
    hex::decode(text(vector, name)).unwrap()
}

fn member<T: serde::de::DeserializeOwned>(vector: &Value, name: &str) -> T {
    serde_json::from_value(vector[name].clone()).unwrap()
}

fn context(vector: &Value) -> EncryptionContext {
    EncryptionContext::from_pairs(member::<BTreeMap<String, String>>(vector, "context")).unwrap()
}

/// Returns the wrapped data, after checking its text form and its header.
fn blob(vector: &Value) -> Vec<u8> {
    let blob = bytes(vector, "blob");
    assert_eq!(text(vector, "wrapped"), format!("tally-wrap:v1:{}", BASE64_URL_SAFE_NO_PAD.encode(&blob)));
    let label = WrappedKey::from_bytes(&blob).unwrap().label;
    assert_eq!(label.kek.as_str(), text(vector, "key"));
    assert_eq!((label.number.0, label.bytes), (member::<u32>(vector, "version"), member::<u16>(vector, "size")));
    blob
}

fn solana(key: KeyName, vector: &Value) -> RequestParams {
    let signers: Vec<Vec<u32>> = member(vector, "signers");
    let transaction = SolanaTransaction {
        transaction: bytes(vector, "transaction"),
        signers: signers.into_iter().map(|steps| DerivationPath::new(steps).unwrap()).collect(),
        payees: member(vector, "payees"),
        mints: member(vector, "mints"),
    };
    RequestParams::sign_solana(key, Network::of_chain(text(vector, "chain")).unwrap(), &transaction)
}

fn transaction(key: KeyName, vector: &Value) -> RequestParams {
    let kind = match text(vector, "format") {
        "evm-transaction" => PayloadKind::EvmTransaction,
        "typed-data" => PayloadKind::TypedData,
        other => PayloadKind::Wallet(WalletFormat::parse(other).unwrap()),
    };
    let paths: Vec<Vec<u32>> = member(vector, "receiving_paths");
    let paths = paths.into_iter().map(|steps| DerivationPath::new(steps).unwrap()).collect();
    let content = TransactionContent::new(kind, paths, bytes(vector, "transaction")).unwrap();
    RequestParams::exact(ExactAction::SIGN_TRANSACTION, key, Purpose::Transaction, content.to_bytes())
}

fn params(vector: &Value) -> RequestParams {
    let key = KeyName::parse(text(vector, "key")).unwrap();
    match text(vector, "call") {
        "generate_data_key" => RequestParams::generate_data_key(key, context(vector), member(vector, "size"), true),
        "wrap" => {
            let salt = bytes(vector, "salt").try_into().unwrap();
            let commitment = tally_domain::wrap::commitment(&salt, &bytes(vector, "plaintext"));
            RequestParams::wrapping(key, context(vector), WrapCall::Wrap { commitment, version: None })
        }
        "unwrap" => RequestParams::unwrap(key, context(vector), &blob(vector)),
        "rewrap" => RequestParams::rewrap(key, context(vector), &blob(vector), None),
        "create_key" => {
            let scheme = Scheme::parse(text(vector, "scheme")).unwrap();
            let threshold = Threshold::new(member(vector, "threshold"), member(vector, "signers")).unwrap();
            let purpose = Purpose::parse(text(vector, "key_purpose")).unwrap();
            RequestParams::create_key(key, KeySpec { scheme, threshold, purpose })
        }
        "create_hsm_key" => {
            let scheme = ExactHsmScheme::parse(text(vector, "scheme")).unwrap();
            let purpose = ExactPurpose::parse(text(vector, "key_purpose")).unwrap();
            let home = NodeName::parse(text(vector, "home")).unwrap();
            RequestParams::create_exact_hsm_key(key, &ExactHsmKeySpec::new(scheme, purpose, home).unwrap())
        }
        "reveal" => {
            let form = if member(vector, "full") { Form::Full } else { Form::Masked };
            let call = Call::Reveal { token: text(vector, "token").parse().unwrap(), form };
            RequestParams::tokens(key, text(vector, "reveal_purpose"), call)
        }
        "sign_solana_transaction" => solana(key, vector),
        "sign_transaction" => transaction(key, vector),
        "sign_jwt" => {
            let content = JwtContent::of_signing_input(text(vector, "signing_input").as_bytes()).unwrap();
            RequestParams::exact(ExactAction::SIGN_JWT, key, Purpose::Message, content.to_bytes())
        }
        other => panic!("unknown call {other}"),
    }
}

fn profile() -> Profile {
    Profile::load(&Files::new(&["https://127.0.0.1:7101".into()]).path()).unwrap()
}

#[test]
fn intents_match_the_action_vectors() {
    let profile = profile();
    for vector in vectors("actions") {
        let encoded = params(&vector).sign(&profile).unwrap().intent().to_bytes();
        let body = <v1::IntentBody as prost::Message>::decode(encoded.as_slice()).unwrap();
        let expected = ["action", "kind", "purpose"].map(|name| member::<u32>(&vector, name));
        assert_eq!([body.action, body.kind, body.purpose], expected, "{vector}");
        assert_eq!(hex::encode(body.content), text(&vector, "content"), "{vector}");
    }
}

#[test]
fn outcomes_match_the_action_vectors() {
    let profile = profile();
    for vector in vectors("outcomes") {
        let outcome = Outcome {
            cluster: profile.cluster.clone(),
            tenant: profile.tenant.clone(),
            client: profile.client.clone(),
            request_id: RequestId::from_hex(text(&vector, "request_id")).unwrap(),
            intent_digest: Digest::from_slice(&bytes(&vector, "intent_digest")).unwrap(),
            progress: Progress::parse(text(&vector, "outcome")).unwrap(),
            transaction: text(&vector, "reference").into(),
            at: UnixMillis(member(&vector, "at_ms")),
        };
        assert_eq!(hex::encode(outcome.to_bytes()), text(&vector, "body"), "{vector}");
    }
}

#[test]
fn thumbprints_match_the_action_vectors() {
    for vector in vectors("thumbprints") {
        let key = PublicKey::from_spki(&bytes(&vector, "public_key")).unwrap();
        assert_eq!(key.jwk_thumbprint(), text(&vector, "thumbprint"));
    }
}

#[test]
fn jwt_headers_match_the_action_vectors() {
    for vector in vectors("jwt_headers") {
        let mut header = tally_client::JwtHeader::default();
        header.kid = member(&vector["options"], "kid");
        header.typ = member(&vector["options"], "typ");
        header.x5t = member(&vector["options"], "x5t");
        let input = header.replace_in(&tally_domain::SecretBytes::new(b"old.claims".to_vec()), "ES256", "default");
        let expected = vector["text"].as_str().map(|text| format!("{}.claims", BASE64_URL_SAFE_NO_PAD.encode(text)));
        assert_eq!(header.check().ok().map(|()| input.expose()), expected.as_deref().map(str::as_bytes), "{vector}");
    }
}
