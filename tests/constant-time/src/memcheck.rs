//! Requests to Memcheck, the Valgrind tool that tracks undefined memory. Here, undefined means secret.
//!
//! The request numbers and the calling sequence are Valgrind's stable interface, from `valgrind.h` and `memcheck.h`.

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand_core::{Rng as _, TryCryptoRng, TryRng};
use std::convert::Infallible;

const MAKE_MEM_UNDEFINED: usize = 0x4d43_0001;
const MAKE_MEM_DEFINED: usize = 0x4d43_0002;
const GET_VBITS: usize = 0x4d43_0008;

/// Marks bytes as secret. Memcheck extends the mark to everything that is computed from them.
pub fn mark_secret(bytes: &mut [u8]) {
    request([MAKE_MEM_UNDEFINED, bytes.as_mut_ptr().expose_provenance(), bytes.len(), 0, 0, 0]);
}

pub fn mark_public(bytes: &mut [u8]) {
    request([MAKE_MEM_DEFINED, bytes.as_mut_ptr().expose_provenance(), bytes.len(), 0, 0, 0]);
}

/// Whether every byte is marked as secret, at least in part. Always false outside Valgrind.
pub fn is_secret(bytes: &[u8]) -> bool {
    let mut marks = vec![0_u8; bytes.len()];
    request([GET_VBITS, bytes.as_ptr().expose_provenance(), marks.as_mut_ptr().expose_provenance(), bytes.len(), 0, 0]);
    marks.iter().all(|mark| *mark != 0)
}

/// Sends a request number with five arguments. Outside Valgrind, this does nothing.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "Valgrind recognises a request by a sequence of instructions")]
fn request(words: [usize; 6]) {
    // SAFETY: on a processor the sequence changes only the flags, because the rotations add up to 128 bits. Valgrind
    // also reads `words` and sets `rdx`. It writes to memory only for `GET_VBITS`, whose buffer has the stated length.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") words.as_ptr(),
            out("rdx") _,
            options(nostack),
        );
    }
}

/// Other processors have other sequences. Nothing is marked there, so the check fails.
#[cfg(not(target_arch = "x86_64"))]
fn request(_: [usize; 6]) {}

/// A random tape whose bytes are all marked as secret. Its seed is fixed, so every run takes the same paths.
pub struct SecretTape(StdRng);

impl SecretTape {
    pub fn new() -> Self {
        Self(StdRng::seed_from_u64(1))
    }
}

impl TryRng for SecretTape {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        rand_core::utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        rand_core::utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.0.fill_bytes(bytes);
        mark_secret(bytes);
        Ok(())
    }
}

impl TryCryptoRng for SecretTape {}
