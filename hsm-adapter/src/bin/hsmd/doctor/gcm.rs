//! AES-GCM checks: which side generates the IV, known-answer tests, and the error for a wrong tag.
//!
//! This file is part of `tally hsm doctor`, which examines an HSM before a node uses it.

use super::target::HsmUnderTest;
use super::{Finding, Verdict, new_finding};
use cryptoki::error::Error;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::Attribute;
use tally_hsm_adapter::internals::{Fault, FaultClass, GcmIv, IN_HSM_MAX_BYTES, encrypt, probe, selftest, split_iv};

const FUNCTION_NAMES: &str = "C_Encrypt or C_Decrypt";

/// The approximate size of an ECDSA share of a three-node key.
const SHARE_BYTES: usize = 100_000;

fn usage() -> [Attribute; 4] {
    [Attribute::Encrypt(true), Attribute::Decrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)]
}

pub fn iv_source(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    let (value, verdict, what) = match iv_mode {
        GcmIv::Caller => ("caller", Verdict::Ok, "the caller supplies the IV"),
        GcmIv::Token => ("token", Verdict::Differs, "the HSM writes its own IV in place of the caller's"),
        GcmIv::Appended => ("appended", Verdict::Differs, "the HSM appends its own 16-byte IV"),
    };
    target.record_capability("gcm_iv", value);
    let finding = new_finding(verdict, what);
    Ok(vec![if iv_mode == GcmIv::Caller {
        finding
    } else {
        finding.with_advice("nothing, but KEKs on this HSM have no check values")
    }])
}

pub fn message_size(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    target.call(FUNCTION_NAMES, |s| selftest::largest_message(s, iv_mode))?;
    let key = target.generate_aes_key(&usage())?;
    let single_call =
        target.call("C_Encrypt", |s| encrypt(s, key, iv_mode, &mut [7; 12], b"aad", &vec![1; SHARE_BYTES]));
    Ok(vec![match single_call {
        Ok(_) => new_finding(Verdict::Ok, format!("the HSM encrypts {SHARE_BYTES} bytes in one call")),
        Err(_) => new_finding(
            Verdict::Differs,
            format!("the HSM encrypts {IN_HSM_MAX_BYTES} bytes in one call, but not {SHARE_BYTES}"),
        )
        .with_advice("nothing: a node encrypts larger shares under a data key"),
    }])
}

pub fn known_answer(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    let method = target.call(FUNCTION_NAMES, |s| selftest::gcm(s, iv_mode))?;
    Ok(vec![super::wrap::self_test_finding("McGrew and Viega, test case 16", method)])
}

pub fn wrong_tag(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    let key = target.generate_aes_key(&usage())?;
    let mut iv = [7; 12];
    let iv_mode = target.call("C_Encrypt", probe::gcm_iv)?;
    let sealed = target.call("C_Encrypt", |s| encrypt(s, key, iv_mode, &mut iv, b"aad", &[1; 32]))?;
    let (mut iv, sealed) = split_iv(iv, &sealed);
    let mut sealed = sealed.to_vec();
    if let Some(last) = sealed.last_mut() {
        *last ^= 1;
    }
    let decryption = target.call_raw("C_Decrypt", |s| {
        let params = GcmParams::new(&mut iv, b"aad", 128.into())?;
        s.decrypt(&Mechanism::AesGcm(params), key, &sealed)
    });
    Ok(vec![match decryption {
        Ok(_) => new_finding(Verdict::Wrong, "a wrong tag was accepted")
            .with_advice("do not use this HSM: it does not authenticate the data that it decrypts"),
        Err(e) => {
            let code = if let Error::Pkcs11(rv, _) = &e {
                tally_hsm_adapter::internals::code_name(*rv)
            } else {
                e.to_string()
            };
            match Fault::from(e).class {
                FaultClass::Input => new_finding(Verdict::Ok, format!("refused with {code}")),
                FaultClass::DataOrDevice => {
                    new_finding(Verdict::Differs, format!("refused with {code}, which can also mean an HSM failure"))
                        .with_advice("nothing: after this error, a node tests the same key on valid data")
                }
                _ => new_finding(Verdict::Differs, format!("refused with {code}"))
                    .with_advice("report this code: until it is recognized, invalid data counts as an HSM failure"),
            }
            .optional()
        }
    }])
}

pub fn empty_iv(target: &HsmUnderTest<'_>) -> Result<Vec<Finding>, Fault> {
    if target.call("C_Encrypt", probe::gcm_iv)? == GcmIv::Appended {
        return Ok(vec![new_finding(Verdict::Ok, "an empty IV makes the HSM generate one")]);
    }
    let key = target.generate_aes_key(&usage())?;
    let encryption = target.call_raw("C_Encrypt", |s| {
        let params = GcmParams::new(&mut [], b"aad", 128.into())?;
        s.encrypt(&Mechanism::AesGcm(params), key, &[1; 32])
    });
    Ok(vec![match encryption {
        Err(_) => new_finding(Verdict::Ok, "an empty IV is refused"),
        Ok(_) => new_finding(Verdict::Differs, "an empty IV is accepted")
            .with_advice("nothing: a node always supplies 12 bytes, but other programs on this HSM may not"),
    }])
}
