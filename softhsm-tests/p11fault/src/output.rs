//! Locates a call's output, so that a bit of it can be flipped.

use cryptoki_sys::{CK_ATTRIBUTE, CK_BYTE, CK_OBJECT_HANDLE, CK_ULONG, CK_UNAVAILABLE_INFORMATION};

/// Where a call's output will be, in the caller's memory.
#[derive(Clone, Copy)]
pub enum Output {
    /// No output to corrupt.
    Nothing,
    /// A byte buffer, and a pointer to its length.
    Bytes(*mut CK_BYTE, *mut CK_ULONG),
    /// A byte buffer of the given length.
    Fixed(*mut CK_BYTE, CK_ULONG),
    Handle(*mut CK_OBJECT_HANDLE),
    /// Object handles, and a pointer to their count.
    Handles(*mut CK_OBJECT_HANDLE, *mut CK_ULONG),
    /// An attribute array of the given length.
    Attributes(*mut CK_ATTRIBUTE, CK_ULONG),
}

impl Output {
    /// Whether the caller receives data, as opposed to only querying its length.
    pub fn has_data(self) -> bool {
        match self {
            Self::Nothing => false,
            Self::Bytes(pointer, _) | Self::Fixed(pointer, _) => !pointer.is_null(),
            Self::Handle(pointer) | Self::Handles(pointer, _) => !pointer.is_null(),
            // SAFETY: as in `flip`.
            Self::Attributes(list, n) => unsafe { first_value(list, n) }.is_some(),
        }
    }

    /// Flips the lowest bit: of the last byte of data, of the first handle, of the first attribute's first byte.
    ///
    /// # Safety
    /// The pointers must be those of a PKCS#11 call that the caller made and that has succeeded: each is null, or
    /// points to as many items as its length says, in memory that may be written.
    pub unsafe fn flip(self) {
        // SAFETY: valid by this function's contract; a length is looked at before its data is touched.
        unsafe {
            let target_byte: *mut CK_BYTE = match self {
                Self::Bytes(pointer, n) if !n.is_null() => last_byte(pointer, *n),
                Self::Fixed(pointer, n) => last_byte(pointer, n),
                Self::Handle(pointer) => pointer.cast(),
                Self::Handles(pointer, n) if !n.is_null() && *n > 0 => pointer.cast(),
                Self::Attributes(list, n) => first_value(list, n).unwrap_or(std::ptr::null_mut()),
                _ => std::ptr::null_mut(),
            };
            if !target_byte.is_null() {
                *target_byte ^= 1;
            }
        }
    }
}

/// The last of `n` bytes; null if there are none.
///
/// # Safety
/// `pointer` points to `n` bytes, or is null.
unsafe fn last_byte(pointer: *mut CK_BYTE, n: CK_ULONG) -> *mut CK_BYTE {
    match usize::try_from(n).ok().and_then(|n| n.checked_sub(1)) {
        // SAFETY: within the `n` bytes that are there by contract.
        Some(offset) if !pointer.is_null() => unsafe { pointer.add(offset) },
        _ => std::ptr::null_mut(),
    }
}

/// The first attribute value with a non-null pointer and a valid, non-zero length.
unsafe fn first_value(list: *mut CK_ATTRIBUTE, n: CK_ULONG) -> Option<*mut CK_BYTE> {
    let n = usize::try_from(n).ok().filter(|_| !list.is_null())?;
    // SAFETY: `list` has `n` attributes by the contract of `C_GetAttributeValue`, which the caller has just used.
    let attributes = unsafe { std::slice::from_raw_parts(list, n) };
    let has_value = |a: &&CK_ATTRIBUTE| !a.pValue.is_null() && ![0, CK_UNAVAILABLE_INFORMATION].contains(&a.ulValueLen);
    attributes.iter().find(has_value).map(|a| a.pValue.cast())
}
