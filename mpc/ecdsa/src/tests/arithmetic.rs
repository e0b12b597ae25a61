//! The arithmetic of the engine equals its definition.

use super::rounds::{random_block, rng};
use crate::block::{BASE_OTS, Block, Checksum, Column, OT_BLOCKS, bits, transpose};
use crate::curve::{random_bytes, random_scalar, reduce};
use crate::extension::{OTS, Rows};
use crate::keyed_hash::{keyed_hash, keyed_hashes};
use crate::scalar::{add, add_if, sum_of_products};
use crate::vole::Challenge;
use k256::elliptic_curve::ops::Reduce as _;
use k256::{FieldBytes, Scalar};
use std::f64::consts::PI;
use tally_domain::Digest;
use tally_domain::digest::TaggedHash;

/// The product modulo X^128 + X^7 + X^2 + X + 1.
fn multiply(mut a: Block, b: Block) -> Block {
    let mut product = 0;
    for k in 0..128 {
        if b >> k & 1 == 1 {
            product ^= a;
        }
        a = a << 1 ^ if a >> 127 == 1 { 0x87 } else { 0 };
    }
    product
}

#[test]
fn the_checksum_is_a_sum_of_products_in_the_field() {
    let rng = &mut rng(1);
    let extremes = [0, 1, 1 << 127, Block::MAX];
    let extreme = extremes.into_iter().flat_map(|factor| extremes.map(|block| ([factor, 0, 0, 0], [block; 5])));
    let random = (0..64).map(|_| ([(); 4].map(|()| random_block(rng)), [(); 5].map(|()| random_block(rng))));
    for (factors, column) in extreme.chain(random) {
        let expected = (0..4).fold(column[4], |sum, n| sum ^ multiply(factors[n], column[n]));
        assert_eq!(Checksum::new(factors).of(&column), expected, "{factors:x?} {column:x?}");
    }
}

#[test]
fn row_j_has_bit_j_of_every_column() {
    let rng = &mut rng(1);
    let columns: [Column; BASE_OTS] = std::array::from_fn(|_| [(); 5].map(|()| random_block(rng)));
    let row = |j: usize| (0..BASE_OTS).map(|i| (columns[i][j / 128] >> (j % 128) & 1) << i).sum();
    let expected: Vec<Block> = (0..512).map(row).collect();
    let mut square = columns.map(|column| column[0]);
    transpose(&mut square);
    assert_eq!(square, expected[..BASE_OTS]);
    assert_eq!(Rows::new(&columns, &Digest([0; 32]), &[]).rows, expected);
}

#[test]
fn bits_are_numbered_from_the_lowest() {
    let set = bits(1 << 127 | 0b101).enumerate().filter(|(_, bit)| bool::from(*bit)).map(|(k, _)| k);
    assert_eq!(Vec::from_iter(set), [0, 2, 127]);
}

#[test]
fn the_check_of_a_row_is_the_combination_of_section_8_3() {
    let transcript = Digest([1; 32]);
    let matrix = [2; 96];
    let hash = TaggedHash::new("tally/v1/ecdsa/vole/matrix").field(&transcript.0).field(&matrix).finish();
    let theta = |n: u8| reduce(TaggedHash::new("tally/v1/ecdsa/vole/theta").field(&hash.0).field(&[n]).finish().0);
    let row = [3, 4, 5].map(|byte| reduce([byte; 32]));
    assert_eq!(Challenge::new(&transcript, &matrix).combine(&row), theta(0) * row[0] + theta(1) * row[1] + row[2]);
}

/// The checksum is linear in the factors and in the column, so its values for single bits determine it.
#[test]
fn the_checksum_is_right_for_every_pair_of_single_bits() {
    fn with_bit<const N: usize>(position: usize) -> [Block; N] {
        std::array::from_fn(|n| Block::from(n == position / 128) << (position % 128))
    }
    for i in 0..OTS {
        let factors = with_bit(i);
        let checksum = Checksum::new(factors);
        for j in 0..OTS + 128 {
            let column = with_bit(j);
            let expected = multiply(factors[i / 128], column[i / 128]) ^ column[OT_BLOCKS];
            assert_eq!(checksum.of(&column), expected, "bit {i} of the factors, bit {j} of the column");
        }
    }
}

