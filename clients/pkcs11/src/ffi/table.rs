//! The function table of PKCS#11 2.40. No entry is null, because hosts call entries without checking them.

use cryptoki_sys::{CK_FUNCTION_LIST, CK_RV, CKR_FUNCTION_NOT_SUPPORTED};

/// Defines a function for each number of arguments. The table's fields determine the arguments' types.
macro_rules! unsupported {
    ($($name:ident($($kind:ident),*);)*) => {$(
        extern "C" fn $name<$($kind),*>($(_: $kind),*) -> CK_RV {
            CKR_FUNCTION_NOT_SUPPORTED
        }
    )*};
}

unsupported! {
    unsupported_2(A, B);
    unsupported_3(A, B, C);
    unsupported_4(A, B, C, D);
    unsupported_5(A, B, C, D, E);
    unsupported_6(A, B, C, D, E, F);
    unsupported_8(A, B, C, D, E, F, G, H);
}

pub static FUNCTIONS: CK_FUNCTION_LIST = CK_FUNCTION_LIST {
    version: crate::info::STANDARD,
    C_GetFunctionList: Some(super::C_GetFunctionList),
    C_Initialize: Some(super::initialize),
    C_Finalize: Some(super::finalize),
    C_GetInfo: Some(super::get_info),
    C_GetSlotList: Some(super::get_slot_list),
    C_GetSlotInfo: Some(super::get_slot_info),
    C_GetTokenInfo: Some(super::get_token_info),
    C_GetMechanismList: Some(super::get_mechanism_list),
    C_GetMechanismInfo: Some(super::get_mechanism_info),
    C_InitToken: Some(unsupported_4),
    C_InitPIN: Some(unsupported_3),
    C_SetPIN: Some(unsupported_5),
    C_OpenSession: Some(super::open_session),
    C_CloseSession: Some(super::close_session),
    C_CloseAllSessions: Some(super::close_all_sessions),
    C_GetSessionInfo: Some(super::get_session_info),
    C_GetOperationState: Some(unsupported_3),
    C_SetOperationState: Some(unsupported_5),
    C_Login: Some(super::login),
    C_Logout: Some(super::logout),
    C_CreateObject: Some(unsupported_4),
    C_CopyObject: Some(unsupported_5),
    C_DestroyObject: Some(unsupported_2),
    C_GetObjectSize: Some(unsupported_3),
    C_GetAttributeValue: Some(super::get_attribute_value),
    C_SetAttributeValue: Some(unsupported_4),
    C_FindObjectsInit: Some(super::find_objects_init),
    C_FindObjects: Some(super::find_objects),
    C_FindObjectsFinal: Some(super::find_objects_final),
    C_EncryptInit: Some(unsupported_3),
    C_Encrypt: Some(unsupported_5),
    C_EncryptUpdate: Some(unsupported_5),
    C_EncryptFinal: Some(unsupported_3),
    C_DecryptInit: Some(unsupported_3),
    C_Decrypt: Some(unsupported_5),
    C_DecryptUpdate: Some(unsupported_5),
    C_DecryptFinal: Some(unsupported_3),
    C_DigestInit: Some(unsupported_2),
    C_Digest: Some(unsupported_5),
    C_DigestUpdate: Some(unsupported_3),
    C_DigestKey: Some(unsupported_2),
    C_DigestFinal: Some(unsupported_3),
    C_SignInit: Some(super::sign_init),
    C_Sign: Some(super::sign),
    C_SignUpdate: Some(super::sign_update),
    C_SignFinal: Some(super::sign_final),
    C_SignRecoverInit: Some(unsupported_3),
    C_SignRecover: Some(unsupported_5),
    C_VerifyInit: Some(unsupported_3),
    C_Verify: Some(unsupported_5),
    C_VerifyUpdate: Some(unsupported_3),
    C_VerifyFinal: Some(unsupported_3),
    C_VerifyRecoverInit: Some(unsupported_3),
    C_VerifyRecover: Some(unsupported_5),
    C_DigestEncryptUpdate: Some(unsupported_5),
    C_DecryptDigestUpdate: Some(unsupported_5),
    C_SignEncryptUpdate: Some(unsupported_5),
    C_DecryptVerifyUpdate: Some(unsupported_5),
    C_GenerateKey: Some(unsupported_5),
    C_GenerateKeyPair: Some(unsupported_8),
    C_WrapKey: Some(unsupported_6),
    C_UnwrapKey: Some(unsupported_8),
    C_DeriveKey: Some(unsupported_6),
    C_SeedRandom: Some(unsupported_3),
    C_GenerateRandom: Some(unsupported_3),
    C_GetFunctionStatus: Some(super::not_parallel),
    C_CancelFunction: Some(super::not_parallel),
    C_WaitForSlotEvent: Some(unsupported_3),
};
