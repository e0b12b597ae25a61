//! Messages with a code and values.

use serde_json::json;
use tally_domain::{Coded, Phrase, Reason, Refusal, Text, coded, phrase};

const MAX: usize = 8;

#[derive(Debug, thiserror::Error, Coded)]
enum Fault {
    #[error("byte 0x{byte:02x} of {MAX} ({bits} bits) must be {want}", bits = MAX * 8)]
    Byte { byte: u8, want: Phrase },
    #[error("file: {0}")]
    File(Box<Fault>),
    #[error("{0}")]
    Passed(Box<Fault>),
}

#[test]
fn derived_text_has_the_english_of_display_and_the_codes_of_nested_errors() {
    let byte = Fault::Byte { byte: 10, want: phrase!("even", "even") };
    let fault = Fault::Passed(Box::new(Fault::File(Box::new(byte))));
    let text = fault.text();
    assert_eq!(text, fault.to_string());
    let (name, inner) = &text.values[0];
    assert_eq!([&*text.code, name, &inner.code], ["Fault.File", "value", "Fault.Byte"]);
    let values: Vec<_> = inner.values.iter().map(|(name, value)| [&**name, &*value.code, value.as_str()]).collect();
    assert_eq!(values, [["byte", "", "0a"], ["MAX", "", "8"], ["bits", "", "64"], ["want", "even", "even"]]);
}

#[test]
fn json_has_the_shape_that_the_console_reads() {
    let text = coded!("added", "added: {names}", names = Text::list(["{a}", "b, c"]));
    let item = |english: &str| json!(["", { "code": "", "english": english, "values": [] }]);
    let names = json!({ "code": "list", "english": "{a}, b, c", "values": [item("{a}"), item("b, c")] });
    assert_eq!(json!(text), json!({ "code": "added", "english": "added: {a}, b, c", "values": [["names", names]] }));
}

#[test]
fn only_the_english_of_a_refusal_is_sent() {
    let refusal = Refusal::new(Reason::Malformed).with_detail(coded!("empty", "it is empty"));
    assert_eq!(refusal.detail().unwrap().code, "empty");
    let received = Refusal::from_metadata(refusal.reason, refusal.to_metadata());
    assert_eq!(received, Refusal::new(Reason::Malformed).with("detail", "it is empty"));
    assert_eq!(refusal.with("detail", "replaced").detail().unwrap(), "replaced");
}
