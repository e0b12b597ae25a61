//! AES-GCM checks: which side generates the IV, known-answer tests, and the error for a wrong tag.

use super::patient::Patient;
use super::{Finding, Verdict, found};
use crate::fault::{Class, Fault};
use crate::probe;
use crate::profile::GcmIv;
use crate::seal::{IN_TOKEN_MAX_BYTES, encrypt, parts};
use crate::selftest;
use cryptoki::error::Error;
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::Attribute;

const CALLS: &str = "C_Encrypt or C_Decrypt";

/// The approximate size of an ECDSA share of a three-node key.
const SHARE_BYTES: usize = 100_000;

fn usage() -> [Attribute; 4] {
    [Attribute::Encrypt(true), Attribute::Decrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)]
}

pub fn who_makes_the_iv(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let who = patient.call("C_Encrypt", probe::gcm_iv)?;
    let (word, verdict, what) = match who {
        GcmIv::Caller => ("caller", Verdict::Ok, "the caller supplies the IV"),
        GcmIv::Token => ("token", Verdict::Differs, "the HSM writes its own IV in place of the caller's"),
        GcmIv::Appended => ("appended", Verdict::Differs, "the HSM appends its own 16-byte IV"),
    };
    patient.note("gcm_iv", word);
    let finding = found(verdict, what);
    Ok(vec![if who == GcmIv::Caller { finding } else { finding.so("nothing, but KEKs on this HSM have no check values") }])
}

pub fn size(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let who = patient.call("C_Encrypt", probe::gcm_iv)?;
    patient.call(CALLS, |s| selftest::largest(s, who))?;
    let key = patient.aes(&usage())?;
    let whole = patient.call("C_Encrypt", |s| encrypt(s, key, who, &mut [7; 12], b"aad", &vec![1; SHARE_BYTES]));
    Ok(vec![match whole {
        Ok(_) => found(Verdict::Ok, format!("{SHARE_BYTES} bytes in one call")),
        Err(_) => found(Verdict::Differs, format!("{IN_TOKEN_MAX_BYTES} bytes in one call, but not {SHARE_BYTES}"))
            .so("nothing: a node encrypts larger shares under a data key"),
    }])
}

pub fn vector(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let who = patient.call("C_Encrypt", probe::gcm_iv)?;
    let how = patient.call(CALLS, |s| selftest::gcm(s, who))?;
    Ok(vec![super::wrap::tested("McGrew and Viega, test case 16", how)])
}

pub fn wrong_tag(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    let key = patient.aes(&usage())?;
    let mut iv = [7; 12];
    let who = patient.call("C_Encrypt", probe::gcm_iv)?;
    let sealed = patient.call("C_Encrypt", |s| encrypt(s, key, who, &mut iv, b"aad", &[1; 32]))?;
    let (mut iv, sealed) = parts(iv, &sealed);
    let mut sealed = sealed.to_vec();
    if let Some(last) = sealed.last_mut() {
        *last ^= 1;
    }
    let refused = patient.ask("C_Decrypt", |s| {
        let params = GcmParams::new(&mut iv, b"aad", 128.into())?;
        s.decrypt(&Mechanism::AesGcm(params), key, &sealed)
    });
    Ok(vec![match refused {
        Ok(_) => found(Verdict::Wrong, "a wrong tag was accepted").so("do not use this HSM: it does not authenticate the data that it decrypts"),
        Err(e) => {
            let said = if let Error::Pkcs11(rv, _) = &e { crate::fault::code_name(*rv) } else { e.to_string() };
            match Fault::from(e).class {
                Class::Input => found(Verdict::Ok, format!("refused with {said}")),
                Class::Doubt => found(Verdict::Differs, format!("refused with {said}, which can also mean an HSM failure"))
                    .so("nothing: after this error, a node tests the same key on valid data"),
                _ => found(Verdict::Differs, format!("refused with {said}"))
                    .so("report this code: until it is recognized, invalid data counts as an HSM failure"),
            }
            .optional()
        }
    }])
}

pub fn empty_iv(patient: &Patient<'_>) -> Result<Vec<Finding>, Fault> {
    if patient.call("C_Encrypt", probe::gcm_iv)? == GcmIv::Appended {
        return Ok(vec![found(Verdict::Ok, "an empty IV makes the HSM generate one")]);
    }
    let key = patient.aes(&usage())?;
    let accepted = patient.ask("C_Encrypt", |s| {
        let params = GcmParams::new(&mut [], b"aad", 128.into())?;
        s.encrypt(&Mechanism::AesGcm(params), key, &[1; 32])
    });
    Ok(vec![match accepted {
        Err(_) => found(Verdict::Ok, "an empty IV is refused"),
        Ok(_) => found(Verdict::Differs, "an empty IV is accepted")
            .so("nothing: a node always supplies 12 bytes, but other programs on this HSM may not"),
    }])
}
