//! Copies of one card, prefixes for IDs that look like cards, and the output files of earlier imports.

use super::*;

fn prefixes() -> ColumnOptions {
    ColumnOptions { subject_prefix: Some("c".into()), card_id_prefix: Some("r".into()), ..ColumnOptions::default() }
}

#[test]
fn every_copy_gets_the_latest_expiry_and_the_details_that_only_older_copies_have() {
    let text = format!(
        "subject,pan,expiry,name,network transaction id\n\
         c1,{VISA},12/25,Old,N1\nc2,{VISA},01/40,Other,\nc1,{VISA},04/31,New,\nc1,{VISA},,,\n"
    );
    let Survey { parser, stats, .. } = survey(text.as_bytes(), &ColumnOptions::default()).unwrap();
    let duplicates = Duplicates::find(Records::new(text.as_bytes()).unwrap(), &parser, &stats.seen).unwrap();
    assert_eq!(json!(duplicates.cards), json!([{ "lines": [4, 2, 5] }]));

    let mut records = Records::new(text.as_bytes()).unwrap();
    for expected in ["2031-04 New N1", "2040-01 Other ", "2031-04 New N1", "2031-04 New N1"] {
        let (origin, card) = records.next_card(&parser).unwrap().unwrap();
        let details = duplicates.merged(origin.line, card).details;
        let [holder, id] = [details.holder, details.transaction_id].map(Option::unwrap_or_default);
        assert_eq!(format!("{} {} {}", details.expiry.unwrap(), *holder, *id), expected);
        assert!(!duplicates.is_ambiguous(origin.line));
    }
}

#[test]
fn ids_that_look_like_cards_pass_with_the_advised_prefixes() {
    let text = format!("subject,pan,card id\n{MASTERCARD},{VISA},7\n8,{VISA},{MASTERCARD}\n,{VISA},\n");
    let (_, rejected) = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap();
    assert!(rejected[0].1.contains("--subject-prefix") && rejected[1].1.contains("--card-id-prefix"));

    let parser = survey(text.as_bytes(), &prefixes()).unwrap().parser;
    let mut records = Records::new(text.as_bytes()).unwrap();
    for expected in [format!(",r7,c{MASTERCARD}"), format!(",r{MASTERCARD},c8"), ",,".into()] {
        let (origin, card) = records.next_card(&parser).unwrap().unwrap();
        assert_eq!(origin.cells(), expected);
        assert_eq!(origin.customer.unwrap(), card.subject.map(|subject| subject.to_string()).unwrap_or_default());
    }

    let id = |options: ColumnOptions| import_id(&KeyName::parse("cards").unwrap(), &Digest([7; 32]), &options).unwrap();
    assert_ne!(id(prefixes()), id(ColumnOptions::default()));
}

#[test]
fn prefix_hides_no_card_number_or_security_code() {
    for (text, expected) in [
        (format!("subject,pan\n{VISA},{VISA}\n"), "is in the subject"),
        (format!("card id,pan\n{VISA},{VISA}\n"), "the card ID looks like"),
        (format!("{VISA},408\n"), "verification codes"),
        (format!("subject,pan\n{}", format!("{MASTERCARD},{VISA}\n").repeat(30)), "must not hide"),
    ] {
        let why = read_as(text.as_bytes(), &prefixes()).unwrap_err();
        assert!(why.contains(expected) && !why.contains(VISA), "{why}");
    }
}

#[test]
fn mapping_survives_a_spreadsheet_or_is_refused_without_its_content() {
    let expected = mapping::read("import,6f\n2,tok_a,k\n3,tok_b,l\n".as_bytes(), 3).unwrap();
    let saved = "\u{feff}\"3\";\"tok_b\";l\r\n2\ttok_a\r\nimport;6f;\r\n;;";
    let wide: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [saved.as_bytes(), wide.as_slice()] {
        assert_eq!(mapping::read(bytes, 3).unwrap(), expected);
    }

    for text in ["", "2,9.12E+18", "2;9,12E+18", "2,a\n2,b", &format!("2,{VISA}"), &format!("{VISA},c1")] {
        assert!(!mapping::read(text.as_bytes(), 3).unwrap_err().to_string().contains(VISA));
    }
}
