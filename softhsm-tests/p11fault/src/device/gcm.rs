//! AES-GCM with IVs that the device makes (Thales, Luna 7 SDK reference, `CKM_AES_GCM`; AWS CloudHSM user guide,
//! mechanisms and known issues of the PKCS#11 library).
//!
//! The host is the program that has loaded this library. The real module is the PKCS#11 library that calls are
//! forwarded to.

use super::{Device, in_session, slice_from_raw, to_real_handle};
use cryptoki_sys::*;

/// CloudHSM's "16 KB", read as the smaller number.
const DATA_MAX_BYTES: CK_ULONG = 16_000;

const CLOUDHSM_IV_BYTES: usize = 12;
const LUNA_IV_BYTES: CK_ULONG = 16;

pub unsafe extern "C" fn encrypt_init(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    key: CK_OBJECT_HANDLE,
) -> CK_RV {
    let key = to_real_handle(session, key);
    let mut appended = Vec::new();
    // SAFETY: the host's arguments; the parameter of AES-GCM is a `CK_GCM_PARAMS`, and its copy outlives the call.
    unsafe {
        if (*mechanism).mechanism == CKM_AES_GCM {
            let mut params = *(*mechanism).pParameter.cast::<CK_GCM_PARAMS>();
            if Device::LunaFips.is_emulated() && params.ulIvLen == 0 {
                appended = vec![0; LUNA_IV_BYTES as usize];
                params.pIv = appended.as_mut_ptr();
                params.ulIvLen = LUNA_IV_BYTES;
                params.ulIvBits = LUNA_IV_BYTES * 8;
            } else if Device::LunaFips.is_emulated()
                || *slice_from_raw(params.pIv, params.ulIvLen) != [0; CLOUDHSM_IV_BYTES]
            {
                return CKR_MECHANISM_PARAM_INVALID;
            }
            real!(C_GenerateRandom(session, params.pIv, params.ulIvLen));
            let mut own = CK_MECHANISM { pParameter: (&raw mut params).cast(), ..*mechanism };
            real!(C_EncryptInit(session, &raw mut own, key));
        } else {
            real!(C_EncryptInit(session, mechanism, key));
        }
    }
    in_session(session, |s| s.iv_to_append = appended);
    CKR_OK
}

pub unsafe extern "C" fn encrypt(
    session: CK_SESSION_HANDLE,
    data: *mut CK_BYTE,
    length: CK_ULONG,
    out: *mut CK_BYTE,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    let iv = in_session(session, |s| s.iv_to_append.clone());
    // SAFETY: the host's arguments. The buffer length passed to the real module is reduced by the length of the IV.
    unsafe {
        *out_length = (*out_length).saturating_sub(iv.len() as CK_ULONG);
        real!(C_Encrypt(session, data, length, out, out_length));
        if !out.is_null() {
            out.add(*out_length as usize).copy_from_nonoverlapping(iv.as_ptr(), iv.len());
        }
        *out_length += iv.len() as CK_ULONG;
    }
    if is_too_large(length, out) { CKR_DATA_LEN_RANGE } else { CKR_OK }
}

pub unsafe extern "C" fn decrypt_init(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    key: CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe { real!(C_DecryptInit(session, mechanism, to_real_handle(session, key))) }
}

pub unsafe extern "C" fn decrypt(
    session: CK_SESSION_HANDLE,
    data: *mut CK_BYTE,
    length: CK_ULONG,
    out: *mut CK_BYTE,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe { real!(C_Decrypt(session, data, length, out, out_length)) };
    if is_too_large(length, out) { CKR_ENCRYPTED_DATA_LEN_RANGE } else { CKR_OK }
}

/// Whether the data exceeds CloudHSM's limit. Checked after the real call and not for length queries, because an error
/// must also end the real module's operation.
fn is_too_large(length: CK_ULONG, out: *mut CK_BYTE) -> bool {
    Device::CloudHsm.is_emulated() && length > DATA_MAX_BYTES && !out.is_null()
}
