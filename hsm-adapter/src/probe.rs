//! Probes an HSM's capabilities at connection time, using session keys that are destroyed afterwards.
//!
//! A profile is a TOML file that describes the capabilities and quirks of an HSM model.

use crate::fault::{Fault, FaultClass};
use crate::gcm;
use crate::keys::identity;
use crate::profile::{Capabilities, GcmIv, ProbedCapabilities, UnwrapValueLen};
use crate::schemes;
use crate::selftest;
use crate::worker_session::WorkerSession;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

const KEY_BYTES: u64 = 32;

/// Probes the HSM, and combines the result with its profile.
pub fn capabilities(worker: &WorkerSession) -> Result<Capabilities, Fault> {
    let token = worker.token();
    let profile = worker.profile().clone();
    let sessions_max = token.info()?.max_rw_session_count().into();
    let _changing = worker.lock_exclusive()?;
    let session = worker.session()?;
    let gcm_iv = gcm_iv(session)?;
    let unwrap_value_len = unwrap_value_len(session)?;
    let probed = ProbedCapabilities {
        gcm_iv,
        ec_point: identity::public(session)?.1,
        unwrap_value_len,
        sessions_max,
        schemes: schemes::probe(token, session, profile.templates)?,
        self_test: selftest::run(session, gcm_iv, unwrap_value_len)?,
    };
    Ok(Capabilities::new(profile, probed))
}

/// See [`GcmIv`].
pub fn gcm_iv(session: &Session) -> Result<GcmIv, Fault> {
    let key =
        session_key(session, &[Attribute::Encrypt(true), Attribute::Sensitive(true), Attribute::Extractable(false)])?;
    let probed = gcm::detect_iv_mode(session, key);
    session.destroy_object(key)?;
    probed
}

/// Determines whether an unwrap template may or must contain `CKA_VALUE_LEN`, by unwrapping a test key both ways.
pub fn unwrap_value_len(session: &Session) -> Result<UnwrapValueLen, Fault> {
    let wrapping_key = session_key(
        session,
        &[
            Attribute::Wrap(true),
            Attribute::Unwrap(true),
            Attribute::Encrypt(false),
            Attribute::Decrypt(false),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
        ],
    )?;
    let test_key = session_key(session, &[Attribute::Sensitive(true), Attribute::Extractable(true)])?;
    let bytes = session.wrap_key(&Mechanism::AesKeyWrap, wrapping_key, test_key).map_err(Fault::from);
    let probed = match bytes {
        Ok(bytes) => {
            let without = can_unwrap(session, wrapping_key, &bytes, false)?;
            let with = can_unwrap(session, wrapping_key, &bytes, true)?;
            Ok(match (without, with) {
                (true, true) => UnwrapValueLen::Allowed,
                (true, false) => UnwrapValueLen::Forbidden,
                (false, true) => UnwrapValueLen::Required,
                (false, false) => UnwrapValueLen::Unavailable,
            })
        }
        Err(refused) if refused.class == FaultClass::Refused => Ok(UnwrapValueLen::Unavailable),
        Err(fault) => Err(fault),
    };
    session.destroy_object(test_key)?;
    session.destroy_object(wrapping_key)?;
    probed
}

fn can_unwrap(session: &Session, key: ObjectHandle, bytes: &[u8], with_length: bool) -> Result<bool, Fault> {
    let mut template = vec![
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
    ];
    if with_length {
        template.push(Attribute::ValueLen(KEY_BYTES.into()));
    }
    match session.unwrap_key(&Mechanism::AesKeyWrap, key, bytes, &template).map_err(Fault::from) {
        Ok(unwrapped) => {
            session.destroy_object(unwrapped)?;
            Ok(true)
        }
        Err(refused) if refused.class == FaultClass::Refused => Ok(false),
        failed => selftest::require_accepted(selftest::KEY_WRAP, failed.map(|_| true)),
    }
}

/// An AES key of this session only.
fn session_key(session: &Session, usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
    let common = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
        Attribute::ValueLen(KEY_BYTES.into()),
    ];
    let template: Vec<_> = common.into_iter().chain(usage.iter().cloned()).collect();
    Ok(session.generate_key(&Mechanism::AesKeyGen, &template)?)
}
