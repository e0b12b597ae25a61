//! Handling of secrets that the type system cannot express: wiping the stack, and marking a value as public.

use std::hint::black_box;

/// How much of the stack is overwritten after a computation. The deepest call is a multiplication by the generator,
/// for which `k256` copies a table of 30 KiB.
const STACK_WIPE_BYTES: usize = 96 * 1024;

/// Runs `work`, and then overwrites the part of the stack that it has used. Rust copies values when it moves them, and
/// libraries keep temporaries, so wiping named variables is not enough. The result must keep its secrets on the heap.
pub fn on_wiped_stack<T>(work: impl FnOnce() -> T) -> T {
    // Without a frame of its own, the work's temporaries would lie above the wiped area.
    #[inline(never)]
    fn in_own_frame<T>(work: impl FnOnce() -> T) -> T {
        work()
    }

    let result = in_own_frame(work);
    zeroize::zeroize_stack::<STACK_WIPE_BYTES>();
    result
}

/// Returns its argument, which was computed from secrets but is public: a verdict, or part of a message to a peer.
///
/// The value is read from a table. Valgrind, which tracks the flow of secrets in the constant-time check, reports this
/// one access and treats the result as public. The check allows reports from no other function of this crate.
#[inline(never)]
pub fn declassify(byte: u8) -> u8 {
    static ALL_BYTES: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| (0..=u8::MAX).collect());
    black_box(ALL_BYTES.as_slice()).get(usize::from(byte)).copied().unwrap_or_default()
}
