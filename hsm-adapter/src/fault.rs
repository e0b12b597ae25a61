//! Classifies PKCS#11 errors by return code and function. One table serves all modules.
//!
//! A module is an HSM vendor's PKCS#11 library. A session here is a PKCS#11 session.

use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};
use cryptoki_sys::CKR_AEAD_DECRYPT_FAILED;
use tally_ports::hsm::HsmError;

/// The class of a failure, which decides what the adapter does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultClass {
    /// The session, the login or a handle is gone: a new session may help.
    Session,
    /// The HSM or the connection to it has failed. This counts towards opening the circuit breaker.
    Device,
    /// The PIN was rejected, and is never tried again.
    Auth,
    /// The data is invalid, or the key does not exist. This says nothing about the HSM's health.
    Input,
    /// The HSM works but rejects the operation. An operator must investigate.
    Refused,
    /// The operation ran out of time, or the HSM was too busy to accept it.
    Timeout,
    /// Either the data or the HSM is at fault. A probe with the same key determines which (S-4.2).
    DataOrDevice,
    /// Either the session or the HSM is at fault. A signature on a new session determines which.
    Unknown,
}

/// An error with its class.
#[derive(Debug)]
pub struct Fault {
    /// Determines how the adapter reacts.
    pub class: FaultClass,
    pub error: HsmError,
}

impl Fault {
    /// A lost session, noticed by `function`.
    pub fn session_lost(function: &'static str, code: &str) -> Self {
        Self { class: FaultClass::Session, error: HsmError::Device { operation: function, code: code.into() } }
    }

    /// An incorrect result from the HSM for `function`.
    pub fn bad_result(function: &'static str, detail: &str) -> Self {
        Self { class: FaultClass::Device, error: HsmError::Device { operation: function, code: detail.into() } }
    }

    /// Whether the code may mean a broken HSM as well as a refusal or bad data.
    pub fn is_ambiguous(&self) -> bool {
        matches!(self.class, FaultClass::DataOrDevice | FaultClass::Unknown)
    }

    /// Reports a refusal as the lack of `feature`. Other faults stay as they are.
    pub fn refusal_as_lack_of(self, feature: &str) -> Self {
        match self.class {
            FaultClass::Refused => HsmError::Unsupported { detail: format!("{feature} ({})", self.error) }.into(),
            _ => self,
        }
    }
}

/// How often an ambiguous error must return to count as a refusal. A busy CloudHSM fails calls at random with
/// `CKR_FUNCTION_FAILED`, and a wrong verdict leaves a signing key without a backup for good.
const REFUSAL_CONFIRMATIONS: usize = 6;

/// Runs a call that an HSM's policy may forbid with any code. An ambiguous error counts as a refusal only if it keeps
/// returning while `control`, a similar call, keeps working. A passing fault therefore does not switch a feature off.
pub fn confirm_refusal<T>(
    call: impl Fn() -> Result<T, Fault>,
    control: impl Fn() -> Result<(), Fault>,
) -> Result<T, Fault> {
    for _ in 0..REFUSAL_CONFIRMATIONS {
        match call() {
            Err(fault) if fault.is_ambiguous() => control()?,
            outcome => return outcome,
        }
    }
    call().map_err(|fault| if fault.is_ambiguous() { Fault { class: FaultClass::Refused, ..fault } } else { fault })
}

/// The result of a call, or `None` if the HSM refused it.
pub fn unless_refused<T>(outcome: Result<T, Fault>) -> Result<Option<T>, Fault> {
    match outcome {
        Err(fault) if fault.class == FaultClass::Refused => Ok(None),
        outcome => outcome.map(Some),
    }
}

impl From<HsmError> for Fault {
    fn from(error: HsmError) -> Self {
        let class = match &error {
            HsmError::Device { .. } | HsmError::Down { .. } => FaultClass::Device,
            HsmError::PinRefused => FaultClass::Auth,
            HsmError::Deadline { .. } | HsmError::Busy => FaultClass::Timeout,
            HsmError::Configuration { .. } => FaultClass::Refused,
            _ => FaultClass::Input,
        };
        Self { class, error }
    }
}

