//! Tests of the import parser on arbitrary user files.

mod encrypted;
mod migration;
mod repairs;
mod resuming;

use super::lines::Line;
use super::records::Records;
use super::result_files::csv_cell;
use super::rows::ParsedLine;
use super::transfer::to_row;
use super::*;
use serde_json::json;
use tally_fuzz::{Budget, Target, Verdict, run_target};

/// A row that is sent: its line number, card number and subject.
type SentRow = (u64, String, Option<String>);

/// A line that is not sent, with the reason.
type RejectedLine = (u64, String);

/// Returns the sent and rejected lines of a file, or the reason why the whole file is refused.
fn read_as(file: &[u8], options: &ColumnOptions) -> Result<(Vec<SentRow>, Vec<RejectedLine>), String> {
    let survey = survey(file, options).map_err(|error| error.to_string())?;
    let mut lines = Records::new(file).unwrap();
    let mut cards = Vec::new();
    let mut rejected = Vec::new();
    while let Some(Line { number, text }) = lines.next(survey.parser.layout.as_ref()).unwrap() {
        match survey.parser.line(number, text.as_ref().map(|text| text.as_str())).unwrap() {
            ParsedLine::Empty | ParsedLine::Skipped | ParsedLine::Customer => {}
            ParsedLine::Card(card) => {
                let (row, _) = to_row(card, number);
                let digits = String::from_utf8(row.number.expose().to_vec()).unwrap();
                cards.push((row.line, digits, row.subject.map(|subject| subject.to_string())));
            }
            ParsedLine::Rejected(why) => rejected.push((number, why.to_string())),
        }
    }
    assert_eq!(lines.count(), survey.lines);
    assert!(cards.len() as u64 <= survey.rows(), "more than was counted");
    if !survey.separator_found_late {
        let rejected_count = rejected.len() as u64 + survey.stats.cards - survey.stats.valid_cards();
        assert_eq!(
            (cards.len() as u64, rejected_count),
            (survey.stats.cards, survey.stats.rejected),
            "the two passes disagree"
        );
    }
    Ok((cards, rejected))
}

fn file(bytes: &[u8]) -> Verdict {
    match read_as(bytes, &ColumnOptions::default()) {
        Err(why) => Verdict::from_message(why.split("--").next().unwrap_or_default()),
        Ok((cards, rejected)) => {
            for (_, number, _) in &cards {
                // The bytes sent must appear in the file, in the same order. LF is exempt, because a multi-line cell
                // uses it whatever the file's line endings are.
                let mut rest = bytes.iter();
                let is_there = |c: u8| bytes.contains(&b'\\') || rest.any(|b| *b == c);
                assert!(number.bytes().filter(|c| c.is_ascii() && *c != b'\n').all(is_there), "not in the file");
            }
            Verdict::Accepted(format!("cards {} {}", cards.len().min(2), rejected.first().map_or("", |(_, why)| why)))
        }
    }
}

fn files() -> Vec<Vec<u8>> {
    let all = [
        "4111111111111111",
        "4111 1111 1111 1111,c-1\r\n5555555555554444,c-2\r\n",
        "subject;pan\nc-1;4111111111111111\n",
        "ShopperReference,CardNumber,EchoData,ExpiryYYMM,Expiry\nc-1,4111111111111111,k,3104,Apr 2031\n",
        "{\"pan\":\"4111111111111111\",\"subject\":\"c-1\"}\n",
        "name,id,card.id,card.number,card.name\n\"a\nb\",c-1,card_1,4111111111111111,A\n",
        "{\"customers\":[{\"id\":\"c-1\",\"cards\":[{\"number\":\"4111111111111111\",\"name\":\"A\"}]}]}",
    ];
    all.map(|text| text.as_bytes().to_vec()).into()
}

