//! Messages: the EIP-191 prefix for ECDSA, the bytes themselves for Ed25519.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tally_chains::{ChainError, NotReadable, ToSign, decode, decode_as, decode_hsm, decode_hsm_as, not_readable};
use tally_domain::facts::{Facts, MessageFacts};
use tally_domain::{Digest, Edition, ExactHsmScheme, PayloadKind, Reason, Scheme};

/// The example of web3.js `accounts.hashMessage`, which other implementations test against too.
#[test]
fn ecdsa_messages_are_hashed_under_the_eip_191_prefix() {
    let d = decode(PayloadKind::Message, Scheme::EcdsaSecp256k1, "", b"Hello World").unwrap();
    let hash = hex::decode("a1de988600a42c4b4ab089b619297c17d53cffae5d5120d82d8a92d0bb3b78f2").unwrap();
    assert_eq!(d.jobs.first().to_sign, ToSign::Digest(Digest::from_slice(&hash).unwrap()));
    assert_eq!(d.facts, Facts::Message(MessageFacts { bytes: 11, text: true, on_behalf: None }));
}

#[test]
fn ed25519_messages_are_signed_as_they_are() {
    let d = decode(PayloadKind::Message, Scheme::Ed25519, "", &[0xff, 0x00]).unwrap();
    assert_eq!(d.jobs.first().to_sign, ToSign::Message(vec![0xff, 0x00]));
    assert_eq!(d.facts, Facts::Message(MessageFacts { bytes: 2, text: false, on_behalf: None }));
}

/// Contracts treat a signed 32-byte message as a digest (Safe's `eth_sign`, ERC-1271). A brute-force search can find a
/// digest that looks like text.
#[test]
fn unreadable_messages_and_possible_digests_are_not_text() {
    let text = |content: &[u8]| match decode(PayloadKind::Message, Scheme::EcdsaSecp256k1, "", content).unwrap().facts {
        Facts::Message(facts) => facts.text,
        _ => false,
    };
    for readable in
        ["x", "example.com wants you to sign in:\r\n\t0x1\n", "Zwei H\u{e4}lften \u{1f42f}", &"0".repeat(64)]
    {
        assert!(text(readable.as_bytes()), "{readable}");
    }
    for hidden in ["\0", "a\u{1b}[8m", "a\u{7f}", "a\u{85}", &"a".repeat(32), &"\u{e4}".repeat(16)] {
        assert!(!text(hidden.as_bytes()), "{hidden:?}");
    }
    let by_hsm = decode_hsm(PayloadKind::Message, ExactHsmScheme::EcdsaP256, "", &[b'a'; 32]).unwrap().facts;
    assert_eq!(by_hsm, Facts::Message(MessageFacts { bytes: 32, text: false, on_behalf: None }));
}

#[test]
fn empty_messages_and_messages_for_a_chain_are_refused() {
    for scheme in [Scheme::EcdsaSecp256k1, Scheme::Ed25519, Scheme::Taproot] {
        let e = decode(PayloadKind::Message, scheme, "", b"").unwrap_err();
        assert_eq!((e.reason(), e), (Reason::Malformed, ChainError::Empty));
        let e = decode(PayloadKind::Message, scheme, "eip155:1", b"x").unwrap_err();
        assert_eq!((e.reason(), e), (Reason::Malformed, ChainError::MessageForChain));
    }
}

#[test]
fn non_text_message_reports_the_reason_and_position() {
    let why = |content: &[u8]| {
        not_readable(Edition::Two, content).map(|why| format!("{why}: {}", why.advice())).unwrap_or_default()
    };
    assert_eq!(why(b"0e9d55f1c2a74b6088d3aa7e1f20b94c"), "32 bytes may be a digest: add a word or take one out");
    assert_eq!(why(b"Caf\xe9 Mosel"), "not UTF-8 (byte 4 is 0xE9): save it as UTF-8");
    assert_eq!(why(b"\xff\xfeh\0i\0"), "not UTF-8, but UTF-16 or UTF-32: save it as UTF-8");
    assert_eq!(why(b"h\0i\0"), "not UTF-8, but UTF-16 or UTF-32: save it as UTF-8");
    assert_eq!(why(b"so\x1b[2K"), "it has control characters (U+001B at byte 3): leave them out");
    // A byte-order mark or CRLF added by an editor is signed unchanged and still counts as text.
    assert_eq!((why(b"\xef\xbb\xbfhello"), why(b"hello\r\n")), (String::new(), String::new()));
}

