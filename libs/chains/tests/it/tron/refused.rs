//! Content that is refused before any rule sees it.

use super::*;
use tally_chains::reserves::{BadChallenge, Chain, Challenge};
use tally_chains::{decode_as, decode_hsm_as};
use tally_domain::{ExactHsmScheme, PayloadKind, Reason};

fn assert_refused(content: &[u8], reason: Reason, said: &str) {
    let error = decode(content, "m", &[]).unwrap_err();
    assert!(error.reason() == reason && error.to_string().contains(said), "{said}: {error}");
}

#[test]
fn only_the_canonical_encoding_is_accepted() {
    let trx = raw_data("trx");
    let appended = |field: &[u8]| [&trx, field].concat();
    for content in [
        // An unknown field, `scripts`, `auths`, a second `expiration`, and a memo after the last field.
        appended(&[0x98, 0x01, 0x01]),
        edited("trx", "7080a0", "6201007080a0"),
        edited("trx", "5a68", "4a005a68"),
        appended(&[0x40, 0x01]),
        appended(&[0x52, 0x01, 0x41]),
        // A padded number, and an explicit default value.
        edited("trx", "5a680801", "5a69088100"),
        appended(&[0x90, 0x01, 0x00]),
    ] {
        assert_refused(&content, Reason::TxUnparseable, "`raw_data` has an unknown field");
    }
    // The amount twice, and an unknown field, within the contract.
    for tail in ["188101187f", "1881012001"] {
        assert_refused(&edited("trx", "18c096b102", tail), Reason::TxUnparseable, "`TransferContract` has");
    }
    let contract = &trx[21..trx.len() - 7];
    let whole = bytes(&VECTORS["signed"]["trx"]);
    assert_refused(&appended(contract), Reason::TxUnparseable, "has 2 contracts");
    assert_refused(&trx[..21], Reason::TxUnparseable, "has 0 contracts");
    for content in [&trx[..trx.len() - 1], &whole, hex::encode(&trx).as_bytes(), VECTORS["trx"].to_string().as_bytes()]
    {
        assert_refused(content, Reason::TxUnparseable, "send the bytes of `raw_data_hex`");
    }
}

#[test]
fn values_that_the_chain_refuses_are_named() {
    let with = |name, field: &str, value: Value| rebuilt(name, |raw| fields(raw)[field] = value);
    for (content, said) in [
        (edited("trx", "5a680801", "5a68081f"), "type 31, which does not match"),
        (edited("trx", "0a02b2c3", "0a01b2"), "reference block"),
        (edited("trx", "4080fdccc4b134", ""), "`expiration` must be greater than 0"),
        (edited("trx", "12154119", "1215a019"), "`to_address` must be an address"),
        (with("trx", "amount", 0.into()), "`amount` must be greater than 0"),
        (with("trx", "amount", (-5).into()), "`amount` must be greater than 0"),
        (with("trx", "to_address", address("m").into()), "another account"),
        (with("usdt", "call_value", (-1).into()), "`call_value` must be 0 or more"),
        (with("delegate", "resource", "TRON_POWER".into()), "BANDWIDTH or ENERGY"),
        (with("undelegate", "lock", true.into()), "`UnDelegateResourceContract` has an unknown field"),
    ] {
        assert_refused(&content, Reason::TxUnparseable, said);
    }
}

#[test]
fn delegation_below_one_trx_is_refused_from_edition_four() {
    for (edition, name, sun, refusal) in [
        (Edition::Four, "delegate", TRX - 1, Some(Reason::TxUnparseable)),
        (Edition::Four, "delegate", TRX, None),
        (Edition::Four, "undelegate", 1, None),
        (Edition::Three, "delegate", 1, None),
    ] {
        let content = rebuilt(name, |raw| fields(raw)["balance"] = sun.into());
        let decoded = wallet("m").decode(edition, WalletFormat::TronTransaction, ExactNetwork::Tron.chain(), &content);
        assert_eq!(decoded.err().map(|error| error.reason()), refusal, "{name} {sun}");
    }
}