#[test]
fn any_file_is_read_consistently_with_its_initial_scan_or_rejected() {
    let words = &[
        "4111111111111111",
        ",",
        ";",
        "pan",
        "\"pan\":",
        "{",
        "}",
        "\"subject\":\"c-1\"",
        "\"",
        "\r\n",
        "\r",
        "\\u0034",
        "\u{feff}",
        "cvv",
        "Total",
        "4.1E+15",
        "=\"",
    ];
    let target = Target { name: "import-line", run: file, examples: files, dictionary: words };
    // A fixed seed gives a commit the same verdict on every run.
    let seed = std::env::var("TALLY_SEED").map_or(1, |seed| seed.parse().unwrap());
    let fuzz_report = run_target(&target, seed, Budget::Cases(3_000));
    let fuzz_report = fuzz_report
        .unwrap_or_else(|failure| panic!("TALLY_SEED={seed}: {:?}", String::from_utf8_lossy(&failure.input)));
    assert!(fuzz_report.accepted > 50 && fuzz_report.verdicts >= 5, "{fuzz_report:?}");
}

const VISA: &str = "4111111111111111";
const MASTERCARD: &str = "5555555555554444";

fn column_options(number: Option<&str>, subject: Option<&str>, ignore: &[&str]) -> ColumnOptions {
    let own = |name: &str| name.to_owned();
    ColumnOptions {
        number_column: number.map(own),
        subject_column: subject.map(own),
        ignore_column: ignore.iter().copied().map(own).collect(),
        ..ColumnOptions::default()
    }
}

/// Returns the subjects of a file whose only card number is [`VISA`].
fn visa(file: &[u8]) -> Vec<Option<String>> {
    let (cards, rejected) = read_as(file, &ColumnOptions::default()).unwrap_or_else(|why| panic!("{why}: {file:?}"));
    assert!(rejected.is_empty() && cards.iter().all(|(_, digits, _)| digits == VISA), "{cards:?} {rejected:?}");
    cards.into_iter().map(|(_, _, subject)| subject).collect()
}

#[test]
fn cards_are_read_in_common_export_formats() {
    for text in [
        "4111 1111 1111 1111",
        "4111\u{a0}1111\u{a0}1111\u{a0}1111\n",
        "4111\u{2009}1111\u{202f}1111\u{2011}1111\n",
        "=\"4111111111111111\"\n",
        "\"=\"\"4111111111111111\"\"\"\n",
        "'4111111111111111\n",
        "4111111111111111;\n",
        "4111111111111111\t\n",
        "4111111111111111.0\n",
        "４１１１　１１１１　１１１１　１１１１\n",
        "\"4,111,111,111,111,111\"\n",
        "pan\n4.111111111111111E+15\n",
        "pan;\n4.111.111.111.111.111;\n",
        "\"4111 1111 1111 1111\"\r\n\r\n",
        "\u{feff}pan\r\n4111111111111111\r\n",
        "pan\r4111111111111111\r",
        "{\"pan\": \"4111 1111 1111 1111\"}",
        "[\n  {\"pan\": \"4111111111111111\"}\n]\n",
        "[\n  {\n    \"pan\": \"4111111111111111\",\n    \"subject\": null\n  }\n]\n",
        "[{\"card_number\": \"\\u0034111111111111111\", \"subject\": null}]",
        "Cards of March 2026\n\nKartennummer\n4111111111111111\n\nSumme: 1\n",
    ] {
        assert_eq!(visa(text.as_bytes()), [None], "{text:?}");
    }
}

#[test]
fn headings_determine_column_roles() {
    for text in [
        "pan,subject\n4111111111111111,c-1\n",
        "pan;subject\n4111111111111111;c-1\n",
        "subject\tpan\nc-1\t4111111111111111\n",
        "Customer ID|Card number\nc-1|4111111111111111\n",
        "\"Kunden-Nr.\";\"Kartennummer\"\r\n\"c-1\";\"4111 1111 1111 1111\"\r\n",
        "sep=;\nNuméro de carte;N° client\n4111111111111111;c-1\n",
        "nume\u{301}ro de carte;n° client\n=\"4111111111111111\";'c-1\n",
        "Export;2026-12-22\n;\npan;subject;\n4111111111111111;c-1;\n;;\nTotal;1;\n",
        "4111111111111111,c-1\n",
        "4111111111111111;c-1\n",
        "pan\n4111111111111111;c-1\n",
        "\"Card\nnumber\";\"Customer\nID\"\n4111111111111111;c-1\n",
        "{\"customer_id\": \"c-1\", \"pan\": \"4111111111111111\"}\n",
    ] {
        let utf16 = |unit: fn(u16) -> [u8; 2]| {
            let marked = format!("\u{feff}{text}");
            marked.encode_utf16().flat_map(unit).collect::<Vec<_>>()
        };
        let marked = format!("\u{feff}{text}").into_bytes();
        let returns = text.replace("\r\n", "\n").replace('\n', "\r").into_bytes();
        for bytes in [text.into(), marked, returns, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(visa(&bytes), [Some("c-1".to_owned())], "{text:?}");
        }
    }
}

