//! The forms in which programs write payment files: another way of writing the same is the same payment.

use super::{V3, V9, V11, facts, fault, with};
use tally_chains::iso20022::{Fault, payment};
use tally_chains::{ToSign, decode};
use tally_domain::facts::PaymentFacts;
use tally_domain::{Currency, PayloadKind, Scheme};

fn read(file: &[u8]) -> PaymentFacts {
    payment(file).unwrap_or_else(|e| panic!("{e}"))
}

/// Each element under a prefix, as JAXB and ElementTree write them.
fn prefixed(file: &str, prefix: &str) -> String {
    let file = file.replace("</", "\u{1}").replace("<?", "\u{2}").replace('<', &format!("<{prefix}:"));
    let file = file.replace('\u{1}', &format!("</{prefix}:")).replace('\u{2}', "<?");
    file.replace(" xmlns=", &format!(" xmlns:{prefix}="))
}

#[test]
fn unambiguous_markup_variants_parse_identically() {
    for file in [V3, V9, V11] {
        let before = facts(file);
        assert_eq!(facts(&prefixed(file, "ns0")), before);
        for (from, to) in [
            ("<Document", "<!-- payroll 4.1 -->\n<Document"),
            ("<GrpHdr>", "<!-- a & b --><GrpHdr>"),
            ("</Document>", "</Document><!-- end -->"),
            ("<Document", "<Document xmlns:unused=\"urn:other\""),
            ("<GrpHdr>", "<GrpHdr xmlns:ns2=\"urn:other\">"),
        ] {
            assert_eq!(facts(&with(file, from, to)), before, "{to}");
        }
    }
    let before = facts(V3);
    for (from, to) in [
        ("Inkt B.V.", "&#73;nkt B&#x2e;V."),
        ("Inkt B.V.", "<![CDATA[Inkt B.V.]]>"),
        ("Papier &amp; Söhne GmbH", "<![CDATA[Papier & Söhne GmbH]]>"),
        ("Papier &amp; Söhne GmbH", "Papier &#38; S&#246;hne GmbH"),
        ("Ccy=\"EUR\"", "Ccy=\"&#69;UR\""),
    ] {
        assert_eq!(facts(&with(V3, from, to)), before, "{to}");
    }
}

#[test]
fn declared_encoding_is_used_and_the_original_bytes_are_signed() {
    let before = facts(V3);
    let declared = |name: &str| with(V3, "UTF-8", name);
    let latin = |name: &str| declared(name).chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect::<Vec<u8>>();
    let utf16 = |text: &str, mark: [u8; 2], unit: fn(u16) -> [u8; 2]| {
        mark.into_iter().chain(text.encode_utf16().flat_map(unit)).collect::<Vec<u8>>()
    };
    for file in [
        format!("\u{feff}{V3}").into_bytes(),
        latin("ISO-8859-1"),
        latin("iso-8859-15"),
        latin("windows-1252"),
        utf16(&declared("UTF-16"), [0xff, 0xfe], u16::to_le_bytes),
        utf16(V3, [0xfe, 0xff], u16::to_be_bytes),
        V3.replace('\n', "\r\n").into_bytes(),
    ] {
        assert_eq!(read(&file), before);
        let signed = decode(PayloadKind::Iso20022, Scheme::Ed25519, "", &file).unwrap().jobs.first().to_sign.clone();
        assert_eq!(signed, ToSign::Message(file));
    }
    assert_eq!(
        read(with(V11, "<Document", "<?xml version='1.0' encoding='ISO-8859-2'?><Document").as_bytes()),
        facts(V11)
    );
    let polish = payment(&latin("ISO-8859-2")).unwrap_err().to_string();
    assert!(polish.contains("0xF6") && polish.contains("save it as UTF-8"), "{polish}");
    let mut euro = latin("windows-1252");
    let at = euro.windows(4).position(|w| w == b"Inkt").unwrap();
    euro.splice(at..at + 4, [0x80]);
    assert_eq!(read(&euro).blocks[0].transfers[0].creditor_name, "€ B.V.");
    // In ISO-8859-1, some parsers read this byte as the euro sign and others as a control character.
    let text = String::from_utf8_lossy(&euro).into_owned();
    assert!(text.contains("windows-1252"));
    let at = euro.windows(12).position(|w| w == b"windows-1252").unwrap();
    euro.splice(at..at + 12, *b"ISO-8859-1");
    let e = payment(&euro).unwrap_err().to_string();
    assert!(e.contains("0x80") && e.contains("ISO-8859-1") && e.contains("line 56"), "{e}");
}