#[test]
fn oversized_content_says_how_much_fits() {
    let longest = rebuilt("trx", |raw| raw["data"] = "61".repeat(tron::MEMO_MAX_BYTES).into());
    assert_eq!(spend(&longest, "m", &[]).memos[0].len(), tron::MEMO_MAX_BYTES);
    let longer = hex::decode(hex::encode(longest).replacen("528008", "52810861", 1)).unwrap();
    assert_refused(&longer, Reason::Oversized, "the memo has 1025 bytes, but at most 1024 fit");
    assert_refused(&vec![0; tron::RAW_DATA_MAX_BYTES + 1], Reason::Oversized, "at most 61440 fit");
}

#[test]
fn every_contract_must_be_for_the_signing_address() {
    for name in ["trx", "usdt", "delegate", "permissions", "trc10", "rename", "set-id", "trx-permission"] {
        let error = decode(&raw_data(name), "m/0/7", &[]).unwrap_err();
        let said = format!("owner is {}, but the key's address at m/0/7 is {}", address("m"), address("m/0/7"));
        assert!(error.reason() == Reason::TxNotOurs && error.to_string().contains(&said), "{name}: {error}");
    }
}

#[test]
fn tron_needs_edition_three_a_tron_network_and_an_ecdsa_key() {
    let reason = |wallet: Wallet, edition, chain| {
        wallet.decode(edition, WalletFormat::TronTransaction, chain, &raw_data("trx")).unwrap_err().reason()
    };
    let tron = ExactNetwork::Tron.chain();
    assert_eq!(reason(wallet("m"), Edition::Two, tron), Reason::BundleEdition);
    assert_eq!(reason(wallet("m"), Edition::Three, ExactNetwork::Bitcoin.chain()), Reason::ChainMismatch);
    assert_eq!(reason(Wallet { scheme: Scheme::Taproot, ..wallet("m") }, Edition::Three, tron), Reason::KeyScheme);
    assert_eq!(Challenge::new(Chain::parse("tron").unwrap(), "Audit 1", None), Err(BadChallenge::Tron));
}

#[test]
fn transaction_is_not_signed_as_a_message_or_a_payment_file() {
    let as_message = |edition, scheme: ExactHsmScheme, content: &[u8]| {
        decode_hsm_as(edition, PayloadKind::Message, scheme, "", content).map_err(|error| error.reason())
    };
    // Tron keeps an unknown field in the bytes that it hashes.
    for content in [raw_data("trx"), [raw_data("permissions"), vec![0x98, 0x01, 0x01]].concat()] {
        assert_eq!(as_message(Edition::Three, ExactHsmScheme::EcdsaSecp256k1, &content), Err(Reason::TxType));
        assert!(as_message(Edition::Two, ExactHsmScheme::EcdsaSecp256k1, &content).is_ok());
        assert!(as_message(Edition::Three, ExactHsmScheme::EcdsaP256, &content).is_ok());
        let prefixed = decode_as(Edition::Three, PayloadKind::Message, Scheme::EcdsaSecp256k1, "", &content).unwrap();
        assert_ne!(prefixed.jobs.first().to_sign.digest(), Digest::of(&content));
    }
    let text = b"\nsee type.googleapis.com/protocol.TransferContract";
    assert!(as_message(Edition::Three, ExactHsmScheme::EcdsaSecp256k1, text).is_ok());

    let sample = include_str!("../../samples/pain.001.001.09.xml");
    let document = &sample[sample.find("<Document").unwrap()..];
    for edition in [Edition::One, Edition::Two, Edition::Three] {
        let as_file = |start: &str| {
            let file = format!("{start}{document}");
            decode_as(edition, PayloadKind::Iso20022, Scheme::EcdsaSecp256k1, "", file.as_bytes()).is_ok()
        };
        assert_eq!((as_file("\n"), as_file("\n\u{2}")), (true, false));
    }
}
