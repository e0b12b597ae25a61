//! The PKCS#11 functions that habits change. Each has the safety contract of the standard's function of its name.
//!
//! The host is the program that has loaded this library.

use super::{Export, Habits};
use crate::device::slice_from_raw;
use crate::rules::habits;
use cryptoki_sys::*;

/// Calls the real module.
macro_rules! forward {
    ($name:ident($($argument:expr),*)) => {
        crate::table::real().and_then(|r| r.$name).map_or(CKR_FUNCTION_NOT_SUPPORTED, |f| f($($argument),*))
    };
}

/// More mechanisms than a software module lists.
const MECHANISMS_MAX: usize = 1024;

/// The real module's functions, changed by the habits in force.
pub fn function_table() -> Option<CK_FUNCTION_LIST> {
    let real = *crate::table::real()?;
    if habits() == Habits::NONE {
        return Some(real);
    }
    Some(CK_FUNCTION_LIST {
        C_GetTokenInfo: Some(get_token_info),
        C_GetMechanismList: Some(get_mechanism_list),
        C_GetMechanismInfo: Some(get_mechanism_info),
        C_GetAttributeValue: Some(get_attribute_value),
        C_CreateObject: Some(create_object),
        C_GenerateKey: Some(generate_key),
        C_GenerateKeyPair: Some(generate_key_pair),
        C_WrapKey: Some(wrap_key),
        C_UnwrapKey: Some(unwrap_key),
        C_Sign: Some(sign),
        ..real
    })
}

/// A copy of the host's template, with the real module's numbers of mechanisms.
struct Template(Vec<(CK_ATTRIBUTE_TYPE, Vec<u8>)>);

impl Template {
    /// # Safety
    /// `template` has `count` attributes, each with its value.
    unsafe fn read(template: *mut CK_ATTRIBUTE, count: CK_ULONG) -> Self {
        let mut copies = Vec::new();
        // SAFETY: by this function's contract.
        unsafe {
            for attribute in slice_from_raw(template, count) {
                let mut value = slice_from_raw(attribute.pValue.cast::<u8>(), attribute.ulValueLen).to_vec();
                if attribute.type_ == CKA_ALLOWED_MECHANISMS {
                    translate_all(&mut value);
                }
                copies.push((attribute.type_, value));
            }
        }
        Self(copies)
    }

    fn has(&self, attribute: CK_ATTRIBUTE_TYPE, value: &[u8]) -> bool {
        self.0.iter().any(|(kind, given)| *kind == attribute && given == value)
    }

    fn is_refused(&self) -> bool {
        let habits = habits();
        (habits.only_modifiable && self.has(CKA_MODIFIABLE, &[CK_FALSE]))
            || (habits.export == Export::NothingExtractable && self.has(CKA_EXTRACTABLE, &[CK_TRUE]))
            || !(habits.session_objects || self.has(CKA_TOKEN, &[CK_TRUE]))
    }

    /// The attributes, which point into `self`.
    fn attributes(&mut self) -> Vec<CK_ATTRIBUTE> {
        let attributes = self.0.iter_mut().map(|(kind, value)| CK_ATTRIBUTE {
            type_: *kind,
            pValue: value.as_mut_ptr().cast(),
            ulValueLen: value.len() as CK_ULONG,
        });
        attributes.collect()
    }
}

/// Translates the value of `CKA_ALLOWED_MECHANISMS`.
fn translate_all(value: &mut [u8]) {
    for bytes in value.as_chunks_mut::<{ size_of::<CK_MECHANISM_TYPE>() }>().0 {
        let number = CK_MECHANISM_TYPE::from_ne_bytes(*bytes);
        *bytes = habits().translate(number).unwrap_or(number).to_ne_bytes();
    }
}

fn real_mechanism(mechanism: CK_MECHANISM) -> Option<CK_MECHANISM> {
    Some(CK_MECHANISM { mechanism: habits().translate(mechanism.mechanism)?, ..mechanism })
}

fn is_private_key(session: CK_SESSION_HANDLE, key: CK_OBJECT_HANDLE) -> bool {
    let mut class = CKO_DATA;
    let length = size_of::<CK_OBJECT_CLASS>() as CK_ULONG;
    let mut query = CK_ATTRIBUTE { type_: CKA_CLASS, pValue: (&raw mut class).cast(), ulValueLen: length };
    // SAFETY: one attribute, with room for its value.
    let outcome = unsafe { forward!(C_GetAttributeValue(session, key, &raw mut query, 1)) };
    outcome == CKR_OK && class == CKO_PRIVATE_KEY
}

unsafe extern "C" fn get_token_info(slot: CK_SLOT_ID, info: *mut CK_TOKEN_INFO) -> CK_RV {
    // SAFETY: the host's arguments; the real module has filled `info`.
    unsafe {
        let outcome = forward!(C_GetTokenInfo(slot, info));
        if outcome == CKR_OK && habits().odd_clock {
            (*info).flags |= CKF_CLOCK_ON_TOKEN;
            (*info).utcTime = *b"12:34:56        ";
        }
        outcome
    }
}

