//! Requests with receiving paths, and Tron.

use crate::files::Files;
use tally_client::{ClientError, Profile, RequestParams, Signed, SignedIntent};
use tally_domain::{ContentKind, DerivationPath, Digest, KeyName, Network, PayloadKind, WalletFormat, WalletKind};

fn profile() -> Profile {
    Profile::load(&Files::new(&["https://127.0.0.1:7101".to_owned()]).path()).unwrap()
}

fn key() -> KeyName {
    KeyName::parse("exchange").unwrap()
}

fn deposits(indices: impl IntoIterator<Item = u32>) -> Vec<DerivationPath> {
    indices.into_iter().map(|index| DerivationPath::new(vec![0, index]).unwrap()).collect()
}

fn invalid_field(params: Result<RequestParams, ClientError>) -> &'static str {
    match params {
        Err(ClientError::Order { field, .. }) => field,
        other => panic!("{other:?}"),
    }
}

#[test]
fn receiving_paths_are_added_once_each_and_leave_the_transaction_unchanged() {
    let profile = profile();
    for params in [
        RequestParams::sign_evm(key(), "eip155:1", vec![2, 0xc0]),
        RequestParams::sign_typed_data(key(), "eip155:1", b"{}".to_vec()),
        RequestParams::sign_psbt(key(), Network::Bitcoin, vec![1]),
        RequestParams::sign_tron(key(), "tron-nile", vec![1]).unwrap(),
    ] {
        assert_eq!(params.clone().receiving_paths([]).unwrap(), params);
        let with_paths = params.clone().receiving_paths(deposits([9, 7, 9])).unwrap().receiving_paths(deposits([7, 1]));
        let [before, after] = [params, with_paths.unwrap()].map(|params| params.sign(&profile).unwrap());
        let before = before.intent();
        let after = after.intent();
        assert_eq!(after.transaction().unwrap().receiving_paths(), deposits([9, 7, 1]));
        assert_eq!(after.payload_kind().unwrap(), before.payload_kind().unwrap());
        assert_eq!((after.payload(), &after.chain, after.purpose), (before.payload(), &before.chain, before.purpose));
    }
}

#[test]
fn a_large_batch_with_the_most_paths_is_detached_and_can_be_stored() {
    let profile = profile();
    let batch = RequestParams::sign_evm(key(), "eip155:1", vec![7; 100_000]);
    let params = batch.clone().receiving_paths(deposits(0..500)).unwrap();
    let signed = params.clone().sign(&profile).unwrap();
    assert!(signed.intent().detached.is_some());
    assert!(params.matches_intent(&SignedIntent::from_bytes(&signed.to_bytes(), &profile).unwrap()));
    assert_eq!(batch.clone().sign(&profile).unwrap().intent().kind, ContentKind::EvmTransaction);
    assert_eq!(invalid_field(batch.receiving_paths(deposits(0..501))), "receiving_paths");
}

#[test]
fn only_transactions_have_receiving_paths() {
    for params in [
        RequestParams::sign_message(key(), vec![1]),
        RequestParams::sign_bitcoin_message(key(), Network::Bitcoin, vec![1]),
        RequestParams::sign_bip137(key(), Network::Bitcoin, vec![1]),
        RequestParams::retire_key(key()),
    ] {
        assert_eq!(invalid_field(params.receiving_paths(deposits([7]))), "receiving_paths");
    }
}

#[test]
fn a_tron_request_takes_only_a_tron_network() {
    for network in ["tron", "tron:728126428"] {
        let signed = RequestParams::sign_tron(key(), network, vec![1]).unwrap().sign(&profile()).unwrap();
        assert_eq!(signed.intent().chain, "tron:728126428");
        assert_eq!(signed.intent().payload_kind().unwrap(), PayloadKind::Wallet(WalletFormat::TronTransaction));
    }
    assert_eq!(invalid_field(RequestParams::sign_tron(key(), "bitcoin", vec![1])), "network");
}

#[test]
fn a_tron_result_is_recognised_even_without_its_payload() {
    let id = Digest::of(b"raw data").0;
    let listed = Signed {
        signature: vec![1; 64],
        recovery_id: 1,
        signed_payload: Vec::new(),
        public_key: vec![2; 33],
        rule: "sweeps".into(),
        home: None,
        certificate: Default::default(),
        signed_bytes: id.into(),
        signatures: Vec::new(),
        format: None,
        final_transaction: Vec::new(),
        transaction_id: Some(hex::encode(id)),
    };
    assert_eq!((listed.exact_format(), listed.ethereum_signature()), (Some("tron-transaction"), None));
    assert_eq!(listed.tron_signature().unwrap()[63..], [1, 28]);
    let psbt = Signed { format: Some(WalletKind::Psbt), ..listed.clone() };
    assert_eq!((psbt.exact_format(), psbt.tron_signature()), (Some("psbt"), None));
    let message = Signed { transaction_id: None, ..listed };
    assert_eq!((message.exact_format(), message.tron_signature()), (None, None));
}
