//! TPM quotes, and an auditor's pins.

use crate::target::Verdict;
use std::sync::LazyLock;
use tally_audit::event::BootQuote;
use tally_audit_verify::tpm::{Pins, check};
use tally_audit_verify::verify::StartLine;
use tally_domain::{Digest, Incarnation};

const PINS: &str = include_str!("../../../support/audit-verify/tests/vectors/tpm-pins.toml");
const QUOTE: &[u8] = include_bytes!("../../../support/audit-verify/tests/vectors/tpm-quote.bin");
const SIGNATURE_BYTES: usize = 72;

pub fn quote(input: &[u8]) -> Verdict {
    static PARSED: LazyLock<Pins> = LazyLock::new(|| Pins::parse(PINS).unwrap());
    let quote = Some(BootQuote::Output(input.to_vec()));
    let start = StartLine { entry_index: 0, incarnation: Incarnation(2), nonce: Digest::of(b"nonce"), quote };
    let result = check(&PARSED.nodes[0], &start);
    assert!(result.is_err() || input.ends_with(&QUOTE[SIGNATURE_BYTES..]), "the TPM has not signed this message");
    Verdict::from_result(result, |()| "attested".into())
}

pub fn quotes() -> Vec<Vec<u8>> {
    vec![QUOTE.to_vec()]
}

pub fn pins(input: &[u8]) -> Verdict {
    match Pins::parse(&String::from_utf8_lossy(input)) {
        Ok(pins) => Verdict::Accepted(format!("{} nodes", pins.nodes.len())),
        Err(error) => Verdict::from_message(error.to_string().lines().last().unwrap_or_default()),
    }
}

pub fn pin_files() -> Vec<Vec<u8>> {
    vec![PINS.into()]
}
