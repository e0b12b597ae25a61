//! What edition 4 shows of opaque content, raw digests and payment files, what older editions show beside their text,
//! and what rules see of opaque content.

use crate::common::bundle::{EVENING, STRANGER, USDC, VENDOR, bundle, denied, load_error, permit, sign_as};
use crate::common::content::{
    Content, Shown, batch_vectors, evm, evm_call, files, policy, tron, tron_encoded, tron_vectors, typed,
    typed_document,
};
use alloy_primitives::hex;
use serde_json::{Value, json};
use tally_domain::signatures::RawDigest;
use tally_domain::{DerivationPath, Digest, PayloadKind};
use tally_policy::Decision;
use tally_policy_tools::Case;

const ETH_500: &str = "500000000000000000000";

fn shown(edition: u32, content: &Content) -> Shown {
    content.shown(&policy(edition)).unwrap()
}

/// The signed text without its first line.
fn text(edition: u32, content: &Content) -> String {
    shown(edition, content).signed.split_once('\n').unwrap().1.to_owned()
}

fn unknown_call(wei: &str) -> Value {
    evm_call(VENDOR, wei, "0xd0e30db0".into())
}

fn token_call(function: &str) -> Value {
    evm_call(STRANGER, "0", json!({ "function": format!("{function}(address to,uint256 n)"), "to": VENDOR, "n": 5 }))
}

fn safe_call(wei: &str) -> Value {
    let mut document = batch_vectors()["SafeTx, one call"]["typed"].clone();
    document["message"]["data"] = "0xd0e30db0".into();
    document["message"]["value"] = wei.into();
    document
}

#[test]
fn opaque_call_shows_its_coin_fee_and_data() {
    let content = Content { path: DerivationPath::parse("m/0/5").unwrap(), ..evm(&unknown_call(ETH_500)) };
    let headline = format!("opaque on eip155:1, to {VENDOR}: contract call with selector 0xd0e30db0");
    let hash = alloy_primitives::keccak256([0xd0, 0xe3, 0x0d, 0xb0]);
    let facts = format!(
        "  500 ETH sent with the call\n  MAY MOVE OTHER ASSETS\n  fee at most 0.002 ETH\n  call data of 4 bytes with \
         Keccak-256 {hash}\n  nonce 7\n  signing path m/0/5"
    );
    assert_eq!(text(4, &content), format!("{headline}\n{facts}"));
    assert_eq!(shown(4, &content).unsigned, "");
    assert_eq!(text(3, &content), headline);
    assert_eq!(shown(3, &content).unsigned, facts);
}

#[test]
fn every_way_to_be_opaque_shows_the_coin_the_fee_a_hash_and_the_warning() {
    let mut creation = unknown_call("0");
    creation.as_object_mut().unwrap().remove("to");
    let batch = evm_call("0xd152f549545093347a162dce210e7293f1452150", "0", "0xe63d38ed00".into());
    let not_canonical = evm_call(USDC, "0", "0xa9059cbb00".into());
    for tx in [creation, batch, not_canonical, token_call("transfer"), token_call("approve")] {
        let text = text(4, &evm(&tx));
        for words in ["\n  0 ETH sent with the call\n", "\n  MAY MOVE OTHER ASSETS\n", "fee at most 0.002 ETH", "-256 "]
        {
            assert_eq!(text.matches(words).count(), 1, "{words} in {text}");
        }
    }
    let by_safe = text(4, &typed(&safe_call(ETH_500)));
    assert!(by_safe.contains("\n  500 ETH sent with the call\n  MAY MOVE OTHER ASSETS\n  call data of 4"), "{by_safe}");
    assert!(!by_safe.contains("fee at most"), "{by_safe}");
    assert!(!text(4, &evm(&evm_call(VENDOR, "5", "0x".into()))).contains("MAY MOVE"));
}

fn decide(edition: u32, condition: &str, content: &Content) -> Decision {
    let rule = format!(
        "@id(\"calls\") permit (principal, action == Action::\"sign_opaque\", resource) when {{ {condition} }};"
    );
    let bundle = bundle(&files(edition, &rule));
    sign_as(&bundle, "payout-service", "hot", &content.facts(bundle.edition()).unwrap(), EVENING)
}

