//! Makes the real module emulate HSMs as their vendors document them. The emulation was not checked against real
//! devices. Where a document names no return code, the closest standard code is used.
//!
//! | | `luna-7-fips` | `cloudhsm-5` |
//! |---|---|---|
//! | Ed25519 | none | none, as in FIPS mode |
//! | IV of AES-GCM | takes none; appends 16 bytes of its own | takes 12 zeros, and overwrites them |
//! | data of AES-GCM | | 16 KB at most |
//! | handles | by session, as in an HA group | by session |
//! | templates | no secret key by value; unwrapping needs `CKA_VALUE_LEN` | no `CKA_PRIVATE = false`, `CKA_MODIFIABLE = false`, `CKA_SIGN_RECOVER` or `CKA_ALLOWED_MECHANISMS`; unwrapping takes no `CKA_VALUE_LEN` |
//! | RFC 3394 and RFC 5649 | only under the vendor's numbers | only under the vendor's numbers |
//! | wrapping of private keys | only as `luna-7-fips-export`, a partition for key export | |
//!
//! `habits` names the sources of the restrictions that it implements.
//!
//! Each function here implements the PKCS#11 function of the same name and has the same safety contract. Its pointers
//! come from the host, and must be valid as the standard requires. `table` calls them one at a time.
//!
//! The host is the program that has loaded this library. The real module is the PKCS#11 library that calls are
//! forwarded to.

/// Calls the real module with the habits in force, and returns from the caller unless that succeeds.
macro_rules! real {
    ($name:ident($($argument:expr),*)) => {
        match crate::habits::function_table()
            .and_then(|r| r.$name)
            .map_or(CKR_FUNCTION_NOT_SUPPORTED, |f| f($($argument),*))
        {
            CKR_OK => CKR_OK,
            failed => return failed,
        }
    };
}

mod gcm;
mod objects;

use crate::habits::{Export, Habits};
use cryptoki_sys::*;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The numbers are `CKM_AES_KW` and `CKM_AES_KWP` of Thales's headers.
const LUNA: Habits = Habits {
    plain_key_refusal: Some(CKR_TEMPLATE_INCONSISTENT),
    export: Export::SecretKeys,
    kw: Some(0x8000_0170),
    kwp: Some(0x8000_0171),
    ..Habits::NONE
};

/// The numbers are `CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD` and `_ZERO_PAD` of AWS's `cloudhsm_pkcs11_vendor_defs.h`. The user
/// guide's "Supported mechanisms" lists no standard number for either.
const CLOUDHSM: Habits =
    Habits { only_modifiable: true, kw: Some(0x8000_2109), kwp: Some(0x8000_216F), ..Habits::NONE };

static SESSIONS: Mutex<BTreeMap<CK_SESSION_HANDLE, Session>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Device {
    /// Thales Luna 7 in FIPS mode, before firmware 7.9.3.
    LunaFips,
    /// AWS CloudHSM in FIPS mode, with client SDK 5.
    CloudHsm,
}

#[derive(Default)]
struct Session {
    /// The real handles, in the order that the session first saw them. Each session numbers them from one, so another
    /// session's handle refers to a different object or to none.
    objects: Vec<CK_OBJECT_HANDLE>,
    /// The IV to append to the encryption that has begun.
    iv_to_append: Vec<u8>,
}

impl Device {
    /// The device of this name, and its habits.
    pub fn parse(name: &str) -> Option<(Self, Habits)> {
        match name {
            "luna-7-fips" => Some((Self::LunaFips, LUNA)),
            "luna-7-fips-export" => Some((Self::LunaFips, Habits { export: Export::All, ..LUNA })),
            "cloudhsm-5" => Some((Self::CloudHsm, CLOUDHSM)),
            _ => None,
        }
    }

    fn is_emulated(self) -> bool {
        crate::rules::device() == Some(self)
    }
}

