//! Multiplication of a fixed point by a public scalar, with one addition for each byte of the scalar and no doubling.

use curve25519_dalek::traits::Identity as _;
use curve25519_dalek::{EdwardsPoint, Scalar};

/// One row for each byte of a scalar.
const ROWS: usize = 32;

/// Digits range from -127 to 128. A negative digit uses the negated entry.
const COLUMNS: usize = 128;

/// Multiples of a point P: row i holds `d * 256^i * P` for d from 1 to 128. A table takes 640 KiB.
///
/// On a busy node, the entries of a smaller table would not stay in the processor's cache either. It would only need
/// more additions and more reads.
pub(super) struct Table {
    point: EdwardsPoint,
    rows: Vec<Vec<EdwardsPoint>>,
}

impl Table {
    pub(super) fn new(point: EdwardsPoint) -> Self {
        let mut unit = point;
        let next_row = |_| {
            let mut multiple = EdwardsPoint::identity();
            let next_multiple = |_| {
                multiple += unit;
                multiple
            };
            let row = (0..COLUMNS).map(next_multiple).collect();
            unit = multiple + multiple;
            row
        };

        Self { point, rows: (0..ROWS).map(next_row).collect() }
    }

    pub(super) fn point(&self) -> EdwardsPoint {
        self.point
    }

    /// Returns `scalar * P`. The digits add up to the scalar as an integer, so the result is also exact for a point
    /// outside the subgroup of prime order. Returns `None` only for an unreduced scalar.
    pub(super) fn multiply(&self, scalar: &Scalar) -> Option<EdwardsPoint> {
        let identity = EdwardsPoint::identity();

        let mut digits = [(&identity, false); ROWS];
        let mut carry = false;
        for ((row, byte), digit) in self.rows.iter().zip(scalar.as_bytes()).zip(&mut digits) {
            let value = usize::from(*byte) + usize::from(carry);
            // A value above 128 becomes the digit `value - 256`, and adds one to the next byte.
            carry = value > COLUMNS;
            let magnitude = if carry { 2 * COLUMNS - value } else { value };
            if let Some(column) = magnitude.checked_sub(1) {
                *digit = (row.get(column)?, carry);
            }
        }

        // Most entries are not in the processor's cache. It overlaps the misses only in a loop that does nothing else.
        let mut terms = [identity; ROWS];
        for (term, (entry, _)) in terms.iter_mut().zip(&digits) {
            *term = **entry;
        }

        let mut sum = identity;
        for (term, (_, is_negative)) in terms.iter().zip(&digits) {
            if *is_negative { sum -= term } else { sum += term }
        }
        (!carry).then_some(sum)
    }
}
