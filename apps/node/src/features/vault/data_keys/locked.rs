//! Memory that never gets into a swap area or a core dump: one page for one data key.

use rustix::mm::{Advice, madvise, mlock, munlock};
use std::ffi::c_void;
use tally_hsm_adapter::memory::all_process_memory_is_locked;
use zeroize::Zeroize as _;

/// Bytes of a data key: AES-256.
pub const KEY_BYTES: usize = 32;

/// Page size of the supported machines; where pages are larger, the lock covers more than the key.
const PAGE_BYTES: usize = 4_096;

#[repr(align(4096))]
struct Page([u8; PAGE_BYTES]);

/// A data key in locked memory; wiped when it is dropped. The page is then unlocked, unless the whole process's memory
/// is locked and must stay so.
pub struct LockedKey(Box<Page>);

impl LockedKey {
    /// Copies a key into locked memory; the caller wipes the original.
    ///
    /// # Errors
    /// When the key has another length, or the system does not lock memory (`ulimit -l`).
    pub fn new(key: &[u8]) -> Result<Self, std::io::Error> {
        let key: &[u8; KEY_BYTES] = key.try_into().map_err(|_| std::io::ErrorKind::InvalidData)?;
        let mut locked = Self(Box::new(Page([0; PAGE_BYTES])));
        locked.lock()?;
        locked.0.0.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
        Ok(locked)
    }

    /// The key.
    pub fn expose(&self) -> &[u8] {
        self.0.0.first_chunk::<KEY_BYTES>().map_or(&[], |key| key.as_slice())
    }

    fn page_ptr(&mut self) -> *mut c_void {
        self.0.0.as_mut_ptr().cast()
    }

    #[expect(unsafe_code, reason = "the page is this box's own, for as long as it is locked")]
    fn lock(&mut self) -> Result<(), std::io::Error> {
        let page_ptr = self.page_ptr();
        // SAFETY: the range is one allocation that this value owns; neither call changes what is in it.
        unsafe {
            mlock(page_ptr, PAGE_BYTES)?;
            madvise(page_ptr, PAGE_BYTES, Advice::LinuxDontDump)?;
        }
        Ok(())
    }
}

impl Drop for LockedKey {
    #[expect(unsafe_code, reason = "the page is this box's own, until it is freed after this")]
    fn drop(&mut self) {
        self.0.0.zeroize();
        if all_process_memory_is_locked() {
            return;
        }
        let page_ptr = self.page_ptr();
        // SAFETY: the range is one allocation that this value still owns. A page that stays locked does no harm.
        let _unlocked = unsafe { munlock(page_ptr, PAGE_BYTES) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_key_preserves_its_bytes_and_length() {
        let key = LockedKey::new(&[7; KEY_BYTES]).unwrap();
        assert_eq!(key.expose(), [7; KEY_BYTES]);
        for bad in [0, 16, 31, 33] {
            assert!(LockedKey::new(&vec![7; bad]).is_err());
        }
    }
}
