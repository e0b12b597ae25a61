//! The C interface. Each function converts the host's pointers, calls safe code, and catches panics.
//!
//! # Safety
//! All functions have the contract of the PKCS#11 function of the same name: a pointer is null, or is valid for the
//! length that accompanies it. Null pointers are checked. The comments below call this "the contract".

mod host;
mod memory;
mod table;

use crate::failure::{Failure, Result};
use crate::mechanism::MECHANISMS;
use crate::token::Token;
use crate::{info, process};
use cryptoki_sys::*;
use memory::{Buffer, Place, slice};
use std::ffi::c_void;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A panic must not unwind into C, and must not abort the host.
fn guarded(call: impl FnOnce() -> Result<()>) -> CK_RV {
    let reported = || call().map_or_else(|failure| failure.report(), |()| CKR_OK);
    catch_unwind(AssertUnwindSafe(reported)).unwrap_or(CKR_GENERAL_ERROR)
}

fn with_token(call: impl FnOnce(&Token) -> Result<()>) -> CK_RV {
    guarded(|| call(process::token()?.as_ref()))
}

fn with_slot(slot: CK_SLOT_ID, call: impl FnOnce(&Token) -> Result<()>) -> CK_RV {
    with_token(|token| info::check_slot(slot).and_then(|()| call(token)))
}

/// The only symbol that the library exports.
#[unsafe(no_mangle)]
unsafe extern "C" fn C_GetFunctionList(list: *mut *mut CK_FUNCTION_LIST) -> CK_RV {
    // SAFETY: the contract. Hosts only read the table, although its C type has no `const`.
    guarded(|| unsafe { Place::new(list) }?.set(std::ptr::from_ref(&table::FUNCTIONS).cast_mut()))
}

unsafe extern "C" fn initialize(arguments: *mut c_void) -> CK_RV {
    guarded(|| {
        // SAFETY: the contract.
        if let Some(arguments) = unsafe { arguments.cast::<CK_C_INITIALIZE_ARGS>().as_ref() } {
            check_initialize_arguments(arguments)?;
        }
        process::initialize(host::agent())
    })
}

fn check_initialize_arguments(arguments: &CK_C_INITIALIZE_ARGS) -> Result<()> {
    let has_mutexes = arguments.CreateMutex.is_some();
    let others = [arguments.DestroyMutex, arguments.LockMutex, arguments.UnlockMutex];
    if !arguments.pReserved.is_null() || others.iter().any(|function| function.is_some() != has_mutexes) {
        return Err(CKR_ARGUMENTS_BAD.into());
    }
    if has_mutexes && arguments.flags & CKF_OS_LOCKING_OK == 0 {
        let cause = "the module cannot use a program's mutex functions; the program must set CKF_OS_LOCKING_OK";
        return Err(Failure::new(CKR_CANT_LOCK, cause));
    }
    Ok(())
}

extern "C" fn finalize(reserved: *mut c_void) -> CK_RV {
    guarded(|| if reserved.is_null() { process::finalize() } else { Err(CKR_ARGUMENTS_BAD.into()) })
}

unsafe extern "C" fn get_info(out: *mut CK_INFO) -> CK_RV {
    // SAFETY: the contract.
    with_token(|_| unsafe { Place::new(out) }?.set(info::module()))
}

unsafe extern "C" fn get_slot_list(_with_token: CK_BBOOL, out: *mut CK_SLOT_ID, count: *mut CK_ULONG) -> CK_RV {
    // SAFETY: the contract.
    with_token(|_| unsafe { Buffer::new(out, count) }?.fill(&[info::SLOT]))
}

unsafe extern "C" fn get_slot_info(slot: CK_SLOT_ID, out: *mut CK_SLOT_INFO) -> CK_RV {
    // SAFETY: the contract.
    with_slot(slot, |_| unsafe { Place::new(out) }?.set(info::slot()))
}

unsafe extern "C" fn get_token_info(slot: CK_SLOT_ID, out: *mut CK_TOKEN_INFO) -> CK_RV {
    // SAFETY: the contract.
    with_slot(slot, |_| unsafe { Place::new(out) }?.set(info::token()))
}

unsafe extern "C" fn get_mechanism_list(slot: CK_SLOT_ID, out: *mut CK_MECHANISM_TYPE, count: *mut CK_ULONG) -> CK_RV {
    // SAFETY: the contract.
    with_slot(slot, |_| unsafe { Buffer::new(out, count) }?.fill(&MECHANISMS.map(|(kind, ..)| kind)))
}

unsafe extern "C" fn get_mechanism_info(
    slot: CK_SLOT_ID,
    kind: CK_MECHANISM_TYPE,
    out: *mut CK_MECHANISM_INFO,
) -> CK_RV {
    // SAFETY: the contract.
    with_slot(slot, |_| unsafe { Place::new(out) }?.set(info::mechanism(kind)?))
}

unsafe extern "C" fn open_session(
    slot: CK_SLOT_ID,
    flags: CK_FLAGS,
    _application: *mut c_void,
    _notify: CK_NOTIFY,
    out: *mut CK_SESSION_HANDLE,
) -> CK_RV {
    // SAFETY: the contract.
    with_slot(slot, |token| unsafe { Place::new(out) }?.set(token.open_session(flags)?))
}

extern "C" fn close_session(session: CK_SESSION_HANDLE) -> CK_RV {
    with_token(|token| token.close_session(session))
}

extern "C" fn close_all_sessions(slot: CK_SLOT_ID) -> CK_RV {
    with_slot(slot, |token| {
        token.close_all_sessions();
        Ok(())
    })
}

