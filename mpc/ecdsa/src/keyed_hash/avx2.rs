//! Eight keyed hashes at once, one in each lane of the AVX2 registers. An input fits into one block of SHA-256. The
//! names are those of FIPS 180-4, section 6.2.2.
//!
//! Only code that is inlined into `vectorize` may use AVX2 instructions, hence `inline(always)`.

use super::Parts;
use crate::block::Block;
use fearless_simd::prelude::*;
use fearless_simd::{Avx2, Level, u32x8};
use tally_domain::Digest;

/// The words of 32 bits in a register.
pub(super) const LANES: usize = 8;

/// The length of an input: key, index, part and value.
const INPUT_BITS: u32 = 8 * (32 + 2 + 1 + 16);

static H: [u32; 8] = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];

static K: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98,
    0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786,
    0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8,
    0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13,
    0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819,
    0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a,
    0x5b9cca4f, 0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
    0xc67178f2,
];

/// The same word of eight hashes.
type Word = u32x8<Avx2>;

/// Hashes under one key.
pub(super) struct Hasher {
    avx2: Avx2,
    key: [Word; 8],
    /// The state after the first eight rounds, which read only the key.
    state: [Word; 8],
}

#[expect(clippy::indexing_slicing, reason = "all indices run over fixed ranges")]
impl Hasher {
    /// Returns `None` if the processor lacks AVX2.
    pub(super) fn new(key: &Digest) -> Option<Self> {
        let avx2 = Level::new().as_avx2()?;
        let mut words = key.0.as_chunks().0.iter().map(|bytes| u32::from_be_bytes(*bytes));
        let key = std::array::from_fn(|_| Word::splat(avx2, words.next().unwrap_or_default()));

        let initial = H.map(|word| Word::splat(avx2, word));
        let state = key.iter().zip(K).fold(initial, |state, (word, k)| round(state, *word + k));
        Some(Self { avx2, key, state })
    }

    /// Hashes the next eight pairs of an index and a value.
    pub(super) fn hash(&self, inputs: impl Iterator<Item = (u16, Block)>) -> [Parts; LANES] {
        let zero = Word::splat(self.avx2, 0);
        let mut lanes = [zero; LANES];
        for (words, (index, value)) in lanes.iter_mut().zip(inputs) {
            // The second half of the block, with part 0: index, part, value, the padding's bit, and the length.
            let first = u32::from(index) << 16 | u32::from(value as u8);
            let rest = value.swap_bytes() << 8 | 0x80;
            let word = |shift: u32| (rest >> shift) as u32;
            **words = [first, word(96), word(64), word(32), word(0), 0, 0, INPUT_BITS];
        }

        self.avx2.vectorize(
            #[inline(always)]
            || {
                let mut w = [zero; 64];
                w[..8].copy_from_slice(&self.key);
                w[8..16].copy_from_slice(&transpose(lanes));

                let mut hashes = [Parts::default(); LANES];
                for part in 0..3 {
                    for (parts, words) in hashes.iter_mut().zip(transpose(self.compress(&mut w))) {
                        for (bytes, word) in parts[part].as_chunks_mut().0.iter_mut().zip(*words) {
                            *bytes = word.to_be_bytes();
                        }
                    }
                    // The part is the third byte of this word.
                    w[8] += 1 << 8;
                }
                hashes
            },
        )
    }

    /// Runs the rounds after the key's, for the block with which the message schedule `w` begins.
    #[inline(always)]
    fn compress(&self, w: &mut [Word; 64]) -> [Word; 8] {
        let mut state = self.state;
        for (t, k) in (8..64).zip(&K[8..]) {
            // Each round waits for the one before, so the processor has time to compute a later word meanwhile.
            if let Some(w) = w[t - 8..].first_chunk_mut::<17>() {
                let sigma_0 = rotate(w[1], 7) ^ rotate(w[1], 18) ^ w[1] >> 3;
                let sigma_1 = rotate(w[14], 17) ^ rotate(w[14], 19) ^ w[14] >> 10;
                w[16] = w[0] + sigma_0 + w[9] + sigma_1;
            }
            state = round(state, w[t] + *k);
        }

        for (word, initial) in state.iter_mut().zip(H) {
            *word += initial;
        }
        state
    }
}

#[inline(always)]
fn round([a, b, c, d, e, f, g, h]: [Word; 8], w_plus_k: Word) -> [Word; 8] {
    let choice = g ^ (e & (f ^ g));
    let majority = b ^ ((a ^ b) & (b ^ c));
    let t_1 = h + w_plus_k + choice + (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25));
    let t_2 = majority + (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22));
    [t_1 + t_2, a, b, c, d + t_1, e, f, g]
}

#[inline(always)]
fn rotate(word: Word, bits: u32) -> Word {
    word >> bits | word << (32 - bits)
}

/// Exchanges words and lanes, by three perfect shuffles.
#[inline(always)]
fn transpose(mut words: [Word; 8]) -> [Word; 8] {
    for _ in 0..3 {
        let [a, b, c, d, e, f, g, h] = words;
        let [ae, bf, cg, dh] = [a.interleave(e), b.interleave(f), c.interleave(g), d.interleave(h)];
        words = [ae.0, ae.1, bf.0, bf.1, cg.0, cg.1, dh.0, dh.1];
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise the vectors and the wiping test would pass without running this code.
    #[test]
    fn a_processor_with_avx2_uses_the_lanes() {
        assert_eq!(Hasher::new(&Digest([0; 32])).is_some(), is_x86_feature_detected!("avx2"));
    }
}