impl From<Error> for Fault {
    fn from(e: Error) -> Self {
        let Error::Pkcs11(rv, function) = e else {
            // `cryptoki` cannot read the module's answer: a wrong length, flag or type.
            let error = HsmError::Device { operation: "a PKCS#11 function", code: e.to_string() };
            return Self { class: FaultClass::Unknown, error };
        };
        let class = class(function, rv);
        let operation = function_name(function);
        let code = code_name(rv);
        let error = match class {
            FaultClass::Auth if rv == RvError::PinLocked => config_error(
                "the HSM is locked after too many wrong PINs: its security officer must reset the user PIN".into(),
            ),
            _ if rv == RvError::PinExpired => config_error(
                "the HSM must have its PIN changed before use, as is usual for new devices: change it with \
                 the vendor's tool (Thales Luna: `role changepw` in lunacm), then store the new PIN in the \
                 configured location"
                    .into(),
            ),
            FaultClass::Auth => HsmError::PinRefused,
            FaultClass::Refused => config_error(format!("the HSM rejected {operation} with {code}")),
            FaultClass::Input => HsmError::Integrity,
            FaultClass::Session
            | FaultClass::Device
            | FaultClass::Timeout
            | FaultClass::DataOrDevice
            | FaultClass::Unknown => HsmError::Device { operation, code },
        };
        Self { class, error }
    }
}

/// Classifies a return code. Function-specific meanings take precedence over the general ones.
fn class(function: Function, rv: RvError) -> FaultClass {
    use Function as F;
    use RvError as R;
    match (function, rv) {
        (
            F::Login,
            R::PinIncorrect | R::PinInvalid | R::PinLenRange | R::PinExpired | R::PinLocked | R::UserPinNotInitialized,
        ) => FaultClass::Auth,

        // A wrong tag, as the standard reports it. `cryptoki` has no name for the code of PKCS#11 3.0.
        (
            F::Decrypt,
            R::EncryptedDataInvalid | R::EncryptedDataLenRange | R::UnknownErrorCode(CKR_AEAD_DECRYPT_FAILED),
        ) => FaultClass::Input,
        // SoftHSM 2.6 reports a wrong tag this way (its issue 690), but any module may report a broken HSM the same
        // way.
        (F::Decrypt, R::GeneralError | R::FunctionFailed | R::DataInvalid | R::DataLenRange) => {
            FaultClass::DataOrDevice
        }

        (F::UnwrapKey, R::WrappedKeyInvalid | R::WrappedKeyLenRange) => FaultClass::Input,
        // SoftHSM 2.6 and Kryoptic (`CKR_DEVICE_ERROR`) report a modified blob this way, but any module may report a
        // broken HSM the same way.
        (
            F::UnwrapKey,
            R::GeneralError | R::FunctionFailed | R::DeviceError | R::EncryptedDataInvalid | R::EncryptedDataLenRange,
        ) => FaultClass::DataOrDevice,

        _ => default_class(rv),
    }
}

/// Classifies a return code regardless of the function.
fn default_class(rv: RvError) -> FaultClass {
    use RvError as R;
    match rv {
        R::SessionHandleInvalid
        | R::SessionClosed
        | R::UserNotLoggedIn
        | R::ObjectHandleInvalid
        | R::KeyHandleInvalid
        | R::WrappingKeyHandleInvalid
        | R::UnwrappingKeyHandleInvalid
        // A session is unusable if another operation is stuck in it, or if it has lost the operation just started.
        | R::OperationActive
        | R::OperationNotInitialized => FaultClass::Session,

        R::DeviceError
        | R::DeviceMemory
        | R::DeviceRemoved
        | R::HostMemory
        | R::TokenNotPresent
        | R::TokenNotRecognized
        | R::SlotIdInvalid
        | R::SessionCount
        // Some client libraries forget that they were initialized when their connection has died.
        | R::CryptokiNotInitialized => FaultClass::Device,

        // The device works and refuses the request: another session would not help.
        R::PinExpired
        | R::MechanismInvalid
        | R::MechanismParamInvalid
        | R::KeyTypeInconsistent
        | R::KeyFunctionNotPermitted
        | R::KeySizeRange
        | R::KeyUnextractable
        | R::KeyNotWrappable
        | R::WrappingKeyTypeInconsistent
        | R::UnwrappingKeyTypeInconsistent
        | R::WrappingKeySizeRange
        | R::UnwrappingKeySizeRange
        | R::CurveNotSupported
        | R::TemplateIncomplete
        | R::TemplateInconsistent
        | R::AttributeReadOnly
        | R::AttributeTypeInvalid
        | R::AttributeValueInvalid
        | R::ActionProhibited
        | R::ArgumentsBad
        | R::FunctionNotSupported
        | R::SessionReadOnly
        | R::TokenWriteProtected
        | R::UserTypeInvalid => FaultClass::Refused,

        // GENERAL_ERROR and FUNCTION_FAILED outside decryption and unwrapping, unexpected codes, and vendor codes.
        _ => FaultClass::Unknown,
    }
}

