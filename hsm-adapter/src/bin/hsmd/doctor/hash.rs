//! Checks HMAC-SHA-256.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding, untested};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType};
use tally_hsm_adapter::internals::Fault;

/// RFC 4231, test case 6: a key that is longer than a block.
const KEY: [u8; 131] = [0xaa; 131];
const DATA: &[u8] = b"Test Using Larger Than Block-Size Key - Hash Key First";
const MAC: [u8; 32] = [
    0x60, 0xe4, 0x31, 0x59, 0x1e, 0xe0, 0xb6, 0x7f, 0x0d, 0x8a, 0x26, 0xaa, 0xcb, 0xf5, 0xb7, 0x7f, 0x8e, 0x0b, 0xc6,
    0x21, 0x37, 0x28, 0xc5, 0x14, 0x05, 0x46, 0x04, 0x0f, 0x0e, 0xe3, 0x7f, 0x54,
];

/// RFC 4231, test case 2: a key of four bytes.
const SHORT_KEY: &[u8] = b"Jefe";

pub fn hmac(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let usage = [Attribute::Sign(true), Attribute::Sensitive(true), Attribute::Extractable(false)];
    let key = match target.import_key(KeyType::GENERIC_SECRET, &KEY, &usage) {
        Ok(key) => key,
        Err(fault) => return Ok(vec![untested(fault.error)]),
    };
    let mac = target.call("C_Sign", |s| s.sign(&Mechanism::Sha256Hmac, key, DATA))?;
    if mac != MAC {
        return Ok(vec![new_finding(Verdict::Wrong, "the result does not match RFC 4231, test case 6")]);
    }
    let short_key_result = target
        .import_key(KeyType::GENERIC_SECRET, SHORT_KEY, &usage)
        .and_then(|key| target.call("C_Sign", |s| s.sign(&Mechanism::Sha256Hmac, key, DATA)));
    let detail = "RFC 4231, test case 6";
    Ok(vec![match short_key_result {
        Ok(_) => new_finding(Verdict::Ok, detail),
        Err(refused) => {
            new_finding(Verdict::Differs, format!("{detail}; a key of 4 bytes is refused ({})", refused.error))
        }
    }])
}