#[test]
fn data_that_must_not_be_stored_is_rejected_regardless_of_options() {
    for name in [
        "cvv",
        "CVV2",
        "Card CVC",
        "cvcCode",
        "CID",
        "CSC",
        "PIN",
        "card_pin",
        "Track 2",
        "track2Data",
        "Security Code",
        "Kartenprüfnummer",
        "Sicherheitscode",
        "cryptogramme visuel",
        "Código de seguridad",
    ] {
        for text in [
            format!("pan,{name}\n{VISA},408\n"),
            format!("{name};card number\n408;{VISA}\n"),
            format!("{{\"pan\":\"{VISA}\",\"{name}\":\"408\"}}\n"),
            format!("{{\"pan\":\"{VISA}\"}}\n{{\"pan\":\"{VISA}\",\"{name}\":408}}\n"),
        ] {
            for options in [
                ColumnOptions::default(),
                column_options(None, Some(name), &[]),
                column_options(None, None, &[name, "1", "2"]),
            ] {
                let why = read_as(text.as_bytes(), &options).unwrap_err();
                assert!(
                    why.contains("must not be stored") && !why.contains("408") && !why.contains(VISA),
                    "{text}: {why}"
                );
            }
        }
    }
}

#[test]
fn unknown_columns_are_ignored_only_on_request() {
    for (text, ignored) in [
        (format!("pan,since,city\n{VISA},12/27,Bonn\n"), vec!["since", "city"]),
        (format!("Card brand;PAN;valid thru\nVISA;{VISA};12/27\n"), vec!["card_brand", "3"]),
        (format!("{{\"pan\":\"{VISA}\",\"holder\":\"c-1\"}}\n"), vec!["holder"]),
        (format!("pan,cvv_result\n{VISA},M\n"), vec!["cvv result"]),
        (format!(",pan\n0,{VISA}\n"), vec!["1"]),
        (format!("{VISA},408\n"), vec!["2"]),
    ] {
        let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(["--ignore-column", "remove it from", "no heading"].iter().any(|way| why.contains(way)), "{why}");
        assert!(!why.contains("12/27") && !why.contains("408"), "{why}");
        let (cards, rejected) = read_as(text.as_bytes(), &column_options(None, None, &ignored)).unwrap();
        assert_eq!((cards.as_slice(), rejected.len()), (&[(cards[0].0, VISA.into(), None)][..], 0), "{text}");
    }
}

#[test]
fn columns_can_be_named() {
    let card = (2, VISA.to_owned(), Some("c-1".to_owned()));
    for (text, options) in [
        (format!("Konto;Kunde\n{VISA};c-1\n"), column_options(Some("konto"), Some("Kunde"), &[])),
        (format!("Konto;Kunde\n{VISA};c-1\n"), column_options(Some("1"), Some("2"), &[])),
        (format!("\nc-1,{VISA}\n"), column_options(Some("2"), Some("1"), &[])),
        (format!("\n{{\"card\":\"{VISA}\",\"who\":\"c-1\"}}\n"), column_options(Some("card"), Some("who"), &[])),
    ] {
        assert!(read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err().contains("-column"), "{text}");
        assert_eq!(read_as(text.as_bytes(), &options).unwrap(), (vec![card.clone()], vec![]), "{text}");
    }
    for (text, options) in [
        (format!("{VISA};c-1\n"), column_options(None, Some("Kunde"), &[])),
        (format!("pan;subject\n{VISA};c-1\n"), column_options(None, Some("Kunde"), &["subject"])),
        (format!("{{\"pan\":\"{VISA}\"}}\n"), column_options(None, Some("Kunde"), &[])),
    ] {
        assert!(read_as(text.as_bytes(), &options).is_err(), "{text}");
    }
}

