//! Checks that data from every release still decodes, and that signed data still encodes to the same bytes.
//!
//! `tests/compat/<version>/examples` has a line for each example: target and bytes. `TALLY_RECORD=1` writes the newest
//! one.
#![allow(clippy::unwrap_used, clippy::panic, reason = "tests fail loudly")]

use std::collections::BTreeMap;
use std::path::PathBuf;
use tally_fuzz::{Verdict, find_target};

/// Formats that are stored, exchanged between releases, or supplied by users. A program's internal formats are
/// excluded.
const READ: [&str; 21] = [
    "intent",
    "spec",
    "envelope",
    "statement",
    "body",
    "wrapped-key",
    "share",
    "session",
    "result",
    "certificate",
    "leaf",
    "export",
    "checkpoint",
    "bundle",
    "bundle-file",
    "evm",
    "tx-request",
    "typed-data",
    "payment",
    "json-rpc",
    "config",
];

/// Signed formats, which have one encoding. Nodes of an older release would refuse an additional field.
const WRITTEN: [&str; 3] = ["intent", "spec", "body"];

/// The recorded releases, oldest first.
const VERSIONS: &str = include_str!("../../compat/versions");

fn file(version: &str) -> PathBuf {
    tally_checkout::path(format!("tests/compat/{version}/examples"))
}

fn record() {
    let mut text = String::new();
    for target in READ {
        for bytes in (find_target(target).unwrap().examples)() {
            text += &format!("{target} {}\n", hex::encode(bytes));
        }
    }
    std::fs::write(file(VERSIONS.lines().next_back().unwrap()), text).unwrap();
}

#[test]
fn released_data_still_decodes_and_signed_formats_encode_identically() {
    if std::env::var_os("TALLY_RECORD").is_some() {
        record();
    }
    let written = BTreeMap::from(WRITTEN.map(|target| (target, (find_target(target).unwrap().examples)())));
    VERSIONS.lines().for_each(|version| check(version, &written));
}

fn check(version: &str, written: &BTreeMap<&str, Vec<Vec<u8>>>) {
    let text = std::fs::read_to_string(file(version)).unwrap();
    let mut failures = Vec::new();
    for line in text.lines() {
        let (target, digits) = line.split_once(' ').unwrap();
        let bytes = hex::decode(digits).unwrap();
        let short = digits.get(..60).unwrap_or(digits);
        if let Verdict::Refused(why) = (find_target(target).unwrap().run)(&bytes) {
            failures.push(format!("{target} {short}: is refused now: {why}"));
        }
        if written.get(target).is_some_and(|examples| !examples.contains(&bytes)) {
            failures.push(format!("{target} {short}: the same value is written otherwise"));
        }
    }
    assert!(failures.is_empty(), "examples of {version}, see docs/reference/compatibility.md: {failures:#?}");
    assert!(text.lines().count() > 100, "{}", text.lines().count());
}
