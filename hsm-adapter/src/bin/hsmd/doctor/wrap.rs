//! Wrapping keys under keys: AES-KW (RFC 3394) and AES-KWP (RFC 5649).
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::capability::OMITTED;
use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding, untested};
use cryptoki::error::{Error, RvError};
use cryptoki::object::{Attribute, KeyType, ObjectHandle};
use tally_hsm_adapter::internals::{CKM_AES_KEY_WRAP, Fault, SelfTest, UnwrapValueLen, by_number, probe, selftest};

/// RFC 5649, section 6: 20 octets of key data under a 192-bit key.
const KWP_KEY: [u8; 24] = [
    0x58, 0x40, 0xdf, 0x6e, 0x29, 0xb0, 0x2a, 0xf1, 0xab, 0x49, 0x3b, 0x70, 0x5b, 0xf1, 0x6e, 0xa1, 0xae, 0x83, 0x38,
    0xf4, 0xdc, 0xc1, 0x76, 0xa8,
];
const KWP_DATA: [u8; 20] = [
    0xc3, 0x7b, 0x7e, 0x64, 0x92, 0x58, 0x43, 0x40, 0xbe, 0xd1, 0x22, 0x07, 0x80, 0x89, 0x41, 0x15, 0x50, 0x68, 0xf7,
    0x38,
];
const KWP_WRAPPED: [u8; 32] = [
    0x13, 0x8b, 0xde, 0xaa, 0x9b, 0x8f, 0xa7, 0xfc, 0x61, 0xf9, 0x77, 0x42, 0xe7, 0x22, 0x48, 0xee, 0x5a, 0xe6, 0xae,
    0x53, 0x60, 0xd1, 0xae, 0x6a, 0x5f, 0x54, 0xf3, 0x73, 0xfa, 0x54, 0x3b, 0x6a,
];

/// The RFC 5649 wrapping of [`KWP_DATA`] followed by four zeros. SoftHSM 2.6 pads a key to a multiple of 8 bytes first
/// (its issue 726), which recovery tolerates.
const KWP_WRAPPED_ZERO_PADDED: [u8; 32] = [
    0xcf, 0x1e, 0x48, 0x53, 0x60, 0xe1, 0xa8, 0x12, 0x6f, 0x52, 0x4d, 0x01, 0x77, 0x16, 0x77, 0xf9, 0x40, 0x0e, 0xdb,
    0x4d, 0x07, 0x4f, 0x14, 0x11, 0x69, 0x88, 0xd7, 0x1e, 0x15, 0x88, 0xe3, 0x67,
];

/// The mechanism number of AES-KWP in PKCS#11 3.0, and that of a PKCS#11 2.40 mechanism that some HSMs treat as
/// AES-KWP.
const KWP_MECHANISM: u64 = 0x210b;
const KEY_WRAP_PAD: u64 = 0x210a;

/// Finds the number of RFC 3394: the standard one, or else the maker's.
fn find_kw(target: &HsmUnderTest<'_>) -> Result<(u64, UnwrapValueLen), Fault> {
    let known = target.base_profile()?.kw_mechanism;
    target.call("C_WrapKey or C_UnwrapKey", |s| probe::key_wrap(s, known))
}

pub fn value_len(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let (kw, probed) = find_kw(target)?;
    // Otherwise the built-in number stays, because keys that were made with it have other attributes.
    if kw != CKM_AES_KEY_WRAP && probed != UnwrapValueLen::Unavailable {
        target.record_capability("kw_mechanism", format!("{kw:#06x}"));
    }
    let (value, finding) = match probed {
        UnwrapValueLen::Allowed => {
            ("allowed", new_finding(Verdict::Ok, "a template for unwrapping may have a length (CKA_VALUE_LEN)"))
        }
        UnwrapValueLen::Forbidden => (
            "forbidden",
            new_finding(Verdict::Differs, "a template for unwrapping must not have a length (CKA_VALUE_LEN)"),
        ),
        UnwrapValueLen::Required => {
            ("required", new_finding(Verdict::Differs, "a template for unwrapping must have a length (CKA_VALUE_LEN)"))
        }
        UnwrapValueLen::Unavailable => (
            "unavailable",
            new_finding(Verdict::NotOffered, "the HSM does not support RFC 3394 key wrapping")
                .with_advice("the node's KEKs cannot be replicated to or from another HSM")
                .optional(),
        ),
    };
    target.record_capability("unwrap_value_len", value);
    Ok(vec![finding])
}

pub fn vector(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let (kw, len) = find_kw(target)?;
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    if len == UnwrapValueLen::Unavailable {
        return Ok(vec![new_finding(Verdict::NotOffered, "see AES-KW lengths").optional()]);
    }
    let method = target.call("C_WrapKey or C_UnwrapKey", |s| selftest::key_wrap(s, iv_mode, kw, len))?;
    Ok(vec![self_test_finding("RFC 3394, section 4.6", method)])
}

