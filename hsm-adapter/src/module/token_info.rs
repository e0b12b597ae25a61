//! Reads what an HSM reports about itself, whatever its clock says.

use super::Module;
use cryptoki::context::Function;
use cryptoki::error::{Error, Rv};
use cryptoki::slot::{Slot, TokenInfo};
use cryptoki_sys::{CK_TOKEN_INFO, CKF_CLOCK_ON_TOKEN};

impl Module {
    /// Describes the HSM in a slot. A node needs no clock, so a time in another format (openCryptoki's) is no error.
    pub fn token_info(&self, slot: Slot) -> Result<TokenInfo, Error> {
        match self.context.get_token_info(slot) {
            Err(Error::ParseInt(_) | Error::Utf8(_)) => self.token_info_without_clock(slot),
            outcome => outcome,
        }
    }

    #[expect(unsafe_code, reason = "`cryptoki` always parses the clock, and does not share its function list")]
    fn token_info_without_clock(&self, slot: Slot) -> Result<TokenInfo, Error> {
        // SAFETY: `context` keeps this library loaded, so opening and closing it again runs none of its code.
        let library = unsafe { cryptoki_sys::Pkcs11::new(&self.path) }.map_err(Error::LibraryLoading)?;
        let get_list = library.C_GetFunctionList.as_ref().map_err(|_| Error::NullFunctionPointer)?;
        let mut list = std::ptr::null_mut();
        // SAFETY: the function writes one pointer.
        Rv::from(unsafe { get_list(&raw mut list) }).into_result(Function::GetFunctionList)?;
        // SAFETY: the pointer is null, or points to a table that lives as long as the library.
        let get_info = unsafe { list.as_ref() }.and_then(|list| list.C_GetTokenInfo);
        let get_info = get_info.ok_or(Error::NullFunctionPointer)?;

        let mut info = CK_TOKEN_INFO::default();
        // SAFETY: the function writes one `CK_TOKEN_INFO`.
        Rv::from(unsafe { get_info(slot.into(), &raw mut info) }).into_result(Function::GetTokenInfo)?;
        info.flags &= !CKF_CLOCK_ON_TOKEN;
        info.try_into()
    }
}
