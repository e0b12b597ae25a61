//! The forms in which clients hold transactions.

use super::*;
use serde_json::json;
use tally_chains::tron::BadTron;

fn read(document: &Value) -> Result<Unsigned, BadTron> {
    Unsigned::read(document.to_string().as_bytes())
}

fn changed(name: &str, change: impl FnOnce(&mut Value)) -> Result<Unsigned, BadTron> {
    let mut document = VECTORS[name].clone();
    change(&mut document);
    read(&document)
}

#[test]
fn json_of_both_libraries_gives_their_transaction_id() {
    let all = VECTORS.as_object().unwrap().iter();
    let all: Vec<_> = all.filter(|(name, one)| one.get("txID").is_some() && *name != "tronpy-memo").collect();
    assert_eq!(all.len(), 25);
    for (name, document) in all {
        let unsigned = read(document).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(Digest::of(unsigned.raw_data()).0.as_slice(), bytes(&document["txID"]), "{name}");
    }
}

#[test]
fn every_form_of_a_file_gives_the_same_content() {
    let content = raw_data("trx");
    let document = &VECTORS["trx"];
    let signed = bytes(&VECTORS["signed"]["trx"]);
    let digits = hex::encode(&content);
    let pretty = format!("{document:#}\n\n").replace('\n', "\r\n");
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let unsigned_transaction = &signed[..signed.len() - 67];
    let mut visible = json!({ "visible": true, "raw_data": document["raw_data"] });
    *fields(&mut visible["raw_data"]) =
        json!({ "owner_address": address("m"), "to_address": VENDOR, "amount": "5000000" });
    let files: [Vec<u8>; _] = [
        content.clone(),
        unsigned_transaction.to_vec(),
        hex::encode(unsigned_transaction).into(),
        format!("\n0X{}\r\n", digits.to_uppercase()).into(),
        format!("\"{digits}\"\n").into(),
        format!("{}\n{}", &digits[..60], &digits[60..]).into(),
        utf16(&digits),
        format!("\u{feff}\n{pretty}").into(),
        utf16(&pretty),
        json!({ "raw_data_hex": digits }).to_string().into(),
        json!({ "result": { "result": true }, "transaction": document }).to_string().into(),
        json!({ "transaction": { "transaction": document } }).to_string().into(),
        visible.to_string().into(),
    ];
    for (number, file) in files.iter().enumerate() {
        assert_eq!(Unsigned::read(file).map(|read| read.raw_data().to_vec()).as_ref(), Ok(&content), "{number}");
    }
}

#[test]
fn json_whose_parts_disagree_is_refused() {
    let set = |name, field: &str, value: Value| changed(name, |tx| fields(&mut tx["raw_data"])[field] = value);
    for result in [
        set("trx", "amount", 1.into()),
        set("usdt", "contract_address", VENDOR.into()),
        set("delegate", "lock", true.into()),
        set("stake", "frozen_balance", 1.into()),
        set("permissions", "owner_address", VENDOR.into()),
        changed("trx", |tx| tx["raw_data"]["expiration"] = 1.into()),
        changed("vote", |tx| tx["raw_data"]["expiration"] = 1.into()),
        changed("trx", |tx| tx["raw_data_hex"] = VECTORS["permissions"]["raw_data_hex"].clone()),
        changed("vote", |tx| tx["raw_data_hex"] = VECTORS["permissions"]["raw_data_hex"].clone()),
    ] {
        assert_eq!(result, Err(BadTron::HexMismatch));
    }
    let id = VECTORS["trx"]["txID"].as_str().unwrap().into();
    assert_eq!(changed("trx", |tx| tx["txID"] = VECTORS["usdt"]["txID"].clone()), Err(BadTron::IdMismatch { id }));
    assert!(matches!(set("tronpy-trx", "amount", 1.into()), Err(BadTron::IdMismatch { .. })));
    assert!(set("trx", "Amount", 1.into()).unwrap_err().to_string().contains("the member `Amount`"));
}

#[test]
fn memo_that_tronpy_leaves_out_of_the_id_is_not_dropped() {
    let Err(BadTron::IdMismatch { id }) = read(&VECTORS["tronpy-memo"]) else { panic!("the ID has the memo") };
    let corrected = changed("tronpy-memo", |tx| tx["txID"] = id.into()).unwrap();
    assert_eq!(spend(corrected.raw_data(), "m", &[]).memos, ["invoice 7"]);
}

#[test]
fn other_files_are_refused_with_the_cause() {
    let signed_json = json!({ "raw_data_hex": VECTORS["trx"]["raw_data_hex"], "signature": ["00"] });
    let files: [(Vec<u8>, _); _] = [
        (Vec::new(), "the file has no transaction"),
        ("0a0".into(), "two hex digits for each byte"),
        ("{'txID': 1}".into(), "json.dumps"),
        (json!({ "Error": "no such account" }).to_string().into(), "no `raw_data`"),
        (json!({ "raw_data": VECTORS["vote"]["raw_data"] }).to_string().into(), "`VoteWitnessContract` needs"),
        (signed_json.to_string().into(), "already has a signature"),
        (bytes(&VECTORS["signed"]["trx"]), "already has a signature"),
        (vec![b' '; tally_chain_tools::tron::FILE_MAX_BYTES + 1], "at most 1048576 fit"),
    ];
    for (file, said) in files {
        let error = Unsigned::read(&file).unwrap_err().to_string();
        assert!(error.contains(said), "{said}: {error}");
    }
}

#[test]
fn signed_json_repeats_only_what_was_compared() {
    let public_key = bytes(&VECTORS["public_key"]);
    let document = &VECTORS["tronpy-usdt"];
    let theirs = bytes(&VECTORS["tronpy_signature"]);
    let unsigned = read(document).unwrap();
    let id = bytes(&document["txID"]);
    let produced = ProducedSignature { public_key: &public_key, signed_bytes: &id, signature: &theirs[..64] };
    let signed = assemble(WalletFormat::TronTransaction, unsigned.raw_data(), &[produced]).unwrap().transaction;
    let mut expected = document.clone();
    // tronpy writes the bare recovery ID.
    expected["signature"] = json!([hex::encode([&theirs[..64], &[27 + theirs[64]]].concat())]);
    expected["raw_data_hex"] = hex::encode(unsigned.raw_data()).into();
    assert_eq!(unsigned.signed_json(&signed), Ok(expected));
    assert_eq!(read(&VECTORS["usdt"]).unwrap().signed_json(&signed), Err(BadTron::OtherTransaction));

    let vote = raw_data("vote");
    let signed = [&[0x0a, vote.len() as u8 | 0x80, 0x01], &vote[..], &[0x12, 65], &[1; 65]].concat();
    let written = read(&VECTORS["vote"]).unwrap().signed_json(&signed).unwrap();
    assert_eq!((written.get("raw_data"), &written["txID"]), (None, &VECTORS["vote"]["txID"]));
}
