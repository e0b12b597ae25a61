//! Typed data that is refused, and what values its types take.

use crate::common::typed::*;
use serde_json::{Value, json};
use tally_chains::{
    BadTypedData, ChainError, DISPLAY_MAX_BYTES, OtherDocument, VALUES_MAX, decode, decode_as, read_json,
};
use tally_domain::{Edition, PayloadKind, Reason, Scheme, phrase};

fn refused(document: &Value) -> BadTypedData {
    match read("eip155:1", document) {
        Err(ChainError::TypedData(why)) => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn documents_that_wallets_could_parse_differently_are_rejected() {
    let changed = |pointer: &str, value: Value| {
        let mut document = mail();
        *document.pointer_mut(pointer).unwrap() = value;
        refused(&document)
    };
    let added = |pointer: &str, key: &str, value: Value| {
        let mut document = mail();
        document.pointer_mut(pointer).unwrap().as_object_mut().unwrap().insert(key.into(), value);
        refused(&document)
    };
    let removed = |pointer: &str, key: &str| {
        let mut document = mail();
        document.pointer_mut(pointer).unwrap().as_object_mut().unwrap().remove(key);
        refused(&document)
    };
    let unsigned = |path: &str| BadTypedData::Unsigned { path: path.into() };
    assert_eq!(added("", "note", "x".into()), unsigned("note"));
    assert_eq!(added("/domain", "nonce", 1.into()), unsigned("domain.nonce"));
    assert_eq!(added("/types/Person/0", "internal", 1.into()), unsigned("types.Person.0.internal"));
    let missing = |path: &str| BadTypedData::Missing { path: path.into() };
    assert_eq!(removed("/message/to", "wallet"), missing("message.to.wallet"));
    for key in ["types", "domain", "message"] {
        assert_eq!(removed("", key), missing(key));
    }
    assert_eq!(removed("/domain", "version"), missing("domain.version"));
    assert_eq!(added("", "value", json!({})), BadTypedData::TwoMessages);
    assert_eq!(changed("/primaryType", "EIP712Domain".into()), BadTypedData::PrimaryType);
    assert_eq!(changed("/primaryType", "Letter".into()), BadTypedData::UnknownType { name: "Letter".into() });
    for kind in [
        "uint",
        "int",
        "uint7",
        "uint264",
        "bytes0",
        "bytes33",
        "Person[",
        "Person[0]",
        "Person[01]",
        "x y",
        "",
        "function()",
    ] {
        let why = changed("/types/Mail/2/type", kind.into());
        assert!(matches!(&why, BadTypedData::Type { name, .. } if name == kind), "{kind}: {why}");
    }
    for name in ["", "a b", "1a", "a)", "from"] {
        assert!(matches!(changed("/types/Mail/2/name", name.into()), BadTypedData::Type { .. }), "{name}");
    }
    let value = |pointer, value| matches!(changed(pointer, value), BadTypedData::Value { .. });
    assert!(value("/message/contents", 5.into()) && value("/message/contents", Value::Null));
    assert!(value("/message/to", "0x".into()) && value("/message", json!([])));
    assert!(value("/message/to/wallet", "0xbBbBBBBbbBBBbbbBbbBbbbbBBbBbbbbBbBbbBBbb".into()));
    assert!(value("/message/to/wallet", "bBbBBBBbbBBBbbbBbbBbbbbBBbBbbbbBbBbbBBbB".into()));
}

/// A document of one type with one member.
fn ticket(kind: &str, value: &str) -> String {
    let types = format!(r#"{{"Ticket":[{{"name":"price","type":"{kind}"}}]}}"#);
    format!(r#"{{"types":{types},"primaryType":"Ticket","domain":{{"chainId":1}},"message":{{"price":{value}}}}}"#)
}

/// viem and MetaMask parse a number as a double and sign the rounded value.
#[test]
fn number_is_accepted_only_if_exact_as_a_double() {
    let digest = |edition, kind: &str, value: &str| {
        let text = ticket(kind, value);
        let read = decode_as(edition, PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", text.as_bytes());
        read.map(|decoded| decoded.jobs.first().to_sign.digest())
    };
    let read = |kind: &str, value: &str| digest(Edition::Two, kind, value);
    for number in [
        "9007199254740992",
        "9007199254740994",
        "10000000000000000",
        "18446744073709551616",
        "100000000000000000000",
        "1797923475663000064",
    ] {
        let quoted = format!("\"{number}\"");
        assert_eq!(read("uint256", number).unwrap(), read("uint256", &quoted).unwrap(), "{number}");
        let quoted = format!("\"-{number}\"");
        let number = format!("-{number}");
        assert_eq!(read("int256", &number).unwrap(), read("int256", &quoted).unwrap(), "{number}");
    }
    for number in ["9007199254740993", "1797923475663000000", "18446744073709551615", "100000000000000000001", "-0"] {
        let error_text = read("int256", number).unwrap_err().to_string();
        assert!(
            error_text.contains("`message.price` is a number that JSON parsers may round; it must be int256: "),
            "{error_text}"
        );
    }
    // As a body of JSON-RPC is read.
    let document: Value = read_json(&ticket("uint256", "100000000000000000001"), 0).unwrap();
    assert!(refused(&document).to_string().starts_with("`message.price` is a number that JSON parsers may round"));
    // Edition 1 still accepts any number that fits in 64 bits.
    let number = "1797923475663000000";
    let quoted = "\"1797923475663000000\"";
    assert_eq!(digest(Edition::One, "uint256", number).unwrap(), read("uint256", quoted).unwrap());
    assert!(digest(Edition::One, "uint256", "100000000000000000000").is_err());
}

#[test]
fn error_for_another_document_kind_names_it_and_how_to_sign_it() {
    let transaction = json!({ "to": ALICE, "value": "1", "nonce": 0, "gas": 21_000, "gasPrice": 1, "chainId": 1 });
    let safe = json!({ "to": ALICE, "value": "0", "data": "0x", "operation": 0, "safeTxGas": "0", "nonce": 3 });
    let call = json!({ "method": "eth_signTypedData_v4", "params": [ALICE, mail()], "id": 1, "jsonrpc": "2.0" });
    let requirement = json!({ "scheme": "exact", "network": "base", "payTo": ALICE, "asset": ALICE });
    for (document, kind, part) in [
        (transaction, OtherDocument::Transaction, "--evm-tx"),
        (safe, OtherDocument::SafeTransaction, "`SafeTx`"),
        (call, OtherDocument::Call, "`params`"),
        (json!({ "x402Version": 1, "accepts": [requirement] }), OtherDocument::X402, "build the authorization"),
        (requirement, OtherDocument::X402, "EIP-3009"),
    ] {
        let why = refused(&document);
        assert_eq!(why, BadTypedData::Other(kind));
        assert!(why.to_string().contains(part), "{why}");
    }
    let header = decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "", b"eyJ4NDAyVmVyc2lvbiI6MX0=");
    assert_eq!(header, Err(BadTypedData::Other(OtherDocument::X402).into()));
    let alone = refused(&json!({ "from": ALICE, "to": ALICE, "value": "1", "nonce": MAX }));
    assert_eq!(alone, BadTypedData::NoDocument);
}

#[test]
fn error_for_a_misnamed_member_gives_the_correct_name() {
    let renamed = |from: &str, to: &str| {
        let mut document = mail();
        let members = document.as_object_mut().unwrap();
        let part = members.remove(from).unwrap();
        members.insert(to.into(), part);
        refused(&document).to_string()
    };
    assert_eq!(renamed("message", "values"), "`values` is called `message` in typed data; give it that name");
    assert!(renamed("primaryType", "primary_type").contains("`primaryType`"));
    assert!(renamed("domain", "domain_data").contains("`domain`"));
    let mut both = mail();
    both["values"] = json!({});
    assert_eq!(refused(&both), BadTypedData::Unsigned { path: "values".into() });
}

/// Each error names the place in the document, what is there and what must be.
#[test]
fn errors_report_the_actual_and_expected_value() {
    let error_text = |kind, value| {
        let text = ticket(kind, value);
        decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", text.as_bytes()).unwrap_err().to_string()
    };
    let digits = "a non-negative whole number, with all of its digits and in quotes";
    for number in ["115792089237316195423570985008687907853269984665640564039457584007913129639935", "1.5", "1e3"] {
        let rounded = "typed data: `message.price` is a number that JSON parsers may round; it must be uint256: ";
        assert_eq!(error_text("uint256", number), format!("{rounded}{digits}"));
    }
    assert_eq!(error_text("uint8", "256"), format!("typed data: `message.price` is 256; it must be uint8: {digits}"));
    assert_eq!(
        error_text("bytes2", "\"0x01\""),
        "typed data: `message.price` is \"0x01\"; it must be bytes2: 0x and 4 hex digits, in quotes"
    );
    assert_eq!(error_text("string", "null"), "typed data: `message.price` is null; it must be string: text in quotes");
    assert_eq!(error_text("bool[]", "{}"), "typed data: `message.price` is an object; it must be a list");
    assert!(error_text("uint", "1").contains(
        "`uint` is not valid in a type definition: wallets interpret it inconsistently; specify the bit width"
    ));
    // Cut in the middle, so that the place at the end is still there.
    let long = error_text("bool", &format!("\"{}\"", "x".repeat(50_000)));
    assert!(long.len() < 400 && long.ends_with("x\"; it must be bool: true or false, without quotes"), "{long}");
}

/// The domain is hashed as the document declares it. Undeclared members are rejected, because some wallets would sign
/// them.
#[test]
fn domain_with_a_non_standard_type_is_rejected() {
    let error_text = |members_of_domain: Value, domain: Value| {
        let mut document = mail();
        document["types"]["EIP712Domain"] = members_of_domain;
        document["domain"] = domain;
        refused(&document).to_string()
    };
    let contract = json!({ "chainId": 1, "verifyingContract": ALICE });
    assert_eq!(
        error_text(members(&[("uint256", "chainId"), ("string", "verifyingContract")]), contract.clone()),
        "`domain.verifyingContract` is declared as string; it must be address"
    );
    assert_eq!(
        error_text(members(&[("string", "chainId")]), json!({ "chainId": 1 })),
        "`domain.chainId` is declared as string; it must be uint256"
    );
    assert_eq!(
        error_text(members(&[("uint256", "chainId")]), contract.clone()),
        "`domain.verifyingContract` is not declared in types.EIP712Domain; declare it there if the contract's domain \
         has it"
    );
    assert_eq!(
        error_text(members(&[("uint8", "chainId")]), json!({ "chainId": 137_000 })),
        "`domain.chainId` is 137000; it must be uint8: a non-negative whole number, with all of its digits and in \
         quotes"
    );
    let more = error_text(members(&[("uint256", "chainId"), ("string", "url")]), json!({ "chainId": 1 }));
    assert!(more.starts_with("`types.EIP712Domain.url` is not valid in a type definition"), "{more}");
}

/// viem and MetaMask look for the types within a struct by the part of its name before a colon, ethers by all of it.
#[test]
fn a_name_with_a_colon_is_refused_beside_other_types() {
    let of_two = |a: &str, b: &str| {
        let types = json!({ a: members(&[(b, "v")]), b: members(&[("bool", "w")]) });
        let domain = json!({ "chainId": 1 });
        refused(&json!({ "types": types, "primaryType": a, "domain": domain, "message": { "v": { "w": true } } }))
    };
    for why in [of_two("Kade:Berth", "Berth"), of_two("Berth", "Kade:Berth")] {
        assert!(matches!(&why, BadTypedData::Type { name, .. } if name == "Kade:Berth"), "{why}");
    }
    let types = json!({ "Kade": members(&[("bool", "w")]), "Kade:Berth": members(&[("bool", "w")]) });
    let document =
        json!({ "types": types, "primaryType": "Kade:Berth", "domain": { "chainId": 1 }, "message": { "w": true } });
    assert!(matches!(refused(&document), BadTypedData::Type { .. }));
    for name in ["Kade:", ":Berth", "Ka de:Berth", "Kade::Berth"] {
        let document = json!({ "types": { name: [] }, "primaryType": name, "domain": {}, "message": {} });
        assert!(matches!(read("", &document), Err(ChainError::TypedData(BadTypedData::Type { .. }))), "{name}");
    }
}

/// ethers uses the only type that no other type refers to, and also fails if there are several.
#[test]
fn missing_primary_type_is_rejected_if_ambiguous() {
    let mut document = mail();
    document.as_object_mut().unwrap().remove("primaryType");
    assert!(read("eip155:1", &document).is_ok());
    document["types"]["Letter"] = members(&[("Mail[]", "enclosed")]);
    document["types"]["Stamp"] = members(&[("bool", "used")]);
    let why = "`primaryType` is missing, and the message may be any of Letter, Stamp; name its type";
    assert_eq!(refused(&document).to_string(), why);
}

#[test]
fn values_must_match_their_types() {
    let with = |kind: &str, value: Value| {
        let types = json!({ "T": members(&[(kind, "v")]) });
        let document =
            json!({ "types": types, "primaryType": "T", "domain": { "chainId": 1 }, "message": { "v": value } });
        read("eip155:1", &document).is_ok()
    };
    let buffer = |data: Value| json!({ "type": "Buffer", "data": data });
    let good: [(&str, Value); 19] = [
        ("uint256", json!({ "type": "BigNumber", "hex": "0x2a51bd80" })),
        ("int256", json!({ "type": "BigNumber", "hex": "-0x05" })),
        ("bytes2", buffer(json!([1, 255]))),
        ("uint8", 255.into()),
        ("uint8", "0xff".into()),
        ("uint256", MAX.into()),
        ("int8", (-128).into()),
        ("int8", "127".into()),
        ("int256", "-57896044618658097711785492504343953926634992332820282019728792003956564819968".into()),
        ("bool", true.into()),
        ("bytes", "0x".into()),
        ("bytes2", "0x0102".into()),
        ("string", "".into()),
        ("uint8[]", json!([])),
        ("uint8[2]", json!([1, 2])),
        ("uint8[2][]", json!([[1, 2], [3, 4]])),
        ("T[]", json!([{ "v": [] }])),
        ("bytes32", MAX.into()),
        ("address", ALICE.into()),
    ];
    for (kind, value) in good {
        assert!(with(kind, value.clone()), "{kind} {value}");
    }
    let bad: [(&str, Value); 27] = [
        ("uint256", json!({ "type": "BigNumber", "hex": 5.5 })),
        ("uint256", json!({ "type": "Number", "hex": "0x05" })),
        ("bytes2", buffer(json!([1, 256]))),
        ("bytes2", buffer(json!(["1", "2"]))),
        ("uint8", 256.into()),
        ("uint8", (-1).into()),
        ("uint8", 1.5.into()),
        ("uint8", "".into()),
        ("uint8", "0x".into()),
        ("uint8", "+1".into()),
        ("uint8", " 1".into()),
        ("uint8", "1e2".into()),
        ("uint256", format!("0x1{}", "0".repeat(64)).into()),
        ("int8", 128.into()),
        ("int8", (-129).into()),
        ("int8", "--1".into()),
        ("int256", "57896044618658097711785492504343953926634992332820282019728792003956564819968".into()),
        ("bool", "true".into()),
        ("bool", 1.into()),
        ("bytes", "00".into()),
        ("bytes", "0x0".into()),
        ("bytes", "0x0x00".into()),
        ("bytes", json!([1])),
        ("bytes2", "0x010203".into()),
        ("uint8[2]", json!([1])),
        ("uint8[]", 1.into()),
        ("T[]", json!([null])),
    ];
    for (kind, value) in bad {
        assert!(!with(kind, value.clone()), "{kind} {value}");
    }
    assert!(with("uint8[]", vec![1; VALUES_MAX].into()));
    assert!(!with("uint8[]", vec![1; VALUES_MAX + 1].into()));
}

/// Small documents that would make a naive parser run forever or overflow its stack.
#[test]
fn expanding_or_deeply_nested_documents_are_parsed_or_rejected_quickly() {
    // Each type has the next one twice: 2^60 values, if the message had them.
    let mut types = serde_json::Map::new();
    for i in 0..60 {
        let next = format!("T{}", i + 1);
        types.insert(format!("T{i}"), members(&[(&next, "a"), (&next, "b")]));
    }
    types.insert("T60".into(), members(&[("bool", "v")]));
    let document = |types: &serde_json::Map<_, _>, message: Value| json!({ "types": types, "primaryType": "T0", "domain": { "chainId": 1 }, "message": message });
    assert!(matches!(refused(&document(&types, json!({ "a": {}, "b": {} }))), BadTypedData::Missing { .. }));
    types.insert("T61".into(), json!([]));
    types.insert("T62".into(), json!([]));
    types.insert("T63".into(), json!([]));
    types.insert("T64".into(), json!([]));
    assert!(matches!(refused(&document(&types, json!({}))), BadTypedData::TooLarge { .. }));
    // Paths repeat the names above them, and errors repeat what they are about.
    let names: Vec<_> = (0..5).map(|i| format!("{}{i}", "n".repeat(127))).collect();
    let mut nested = serde_json::Map::new();
    nested.insert("T5".into(), members(&[("bool[]", "v")]));
    let mut message = json!({ "v": vec![true; VALUES_MAX] });
    for i in (0..5).rev() {
        nested.insert(format!("T{i}"), members(&[(&format!("T{}", i + 1), &names[i])]));
        message = json!({ names[i].clone(): message });
    }
    let why = refused(&document(&nested, message));
    assert_eq!(
        why,
        BadTypedData::TooLarge {
            what: phrase!("typed.value_bytes", "bytes of values with their paths"),
            limit: DISPLAY_MAX_BYTES
        }
    );
    let mut long = mail();
    long["domain"].as_object_mut().unwrap().insert(format!("\u{1b}{}", "x".repeat(50_000)), 1.into());
    let e = read("eip155:1", &long).unwrap_err().to_string();
    assert!(e.len() < 300 && !e.contains('\u{1b}'), "{e}");
    let mut long = mail();
    long["types"]["Mail"][2]["name"] = "n".repeat(129).into();
    assert!(matches!(refused(&long), BadTypedData::Type { .. }));
    let deep = [b"{\"message\":".repeat(5_000), b"[".repeat(5_000)].concat();
    for content in [
        deep,
        b"[".repeat(60_000),
        b"{\"types\":{},\"types\":{}}".to_vec(),
        b"{} {}".to_vec(),
        b"\"x\"".to_vec(),
        b"1.5".to_vec(),
    ] {
        let e = decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", &content).unwrap_err();
        assert_eq!(e.reason(), Reason::TypedDataInvalid);
    }
    let e = decode(PayloadKind::TypedData, Scheme::EcdsaSecp256k1, "eip155:1", b"").unwrap_err();
    assert_eq!(e.reason(), Reason::Malformed);
}
