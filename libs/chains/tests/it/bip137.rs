//! BIP-137 messages, against published signatures and the `bitcoin` crate.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bitcoin::hashes::Hash as _;
use bitcoin::sign_message::signed_msg_hash;
use tally_chains::bitcoin::bip137::{BadSignature, verify};
use tally_chains::{ChainError, decode_as, decode_hsm};
use tally_domain::{Edition, ExactHsmScheme, Network, PayloadKind, Scheme};

const MESSAGE: &str = "This is an example of a signed message.";
const P2PKH: &str = "1F3sAm6ZtwLAUnj7d38pGFxtP3RVEvtsbV";
const TAPROOT: &str = "bc1p5cyxnuxmeuwuvkwfem96lqzszd02n6xdcjrs20cac6yqjjwudpxqkedrcr";

/// The signature of `P2PKH` in the README of bitcoinjs-message.
fn published() -> Vec<u8> {
    let text = "H9L5yLFjti0QTHhPyFrZCT1V/MMnBtXKmoiKDZ78NDBjERki6ZTQZdSMCtkgoNmp17By9ItJr8o7ChX0XxY91nk=";
    BASE64_STANDARD.decode(text).unwrap()
}

#[test]
fn signatures_of_other_wallets_verify_only_for_their_message_and_address() {
    // From the device tests of Trezor's firmware, and from the tests of Samourai, which writes Electrum's header.
    let trezor_p2sh = "23744de4516fac5c140808015664516a32fead94de89775cec7e24dbc24fe133075ac09301c4cc8e197bea4b6481661d5b\
                       8e9bf19d8b7b8a382ecdb53c2ee0750d";
    let samourai = "IJruGdQX+V6s+zvzTD3msz2l1obPchx19/bsefr+QGihcRArLSzXtkoUXA8k0NkBsIpFXGRxbG/s+eimZ+eGg70=";
    let other = "1JAd7XCBzGudGpJQSDSfpmJhiygtLQWaGL";
    for (address, message, signature) in [
        (P2PKH, MESSAGE, published()),
        ("3L6TyTisPBmrDAj6RoKmDzNnj4eQi54gD2", MESSAGE, hex::decode(trezor_p2sh).unwrap()),
        ("bc1qnxhkjd3kcjdzqz4u0m47xj3dne907cd8yg7qdr", "hello foo", BASE64_STANDARD.decode(samourai).unwrap()),
    ] {
        assert_eq!(verify(address, message.as_bytes(), &signature), Ok(()), "{address}");
        assert_eq!(verify(address, format!("{message}\n").as_bytes(), &signature), Err(BadSignature::Mismatch));
        assert_eq!(verify(other, message.as_bytes(), &signature), Err(BadSignature::Mismatch));
    }
}

#[test]
fn header_must_fit_the_address() {
    let check = |address, header: u8| verify(address, MESSAGE.as_bytes(), &[&[header], &published()[1..]].concat());
    assert_eq!((0..=255).filter(|header| check(P2PKH, *header).is_ok()).collect::<Vec<u8>>(), [31]);
    assert_eq!([26, 43].map(|header| check(P2PKH, header)), [Err(BadSignature::Form); 2]);
    assert_eq!(check(TAPROOT, 31), Err(BadSignature::AddressType));
    assert_eq!(check("1F3s", 31), Err(BadSignature::Address));
}

#[test]
fn only_ecdsa_keys_sign_and_their_digest_is_that_of_the_bitcoin_crate() {
    let kind = PayloadKind::Bip137Message;
    let chain = Network::Bitcoin.chain();
    // The length takes three bytes from 253 on.
    for message in [0, 1, 252, 253, 60_000].map(|length| "x".repeat(length)) {
        let decoded = decode_as(Edition::Three, kind, Scheme::EcdsaSecp256k1, chain, message.as_bytes()).unwrap();
        assert_eq!(decoded.jobs.digest().0, signed_msg_hash(&message).to_byte_array());
        assert_eq!(decode_hsm(kind, ExactHsmScheme::EcdsaSecp256k1, chain, message.as_bytes()), Ok(decoded));
    }
    let error = |edition, scheme, chain| decode_as(edition, kind, scheme, chain, b"x").unwrap_err();
    assert_eq!(error(Edition::Three, Scheme::Taproot, chain), ChainError::Bip137Scheme);
    assert_eq!(error(Edition::Two, Scheme::EcdsaSecp256k1, chain), ChainError::NeedsEditionThree);
    assert!(matches!(error(Edition::Three, Scheme::EcdsaSecp256k1, "eip155:1"), ChainError::Network { .. }));
}
