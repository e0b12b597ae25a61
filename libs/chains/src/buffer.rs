//! Buffers for large content and its facts, whose memory returns to the operating system.
//!
//! The C library keeps a freed buffer for the thread that allocated it, and any thread of a node may process a large
//! request. Each would come to hold the memory of one such request.

/// Smaller buffers are worth keeping, because new pages cost more time than reused ones.
const LARGE_BYTES: usize = 4 << 20;

/// From this size, glibc maps a buffer separately instead of growing a thread's heap (`DEFAULT_MMAP_THRESHOLD_MAX`).
const MAPPED_BYTES: usize = 32 << 20;

/// The capacity to reserve for `count` values. Its unused part takes only address space.
pub(crate) fn capacity_for<T>(count: usize) -> usize {
    if count.saturating_mul(size_of::<T>()) < LARGE_BYTES {
        count
    } else {
        count.max(MAPPED_BYTES.div_ceil(size_of::<T>()))
    }
}

/// An empty vector with room for `count` values.
pub fn with_room<T>(count: usize) -> Vec<T> {
    Vec::with_capacity(capacity_for::<T>(count))
}