/// Transposition is linear too.
#[test]
fn every_single_bit_is_transposed() {
    for (i, j) in (0..BASE_OTS).flat_map(|i| (0..BASE_OTS).map(move |j| (i, j))) {
        let mut matrix = [0; BASE_OTS];
        let mut expected = [0; BASE_OTS];
        matrix[i] = 1 << j;
        expected[j] = 1 << i;
        transpose(&mut matrix);
        assert_eq!(matrix, expected, "bit {j} of block {i}");
    }
}

#[test]
fn the_ots_give_80_bits_by_the_bound_of_section_13_1() {
    let mean_factor = 5.0 / 12.0 + 3_f64.sqrt() / (4.0 * PI);
    let log_w = 256.0 + f64::from(u32::try_from(OTS).unwrap()) * mean_factor.log2();
    let bits = 1.0 - log_w / 2.0;
    assert!(bits >= 80.0, "{bits} bits");
}

#[test]
fn hashes_in_lanes_equal_single_hashes() {
    let rng = &mut rng(1);
    for count in [0, 1, 7, 8, 9, 23, OTS] {
        let key = Digest(random_bytes(rng));
        let random = std::iter::repeat_with(|| random_block(rng));
        let values = Vec::from_iter([0, Block::MAX].into_iter().chain(random).take(count));
        let single = Vec::from_iter((0..).zip(&values).map(|(index, value)| keyed_hash(&key, index, *value)));
        assert_eq!(*keyed_hashes(&key, values.into_iter(), |parts| *parts), single, "{count} values");
    }
}

/// Every integer whose limbs are zero, all ones, or within one of the order's. Random limbs never pass a carry on.
fn extreme_integers() -> Vec<[u8; 32]> {
    let order = [u64::MAX, u64::MAX - 1, 0xbaae_dce6_af48_a03b, 0xbfd2_5e8c_d036_4141];
    let integers = order.into_iter().fold(vec![Vec::new()], |prefixes: Vec<Vec<u8>>, limb| {
        let limbs = std::collections::BTreeSet::from([0, u64::MAX, limb - 1, limb, limb.wrapping_add(1)]);
        limbs.iter().flat_map(|limb| prefixes.iter().map(|prefix| [prefix, &limb.to_be_bytes()[..]].concat())).collect()
    });
    integers.into_iter().map(|bytes| bytes.try_into().unwrap()).collect()
}

#[test]
fn scalars_are_reduced_as_by_the_library() {
    for bytes in extreme_integers() {
        assert_eq!(reduce(bytes), Scalar::reduce(&FieldBytes::from(bytes)));
    }
}

#[test]
fn sums_and_products_of_scalars_are_those_of_the_library() {
    let rng = &mut rng(1);
    let random = (0..32).map(|_| random_scalar(rng));
    let scalars = Vec::from_iter(extreme_integers().into_iter().map(reduce).chain(random));
    for a in &scalars {
        for b in &scalars {
            assert_eq!([add(a, b), sum_of_products([(a, b)].into_iter())], [a + b, a * b]);
        }
        assert_eq!([0, 1].map(|bit| add_if(&Scalar::ONE, a, bit.into())), [Scalar::ONE, Scalar::ONE + a]);
    }
}

/// The last step of the reduction carries only for a result near zero, so each sum is steered to a chosen result.
#[test]
fn a_sum_of_products_reaches_every_extreme_result() {
    let rng = &mut rng(1);
    for (result, count) in extreme_integers().into_iter().map(reduce).flat_map(|r| [(r, 0), (r, 1), (r, OTS)]) {
        let largest = -Scalar::ONE;
        let a = random_scalar(rng);
        let b = (result - Scalar::from(count as u64)) * a.invert().unwrap();
        let pairs = std::iter::repeat_n((&largest, &largest), count).chain([(&a, &b)]);
        assert_eq!(sum_of_products(pairs), result);
    }
}
