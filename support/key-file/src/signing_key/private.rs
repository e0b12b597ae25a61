//! Identifies a private key. AWS-LC then checks that its parts agree, and encodes it in the one form that HSMs get.

use super::{Result, SigningKeyError, SigningKeyFile, first_fields, inner};
use aws_lc_rs::encoding::{AsBigEndian as _, AsDer, PublicKeyX509Der};
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use der::asn1::{AnyRef, ObjectIdentifier as Oid, UintRef};
use der::{Decode as _, Tag, Tagged as _};
use zeroize::Zeroizing;

const RSA: Oid = Oid::new_unwrap("1.2.840.113549.1.1.1");
const EC: Oid = Oid::new_unwrap("1.2.840.10045.2.1");
const ED25519: Oid = Oid::new_unwrap("1.3.101.112");
const P256: Oid = Oid::new_unwrap("1.2.840.10045.3.1.7");
const P384: Oid = Oid::new_unwrap("1.3.132.0.34");
const SECP256K1: Oid = Oid::new_unwrap("1.3.132.0.10");

/// Reads PKCS#1, SEC1 or PKCS#8.
pub fn read(der: &[u8]) -> Result<SigningKeyFile> {
    let [_version, second, third] = first_fields(AnyRef::from_der(der)?)?;
    match second.tag() {
        Tag::Integer => rsa(der),
        Tag::OctetString => ecdsa(der, inner(third)?),
        _ => pkcs8(der),
    }
}

fn pkcs8(der: &[u8]) -> Result<SigningKeyFile> {
    let [_version, algorithm, key] = first_fields(AnyRef::from_der(der)?)?;
    let [kind] = first_fields(algorithm)?;
    match kind.decode_as::<Oid>()? {
        RSA => rsa(key.value()),
        EC => {
            let [_kind, curve] = first_fields(algorithm)?;
            ecdsa(key.value(), curve)
        }
        ED25519 => {
            let pair = Ed25519KeyPair::from_pkcs8(der)?;
            file(pair.to_pkcs8v1()?.as_ref(), pair.public_key())
        }
        _ => Err(SigningKeyError::Algorithm),
    }
}

fn rsa(pkcs1: &[u8]) -> Result<SigningKeyFile> {
    let [version, modulus, exponent] = first_fields(AnyRef::from_der(pkcs1)?)?;
    let modulus = modulus.decode_as::<UintRef>()?.as_bytes();
    let unused_bits = modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
    let bits = 8 * modulus.len() - unused_bits;
    if !matches!(bits, 2048 | 3072 | 4096) {
        return Err(SigningKeyError::RsaSize(bits));
    }
    // Version 1 has more than two primes.
    if version.decode_as() != Ok(0_u8) || exponent.decode_as() != Ok(65_537_u32) {
        return Err(SigningKeyError::RsaParameters);
    }
    let pair = RsaKeyPair::from_der(pkcs1)?;
    file(pair.as_der()?.as_ref(), pair.public_key())
}

fn ecdsa(sec1: &[u8], curve: AnyRef<'_>) -> Result<SigningKeyFile> {
    let algorithm = match curve.decode_as::<Oid>() {
        Ok(P256) => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
        Ok(P384) => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
        Ok(SECP256K1) => &signature::ECDSA_P256K1_SHA256_FIXED_SIGNING,
        _ => return Err(SigningKeyError::Curve),
    };
    let parsed = EcdsaKeyPair::from_private_key_der(algorithm, sec1)?;
    // A parsed key remembers that its point was compressed or absent, and would be encoded in that way again.
    let scalar = parsed.private_key().as_be_bytes()?;
    let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, scalar.as_ref(), parsed.public_key().as_ref())?;
    file(pair.to_pkcs8v1()?.as_ref(), pair.public_key())
}

fn file(pkcs8: &[u8], public: &impl AsDer<PublicKeyX509Der<'static>>) -> Result<SigningKeyFile> {
    Ok(SigningKeyFile { pkcs8: Zeroizing::new(pkcs8.to_vec()), spki: public.as_der()?.as_ref().to_vec() })
}
