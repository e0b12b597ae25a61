//! Probes an HSM's capabilities at connection time, using session keys that are destroyed afterwards.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use crate::fault::{Fault, FaultClass, confirm_refusal, unless_refused};
use crate::gcm;
use crate::keys::identity;
use crate::keys::trial::{session_key, test_generation, test_wrapping};
use crate::profile::{Capabilities, GcmIv, ProbedCapabilities, Profile, UnwrapValueLen};
use crate::raw_mechanism::CKM_AES_KEY_WRAP;
use crate::schemes;
use crate::selftest;
use crate::worker_session::WorkerSession;
use cryptoki::object::Attribute;
use cryptoki::session::Session;
use cryptoki_sys::{CKM_AES_KEY_WRAP_KWP, CKM_AES_KEY_WRAP_PAD};

/// Probes the HSM, and combines the result with its profile.
pub fn capabilities(worker: &WorkerSession) -> Result<Capabilities, Fault> {
    let token = worker.token();
    let profile = worker.profile().clone();
    let info = token.info()?;
    let built_in = Profile::for_model(info.manufacturer_id(), info.model())?;
    let sessions_max = info.max_rw_session_count().into();
    let _changing = worker.lock_exclusive()?;
    let session = worker.session()?;
    let gcm_iv = gcm_iv(session)?;

    let (kw_mechanism, unwrap_value_len) = key_wrap(session, profile.kw_mechanism)?;
    let wraps = |number: &u64| test_wrapping(session, *number).is_ok();
    let mut kwp_numbers = built_in.kwp_mechanism.into_iter().chain([CKM_AES_KEY_WRAP_KWP, CKM_AES_KEY_WRAP_PAD]);
    let probed = ProbedCapabilities {
        gcm_iv,
        ec_point: identity::public(session)?.1,
        unwrap_value_len,
        kw_mechanism,
        secret_value_len: match (unwrap_value_len, profile.kwp_mechanism) {
            (UnwrapValueLen::Unavailable, Some(kwp)) => self::unwrap_value_len(session, kwp)?,
            _ => unwrap_value_len,
        },
        unused_kw: built_in.kw_mechanism.filter(|_| unwrap_value_len == UnwrapValueLen::Unavailable).filter(wraps),
        unused_kwp: if profile.kwp_mechanism.is_none() { kwp_numbers.find(wraps) } else { None },
        sessions_max,
        schemes: schemes::probe(token, session, profile.templates)?,
        self_test: selftest::run(session, gcm_iv, kw_mechanism, unwrap_value_len)?,
    };
    Ok(Capabilities::new(profile, probed))
}

pub fn gcm_iv(session: &Session) -> Result<GcmIv, Fault> {
    let key =
        session_key(session, &[Attribute::Encrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)])?;
    let probed = gcm::detect_iv_mode(session, key);
    session.destroy_object(key)?;
    probed
}

/// Finds the number of RFC 3394. The standard one comes first, because stored keys may allow no other.
pub fn key_wrap(session: &Session, vendors: Option<u64>) -> Result<(u64, UnwrapValueLen), Fault> {
    match (unwrap_value_len(session, CKM_AES_KEY_WRAP)?, vendors) {
        (UnwrapValueLen::Unavailable, Some(number)) => Ok((number, unwrap_value_len(session, number)?)),
        (value_len, _) => Ok((CKM_AES_KEY_WRAP, value_len)),
    }
}

/// Determines whether an unwrap template may or must contain `CKA_VALUE_LEN`, by unwrapping a test key both ways.
pub fn unwrap_value_len(session: &Session, number: u64) -> Result<UnwrapValueLen, Fault> {
    let probe = || match test_wrapping(session, number) {
        // An HSM that rejects its own output is faulty, which must not pass for a missing mechanism.
        Err(fault) if matches!(fault.class, FaultClass::Input | FaultClass::DataOrDevice) => Ok(Err(fault)),
        outcome => outcome.map(Ok),
    };
    match unless_refused(confirm_refusal(probe, || test_generation(session)))? {
        Some(probed) => selftest::require_accepted(selftest::KEY_WRAP, probed),
        None => Ok(UnwrapValueLen::Unavailable),
    }
}
