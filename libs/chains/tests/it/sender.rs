//! Permits, authorizations and logins name the account that has to sign them, which may not be the key's own.

use crate::common::typed::*;
use serde_json::{Value, json};
use tally_chains::{decode, evm_address};
use tally_domain::facts::{Facts, OnBehalf};
use tally_domain::{Edition, PayloadKind, Scheme};

fn key() -> Vec<u8> {
    let key = k256::ecdsa::SigningKey::from_slice(&[0x46; 32]).unwrap();
    key.verifying_key().to_sec1_point(true).as_bytes().to_vec()
}

fn on_behalf(edition: Edition, kind: PayloadKind, content: &str) -> Option<OnBehalf> {
    let chain = if kind == PayloadKind::TypedData { "eip155:1" } else { "" };
    let decoded = decode(kind, Scheme::EcdsaSecp256k1, chain, content.as_bytes()).unwrap();
    let other = match decoded.with_signer_facts(edition, content.as_bytes(), || Some(key())).facts {
        Facts::TypedData(typed) => typed.on_behalf,
        Facts::Message(message) => message.on_behalf,
        other => panic!("{other:?}"),
    };
    other.map(|other| *other)
}

fn document(primary_type: &str, types: &[(&str, &str)], message: &Value) -> String {
    let domain = json!({ "name": "Coin", "version": "1", "chainId": 1, "verifyingContract": ALICE });
    let types = json!({ primary_type: members(types) });
    json!({ "types": types, "primaryType": primary_type, "domain": domain, "message": message }).to_string()
}

fn permit(owner: &str) -> String {
    let types = [
        ("address", "owner"),
        ("address", "spender"),
        ("uint256", "value"),
        ("uint256", "nonce"),
        ("uint256", "deadline"),
    ];
    document("Permit", &types, &json!({ "owner": owner, "spender": ALICE, "value": "5", "nonce": 0, "deadline": "9" }))
}

fn cancellation(authorizer: &str) -> String {
    let types = [("address", "authorizer"), ("bytes32", "nonce")];
    document("CancelAuthorization", &types, &json!({ "authorizer": authorizer, "nonce": MAX }))
}

/// The example of EIP-4361, shortened.
fn login(account: &str) -> String {
    format!(
        "example.com wants you to sign in with your Ethereum account:\n{account}\n\nI accept the terms.\n\n\
         URI: https://example.com/login\nVersion: 1\nChain ID: 1\nNonce: 32891756\nIssued At: 2021-09-30T16:25:24Z"
    )
}

#[test]
fn sender_mismatch_error_names_both_accounts() {
    let own = evm_address(&key()).unwrap();
    let both = OnBehalf { account: ALICE.into(), signer: own.to_lowercase() };
    let typed = PayloadKind::TypedData;
    let message = PayloadKind::PersonalMessage;
    let write_for: [fn(&str) -> String; 3] = [permit, cancellation, login];
    for (kind, write) in [typed, typed, message].into_iter().zip(write_for) {
        assert_eq!(on_behalf(Edition::Two, kind, &write(ALICE)), Some(both.clone()));
        assert_eq!(on_behalf(Edition::Two, kind, &write(&own)), None);
        assert_eq!(on_behalf(Edition::One, kind, &write(ALICE)), None);
    }
    // Other typed data has owners, too, who sign nothing.
    let order = document("Order", &[("address", "owner")], &json!({ "owner": ALICE }));
    assert_eq!(on_behalf(Edition::Two, typed, &order), None);
    assert_eq!(on_behalf(Edition::Two, message, &format!("Pay to\n{ALICE}")), None);
}
