//! Object emulation: templates that a device rejects, and handles that are valid in only one session (AWS CloudHSM user
//! guide, tables of attributes; Thales, Luna 7 SDK reference, `CKM_AES_KW`).
//!
//! The host is the program that has loaded this library. The real module is the PKCS#11 library that calls are
//! forwarded to.

use super::{Device, is_unsupported, slice_from_raw, to_emulated_handle, to_real_handle};
use cryptoki_sys::*;

fn is_unknown(attribute: &CK_ATTRIBUTE) -> bool {
    matches!(attribute.type_, CKA_SIGN_RECOVER | CKA_ALLOWED_MECHANISMS) && Device::CloudHsm.is_emulated()
}

/// # Safety
/// `template` has `count` attributes, each with its value.
unsafe fn is_template_rejected(template: *mut CK_ATTRIBUTE, count: CK_ULONG) -> bool {
    // SAFETY: by this function's contract; `CKA_PRIVATE` is one byte.
    unsafe {
        slice_from_raw(template, count).iter().any(|attribute| match attribute.type_ {
            CKA_PRIVATE => Device::CloudHsm.is_emulated() && *attribute.pValue.cast::<CK_BBOOL>() == CK_FALSE,
            _ => is_unknown(attribute),
        })
    }
}

pub unsafe extern "C" fn create_object(
    session: CK_SESSION_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        if is_template_rejected(template, count) {
            return CKR_TEMPLATE_INCONSISTENT;
        }
        real!(C_CreateObject(session, template, count, made));
        to_emulated_handle(session, &mut *made);
    }
    CKR_OK
}

pub unsafe extern "C" fn copy_object(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        real!(C_CopyObject(session, to_real_handle(session, object), template, count, made));
        to_emulated_handle(session, &mut *made);
    }
    CKR_OK
}

pub unsafe extern "C" fn destroy_object(session: CK_SESSION_HANDLE, object: CK_OBJECT_HANDLE) -> CK_RV {
    // SAFETY: the call takes only integers.
    unsafe { real!(C_DestroyObject(session, to_real_handle(session, object))) }
}

pub unsafe extern "C" fn get_attribute_value(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        let mut outcome = real!(C_GetAttributeValue(session, to_real_handle(session, object), template, count));
        for unknown in slice_from_raw(template, count).iter_mut().filter(|attribute| is_unknown(attribute)) {
            unknown.ulValueLen = CK_UNAVAILABLE_INFORMATION;
            outcome = CKR_ATTRIBUTE_TYPE_INVALID;
        }
        outcome
    }
}

pub unsafe extern "C" fn set_attribute_value(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe { real!(C_SetAttributeValue(session, to_real_handle(session, object), template, count)) }
}

pub unsafe extern "C" fn find_objects(
    session: CK_SESSION_HANDLE,
    found: *mut CK_OBJECT_HANDLE,
    most: CK_ULONG,
    count: *mut CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments; the real module has written `count` handles.
    unsafe {
        real!(C_FindObjects(session, found, most, count));
        slice_from_raw(found, *count).iter_mut().for_each(|handle| to_emulated_handle(session, handle));
    }
    CKR_OK
}

pub unsafe extern "C" fn generate_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        if is_template_rejected(template, count) {
            return CKR_TEMPLATE_INCONSISTENT;
        }
        real!(C_GenerateKey(session, mechanism, template, count, made));
        to_emulated_handle(session, &mut *made);
    }
    CKR_OK
}

pub unsafe extern "C" fn generate_key_pair(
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
        if is_unsupported(&*mechanism) {
            return CKR_MECHANISM_INVALID;
        }
        if is_template_rejected(public, public_count) || is_template_rejected(private, private_count) {
            return CKR_TEMPLATE_INCONSISTENT;
        }
        real!(C_GenerateKeyPair(
            session,
            mechanism,
            public,
            public_count,
            private,
            private_count,
            made_public,
            made_private
        ));
        to_emulated_handle(session, &mut *made_public);
        to_emulated_handle(session, &mut *made_private);
    }
    CKR_OK
}

pub unsafe extern "C" fn wrap_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    wrapping_key: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    out: *mut CK_BYTE,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        real!(C_WrapKey(
            session,
            mechanism,
            to_real_handle(session, wrapping_key),
            to_real_handle(session, key),
            out,
            out_length
        ))
    }
}

pub unsafe extern "C" fn unwrap_key(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    wrapping_key: CK_OBJECT_HANDLE,
    wrapped: *mut CK_BYTE,
    length: CK_ULONG,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
    made: *mut CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments; the shorter template points to the host's values.
    unsafe {
        if is_template_rejected(template, count) {
            return CKR_TEMPLATE_INCONSISTENT;
        }
        // SoftHSM refuses the length that a Luna demands.
        let mut rest: Vec<_> =
            slice_from_raw(template, count).iter().filter(|a| a.type_ != CKA_VALUE_LEN).copied().collect();
        let left = rest.len() as CK_ULONG;
        let is_kw = Some((*mechanism).mechanism) == crate::rules::habits().kw;
        if Device::LunaFips.is_emulated() && is_kw && left == count {
            return CKR_TEMPLATE_INCOMPLETE;
        }
        if Device::CloudHsm.is_emulated() && left != count {
            return CKR_TEMPLATE_INCONSISTENT;
        }
        real!(C_UnwrapKey(
            session,
            mechanism,
            to_real_handle(session, wrapping_key),
            wrapped,
            length,
            rest.as_mut_ptr(),
            left,
            made
        ));
        to_emulated_handle(session, &mut *made);
    }
    CKR_OK
}