#[test]
fn rules_read_the_value_and_the_fee_of_opaque_content() {
    let small = r#"context.opaque has value && context.opaque.value.lessThanOrEqual(decimal("1"))
        && context.opaque has fee && context.opaque.fee == decimal("0.002")"#;
    for tx in [unknown_call("1000000000000000000"), token_call("transfer"), token_call("approve")] {
        assert_eq!(decide(4, small, &evm(&tx)), permit("calls"), "{tx}");
    }
    let mut costly = token_call("transfer");
    costly["gas"] = 200_000.into();
    for tx in [unknown_call("1000000000000000001"), costly] {
        assert_eq!(denied(decide(4, small, &evm(&tx))).near_misses.len(), 1, "{tx}");
    }
}

#[test]
fn unknown_amounts_are_absent_and_oversized_ones_deny() {
    let absent = "!(context.opaque has value) && !(context.opaque has fee)";
    let mut unlisted_chain = unknown_call(ETH_500);
    unlisted_chain["chainId"] = 5.into();
    for content in [evm(&unlisted_chain), typed(&safe_call(ETH_500))] {
        assert_eq!(decide(4, absent, &content), permit("calls"));
    }
    let oversized = evm(&unknown_call(&"9".repeat(40)));
    let any = "context.opaque.chain == \"eip155:1\"";
    assert_eq!(denied(decide(4, any, &oversized)).errors, ["the value in ETH is more than a rule can express"]);
    assert_eq!(decide(3, any, &oversized), permit("calls"));
}

#[test]
fn value_and_fee_need_edition_four_and_a_test_for_their_presence() {
    let rule = r#"@id("calls") permit (principal, action == Action::"sign_opaque", resource)
        when { context.opaque.value.lessThan(decimal("1")) };"#;
    let error = load_error(&files(3, rule)).to_string();
    assert!(error.contains("value requires bundle edition 4"), "{error}");
    let error = load_error(&files(4, rule)).to_string();
    assert!(error.contains("optional attribute"), "{error}");
}

#[test]
fn a_case_can_give_the_value_of_opaque_content() {
    let rule = r#"@id("calls") permit (principal, action == Action::"sign_opaque", resource)
        when { context.opaque has value && context.opaque.value.lessThan(decimal("2")) };"#;
    let case = |name: &str, value: &str, expect: &str| {
        format!(
            "[[case]]\nname = \"{name}\"\nclient = \"payout-service\"\nkey = \"hot\"\nat = 2027-01-04T10:00:00Z\nexpect = \"{expect}\"\n\
             opaque = {{ chain = \"eip155:1\", to = \"{VENDOR}\"{value} }}\n"
        )
    };
    let cases = [
        case("small", ", value = \"1\"", "permit"),
        case("large", ", value = \"3\"", "deny"),
        case("unknown", "", "deny"),
    ];
    let mut files = files(4, rule);
    files.insert("tests/calls.case.toml".into(), cases.concat().into());
    let bundle = bundle(&files);
    let mismatches: Vec<_> =
        Case::load_all(&bundle, &files).unwrap().iter().map(|case| case.run(&bundle).mismatch).collect();
    assert_eq!(mismatches, [None, None, None]);
}

#[test]
fn raw_digests_are_shown_with_their_paths() {
    let path = |text| DerivationPath::parse(text).unwrap();
    let raw = |byte, at| RawDigest { digest: Digest([byte; 32]), path: path(at), merkle_root: None };
    let list = RawDigest::encode_list(&[raw(1, "m"), raw(2, "m/7/1")]);
    let list = Content { path: path("m/7"), ..Content::new(PayloadKind::RawDigests, list) };
    let lines = format!("  digest {} at path m/7\n  digest {} at path m/7/1", "01".repeat(32), "02".repeat(32));
    assert_eq!(text(4, &list), format!("2 raw digests, each of unknown content\n{lines}"));
    assert_eq!(shown(3, &list).unsigned, lines);
}