unsafe extern "C" fn get_mechanism_list(slot: CK_SLOT_ID, list: *mut CK_MECHANISM_TYPE, count: *mut CK_ULONG) -> CK_RV {
    let mut real: [CK_MECHANISM_TYPE; MECHANISMS_MAX] = [0; MECHANISMS_MAX];
    let mut length = MECHANISMS_MAX as CK_ULONG;
    // SAFETY: `real` has room for `length` numbers, and the host's list for `count`.
    unsafe {
        let outcome = forward!(C_GetMechanismList(slot, real.as_mut_ptr(), &raw mut length));
        if outcome != CKR_OK {
            return outcome;
        }

        let offered: Vec<_> = real.into_iter().take(length as usize).filter_map(|n| habits().translate(n)).collect();
        let room = slice_from_raw(list, *count);
        *count = offered.len() as CK_ULONG;
        match room.get_mut(..offered.len()) {
            Some(room) => room.copy_from_slice(&offered),
            None if list.is_null() => {}
            None => return CKR_BUFFER_TOO_SMALL,
        }
    }
    CKR_OK
}

unsafe extern "C" fn get_mechanism_info(
    slot: CK_SLOT_ID,
    number: CK_MECHANISM_TYPE,
    info: *mut CK_MECHANISM_INFO,
) -> CK_RV {
    let Some(number) = habits().translate(number) else { return CKR_MECHANISM_INVALID };
    // SAFETY: the host's arguments.
    unsafe { forward!(C_GetMechanismInfo(slot, number, info)) }
}

unsafe extern "C" fn get_attribute_value(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments; a length that is available fits the host's buffer.
    unsafe {
        let outcome = forward!(C_GetAttributeValue(session, object, template, count));
        for attribute in slice_from_raw(template, count) {
            if attribute.type_ == CKA_ALLOWED_MECHANISMS && attribute.ulValueLen != CK_UNAVAILABLE_INFORMATION {
                translate_all(slice_from_raw(attribute.pValue.cast(), attribute.ulValueLen));
            }
        }
        outcome
    }
}

unsafe extern "C" fn create_object(
    session: CK_SESSION_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments, and a copy of its template.
    unsafe {
        let mut template = Template::read(template, count);
        let is_secret =
            [CKO_SECRET_KEY, CKO_PRIVATE_KEY].iter().any(|class| template.has(CKA_CLASS, &class.to_ne_bytes()));
        if is_secret && let Some(code) = habits().plain_key_refusal {
            return code;
        }
        if template.is_refused() {
            return CKR_ATTRIBUTE_VALUE_INVALID;
        }
        let mut attributes = template.attributes();
        forward!(C_CreateObject(session, attributes.as_mut_ptr(), count, made))
    }
}

unsafe extern "C" fn generate_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments, and a copy of its template.
    unsafe {
        let mut template = Template::read(template, count);
        if template.is_refused() {
            return CKR_ATTRIBUTE_VALUE_INVALID;
        }
        let mut attributes = template.attributes();
        forward!(C_GenerateKey(session, mechanism, attributes.as_mut_ptr(), count, made))
    }
}

unsafe extern "C" fn generate_key_pair(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    public: *mut CK_ATTRIBUTE,
    public_count: CK_ULONG,
    private: *mut CK_ATTRIBUTE,
    private_count: CK_ULONG,
    made_public: *mut CK_OBJECT_HANDLE,
    made_private: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        if Template::read(public, public_count).is_refused() || Template::read(private, private_count).is_refused() {
            return CKR_ATTRIBUTE_VALUE_INVALID;
        }
        forward!(C_GenerateKeyPair(
            session,
            mechanism,
            public,
            public_count,
            private,
            private_count,
            made_public,
            made_private
        ))
    }
}

unsafe extern "C" fn wrap_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    wrapping_key: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    out: *mut CK_BYTE,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    let may_leave = match habits().export {
        Export::All => true,
        Export::SecretKeys => !is_private_key(session, key),
        Export::Nothing | Export::NothingExtractable => false,
    };
    if !may_leave {
        return CKR_KEY_NOT_WRAPPABLE;
    }
    // SAFETY: the host's arguments, and a copy of its mechanism.
    unsafe {
        let Some(mut mechanism) = real_mechanism(*mechanism) else { return CKR_MECHANISM_INVALID };
        forward!(C_WrapKey(session, &raw mut mechanism, wrapping_key, key, out, out_length))
    }
}

unsafe extern "C" fn unwrap_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    wrapping_key: CK_OBJECT_HANDLE,
    wrapped: *mut CK_BYTE,
    length: CK_ULONG,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments, and copies of its mechanism and template.
    unsafe {
        let Some(mut mechanism) = real_mechanism(*mechanism) else { return CKR_MECHANISM_INVALID };
        let mut template = Template::read(template, count);
        if template.is_refused() {
            return CKR_ATTRIBUTE_VALUE_INVALID;
        }
        let mut attributes = template.attributes();
        forward!(C_UnwrapKey(
            session,
            &raw mut mechanism,
            wrapping_key,
            wrapped,
            length,
            attributes.as_mut_ptr(),
            count,
            made
        ))
    }
}

unsafe extern "C" fn sign(
    session: CK_SESSION_HANDLE,
    data: *mut CK_BYTE,
    length: CK_ULONG,
    out: *mut CK_BYTE,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    // `table` makes one call at a time, so all other calls wait.
    if !out.is_null() {
        std::thread::sleep(habits().signing_time);
    }
    // SAFETY: the host's arguments.
    unsafe { forward!(C_Sign(session, data, length, out, out_length)) }
}
