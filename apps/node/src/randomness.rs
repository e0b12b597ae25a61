//! Random numbers for sensitive uses, drawn directly from the operating system.
//!
//! A virtual machine that is restored from a snapshot of its memory, or that runs twice, repeats the state of its
//! random generators. Nonces drawn from them would repeat, and two signatures with one nonce reveal the key. `rand`'s
//! thread-local generator, which `dkls23-core` draws from, reseeds itself only every 64 KiB, and [`rand::make_rng`]
//! takes its seed from that one.
//!
//! A seeded generator would also leave its seed in memory, which reproduces every secret that was drawn from it.

use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use tally_domain::{Reason, Refusal};

/// A generator without any state in this process. It panics if getrandom(2) fails, which that call does not do once the
/// system has started.
pub type FreshRng = UnwrapErr<SysRng>;

/// A generator that asks the operating system for every draw.
pub fn fresh_rng() -> FreshRng {
    UnwrapErr(SysRng)
}

/// Prepares the randomness of one round of a session. Reseeds this thread's generator, which libraries such as
/// `dkls23-core` draw from, and discards what it had buffered. Returns a [`FreshRng`] for functions that take
/// a generator as an argument.
///
/// # Errors
/// `BUG` when the operating system provides no randomness. The caller must not compute anything.
pub fn reseed_for_round() -> Result<FreshRng, Refusal> {
    let seeded = rand::rng().reseed().map(|()| fresh_rng());
    seeded.map_err(|_| Refusal::new(Reason::Bug).with("detail", "the operating system cannot provide random bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};

    fn draw_bytes(mut rng: impl rand::Rng) -> [u8; 32] {
        let mut bytes = [0; 32];
        rng.fill_bytes(&mut bytes);
        bytes
    }

    /// Draws in this process and in a forked copy that begins with the same memory, as a virtual machine does that is
    /// restored from a snapshot.
    #[expect(unsafe_code, reason = "a copy of a process is what `fork` makes")]
    fn draw_in_parent_and_child(draw: impl Fn() -> [u8; 32]) -> [[u8; 32]; 2] {
        // Initialize and use the thread's generator before the fork.
        let _before = draw_bytes(rand::rng());
        let (mut from_copy, mut to_first) = std::io::pipe().unwrap();
        // SAFETY: the child draws, writes to a pipe and exits. It has no other threads and waits for none.
        let copy = unsafe { libc::fork() };
        if copy == 0 {
            let done = to_first.write_all(&draw()).is_ok();
            // SAFETY: exits the child immediately, without running the parent's exit handlers.
            unsafe { libc::_exit(i32::from(!done)) };
        }
        let mut other = [0; 32];
        from_copy.read_exact(&mut other).unwrap();
        // SAFETY: waits for the child that was just made.
        unsafe { libc::waitpid(copy, std::ptr::null_mut(), 0) };
        [draw(), other]
    }

    #[test]
    fn generators_with_the_same_state_diverge_after_reseeding() {
        let [first, copy] = draw_in_parent_and_child(|| draw_bytes(rand::rng()));
        assert_eq!(first, copy, "control: without reseeding, parent and child draw the same bytes");
        let [first, copy] = draw_in_parent_and_child(|| {
            reseed_for_round().unwrap();
            draw_bytes(rand::rng())
        });
        assert_ne!(first, copy, "the thread-local generator must differ");
        let [first, copy] = draw_in_parent_and_child(|| draw_bytes(reseed_for_round().unwrap()));
        assert_ne!(first, copy, "the round's generator must differ");
        let [first, copy] = draw_in_parent_and_child(|| draw_bytes(fresh_rng()));
        assert_ne!(first, copy, "a fresh generator must differ");
    }
}