/// The functions that are called here, by the names that the standard gives them.
fn function_name(function: Function) -> &'static str {
    use Function as F;
    match function {
        F::Initialize => "C_Initialize",
        F::Finalize => "C_Finalize",
        F::GetSlotList => "C_GetSlotList",
        F::GetTokenInfo => "C_GetTokenInfo",
        F::GetMechanismList => "C_GetMechanismList",
        F::GetMechanismInfo => "C_GetMechanismInfo",
        F::OpenSession => "C_OpenSession",
        F::CloseSession => "C_CloseSession",
        F::GetSessionInfo => "C_GetSessionInfo",
        F::Login => "C_Login",
        F::FindObjectsInit => "C_FindObjectsInit",
        F::FindObjects => "C_FindObjects",
        F::GetAttributeValue => "C_GetAttributeValue",
        F::CreateObject => "C_CreateObject",
        F::GenerateKey => "C_GenerateKey",
        F::GenerateKeyPair => "C_GenerateKeyPair",
        F::DestroyObject => "C_DestroyObject",
        F::GenerateRandom => "C_GenerateRandom",
        F::EncryptInit => "C_EncryptInit",
        F::Encrypt => "C_Encrypt",
        F::DecryptInit => "C_DecryptInit",
        F::Decrypt => "C_Decrypt",
        F::SignInit => "C_SignInit",
        F::Sign => "C_Sign",
        F::WrapKey => "C_WrapKey",
        F::UnwrapKey => "C_UnwrapKey",
        _ => "a PKCS#11 function",
    }
}

/// The code's name in the standard, such as `CKR_GENERAL_ERROR`; its number if it has no name.
pub fn code_name(rv: RvError) -> String {
    if let RvError::UnknownErrorCode(n) | RvError::VendorDefined(n) = rv {
        return format!("{n:#010x}");
    }
    let mut function_name = String::from("CKR");
    for c in format!("{rv:?}").chars() {
        if c.is_ascii_uppercase() {
            function_name.push('_');
        }
        function_name.push(c.to_ascii_uppercase());
    }
    function_name
}

/// An error that an operator must fix.
pub fn config_error(detail: String) -> HsmError {
    HsmError::Configuration { detail }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_code_names_match_the_pkcs11_standard() {
        assert_eq!(code_name(RvError::GeneralError), "CKR_GENERAL_ERROR");
        assert_eq!(code_name(RvError::SessionHandleInvalid), "CKR_SESSION_HANDLE_INVALID");
        assert_eq!(code_name(RvError::UnknownErrorCode(0x1b5)), "0x000001b5");
    }

    #[test]
    fn s_4_2_error_code_meaning_depends_on_the_function() {
        let fault_for = |function, rv| Fault::from(Error::Pkcs11(rv, function));
        assert_eq!(fault_for(Function::Decrypt, RvError::EncryptedDataInvalid).error, HsmError::Integrity);
        assert_eq!(fault_for(Function::Sign, RvError::EncryptedDataInvalid).class, FaultClass::Unknown);
        assert_eq!(fault_for(Function::Login, RvError::PinIncorrect).error, HsmError::PinRefused);
        // A PIN error from another function must not block future logins.
        assert_eq!(fault_for(Function::Sign, RvError::PinIncorrect).class, FaultClass::Unknown);
        for function in [Function::Login, Function::GenerateKeyPair] {
            let expired = fault_for(function, RvError::PinExpired).error;
            assert!(
                matches!(&expired, HsmError::Configuration {  detail } if detail.contains("PIN changed")),
                "{expired:?}"
            );
        }
        assert_eq!(fault_for(Function::Decrypt, RvError::UnknownErrorCode(0x42)).error, HsmError::Integrity);
        assert_eq!(fault_for(Function::Decrypt, RvError::DeviceError).class, FaultClass::Device);
        assert_eq!(fault_for(Function::Decrypt, RvError::GeneralError).class, FaultClass::DataOrDevice);
        assert_eq!(fault_for(Function::DecryptInit, RvError::GeneralError).class, FaultClass::Unknown);
        assert_eq!(fault_for(Function::UnwrapKey, RvError::DeviceError).class, FaultClass::DataOrDevice);
        assert_eq!(fault_for(Function::WrapKey, RvError::DeviceError).class, FaultClass::Device);
        assert!(matches!(
            fault_for(Function::SignInit, RvError::MechanismInvalid).error,
            HsmError::Configuration {  detail } if detail.contains("C_SignInit with CKR_MECHANISM_INVALID")
        ));
    }
}
