//! Statement files as banks write them and people save them. The reconciler's tests cover the matching.

use tally_settlement::camt::{BadStatement, DEPTH_MAX, ELEMENTS_MAX, FILE_MAX_BYTES, Statement, read};

const V02: &str = include_str!("../samples/camt.053.001.02.xml");
const V08: &str = include_str!("../samples/camt.053.001.08.xml");

fn refusal(content: impl AsRef<[u8]>) -> String {
    read(content.as_ref()).unwrap_err().to_string()
}

#[test]
fn samples_give_their_booked_entries() {
    let summary = |text: &str| {
        let statement = Statement::assemble(&read(text.as_bytes()).unwrap()[..1]).unwrap();
        assert!(statement.span.adds_up());
        let entries = statement.entries.into_iter().map(|(entry, _)| entry);
        entries.map(|e| format!("{} {} {} {}", e.account, e.day, e.amount, e.reference)).collect::<Vec<_>>()
    };
    let expected = [
        "DE89370400440532013000 2030-03-04 -1012.50 EUR B-0304-1",
        "DE89370400440532013000 2030-03-04 -250.00 EUR B-0304-2",
    ];
    assert_eq!(summary(V02), expected);
    let expected = [
        "DE89370400440532013000 2030-03-05 -4620.00 EUR B-0305-1",
        "DE89370400440532013000 2030-03-05 100.00 EUR B-0305-2",
    ];
    assert_eq!(summary(V08), expected);
}

#[test]
fn other_forms_of_a_file_give_the_same_pages() {
    let body = V02.split_once("?>").unwrap().1;
    let declared = |encoding| V02.replace("UTF-8", encoding);
    let texts = [
        format!("\u{feff}{}\r\n\r\n", V02.replace('\n', "\r\n")),
        format!("\n{V02}"),
        declared("ISO-8859-1"),
        V02.replace("001.02", "001.13"),
        body.replace('<', "<c:").replace("<c:/", "</c:").replace("xmlns=", "xmlns:c="),
        format!("<Envelope><AppHdr xmlns='urn:h'><Id>1</Id><CreDt>x</CreDt></AppHdr><Body>{body}</Body></Envelope>"),
        format!("<AppHdr><BizMsgIdr>1</BizMsgIdr></AppHdr>{body}"),
        V02.replace("<Ntry>", "<Ntry><x:New xmlns:x='urn:x'><Amt Ccy='EUR'>1</Amt><Sts>&nbsp;</Sts></x:New>"),
        V02.replace("INV-1", "\n <![CDATA[INV]]><!-- a comment -->&#45;1 "),
        V02.replace(">250.00<", ">+000000000000000250.000000<"),
        V02.replace("DE89370400440532013000", "de89 3704 0044 0532 0130 00"),
    ];
    let utf16 = format!("\u{feff}{}", declared("UTF-16")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = declared("ISO-8859-1").chars().map(|c| u8::try_from(c).unwrap()).collect();
    for content in texts.map(String::into_bytes).into_iter().chain([utf16, latin1]) {
        assert_eq!(read(&content), Ok(read(V02.as_bytes()).unwrap()), "{}", String::from_utf8_lossy(&content));
    }
}

#[test]
fn other_formats_are_named() {
    let message = |name| V02.replace("BkToCstmrStmt", name).into_bytes();
    for (content, name) in [
        (message("BkToCstmrAcctRpt"), "camt.052"),
        (message("BkToCstmrDbtCdtNtfctn"), "camt.054"),
        (message("CstmrPmtStsRpt"), "pain.002"),
        (message("CstmrCdtTrfInitn"), "pain.001"),
        (message("BkToCstmrStmtV01"), "version 01"),
        (b":20:START\r\n:25:37040044/532013000\r\n:60F:C300304EUR5000,00\r\n".to_vec(), "MT940"),
        (b"Datum;Betrag;Empf\xe4nger\n04.03.2030;-250,00;Anna\n".to_vec(), "CSV"),
        (b"%PDF-1.7\n\xe2\xe3".to_vec(), "PDF"),
        (b"PK\x03\x04\x14\0".to_vec(), "ZIP"),
        (b"<!DOCTYPE html><html><p>Please log in".to_vec(), "web page"),
        (Vec::new(), "empty"),
    ] {
        assert!(refusal(&content).contains(name), "{name}: {}", refusal(&content));
    }
}

#[test]
fn invalid_value_is_refused_with_its_line() {
    for (from, to, message) in [
        (">250.00<", ">250,00<", "line 52: `Amt` is `250,00`"),
        (">250.00<", ">-250.00<", "line 52: `Amt` is `-250.00`"),
        (">250.00<", ">250.000001<", "line 52: `Amt`"),
        (">250.00<", ">1000000000000000000<", "line 52: `Amt`"),
        ("\"EUR\">250.00<", "\"USD\">250.00<", "line 51: the statement is in EUR, but has an amount in USD"),
        ("2030-03-03", "03.03.2030", "line 21: `Dt` is `03.03.2030`"),
        ("2030-03-03", "2030-02-30", "line 21: `Dt`"),
        ("<Sts>BOOK</Sts>", "", "line 31: `Ntry` has no `Sts`"),
        ("DBIT", "D\u{1b}", "line 33: `CdtDbtInd` is `D\u{fffd}`"),
        ("CLBD", "FWAV", "no closing booked balance"),
        ("INV-1", "&secret;", "`&secret;` is not defined"),
    ] {
        let refusal = refusal(V02.replace(from, to));
        assert!(refusal.contains(message), "{refusal}");
    }
}

#[test]
fn every_truncated_file_is_refused() {
    let content = V08.trim_end().as_bytes();
    for length in (0..content.len()).rev().step_by(17) {
        assert!(read(&content[..length]).is_err(), "{length} bytes");
    }
}

#[test]
fn document_types_and_oversized_files_are_refused() {
    let with_entity = V02.replace("<Document", "<!DOCTYPE Document [<!ENTITY a 'b'>]><Document");
    assert_eq!(read(with_entity.as_bytes()), Err(BadStatement::Doctype));
    assert_eq!(read("<a>".repeat(DEPTH_MAX + 1).as_bytes()), Err(BadStatement::TooDeep));
    assert_eq!(read(&vec![0; FILE_MAX_BYTES + 1]), Err(BadStatement::TooLarge));
    assert_eq!(
        read(format!("<BkToCstmrStmt>{}", "<Id/>".repeat(ELEMENTS_MAX)).as_bytes()),
        Err(BadStatement::TooLarge)
    );
}
