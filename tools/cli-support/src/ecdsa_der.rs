//! Converts an ECDSA signature between DER and the nodes' form, in which r and s each have the curve's length.

use tally_domain::algorithm::Curve;
use x509_cert::der::asn1::Uint;
use x509_cert::der::{Decode as _, Encode as _};

/// Encodes r and s.
pub fn encode(signature: &[u8]) -> Option<Vec<u8>> {
    let (r, s) = signature.split_at(signature.len() / 2);
    vec![Uint::new(r).ok()?, Uint::new(s).ok()?].to_der().ok()
}

/// Returns r and s, unless the bytes are not exactly the DER of two numbers that fit the curve's length.
pub fn decode(curve: Curve, der: &[u8]) -> Option<Vec<u8>> {
    let numbers: [Uint; 2] = Vec::<Uint>::from_der(der).ok()?.try_into().ok()?;
    let mut signature = Vec::new();
    for number in numbers {
        signature.extend(std::iter::repeat_n(0, curve.bytes().checked_sub(number.as_bytes().len())?));
        signature.extend(number.as_bytes());
    }
    Some(signature)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_high_numbers_keep_their_places() {
        let signature = [&[0; 47][..], &[1], &[0xff; 48]].concat();
        let der = encode(&signature).unwrap();
        assert_eq!(der[..8], [0x30, 54, 2, 1, 1, 2, 49, 0]);
        assert_eq!(decode(Curve::P384, &der), Some(signature));
        assert_eq!(decode(Curve::P256, &der), None);
        assert_eq!(decode(Curve::P384, &[der, vec![0]].concat()), None);
    }
}
