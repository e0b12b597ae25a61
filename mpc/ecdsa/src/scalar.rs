//! The scalar arithmetic that a multiplication repeats for every OT (section 8.3). It has the results of `k256`, but is
//! inlined into the loops, and reduces a sum of products once instead of after every step.

use k256::elliptic_curve::scalar::FromUintUnchecked as _;
use k256::{Scalar, U256};
use std::hint::black_box;

/// An integer of 256 bits, with the lowest limb first.
type Limbs = [u64; 4];

/// 2^256 minus the order. It has 129 bits.
const GAP: Limbs = [0x402d_a173_2fc9_bebf, 0x4551_2319_50b7_5fc4, 1, 0];

/// Reduces `limbs + carry·2^256`, which must be below twice the order.
#[inline(always)]
pub(crate) fn reduce_once(limbs: Limbs, carry: bool) -> Scalar {
    // Adding the gap modulo 2^256 subtracts the order. It overflows exactly if the limbs are at least the order.
    let (_, reaches_order) = add_limbs(limbs, GAP);
    let (reduced, _) = add_limbs(limbs, masked(GAP, u8::from(carry | reaches_order)));
    Scalar::from_uint_unchecked(U256::from_words(reduced))
}

#[inline(always)]
pub(crate) fn add(a: &Scalar, b: &Scalar) -> Scalar {
    let (sum, carry) = add_limbs(limbs(a), limbs(b));
    reduce_once(sum, carry)
}

/// `a`, plus `b` if the secret `choice` is set.
#[inline(always)]
pub(crate) fn add_if(a: &Scalar, b: &Scalar, choice: subtle::Choice) -> Scalar {
    let (sum, carry) = add_limbs(limbs(a), masked(limbs(b), choice.unwrap_u8()));
    reduce_once(sum, carry)
}

/// The sum of the pairs' products.
#[inline(always)]
pub(crate) fn sum_of_products<'a>(pairs: impl Iterator<Item = (&'a Scalar, &'a Scalar)>) -> Scalar {
    // The ninth limb has room for the carries of 2^64 products.
    let mut sum = [0; 9];
    for (a, b) in pairs {
        (sum, _) = add_limbs(sum, multiply_add(limbs(a), &limbs(b), [0; 4]));
    }

    // 2^256 is congruent to the gap. The three results are below 2^450, 2^324 and 2^256 + 2^197.
    let [a, b, c, d, high @ ..] = sum;
    let [a, b, c, d, high @ .., _] = multiply_add::<9>(GAP, &high, [a, b, c, d]);
    let [a, b, c, d, high @ .., _, _] = multiply_add::<8>(GAP, &high, [a, b, c, d]);
    let [low @ .., carry, _] = multiply_add::<6>(GAP, &high, [a, b, c, d]);
    reduce_once(low, carry & 1 == 1)
}

/// `a·b + addend`. The result must have at least four limbs more than `b`.
#[inline(always)]
fn multiply_add<const N: usize>(a: Limbs, b: &[u64], addend: Limbs) -> [u64; N] {
    let mut result = [0; N];
    let mut upper = addend;
    let mut output = result.iter_mut();

    // Each limb of `b` finishes one limb of the result. `upper` holds the four limbs above the finished ones.
    for (factor, finished) in b.iter().zip(output.by_ref()) {
        let mut carry = 0;
        for (limb, a) in upper.iter_mut().zip(&a) {
            (*limb, carry) = a.carrying_mul_add(*factor, *limb, carry);
        }
        *finished = upper[0];
        upper = [upper[1], upper[2], upper[3], carry];
    }

    output.zip(&upper).for_each(|(limb, upper)| *limb = *upper);
    result
}

#[inline(always)]
fn add_limbs<const N: usize>(mut a: [u64; N], b: [u64; N]) -> ([u64; N], bool) {
    let mut carry = false;
    for (a, b) in a.iter_mut().zip(&b) {
        (*a, carry) = a.carrying_add(*b, carry);
    }
    (a, carry)
}

/// The limbs times a secret bit. The compiler must not know that the mask has only two values, or it could branch.
#[inline(always)]
fn masked([a, b, c, d]: Limbs, bit: u8) -> Limbs {
    let mask = black_box(u64::from(bit).wrapping_neg());
    [a & mask, b & mask, c & mask, d & mask]
}

#[inline(always)]
fn limbs(scalar: &Scalar) -> Limbs {
    U256::from(scalar).to_words()
}