pub fn self_test_finding(vector: &str, method: SelfTest) -> Finding {
    match method {
        SelfTest::Vectors => new_finding(Verdict::Ok, vector),
        SelfTest::RoundTrip => {
            new_finding(Verdict::Differs, "the HSM does not import keys, so it was tested with a round trip")
        }
    }
}

/// Imports a wrapping key with this value, and [`KWP_DATA`] as a key to wrap.
fn import_keys(target: &HsmUnderTest<'_>, value: &[u8]) -> Result<[ObjectHandle; 2], Fault> {
    let usage =
        [Attribute::Wrap(true), Attribute::Unwrap(true), Attribute::Sensitive(true), Attribute::Extractable(false)];
    let key = target.import_key(KeyType::AES, value, &usage)?;
    let usage = [Attribute::Sensitive(true), Attribute::Extractable(true)];
    Ok([key, target.import_key(KeyType::GENERIC_SECRET, &KWP_DATA, &usage)?])
}

pub fn odd_length(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let [key, data] = match import_keys(target, &[7; 32]) {
        Ok(keys) => keys,
        Err(fault) => return Ok(vec![untested(fault.error)]),
    };
    let (kw, _) = find_kw(target)?;
    let wrapped = target.call_raw("C_WrapKey", |s| s.wrap_key(&by_number(kw), key, data));
    Ok(vec![match wrapped {
        Err(e) => new_finding(Verdict::Ok, format!("20 bytes are refused ({})", Fault::from(e).error)),
        Ok(bytes) => new_finding(
            Verdict::Differs,
            format!("20 bytes become {}: the key is silently padded with zeros", bytes.len()),
        )
        .with_advice("nothing: a node wraps only 32-byte keys this way; a padded key is longer after unwrapping"),
    }])
}

pub fn kwp(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let [key, data] = match import_keys(target, &KWP_KEY) {
        Ok(keys) => keys,
        Err(fault) => return Ok(vec![untested(fault.error)]),
    };
    let standard = [KWP_MECHANISM, KEY_WRAP_PAD];
    let known = target.base_profile()?.kwp_mechanism;
    let mut findings = Vec::new();
    let mut recorded = false;
    for number in standard.into_iter().chain(known.filter(|number| !standard.contains(number))) {
        let result = target.call_raw("C_WrapKey", |s| s.wrap_key(&by_number(number), key, data));
        if !recorded && result.as_deref().is_ok_and(is_kwp) {
            recorded = true;
            target.record_capability("kwp_mechanism", format!("{number:#06x}"));
        }
        let finding = kwp_finding(number, result);
        if !recorded && known == Some(number) && finding.verdict != Verdict::Untested {
            target.record_capability("kwp_mechanism", OMITTED);
        }
        findings.push(finding.optional());
    }
    Ok(findings)
}

/// Whether the output is AES-KWP. Backups use the recorded mechanism, and `tally-recover` must unwrap them.
fn is_kwp(wrapped: &[u8]) -> bool {
    wrapped == KWP_WRAPPED || wrapped == KWP_WRAPPED_ZERO_PADDED
}

fn kwp_finding(mechanism_number: u64, result: Result<Vec<u8>, Error>) -> Finding {
    match result {
        Ok(bytes) if bytes == KWP_WRAPPED => {
            new_finding(Verdict::Ok, format!("{mechanism_number:#06x}: RFC 5649, section 6"))
        }
        Ok(bytes) => {
            let detail = format!(
                "{mechanism_number:#06x} does not match the RFC 5649 test vector ({} bytes of output)",
                bytes.len()
            );
            new_finding(Verdict::Differs, detail).with_advice(if is_kwp(&bytes) {
                "nothing: the HSM pads the key with zeros first, which recovery tolerates"
            } else {
                "do not set `kwp_mechanism` to this number: backups made with it may be unrecoverable"
            })
        }
        Err(e @ Error::Pkcs11(RvError::MechanismInvalid, _)) => {
            new_finding(Verdict::NotOffered, format!("{mechanism_number:#06x}: {}", Fault::from(e).error))
        }
        // The HSM may object to the test keys, and not to the mechanism.
        Err(e) => untested(format!("{mechanism_number:#06x}: {}", Fault::from(e).error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rfc_5649_output_counts_as_kwp() {
        assert!(is_kwp(&KWP_WRAPPED) && is_kwp(&KWP_WRAPPED_ZERO_PADDED));
        assert!(!is_kwp(&[7; 32]) && !is_kwp(&[]));
    }
}
