//! Memory that never gets into a swap area or a core dump, for data keys and CVVs.

use rustix::mm::{Advice, madvise, mlock, munlock};
use std::ffi::c_void;
use tally_hsm_adapter::memory::all_process_memory_is_locked;
use zeroize::Zeroize as _;

/// Bytes of a data key: AES-256.
pub const KEY_BYTES: usize = 32;

/// Page size of the supported machines; where pages are larger, the lock covers more than was asked for.
const PAGE_BYTES: usize = 4_096;

#[derive(Clone)]
#[repr(align(4096))]
struct Page([u8; PAGE_BYTES]);

/// Zeroed pages of locked memory; wiped when they are dropped. They are then unlocked, unless the whole process's memory
/// is locked and must stay so.
pub struct LockedPages(Box<[Page]>);

impl LockedPages {
    /// Locks the pages that hold `bytes` bytes.
    ///
    /// # Errors
    /// When the system does not lock memory (`ulimit -l`).
    #[expect(unsafe_code, reason = "the pages are this box's own, for as long as they are locked")]
    pub fn new(bytes: usize) -> Result<Self, std::io::Error> {
        let mut locked = Self(vec![Page([0; PAGE_BYTES]); bytes.div_ceil(PAGE_BYTES)].into());
        let (start, length) = locked.range();
        // SAFETY: the range is one allocation that this value owns; neither call changes what is in it.
        unsafe {
            mlock(start, length)?;
            madvise(start, length, Advice::LinuxDontDump)?;
        }
        Ok(locked)
    }

    /// One of the cells of `N` bytes into which the pages are divided.
    pub fn cell_mut<const N: usize>(&mut self, index: usize) -> Option<&mut [u8; N]> {
        let per_page = PAGE_BYTES / N;
        self.0.get_mut(index / per_page)?.0.as_chunks_mut().0.get_mut(index % per_page)
    }

    fn range(&mut self) -> (*mut c_void, usize) {
        (self.0.as_mut_ptr().cast(), size_of_val(&*self.0))
    }
}

impl Drop for LockedPages {
    #[expect(unsafe_code, reason = "the pages are this box's own, until they are freed after this")]
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|page| page.0.zeroize());
        if all_process_memory_is_locked() {
            return;
        }
        let (start, length) = self.range();
        // SAFETY: the range is one allocation that this value still owns. A page that stays locked does no harm.
        let _unlocked = unsafe { munlock(start, length) };
    }
}

/// A data key in a locked page of its own.
pub struct LockedKey(LockedPages);

impl LockedKey {
    /// Copies a key into locked memory; the caller wipes the original.
    ///
    /// # Errors
    /// When the key has another length, or the system does not lock memory (`ulimit -l`).
    pub fn new(key: &[u8]) -> Result<Self, std::io::Error> {
        let mut page = LockedPages::new(KEY_BYTES)?;
        let cell = page.cell_mut::<KEY_BYTES>(0).filter(|cell| cell.len() == key.len());
        cell.ok_or(std::io::ErrorKind::InvalidData)?.copy_from_slice(key);
        Ok(Self(page))
    }

    pub fn expose(&self) -> &[u8] {
        self.0.0.first().and_then(|page| page.0.get(..KEY_BYTES)).unwrap_or_default()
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
