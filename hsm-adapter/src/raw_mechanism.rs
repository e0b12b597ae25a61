//! A mechanism that `cryptoki` has no name for.
#![expect(
    unsafe_code,
    reason = "there is no other way to give `cryptoki` a number of the standard that it does not know"
)]

use cryptoki::mechanism::vendor_defined::VendorDefinedMechanism;
use cryptoki::mechanism::{Mechanism, MechanismType};

pub use cryptoki_sys::CKM_AES_KEY_WRAP;

/// The mechanism with this number, as a session takes it.
pub fn by_number(number: u64) -> Mechanism<'static> {
    Mechanism::VendorDefined(without_parameters(number))
}

pub fn without_parameters(number: u64) -> VendorDefinedMechanism<'static> {
    // SAFETY: `MechanismType` is `repr(transparent)` over `CK_MECHANISM_TYPE`, an unsigned integer of this size on
    // every target that we build for (the compiler checks the size), and every number is a valid value of it.
    let number = unsafe { std::mem::transmute::<u64, MechanismType>(number) };
    VendorDefinedMechanism::new::<u8>(number, None)
}