/// `StdSignDoc` of the Cosmos SDK, which chains check as SHA-256 of it, or under the prefix of EIP-191
/// (`SIGN_MODE_EIP_191`); and a transaction of MultiversX, which Ed25519 signs as JSON.
#[test]
fn message_that_a_chain_accepts_as_a_transaction_is_not_text() {
    let send = r#"{"account_number":"9","chain_id":"interwoven-1","fee":{"amount":[],"gas":"90000"},"memo":"","msgs":[{"type":"cosmos-sdk/MsgSend","value":{}}],"sequence":"3"}"#;
    let spaced = "\u{feff} {\n \"msgs\": [],\r\n \"fee\": {},\t\"chain_id\": \"x\" }\n";
    let without_fee = r#"{"msgs":[{"outputs":[]}],"ch\u0061in_id":"bnbchain-1000","source":"0"}"#;
    // Deeper than recursive readers go.
    let deep = format!(r#"{{"chain_id":"x","fee":{{}},"memo":{}{},"msgs":[]}}"#, "[".repeat(500), "]".repeat(500));
    let cosmos = Some(NotReadable::Transaction { chains: "Cosmos" });
    for text in [send, spaced, without_fee, &deep] {
        assert_eq!(not_readable(Edition::Two, text.as_bytes()), cosmos, "{text}");
        // Edition 1 still treats it as text, so that older nodes reach the same decision.
        assert_eq!(not_readable(Edition::One, text.as_bytes()), None, "{text}");
    }
    let esdt = r#"{"nonce":7,"value":"10000000000000000000","receiver":"erd1r","sender":"erd1s","gasPrice":1000000000,"gasLimit":70000,"chainID":"1","version":1}"#;
    assert_eq!(not_readable(Edition::Two, esdt.as_bytes()), Some(NotReadable::Transaction { chains: "MultiversX" }));
    for text in
        [r#"{"chain_id":"x","memo":"msgs and fee"}"#, r#"[{"chain_id":1,"msgs":[],"fee":0}]"#, "{chain_id, msgs, fee}"]
    {
        assert_eq!(not_readable(Edition::Two, text.as_bytes()), None, "{text}");
    }
}

/// A transfer of 1.5 SOL as the official library (`solana-message`, through solders 0.29) writes it: without a version,
/// as version 0, the same with a table of accounts, as version 1, and that with a fee.
fn solana_messages() -> [Vec<u8>; 5] {
    let key = |byte: &str| byte.repeat(32);
    let payer = key("11");
    let payee = key("22");
    let system = key("00");
    let hash = key("33");
    let table = key("44");
    let data = "02000000002f685900000000";
    let pay = format!("0c{data}");
    let plain = format!("01000103{payer}{payee}{system}{hash}0102020001{pay}");
    let looked_up = format!("8001000102{payer}{system}{hash}0101020002{pay}01{table}010000");
    let v1 = |mask: &str, settings: &str| {
        format!("81010001{mask}000000{hash}0103{payer}{payee}{system}{settings}02020c000001{data}")
    };
    let all = [plain.clone(), format!("80{plain}00"), looked_up, v1("00", ""), v1("07", "881300000000000010270000")];
    all.map(|message| hex::decode(message).unwrap())
}

#[test]
fn no_ed25519_key_signs_a_transaction_of_solana_as_a_message() {
    for (nth, message) in solana_messages().into_iter().enumerate() {
        for edition in [Edition::One, Edition::Two] {
            let by_shares = decode_as(edition, PayloadKind::Message, Scheme::Ed25519, "", &message).unwrap_err();
            assert_eq!((by_shares.reason(), &by_shares), (Reason::TxType, &ChainError::SolanaTransaction), "{nth}");
            let by_hsm = decode_hsm_as(edition, PayloadKind::Message, ExactHsmScheme::Ed25519, "", &message);
            assert_eq!(by_hsm, Err(ChainError::SolanaTransaction), "{nth}");
        }
        // Solana's off-chain message format starts with a byte that no transaction starts with.
        let off_chain = [&b"\xffsolana offchain\x00"[..], &message].concat();
        assert!(decode(PayloadKind::Message, Scheme::Ed25519, "", &off_chain).is_ok());
        // Once hashed or prefixed, the bytes are no longer a transaction.
        assert!(decode(PayloadKind::Message, Scheme::EcdsaSecp256k1, "", &message).is_ok());
        assert!(decode_hsm(PayloadKind::Message, ExactHsmScheme::EcdsaP256, "", &message).is_ok());
        // With one byte more or less, validators would not accept it as a transaction.
        assert!(decode(PayloadKind::Message, Scheme::Ed25519, "", &message[1..]).is_ok(), "{nth}");
        assert!(decode(PayloadKind::Message, Scheme::Ed25519, "", &[&message[..], b"\n"].concat()).is_ok(), "{nth}");
    }
}

/// Text can start like a transaction with nine signers (a tab) or ten, but then it names more accounts than fit in a
/// packet.
#[test]
fn text_with_a_solana_header_names_more_accounts_than_fit_in_a_packet() {
    for start in ["\t", "\n\t\t ", "\n\t\t!", "\r\n\t ", "    ", "{\"a\""] {
        for more in 0..1_400 {
            let text = format!("{start}{}", " ".repeat(more));
            assert!(decode(PayloadKind::Message, Scheme::Ed25519, "", text.as_bytes()).is_ok(), "{text:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(6), ..ProptestConfig::default() })]

    #[test]
    fn text_is_never_taken_for_a_transaction_of_solana(
        start in "[\t\n\r -~]{0,8}", rest in proptest::collection::vec("[\t\n\r -~\u{a0}-\u{ff}]{1,400}", 0..5),
    ) {
        let text = format!("{start}{}", rest.concat());
        prop_assume!(!text.is_empty());
        prop_assert!(decode(PayloadKind::Message, Scheme::Ed25519, "", text.as_bytes()).is_ok());
    }
}
