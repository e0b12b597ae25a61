//! Locks a process's memory so that none of it is swapped out. All of it must be locked, because libraries leave
//! shares, PINs and derived values anywhere in ordinary memory.

use rustix::mm::{MapFlags, MlockAllFlags, ProtFlags, mlockall, mmap_anonymous, munlockall, munmap};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::atomic::{AtomicBool, Ordering};

static ALL_MEMORY_LOCKED: AtomicBool = AtomicBool::new(false);

/// Locks all current and future memory of this process, and returns whether it succeeded. Locks nothing if the system
/// limits locked memory, because later allocations would then fail.
pub fn lock_all() -> bool {
    let Rlimit { maximum, .. } = getrlimit(Resource::Memlock);
    // If the limit cannot be raised, continue with the current one.
    let _ = setrlimit(Resource::Memlock, Rlimit { current: maximum, maximum });
    // Lock pages on first use, because locking whole thread stacks would take gigabytes.
    let flags = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT;
    let mut locked = mlockall(flags).is_ok();
    if locked && !maximum.is_none_or(can_exceed_limit) {
        let _ = munlockall();
        locked = false;
    }
    ALL_MEMORY_LOCKED.store(locked, Ordering::Relaxed);
    locked
}

/// Whether all memory is locked. If so, callers must not unlock a page that they free, because the allocator may reuse
/// it for another secret.
pub fn all_process_memory_is_locked() -> bool {
    ALL_MEMORY_LOCKED.load(Ordering::Relaxed)
}

/// Whether this process may map more locked memory than its `limit`, as one with `CAP_IPC_LOCK` may.
#[expect(unsafe_code, reason = "creates and removes an unused mapping")]
fn can_exceed_limit(limit: u64) -> bool {
    let Ok(length) = usize::try_from(limit.saturating_add(1)) else { return false };
    // SAFETY: the kernel chooses the address, so no existing memory is affected, and no other code knows of the
    // mapping.
    unsafe {
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        let mapped = mmap_anonymous(std::ptr::null_mut(), length, ProtFlags::empty(), flags);
        mapped.and_then(|start| munmap(start, length)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kilobytes of this process that are locked.
    fn locked() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmLck:")).unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    }

    #[test]
    fn memory_is_locked_fully_or_not_at_all_and_large_allocations_still_succeed() {
        let all = lock_all();
        assert_eq!((all_process_memory_is_locked(), locked() > 0), (all, all));
        // More than a service may usually lock.
        let large_allocation = vec![1_u8; 16 * 1024 * 1024];
        assert_eq!(large_allocation.iter().map(|byte| usize::from(*byte)).sum::<usize>(), large_allocation.len());
        assert!(!all || locked() > 16 * 1024);
    }
}