#[test]
fn column_named_card_is_the_pan_column_if_it_contains_pans() {
    for (subject, card) in [("Kunde", "Karte"), ("Client", "Carte"), ("Cliente", "Tarjeta"), ("Klant", "Kaart")] {
        let text = format!("Export\n{subject};{card}\nc-1;{VISA}\n{subject};{card}\nc-1;{VISA}\n");
        assert_eq!(visa(text.as_bytes()), [Some("c-1".to_owned()), Some("c-1".to_owned())], "{text}");
    }
    let brands = format!("Karte;Konto\nVisa;{VISA}\n");
    assert!(
        read_as(brands.as_bytes(), &ColumnOptions::default()).unwrap_err().contains("column 2 (`Konto`) holds them")
    );
}

#[test]
fn unknown_headings_are_reported_with_their_line_and_the_pan_column() {
    let why =
        read_as(format!("Export\nKunde;Konto 1\nc-1;{VISA}\n").as_bytes(), &ColumnOptions::default()).unwrap_err();
    let wanted = "line 2: no heading is recognized for card numbers, but column 2 (`Konto 1`) holds them: name it with \
                  --number-column 'Konto 1'";
    assert_eq!(why, wanted);
}

#[test]
fn unnamed_second_column_is_not_a_customer_id_if_it_looks_like_other_data() {
    let lines = |second: [&str; 3]| second.map(|second| format!("{VISA},{second}\n")).concat();
    for (second, word) in [
        (["408", "42", "1234"], "verification codes"),
        (["408", "", "-"], "verification codes"),
        (["12-27", "2027-01", "Dec-29"], "dates"),
        (["12/27", "01/28", "11/29"], "dates"),
        (["122027", "012028", "112029"], "dates"),
        (["VISA", "Mastercard", "visa"], "brands"),
    ] {
        let why = read_as(lines(second).as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(why.contains(word) && why.contains("--subject-column 2"), "{why}");
    }
    for second in [["408", "10408", "7"], ["c-1", "2", "3"], ["K-2027", "K-12", ""]] {
        assert_eq!(visa(lines(second).as_bytes()).len(), 3);
    }
    let (cards, _) = read_as(lines(["408", "409", "410"]).as_bytes(), &column_options(None, Some("2"), &[])).unwrap();
    assert_eq!(cards[2].2.as_deref(), Some("410"));
}

#[test]
fn file_with_security_codes_after_the_pans_is_rejected() {
    for text in [
        format!("pan\n{MASTERCARD}\n{VISA} 003\n"),
        format!("{VISA} 003\n"),
        format!("{VISA}/1227,c-1\n"),
        format!("subject;pan\nc-1;{VISA} 12/27 408\n"),
        format!("{{\"pan\":\"{VISA} 003\"}}\n"),
    ] {
        let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(why.contains("line ") && why.contains("must never be stored") && !why.contains("003"), "{text}: {why}");
    }
}

#[test]
fn null_placeholders_are_rejected_as_customer_ids() {
    for placeholder in ["NULL", "N/A", "-", "none", "TRUE", "#N/A", "undefined", "\\N", "NaN"] {
        let text = format!("pan,subject\n{VISA},c-1\n{VISA},{placeholder}\n{MASTERCARD},{placeholder}\n");
        let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(why.contains("line 3 and 1 more") && why.contains("--ignore-column subject"), "{placeholder}: {why}");
    }
    let why = read_as(format!("{{\"pan\":\"{VISA}\",\"subject\":\"null\"}}").as_bytes(), &ColumnOptions::default())
        .unwrap_err();
    assert!(why.contains("leave such cells empty"), "{why}");
}

#[test]
fn truncated_customer_ids_are_reported_once() {
    for [a, b] in [
        ["123456789012345000", "123456789012346000"],
        ["1.23E+17", "1.24E+17"],
        ["1234567890123450", "1234567890123460"],
    ] {
        let text = format!("pan,customer id\n{VISA},{a}\n{MASTERCARD},{b}\n");
        let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(why.contains("line 2 and 1 more") && why.contains("--subject-column 'customer id'"), "{a}: {why}");
    }
    let text = format!("pan,subject\n{VISA},123456789012345000\n");
    assert_eq!(read_as(text.as_bytes(), &column_options(None, Some("subject"), &[])).unwrap().0.len(), 1);
    for fine in ["1234567890123450\n4111111111111111,1234567890123457", "12E5", "1000000"] {
        assert!(!visa(format!("{VISA},{fine}\n").as_bytes()).is_empty(), "{fine}");
    }
}

#[test]
fn headings_that_may_mean_names_are_resolved_by_column_content() {
    for text in [
        format!("Customer,Card\nc-1,{VISA}\n"),
        format!("Payment Card;Kunde\n{VISA};c-1\n"),
        format!("Shopper Reference\tPAN\nc-1\t{VISA}\n"),
        format!("{{\"client\":\"c-1\",\"card\":\"{VISA}\"}}\n"),
    ] {
        assert_eq!(visa(text.as_bytes()), [Some("c-1".to_owned())], "{text}");
    }
    let text = format!("Customer,Card\nSmith,{VISA}\n");
    let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
    assert!(
        why.contains("contains personal names") && why.contains("--ignore-column Customer") && !why.contains("Smith"),
        "{why}"
    );
    assert_eq!(read_as(text.as_bytes(), &column_options(None, Some("Customer"), &[])).unwrap().0.len(), 1);
}

#[test]
fn digits_truncated_by_a_spreadsheet_are_reported_once() {
    for text in [
        "4111111111111110\n5555555555554440\n4000000073124560\n",
        "pan\n4.11111E+15\n5,55556E+15\n",
        "4111111111111110\n",
    ] {
        let why = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap_err();
        assert!(why.contains("spreadsheet keeps 15") && why.contains("as text"), "{why}");
    }
    // A truncated number among valid ones does not refuse the whole file. The long number passes the Luhn check by
    // chance, and must not be trusted.
    let text = format!("{VISA}\n{MASTERCARD}\n4.11111E+15\n{VISA}\n5000000000000020000\n");
    let (cards, rejected) = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap();
    assert_eq!((cards.len(), rejected.len()), (3, 2), "{rejected:?}");
    assert!(rejected.iter().all(|(_, why)| why.contains("a spreadsheet keeps 15")), "{rejected:?}");
}

#[test]
fn file_with_no_readable_cards_is_rejected_with_the_cause() {
    for (text, why) in [
        (&b""[..], "no card number"),
        (b"pan,subject\n", "no card number"),
        (b"\n\n", "no card number"),
        (b"PK\x03\x04\x14\0\0\0", "save the sheet as CSV"),
        (b"4\x001\x001\x001\x00", "without a byte-order mark"),
        (b"[{\"pan\":\"4111111111111111\"},{\"pan\":\"4111111111111111\"}]", "several JSON objects"),
        (b"{\"card_number\": 4111111111111111}\n", "`card_number` is not a string"),
        (b"{\"pan\": \"4111111111111111\", \"subject\": 12}\n", "`subject` is not a string"),
        (b"pan\n411111******1111\n************4444\n", "is masked"),
        (b"XXXX-XXXX-XXXX-1111\n", "is masked"),
        (b"pan\n4111111111111112\n", "no line of the file can be read"),
        (b"{\"pan\":\"4111111111111111\",\"card_number\":\"4111111111111111\"}\n", "two members"),
        (b"pan,card number\n4111111111111111,4111111111111111\n", "both named"),
        (b"pan,subject\n4111111111111111,c-1\nKarte,CVV\n4111111111111111,408\n", "line 3: column 2 (`CVV`)"),
        (b"pan\n4111111111111111\nsubject,pan\nc-1,4111111111111111\n", "line 3: these headings differ"),
        (b"pan,subject\n4111111111111111,M\xfcller\n", "save the file as UTF-8"),
        (b"4111\xa01111\xa01111\xa01111\n", "save the file as UTF-8"),
        (b"Num\xe9ro de carte;Client\n4111111111111111;c-1\n", "save the file as UTF-8"),
        (b"4111111111111111,5555555555554444\n", "the subject is a card number"),
        (b"pan,subject\n4111111111111111,31.0\n", "ends in .0"),
    ] {
        let message = read_as(text, &ColumnOptions::default()).unwrap_err();
        assert!(message.contains(why), "{:?}: {message}", String::from_utf8_lossy(text));
    }
    let many = format!("{VISA},s-1\n").repeat(3_000);
    let utf16: Vec<u8> = format!("\u{feff}{many}").encode_utf16().flat_map(u16::to_be_bytes).collect();
    assert_eq!(visa(&utf16).len(), 3_000);
    let long = format!("{VISA}\n{}\n{MASTERCARD}\n", "1".repeat(3 * 64 * 1024));
    let (cards, rejected) = read_as(long.as_bytes(), &ColumnOptions::default()).unwrap();
    assert_eq!((cards.len(), rejected[0].0), (2, 2));
}

#[test]
fn endless_line_is_refused() {
    let error = crate::lines::Lines::new(std::io::repeat(0)).next(None).err().unwrap();
    assert!(error.to_string().starts_with("line 1 is longer than"), "{error}");
}

#[test]
fn malformed_first_card_is_not_mistaken_for_a_title() {
    for (text, rejected_count) in [("4111 1111\n", 1), ("41x1y11z11w111\n", 1), ("{\"pan\":\n", 1), ("Cards\n", 0)] {
        let (cards, rejected) = read_as(format!("{text}{VISA}\n").as_bytes(), &ColumnOptions::default()).unwrap();
        assert_eq!((cards.len(), rejected.len()), (1, rejected_count), "{text}");
    }
}

#[test]
fn invalid_line_does_not_stop_other_lines() {
    let text = format!(
        "pan,subject\n\"{VISA},c-1\n{VISA}\",c-1\n\"4111\" \"1111\",\n{VISA},c-1,c-2\n{VISA},\"c 1\"\nnothing\n{MASTERCARD},c-1\npan,subject\n{VISA}\n"
    );
    let (cards, rejected) = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap();
    let words = ["a quote", "a quote", "a quote", "column 3", "the second column is not a valid subject"];
    assert_eq!(rejected.len(), words.len(), "{rejected:?}");
    assert!(rejected.iter().zip(words).all(|((_, why), word)| why.contains(word)), "{rejected:?}");
    // The invalid number is sent, so that the node reports the error.
    assert_eq!(cards.iter().map(|(line, ..)| *line).collect::<Vec<_>>(), [7, 8, 10]);
}

#[test]
fn quoted_cell_may_span_lines_and_stray_quote_swallows_no_card() {
    let options = column_options(None, None, &["address"]);
    let text = format!("address,pan\n\"1 Main St\nSpringfield\",{VISA}\n\"2 Main St\",{MASTERCARD}\n");
    let (cards, rejected) = read_as(text.as_bytes(), &options).unwrap();
    assert_eq!((cards.iter().map(|(line, ..)| *line).collect::<Vec<_>>(), rejected.len()), (vec![2, 4], 0));
    let text = format!("pan\n\"{VISA}\n{VISA}\n{MASTERCARD}\n{MASTERCARD}\"\n{VISA}\n");
    let (cards, rejected) = read_as(text.as_bytes(), &ColumnOptions::default()).unwrap();
    assert_eq!((cards.len(), rejected.iter().map(|(line, _)| *line).collect::<Vec<_>>()), (3, vec![2, 5]));
}

#[test]
fn spreadsheets_read_output_cells_as_text() {
    assert_eq!(csv_cell("=cmd|' /C calc'!A0"), "\"'=cmd|' /C calc'!A0\"");
    assert_eq!(csv_cell("a \"b\",\nc"), "\"a \"\"b\"\", c\"");
}
