//! Renders a digest as words that people can read aloud and compare.

use crate::base::digest::Digest;

/// The English list of BIP-39 (Palatinus, Rusnak, Voisine and Bowe; MIT licence): 2,048 words, 11 bits each.
const ENGLISH: &str = include_str!("english.txt");
const WORD_BITS: u32 = 11;

/// Six words carry 66 bits, so finding another key with the same words is infeasible during an enrolment.
const WORDS: u32 = 6;

/// The first bits of a digest, as six words.
pub fn mnemonic(digest: &Digest) -> String {
    let bits = digest.0.iter().take(16).fold(0_u128, |bits, byte| bits << 8 | u128::from(*byte));
    let number = |place: u32| (bits >> (u128::BITS - WORD_BITS * place)) & ((1 << WORD_BITS) - 1);
    let word = |place| ENGLISH.lines().nth(usize::try_from(number(place)).ok()?);
    (1..=WORDS).filter_map(word).collect::<Vec<_>>().join(" ")
}
