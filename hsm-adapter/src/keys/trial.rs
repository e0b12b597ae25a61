//! Trials with secret session keys, which show what an HSM can do right now.

use super::SECRET_KEY_BYTES;
use crate::fault::{Fault, FaultClass, config_error};
use crate::profile::UnwrapValueLen;
use crate::raw_mechanism::by_number;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

/// A 256-bit key under RFC 3394 or RFC 5649. Some HSMs pad as PKCS #7 under the same numbers, which is longer.
pub const WRAPPED_BYTES: usize = 40;

/// Fails unless the HSM can now generate a key that no policy forbids.
pub fn test_generation(session: &Session) -> Result<(), Fault> {
    let key = session_key(session, &[Attribute::Sensitive(true), Attribute::Extractable(false)])?;
    Ok(session.destroy_object(key)?)
}

/// Fails unless the HSM can now wrap and unwrap a secret key with this mechanism.
pub fn test_wrapping(session: &Session, number: u64) -> Result<UnwrapValueLen, Fault> {
    match [false, true].map(|with_length| wrap_and_unwrap(session, number, with_length)) {
        [Ok(()), Ok(())] => Ok(UnwrapValueLen::Allowed),
        [Err(fault), _] | [_, Err(fault)] if !matches!(fault.class, FaultClass::Refused | FaultClass::Unknown) => {
            Err(fault)
        }
        [Ok(()), Err(_)] => Ok(UnwrapValueLen::Forbidden),
        [Err(_), Ok(())] => Ok(UnwrapValueLen::Required),
        [Err(without), Err(with)] => Err(if without.class == FaultClass::Refused { with } else { without }),
    }
}

/// Tries one template. A lasting session must not try the wrong one, after which SoftHSM keeps a broken object.
pub fn wrap_and_unwrap(session: &Session, number: u64, with_length: bool) -> Result<(), Fault> {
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
    let probed = round_trip(session, &by_number(number), wrapping_key, with_length);
    session.destroy_object(wrapping_key)?;
    probed
}

fn round_trip(session: &Session, mechanism: &Mechanism, key: ObjectHandle, with_length: bool) -> Result<(), Fault> {
    let test_key = session_key(session, &[Attribute::Sensitive(true), Attribute::Extractable(true)])?;
    let wrapped = session.wrap_key(mechanism, key, test_key);
    session.destroy_object(test_key)?;
    let wrapped = wrapped?;
    if wrapped.len() != WRAPPED_BYTES {
        return Err(config_error("the HSM pads wrapped keys in a way that recovery cannot read".into()).into());
    }

    let mut template = base_attributes().to_vec();
    template.extend([Attribute::Sensitive(true), Attribute::Extractable(false)]);
    if with_length {
        template.push(Attribute::ValueLen(SECRET_KEY_BYTES.into()));
    }
    match session.unwrap_key(mechanism, key, &wrapped, &template) {
        // This is how some modules report their policy, so it does not prove that the HSM has wrapped wrongly.
        Err(e @ Error::Pkcs11(RvError::FunctionFailed, _)) => Err(Fault { class: FaultClass::Unknown, ..e.into() }),
        unwrapped => Ok(session.destroy_object(unwrapped?)?),
    }
}

/// An AES key of this session only.
pub fn session_key(session: &Session, usage: &[Attribute]) -> Result<ObjectHandle, Fault> {
    let length = [Attribute::ValueLen(SECRET_KEY_BYTES.into())];
    let template = [base_attributes().as_slice(), length.as_slice(), usage].concat();
    Ok(session.generate_key(&Mechanism::AesKeyGen, &template)?)
}

/// The attributes of every AES session key.
pub fn base_attributes() -> [Attribute; 4] {
    [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::Token(false),
        Attribute::Private(true),
    ]
}