fn payment(id: &str, name: &str, bank: &str, account: &str) -> Content {
    let account = if account.starts_with(char::is_numeric) {
        format!("<Othr><Id>{account}</Id></Othr>")
    } else {
        format!("<IBAN>{account}</IBAN>")
    };
    let xml = format!(
        "<Document xmlns=\"urn:iso:std:iso:20022:tech:xsd:pain.001.001.09\"><CstmrCdtTrfInitn><GrpHdr><MsgId>{id}</MsgId>\
         <CreDtTm>2026-11-21T22:01:00Z</CreDtTm><NbOfTxs>1</NbOfTxs><InitgPty/></GrpHdr><PmtInf><PmtInfId>B</PmtInfId>\
         <PmtMtd>TRF</PmtMtd><ReqdExctnDt><Dt>2027-01-04</Dt></ReqdExctnDt><Dbtr/><DbtrAcct><Id>\
         <IBAN>GB29NWBK60161331926819</IBAN></Id></DbtrAcct><ChrgBr>SHAR</ChrgBr><CdtTrfTxInf><PmtId><EndToEndId>E\
         </EndToEndId></PmtId><Amt><InstdAmt Ccy=\"EUR\">100</InstdAmt></Amt><CdtrAgt><FinInstnId>{bank}</FinInstnId>\
         </CdtrAgt><Cdtr><Nm>{name}</Nm></Cdtr><CdtrAcct><Id>{account}</Id></CdtrAcct></CdtTrfTxInf></PmtInf>\
         </CstmrCdtTrfInitn></Document>"
    );
    Content::new(PayloadKind::Iso20022, xml.into_bytes())
}

#[test]
fn payment_file_shows_banks_and_terms_and_keeps_names_apart() {
    let content = payment("M-1", "Acme", "<BICFI>EVILHKHH</BICFI>", "NL91ABNA0417164300");
    let transfer = "100.00 on 2027-01-04 from GB29NWBK60161331926819 to NL91ABNA0417164300";
    let complete = format!(
        "payment file of 1 transfers, 100.00 EUR in all\n  ID in the file: M-1\n  charge bearer of transfers 1 to 1: SHAR\n  \
         {transfer}, which the policy calls Acme (Europe)\n  name in the file: Acme\n  bank EVILHKHH\n  \
         BANK IN ANOTHER COUNTRY than the account NL91ABNA0417164300: EVILHKHH is in HK"
    );
    assert_eq!(text(4, &content), complete);
    assert_eq!(
        text(3, &content),
        format!(
            "payment file M-1 of 1 transfers, 100.00 EUR in all\n  {transfer} (Acme), which the policy calls Acme (Europe)"
        )
    );
    assert_eq!(shown(3, &content).unsigned, complete);
}

#[test]
fn bank_in_another_country_is_pointed_out_and_one_in_a_territory_is_not() {
    let aba = "<ClrSysMmbId><ClrSysId><Cd>USABA</Cd></ClrSysId><MmbId>021000021</MmbId></ClrSysMmbId>";
    for (bic, clearing, account, country) in [
        ("ABNANL2A", "", "NL91ABNA0417164300", None),
        ("ABNANL2A", aba, "NL91ABNA0417164300", Some("US")),
        ("CHASUS33", aba, "12345678", None),
        ("EVILHKHH", aba, "12345678", Some("HK")),
        ("BPPRPRSX", aba, "12345678", None),
        ("HSBCHKHH", "", "12345678", None),
        ("RBOSJESH", "", "GB29NWBK60161331926819", None),
        ("RBOSJESH", "", "FR1420041010050500013M02606", Some("JE")),
        ("AGRIRERX", "", "FR1420041010050500013M02606", None),
    ] {
        let text = text(4, &payment("M", "Acme", &format!("<BICFI>{bic}</BICFI>{clearing}"), account));
        let warning = text.lines().find(|line| line.starts_with("  BANK IN ANOTHER COUNTRY"));
        assert_eq!(warning.and_then(|line| line.rsplit(' ').next()), country, "{text}");
    }
}