/// The real module's functions, with a device's in place of those that differ.
pub fn function_table(real: &CK_FUNCTION_LIST) -> CK_FUNCTION_LIST {
    CK_FUNCTION_LIST {
        C_GetTokenInfo: Some(get_token_info),
        C_OpenSession: Some(open_session),
        C_SignInit: Some(sign_init),
        C_EncryptInit: Some(gcm::encrypt_init),
        C_Encrypt: Some(gcm::encrypt),
        C_DecryptInit: Some(gcm::decrypt_init),
        C_Decrypt: Some(gcm::decrypt),
        C_CreateObject: Some(objects::create_object),
        C_CopyObject: Some(objects::copy_object),
        C_DestroyObject: Some(objects::destroy_object),
        C_GetAttributeValue: Some(objects::get_attribute_value),
        C_SetAttributeValue: Some(objects::set_attribute_value),
        C_FindObjects: Some(objects::find_objects),
        C_GenerateKey: Some(objects::generate_key),
        C_GenerateKeyPair: Some(objects::generate_key_pair),
        C_WrapKey: Some(objects::wrap_key),
        C_UnwrapKey: Some(objects::unwrap_key),
        // These take handles too, and the adapter calls none of them.
        C_GetObjectSize: None,
        C_DigestKey: None,
        C_SignRecoverInit: None,
        C_VerifyInit: None,
        C_VerifyRecoverInit: None,
        C_DeriveKey: None,
        ..*real
    }
}

fn in_session<T>(session: CK_SESSION_HANDLE, work: impl FnOnce(&mut Session) -> T) -> T {
    work(SESSIONS.lock().entry(session).or_default())
}

/// Translates an emulated, per-session object handle to the real module's object handle.
fn to_real_handle(session: CK_SESSION_HANDLE, handle: CK_OBJECT_HANDLE) -> CK_OBJECT_HANDLE {
    in_session(session, |s| s.objects.get((handle as usize).wrapping_sub(1)).copied()).unwrap_or(CK_INVALID_HANDLE)
}

/// Translates the real module's object handle to an emulated, per-session object handle.
fn to_emulated_handle(session: CK_SESSION_HANDLE, handle: &mut CK_OBJECT_HANDLE) {
    in_session(session, |s| {
        let index = s.objects.iter().position(|known| known == handle).unwrap_or_else(|| {
            s.objects.push(*handle);
            s.objects.len() - 1
        });
        *handle = index as CK_OBJECT_HANDLE + 1;
    });
}

fn is_unsupported(mechanism: &CK_MECHANISM) -> bool {
    matches!(mechanism.mechanism, CKM_EDDSA | CKM_EC_EDWARDS_KEY_PAIR_GEN)
}

/// # Safety
/// `pointer` is null, or points to `count` items that outlive the call.
pub unsafe fn slice_from_raw<'a, T>(pointer: *mut T, count: CK_ULONG) -> &'a mut [T] {
    // SAFETY: by this function's contract.
    if pointer.is_null() { &mut [] } else { unsafe { std::slice::from_raw_parts_mut(pointer, count as usize) } }
}

unsafe extern "C" fn get_token_info(slot: CK_SLOT_ID, info: *mut CK_TOKEN_INFO) -> CK_RV {
    let (manufacturer, model) =
        if Device::LunaFips.is_emulated() { ("SafeNet", "LunaSA 7") } else { ("Marvell", "CloudHSM") };
    // SAFETY: the host's arguments; the real module has filled `info`.
    unsafe {
        real!(C_GetTokenInfo(slot, info));
        (*info).manufacturerID.copy_from_slice(format!("{manufacturer:32}").as_bytes());
        (*info).model.copy_from_slice(format!("{model:16}").as_bytes());
    }
    CKR_OK
}

unsafe extern "C" fn open_session(
    slot: CK_SLOT_ID,
    flags: CK_FLAGS,
    application: CK_VOID_PTR,
    notify: CK_NOTIFY,
    session: *mut CK_SESSION_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments; the real module has filled `session`.
    unsafe {
        real!(C_OpenSession(slot, flags, application, notify, session));
        in_session(*session, |s| *s = Session::default());
    }
    CKR_OK
}

unsafe extern "C" fn sign_init(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    key: CK_OBJECT_HANDLE,
) -> CK_RV {
    // SAFETY: the host's arguments.
    unsafe {
        if is_unsupported(&*mechanism) {
            CKR_MECHANISM_INVALID
        } else {
            real!(C_SignInit(session, mechanism, to_real_handle(session, key)))
        }
    }
}
