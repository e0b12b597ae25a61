//! Arithmetic on blocks of 128 bits: the checksum in GF(2^128), and transposition (section 8.2).

use subtle::Choice;

/// 16 bytes, read as a little-endian integer.
pub(crate) type Block = u128;

pub(crate) const BLOCK_BYTES: usize = 16;

/// The computational security parameter: the number of base OTs in each direction, and the bits of a block.
pub(crate) const BASE_OTS: usize = 128;

/// The number of blocks of a column that give OTs. One more block masks the checksum.
pub(crate) const OT_BLOCKS: usize = 4;

/// The 640 bits that one base OT is extended to.
pub(crate) type Column = [Block; OT_BLOCKS + 1];

/// The two blocks of a hash.
pub(crate) fn halves(hash: [u8; 32]) -> [Block; 2] {
    let mut blocks = [0; 2];
    for (block, bytes) in blocks.iter_mut().zip(hash.as_chunks().0) {
        *block = Block::from_le_bytes(*bytes);
    }
    blocks
}

/// The bits of a secret block, from the lowest. A `Choice` keeps the compiler from turning a mask into a branch.
pub(crate) fn bits(block: Block) -> impl Iterator<Item = Choice> {
    (0..Block::BITS).map(move |k| Choice::from(u8::from(block >> k & 1 == 1)))
}

/// The checksum `h(v) = ω_1·v_1 + ... + ω_4·v_4 + v_5`, for public factors ω and secret columns v.
pub(crate) struct Checksum {
    /// For each power of X from the highest, the set of factors that have that bit.
    factors_with_bit: [u8; BASE_OTS],
}

impl Checksum {
    pub(crate) fn new(factors: [Block; OT_BLOCKS]) -> Self {
        let set = |k: usize| factors.iter().rev().fold(0, |set, factor| 2 * set + u8::from(factor >> k & 1 == 1));
        Self { factors_with_bit: std::array::from_fn(|position| set(BASE_OTS - 1 - position)) }
    }

    /// Evaluates all four products at once by Horner's rule. The table holds secrets, but only public bits index it.
    pub(crate) fn of(&self, column: &Column) -> Block {
        let [v1, v2, v3, v4, mask] = *column;
        let with = |sum: Block| [sum, sum ^ v1, sum ^ v2, sum ^ v1 ^ v2];
        let sums = [with(0), with(v3), with(v4), with(v3 ^ v4)];

        // The sum of products has up to 255 bits. It is reduced only once, at the end.
        let mut high: Block = 0;
        let mut low: Block = 0;
        for set in self.factors_with_bit {
            high = high << 1 ^ low >> 127;
            low = low << 1 ^ sums.as_flattened().get(usize::from(set)).copied().unwrap_or_default();
        }

        // X^128 = X^7 + X^2 + X + 1. Multiplying by that overflows by a few bits, which are reduced in the same way.
        let high = high ^ high >> 127 ^ high >> 126 ^ high >> 121;
        low ^ high ^ high << 1 ^ high << 2 ^ high << 7 ^ mask
    }
}

/// Transposes a square matrix of bits: afterwards, bit i of block j is what bit j of block i was.
pub(crate) fn transpose(matrix: &mut [Block; BASE_OTS]) {
    // Swap the two off-diagonal quarters of every square of side 2·width.
    for width in [64, 32, 16, 8, 4, 2, 1] {
        let lower_halves = Block::MAX / ((1 << width) + 1);
        for square in matrix.chunks_exact_mut(2 * width) {
            let (upper, lower) = square.split_at_mut(width);
            for (upper, lower) in upper.iter_mut().zip(lower) {
                let difference = (*upper >> width ^ *lower) & lower_halves;
                *upper ^= difference << width;
                *lower ^= difference;
            }
        }
    }
}