unsafe extern "C" fn get_session_info(session: CK_SESSION_HANDLE, out: *mut CK_SESSION_INFO) -> CK_RV {
    // SAFETY: the contract.
    with_token(|token| unsafe { Place::new(out) }?.set(token.session_info(session)?))
}

/// Accepts any PIN without reading it, because the socket's file mode controls access.
extern "C" fn login(session: CK_SESSION_HANDLE, user: CK_USER_TYPE, _pin: *mut u8, _length: CK_ULONG) -> CK_RV {
    with_token(|token| token.login(session, user))
}

extern "C" fn logout(session: CK_SESSION_HANDLE) -> CK_RV {
    with_token(|token| token.logout(session))
}

/// The standard prescribes this result for its two legacy functions.
extern "C" fn not_parallel(_session: CK_SESSION_HANDLE) -> CK_RV {
    with_token(|_| Err(CKR_FUNCTION_NOT_PARALLEL.into()))
}

unsafe extern "C" fn find_objects_init(
    session: CK_SESSION_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
) -> CK_RV {
    with_token(|token| {
        let mut values = Vec::new();
        // SAFETY: the contract.
        for attribute in unsafe { slice(template, count) }? {
            // SAFETY: the contract, which also covers the pointers in a template.
            values.push((attribute.type_, unsafe { slice(attribute.pValue.cast::<u8>(), attribute.ulValueLen) }?));
        }
        token.start_search(session, &values)
    })
}

unsafe extern "C" fn find_objects(
    session: CK_SESSION_HANDLE,
    out: *mut CK_OBJECT_HANDLE,
    capacity: CK_ULONG,
    count: *mut CK_ULONG,
) -> CK_RV {
    with_token(|token| {
        if out.is_null() {
            return Err(CKR_ARGUMENTS_BAD.into());
        }
        // SAFETY: the contract. After the first line, `count` holds the capacity of `out`.
        let buffer = unsafe {
            Place::new(count)?.set(capacity)?;
            Buffer::new(out, count)?
        };
        buffer.fill(&token.next_found(session, capacity as usize)?)
    })
}

extern "C" fn find_objects_final(session: CK_SESSION_HANDLE) -> CK_RV {
    with_token(|token| token.end_search(session))
}

/// An attribute that cannot be returned does not keep the others from being filled.
unsafe extern "C" fn get_attribute_value(
    session: CK_SESSION_HANDLE,
    object: CK_OBJECT_HANDLE,
    template: *mut CK_ATTRIBUTE,
    count: CK_ULONG,
) -> CK_RV {
    with_token(|token| {
        let object = token.object(session, object)?;
        let mut result = Ok(());
        // SAFETY: the contract.
        let count = unsafe { slice(template, count) }?.len();
        for index in 0..count {
            // SAFETY: the contract, and `slice` has checked the pointer.
            let attribute = unsafe { &mut *template.add(index) };
            // SAFETY: the contract, which also covers the pointers in a template.
            let buffer = unsafe { Buffer::new(attribute.pValue.cast::<u8>(), &raw mut attribute.ulValueLen) }?;
            let value = object.attribute(attribute.type_).map_err(Failure::from);
            if let Err(failure) = value.and_then(|value| buffer.fill(value)) {
                attribute.ulValueLen = CK_UNAVAILABLE_INFORMATION;
                result = result.and(Err(failure));
            }
        }
        result
    })
}

unsafe extern "C" fn sign_init(
    session: CK_SESSION_HANDLE,
    mechanism: *mut CK_MECHANISM,
    key: CK_OBJECT_HANDLE,
) -> CK_RV {
    with_token(|token| {
        // SAFETY: the contract.
        let mechanism = unsafe { mechanism.as_ref() }.ok_or(CKR_ARGUMENTS_BAD)?;
        // SAFETY: the contract, which also covers the pointer in a mechanism.
        let parameters = unsafe { slice(mechanism.pParameter.cast::<u8>(), mechanism.ulParameterLen) }?;
        token.start_signing(session, key, mechanism.mechanism, parameters)
    })
}

unsafe extern "C" fn sign_update(session: CK_SESSION_HANDLE, part: *mut u8, length: CK_ULONG) -> CK_RV {
    // SAFETY: the contract.
    with_token(|token| token.add_part(session, unsafe { slice(part, length) }))
}

unsafe extern "C" fn sign(
    session: CK_SESSION_HANDLE,
    data: *mut u8,
    length: CK_ULONG,
    out: *mut u8,
    out_length: *mut CK_ULONG,
) -> CK_RV {
    with_token(|token| {
        // SAFETY: the contract.
        let buffer = unsafe { Buffer::new(out, out_length) }.inspect_err(|_| drop(token.take_operation(session)))?;
        // A query for the length leaves the operation as it is. It must not sign, or limits would count twice.
        if !buffer.announce(token.signature_length(session)?)? {
            return Ok(());
        }
        // SAFETY: the contract. `data` and `out` may be the same memory, so the slice ends before `out` is written.
        let signature = token.sign(session, unsafe { slice(data, length) })?;
        buffer.fill(&signature)
    })
}

unsafe extern "C" fn sign_final(session: CK_SESSION_HANDLE, out: *mut u8, out_length: *mut CK_ULONG) -> CK_RV {
    // SAFETY: the contract, and empty data needs no pointer.
    unsafe { sign(session, std::ptr::null_mut(), 0, out, out_length) }
}