/// XML Schema has several ways to write a number or a date.
#[test]
fn all_xml_schema_forms_of_numbers_and_dates_are_accepted() {
    let before = facts(V3);
    for to in ["500.10", "+500.1", "0500.1", " 500.1\n", "500.100"] {
        assert_eq!(facts(&with(V3, "500.1<", &format!("{to}<"))), before, "{to}");
    }
    let cents = V3.replace(">500.1<", ">.10<").replace("1500.10", "1000.1").replace("1650.35", "1150.35");
    assert_eq!(facts(&cents).blocks[0].transfers[1].amount, 10_u128.into());
    assert_eq!(facts(&with(V3, ">1000.00<", ">1000.<")), before);
    for date in ["2026-11-23Z", "2026-11-23+01:00", "2026-11-23-05:00"] {
        assert_eq!(facts(&V3.replace("2026-11-23", date)).blocks[0].execution_date, date);
        assert_eq!(facts(&V11.replace("2026-11-23", date)).blocks[0].execution_date, date);
    }
}

#[test]
fn ordinary_elements_of_the_standard_are_read() {
    let before = facts(V3);
    for (from, to) in [
        ("<NbOfTxs>", "<Authstn><Cd>AUTH</Cd></Authstn><Authstn><Prtry>2 of 3</Prtry></Authstn><NbOfTxs>"),
        ("<PmtMtd>TRF", "<PmtMtd>TRA"),
    ] {
        assert_eq!(facts(&with(V3, from, to)), before, "{to}");
    }
    // The debtor account's currency may differ from that of the amounts, because the bank converts.
    let debtor = "<Ccy>EUR</Ccy>";
    assert_eq!(before.blocks[0].debtor_currency, Currency::parse("EUR"));
    let dollars = facts(&with(V3, debtor, "<Ccy>USD</Ccy>"));
    assert_eq!((dollars.currency, dollars.blocks[0].debtor_currency), (before.currency, Currency::parse("USD")));

    let services = |levels: &str| {
        let file = with(V9, "<SvcLvl>", &format!("{levels}<SvcLvl>"));
        let terms = facts(&file).blocks[0].transfers[0].terms.clone();
        (terms.service, terms.other_services)
    };
    assert_eq!(services("<SvcLvl><Cd>G001</Cd></SvcLvl>"), ("URGP".into(), vec![]));
    assert_eq!(services("<SvcLvl><Cd>SDVA</Cd></SvcLvl>"), ("SDVA".into(), vec!["URGP".into()]));
}

/// National variants of pain.001.
#[test]
fn national_forms_are_read() {
    let space = "urn:iso:std:iso:20022:tech:xsd:pain.001.001.03";
    for own in [
        "urn:iso:std:iso:20022:tech:xsd:pain.001.003.03",
        "urn:iso:std:iso:20022:tech:xsd:pain.001.002.03",
        "http://www.six-interbank-clearing.com/de/pain.001.001.03.ch.02.xsd",
    ] {
        assert_eq!(facts(&V3.replace(space, own)), facts(V3), "{own}");
    }
    let instrument = with(V9, "<Cd>TRF1</Cd>", "<Prtry>CH03</Prtry>");
    assert_eq!(facts(&instrument).blocks[0].transfers[0].terms.instrument, "Prtry:CH03");
    assert!(matches!(fault(&with(V9, "<Cd>TRF1</Cd>", "<Prtry></Prtry>")), Fault::Value { .. }));
}
