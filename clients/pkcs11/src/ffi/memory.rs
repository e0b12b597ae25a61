//! Access to the host's memory. Outputs may be uninitialised, so they are written through pointers, not references.

use crate::failure::Result;
use cryptoki_sys::{CK_ULONG, CKR_ARGUMENTS_BAD, CKR_BUFFER_TOO_SMALL};
use std::ptr::NonNull;

/// # Safety
/// `start` is null, or points to `count` values that do not change while the slice is in use.
pub unsafe fn slice<'a, T>(start: *const T, count: CK_ULONG) -> Result<&'a [T]> {
    let count = count as usize;
    if count == 0 {
        return Ok(&[]);
    }
    if start.is_null() || !start.is_aligned() || std::alloc::Layout::array::<T>(count).is_err() {
        return Err(CKR_ARGUMENTS_BAD.into());
    }
    // SAFETY: the caller's promise, and the checks above.
    Ok(unsafe { std::slice::from_raw_parts(start, count) })
}

pub struct Place<T>(NonNull<T>);

impl<T> Place<T> {
    /// # Safety
    /// `place` is null, or can be written for as long as the result exists.
    pub unsafe fn new(place: *mut T) -> Result<Self> {
        NonNull::new(place).map(Self).ok_or(CKR_ARGUMENTS_BAD.into())
    }

    pub fn set(&self, value: T) -> Result<()> {
        // SAFETY: the promise made to `new`.
        unsafe { self.0.write_unaligned(value) };
        Ok(())
    }
}

/// The place for a result of variable length. A host asks for only the length by passing no memory.
pub struct Buffer<T> {
    /// The memory and its capacity.
    memory: Option<(NonNull<T>, usize)>,
    length: Place<CK_ULONG>,
}

impl<T: Copy> Buffer<T> {
    /// # Safety
    /// As for [`Place::new`], for `length` and for the `*length` values at `start`.
    pub unsafe fn new(start: *mut T, length: *mut CK_ULONG) -> Result<Self> {
        // SAFETY: the caller's promise.
        let length = unsafe { Place::new(length) }?;
        // SAFETY: a host that passes memory has set its length.
        let memory = NonNull::new(start).map(|start| (start, unsafe { length.0.read_unaligned() } as usize));
        Ok(Self { memory, length })
    }

    /// Tells the host the result's length, and returns whether the host also wants the result.
    pub fn announce(&self, length: usize) -> Result<bool> {
        self.length.set(length as CK_ULONG)?;
        match self.memory {
            Some((_, capacity)) if capacity < length => Err(CKR_BUFFER_TOO_SMALL.into()),
            memory => Ok(memory.is_some()),
        }
    }

    pub fn fill(&self, values: &[T]) -> Result<()> {
        if let (true, Some((start, _))) = (self.announce(values.len())?, self.memory) {
            // SAFETY: `announce` has checked the capacity, and `values` is the module's own memory.
            unsafe {
                start.cast::<u8>().as_ptr().copy_from_nonoverlapping(values.as_ptr().cast(), size_of_val(values))
            };
        }
        Ok(())
    }
}
