//! A party's share of a private key.

use crate::curve::{POINT_BYTES, SCALAR_BYTES, decode_scalar, encode_point, encode_scalar, times_generator};
use crate::secrets::{declassify, on_wiped_stack};
use k256::Scalar;
use tally_domain::{PartyIndex, SecretBytes};
use zeroize::Zeroizing;

/// The value of the key's polynomial at a party's index. It is the only secret that the engine needs from the disk.
pub struct Share(pub(crate) Box<Zeroizing<Scalar>>);

impl Share {
    pub(crate) fn new(scalar: Scalar) -> Self {
        Self(Box::new(Zeroizing::new(scalar)))
    }

    /// Reads 32 big-endian bytes. Returns `None` for another length, or a value that is not below the order.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        on_wiped_stack(|| decode_scalar(<&[u8; SCALAR_BYTES]>::try_from(bytes).ok()?).map(Self::new))
    }

    /// The 32 bytes that [`Share::from_bytes`] reads.
    pub fn to_bytes(&self) -> SecretBytes {
        on_wiped_stack(|| SecretBytes::new(encode_scalar(&self.0).to_vec()))
    }

    /// The share times the generator, as a compressed point.
    pub fn public_share(&self) -> [u8; POINT_BYTES] {
        on_wiped_stack(|| encode_point(&times_generator(&self.0)).map(declassify))
    }
}

/// The point at which a party's share is evaluated.
pub(crate) fn abscissa(party: PartyIndex) -> Scalar {
    Scalar::from(u32::from(party.get()))
}

/// The Lagrange coefficient of `me` in the set of `me` and `peers`, for the value at zero. Returns `None` if `me` is
/// among the peers.
pub(crate) fn lagrange(me: PartyIndex, peers: impl Iterator<Item = PartyIndex>) -> Option<Scalar> {
    let (numerator, denominator) =
        peers.map(abscissa).fold((Scalar::ONE, Scalar::ONE), |(numerator, denominator), x| {
            (numerator * x, denominator * (x - abscissa(me)))
        });

    // The indices are public.
    denominator.invert_vartime().into_option().map(|inverse| numerator * inverse)
}
