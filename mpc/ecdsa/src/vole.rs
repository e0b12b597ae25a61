//! The multiplication (section 8.3): a random vector oblivious linear evaluation, Protocol 5.2 of DKLs23.
//!
//! Alice has two inputs, and Bob a random scalar χ. Each gets an additive share of both products.
//!
//! The number of OTs suffices only if Alice does not know χ when she sends her message (section 13.1).

use crate::check::{Abort, Check};
use crate::curve::{SCALAR_BYTES, encode_scalar, reduce};
use crate::extension::{AliceOts, BobOts, OTS, Pads};
use crate::scalar::{add, add_if, sum_of_products};
use crate::wire::{Body, Reader, body};
use k256::Scalar;
use std::sync::LazyLock;
use subtle::ConstantTimeEq as _;
use tally_domain::digest::TaggedHash;
use tally_domain::{Digest, PartyIndex};
use zeroize::Zeroizing;

/// The weight g_j of each OT. It comes from a fixed tag: if it came from the session ID, the last node to contribute
/// its nonce could try many gadgets.
pub(crate) static GADGET: LazyLock<Vec<Scalar>> = LazyLock::new(|| {
    let weight =
        |index: u16| reduce(TaggedHash::new("tally/v1/ecdsa/vole/gadget").field(&index.to_be_bytes()).finish().0);
    (0..=u16::MAX).take(OTS).map(weight).collect()
});

/// Shares of the products of Bob's scalar with Alice's two inputs.
pub(crate) type Products = [Scalar; 2];

/// Alice's message `M ‖ η ‖ μ`, which section 8.3 calls the product.
pub(crate) struct Message<'a> {
    matrix: Vec<Pads>,
    matrix_bytes: &'a [u8],
    eta: Scalar,
    mu: &'a [u8; 32],
}

impl<'a> Message<'a> {
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Abort> {
        let mut matrix = vec![Pads::default(); OTS];
        let ((), matrix_bytes) = reader.with_bytes(|reader| {
            matrix.as_flattened_mut().iter_mut().try_for_each(|entry| reader.scalar().map(|scalar| *entry = scalar))
        })?;
        Ok(Self { matrix, matrix_bytes, eta: reader.scalar()?, mu: reader.bytes()? })
    }
}

/// The random linear combination that checks a row. It must depend on both parties' messages: Alice could cheat in any
/// part that she chooses after she knows it.
pub(crate) struct Challenge([Scalar; 2]);

impl Challenge {
    /// Derives θ_0 and θ_1 from e and the encoded matrix M.
    pub(crate) fn new(transcript: &Digest, matrix: &[u8]) -> Self {
        let hash = TaggedHash::new("tally/v1/ecdsa/vole/matrix").field(&transcript.0).field(matrix).finish();
        Self([0, 1].map(|n| reduce(TaggedHash::new("tally/v1/ecdsa/vole/theta").field(&hash.0).field(&[n]).finish().0)))
    }

    /// `Σ_n θ_n·row[n]`, where θ_2 is 1.
    pub(crate) fn combine(&self, [first, second, mask]: &Pads) -> Scalar {
        add(&sum_of_products(self.0.iter().zip([first, second])), mask)
    }
}

/// μ of section 8.3: the hash of each row's combination.
pub(crate) fn mu(transcript: &Digest, combinations: impl Iterator<Item = Scalar>) -> Digest {
    let mut bytes = Zeroizing::new(Vec::with_capacity(OTS * SCALAR_BYTES));
    combinations.for_each(|combination| bytes.extend_from_slice(&encode_scalar(&combination)));
    TaggedHash::new("tally/v1/ecdsa/vole/mu").field(&transcript.0).field(&bytes).finish()
}

/// The sums of the first two entries of the rows, weighted by the gadget.
pub(crate) fn weighted_sums(rows: &[Pads]) -> Products {
    let firsts = rows.iter().map(|[first, ..]| first);
    let seconds = rows.iter().map(|[_, second, _]| second);
    [sum_of_products(firsts.zip(GADGET.iter())), sum_of_products(seconds.zip(GADGET.iter()))]
}

/// Bob's scalar `χ = Σ x_j·g_j`.
pub(crate) fn bob_scalar(ots: &BobOts) -> Scalar {
    GADGET.iter().zip(ots.choices()).fold(Scalar::ZERO, |sum, (weight, choice)| add_if(&sum, weight, choice))
}

/// Alice's step. `inputs` are her two inputs and a random mask. Returns her shares and her message.
pub(crate) fn send(ots: &AliceOts, inputs: &Pads) -> (Products, Body) {
    // Step 1: M[j][n] = a0[j][n] − a1[j][n] + s_n.
    let pads = ots.rows.pads(0);
    let mut matrix = Vec::with_capacity(OTS * inputs.len() * SCALAR_BYTES);
    for (for_zero, for_one) in pads.iter().zip(ots.rows.pads(ots.delta).iter()) {
        for ((for_zero, for_one), input) in for_zero.iter().zip(for_one).zip(inputs) {
            matrix.extend_from_slice(&encode_scalar(&add(&(for_zero - for_one), input)));
        }
    }

    // Step 2: η = Σ_n θ_n·s_n, and μ hashes each m_j = Σ_n θ_n·a0[j][n]. The mask s_2 keeps η from revealing anything
    // about her two inputs.
    let challenge = Challenge::new(&ots.rows.transcript, &matrix);
    let mu = mu(&ots.rows.transcript, pads.iter().map(|row| challenge.combine(row)));
    let message = body(&[&matrix, &encode_scalar(&challenge.combine(inputs)), &mu.0]);

    // Her shares are c_n = −Σ_j g_j·a0[j][n].
    (weighted_sums(&pads).map(|sum| -sum), message)
}

/// Bob's step: checks Alice's message, and returns his shares. A failure tells Alice something about his choices, which
/// serve only this presignature.
pub(crate) fn receive(ots: &BobOts, alice: PartyIndex, message: &Message<'_>) -> Result<Products, Abort> {
    // Step 3: D[j][n] = b[j][n] + x_j·M[j][n]. If Alice is honest, this is a0[j][n] + x_j·s_n.
    let mut rows = ots.rows.pads(0);
    for ((row, corrections), choice) in rows.iter_mut().zip(&message.matrix).zip(ots.choices()) {
        for (pad, correction) in row.iter_mut().zip(corrections) {
            *pad = add_if(pad, correction, choice);
        }
    }

    // Bob's m_j = Σ_n θ_n·D[j][n] − x_j·η equals Alice's if she has used the same inputs in every row.
    let challenge = Challenge::new(&ots.rows.transcript, message.matrix_bytes);
    let minus_eta = -message.eta;
    let combination = |(row, choice)| add_if(&challenge.combine(row), &minus_eta, choice);
    let mu = mu(&ots.rows.transcript, rows.iter().zip(ots.choices()).map(combination));
    Check::Multiplication.require(alice, mu.0.ct_eq(message.mu))?;

    // His shares are d_n = Σ_j g_j·D[j][n], so c_n + d_n = s_n·χ.
    Ok(weighted_sums(&rows))
}
