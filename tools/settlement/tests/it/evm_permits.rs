//! The signatures of permits and authorizations in call data. alloy hashes the messages and encodes the arguments.

use alloy_primitives::{Address, B256, Bytes, U256};
use alloy_sol_types::{Eip712Domain, SolStruct, SolValue as _, eip712_domain, sol};
use bitcoin::secp256k1::{Message, Secp256k1, SecretKey};
use tally_settlement::evm::{CallData, TokenEvent, TokenState};

sol! {
    struct Permit { address owner; address spender; uint256 value; uint256 nonce; uint256 deadline; }
    struct ReceiveWithAuthorization {
        address from; address to; uint256 value; uint256 validAfter; uint256 validBefore; bytes32 nonce;
    }
}

mod dai {
    alloy_sol_types::sol! {
        struct Permit { address holder; address spender; uint256 nonce; uint256 expiry; bool allowed; }
    }
}

const SPENDER: Address = Address::repeat_byte(2);
const AMOUNT: U256 = U256::from_limbs([500, 0, 0, 0]);
const DEADLINE: U256 = U256::MAX;

fn secret() -> SecretKey {
    SecretKey::from_slice(&[7; 32]).unwrap()
}

fn owner() -> Address {
    Address::from_raw_public_key(&secret().public_key(&Secp256k1::new()).serialize_uncompressed()[1..])
}

fn domain(chain: u64) -> Eip712Domain {
    eip712_domain! { name: "Token", chain_id: chain, }
}

/// Asserts that the signature is found in both of its encodings, inside another call, and only for its chain and owner.
fn assert_found(message: &impl SolStruct, arguments: &[u8], event: TokenEvent) {
    let digest = message.eip712_signing_hash(&domain(1));
    let signature = Secp256k1::new().sign_ecdsa_recoverable(&Message::from_digest(digest.0), &secret());
    let (parity, scalars) = signature.serialize_compact();
    let v = 27 + parity.to_i32() as u8;
    let as_words = [B256::with_last_byte(v).as_slice(), &scalars].concat();
    let as_bytes = Bytes::from([&scalars[..], &[v]].concat()).abi_encode();
    for signature in [as_words, as_bytes] {
        let data = CallData([&[9; 41][..], arguments, &signature, &[0; 28]].concat().into());
        let on = |chain| TokenState { domain: domain(chain).separator(), permits_used: 5 };
        assert!(data.names(|address| *address == owner()));
        assert_eq!(data.signed_digests(owner(), event, on(1)), [digest]);
        assert!(data.signed_digests(owner(), event, on(5)).is_empty());
        assert!(data.signed_digests(SPENDER, event, on(1)).is_empty());
    }
}

#[test]
fn an_erc_2612_permit_is_found_although_the_call_omits_its_nonce() {
    let permit = Permit { owner: owner(), spender: SPENDER, value: AMOUNT, nonce: U256::from(3), deadline: DEADLINE };
    let arguments = (owner(), SPENDER, AMOUNT, DEADLINE).abi_encode();
    assert_found(&permit, &arguments, TokenEvent::Approval { spender: SPENDER, amount: AMOUNT });
}

#[test]
fn a_dai_permit_is_found() {
    let permit = dai::Permit { holder: owner(), spender: SPENDER, nonce: U256::ZERO, expiry: DEADLINE, allowed: true };
    assert_found(&permit, &permit.abi_encode(), TokenEvent::Approval { spender: SPENDER, amount: U256::MAX });
}

#[test]
fn an_authorization_is_found() {
    let nonce = B256::repeat_byte(4);
    let message = ReceiveWithAuthorization {
        from: owner(),
        to: SPENDER,
        value: AMOUNT,
        validAfter: U256::ZERO,
        validBefore: DEADLINE,
        nonce,
    };
    assert_found(&message, &message.abi_encode(), TokenEvent::AuthorizationUsed { nonce });
}