#[test]
fn a_clients_words_stand_alone_after_a_label() {
    let words = "X), which the policy calls Y;  Z";
    let escaped = "X), which the policy calls Y\\u{3b} \\u{20}Z";
    let bank = "<BICFI>COBADEFF</BICFI>";
    let account = "DE89370400440532013000";
    let mail = |change: fn(&mut Value) -> &mut Value| {
        let mut document = typed_document("Mail(string contents)", STRANGER, json!({ "contents": "Hello" }));
        *change(&mut document) = words.into();
        typed(&document)
    };
    let with_memo = |name: &str| {
        let mut raw_data = tron_vectors()[name]["raw_data"].clone();
        raw_data["data"] = hex::encode(words).into();
        tron(&raw_data).unwrap()
    };
    for (label, content) in [
        ("  ID in the file: ", payment(words, "Acme", bank, account)),
        ("  name in the file: ", payment("M", words, bank, account)),
        ("  domain name: ", mail(|document| &mut document["domain"]["name"])),
        ("  domain version: ", mail(|document| &mut document["domain"]["version"])),
        ("  contents = ", mail(|document| &mut document["message"]["contents"])),
        ("  memo: ", with_memo("trx")),
        ("  memo: ", with_memo("mint")),
        ("note of the client: ", Content { note: words.into(), ..evm(&unknown_call("0")) }),
    ] {
        let text = text(4, &content);
        let lines: Vec<_> = text.lines().filter(|line| line.contains("the policy calls")).collect();
        assert_eq!(lines, [format!("{label}{escaped}")], "{text}");
    }
    let typed_text = text(4, &mail(|document| &mut document["message"]["contents"]));
    assert!(typed_text.starts_with(&format!("typed data for contract {STRANGER} on eip155:1\n  type name: Mail\n")));
    let token = tron_vectors()["trc10"]["raw_data_hex"].as_str().unwrap().to_owned();
    let token = tron_encoded(hex::decode(token.replace(&hex::encode("1002000"), &hex::encode("1, to X"))).unwrap());
    assert!(text(4, &token).contains("TRC-10 token 0x312c20746f2058\n"), "{}", text(4, &token));
    assert!(text(3, &token).contains("TRC-10 token 1, to X\n"));
}

#[test]
fn older_editions_say_that_a_nested_transfer_would_be_refused() {
    let honest = payment("M", "Acme", "<BICFI>ABNANL2A</BICFI>", "NL91ABNA0417164300");
    let nested =
        "</CdtrAcct><RmtInf><CdtTrfTxInf><Amt><InstdAmt Ccy=\"EUR\">5000000</InstdAmt></Amt></CdtTrfTxInf></RmtInf>";
    let bytes = String::from_utf8(honest.bytes.clone()).unwrap().replace("</CdtrAcct>", nested).into_bytes();
    let content = Content::new(PayloadKind::Iso20022, bytes);
    assert_eq!(text(3, &content), text(3, &honest));
    assert_eq!(shown(3, &content).unsigned, shown(3, &honest).unsigned + "\n  EDITION 4 REFUSES THIS CONTENT: a fault");
}

#[test]
fn a_bank_without_a_bic_and_another_currency_of_the_account_are_shown() {
    let of_bank = |bank| text(4, &payment("M", "Acme", bank, "NL91ABNA0417164300"));
    let named = of_bank("<Nm>Evil Bank</Nm><PstlAdr><TwnNm>Hong Kong</TwnNm><Ctry>HK</Ctry></PstlAdr>");
    assert!(named.ends_with("BANK WITHOUT A BIC, which may be in any country, in the file: Evil Bank, Hong Kong, HK"));
    assert!(!of_bank("<Othr><Id>NOTPROVIDED</Id></Othr>").contains("BANK"));
    assert!(!of_bank("<BICFI>ABNANL2A</BICFI><Nm>ABN AMRO</Nm>").contains("BANK"));
    for (currency, is_shown) in [("TRY", true), ("EUR", false)] {
        let xml =
            String::from_utf8(payment("M", "Acme", "<BICFI>ABNANL2A</BICFI>", "NL91ABNA0417164300").bytes).unwrap();
        let xml = xml.replace("</CdtrAcct>", &format!("<Ccy>{currency}</Ccy></CdtrAcct>"));
        let shown = text(4, &Content::new(PayloadKind::Iso20022, xml.into_bytes()));
        assert_eq!(shown.contains(&format!("is in {currency}, so the bank converts")), is_shown);
    }
}
