//! Splits a recovery key among custodians. An RSA key is too long to write on paper, so it is encrypted ("locked")
//! under 32 random bytes. Those are split with Shamir's scheme, modulo the order of secp256k1 like key shares.

use crate::key::short;
use crate::{Part, PrivateKey, RecoveryError, RecoveryKey, cipher};
use k256::elliptic_curve::{Field as _, PrimeField as _};
use k256::{FieldBytes, Scalar};
use rand_core::CryptoRng;
use tally_domain::Digest;
use zeroize::Zeroizing;

/// The maximum number of custodians per key, which is more than fit in one room for a ceremony.
pub const PARTS_MAX: u8 = 16;

/// First byte of a lock.
const VERSION: u8 = 1;

/// The maximum size of the encrypted private half. RSA-8192 needs under 5 KB. The bound ensures that a parsed key fits
/// the file size limit when it is written back.
const LOCKED_MAX_BYTES: usize = 16 * 1024;

/// The encrypted private half, and the digest of each recovery share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lock {
    pub(crate) needed: u8,
    parts: Vec<Digest>,
    ciphertext: Vec<u8>,
}

impl Lock {
    /// Ends with a checksum that covers the public half too: a node must notice a damaged file before it encrypts to it.
    pub(crate) fn to_bytes(&self, key: Digest) -> Vec<u8> {
        let mut bytes = vec![VERSION, self.needed, u8::try_from(self.parts.len()).unwrap_or(u8::MAX)];
        bytes.extend(self.parts.iter().flat_map(|digest| digest.0));
        bytes.extend(&self.ciphertext);
        bytes.extend(Digest::of(&[&key.0[..], &bytes].concat()).0);
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8], key: Digest) -> Option<Self> {
        let ([VERSION, needed, count, rest @ ..], _) = bytes.split_last_chunk::<32>()? else { return None };
        let (parts, ciphertext) = rest.split_at_checked(usize::from(*count) * 32)?;
        if ciphertext.len() > LOCKED_MAX_BYTES {
            return None;
        }
        let parts = parts.chunks(32).filter_map(Digest::from_slice).collect();
        let lock = Self { needed: *needed, parts, ciphertext: ciphertext.to_vec() };
        (is_split(*needed, *count) && lock.to_bytes(key) == bytes).then_some(lock)
    }
}

fn is_split(needed: u8, parts: u8) -> bool {
    2 <= needed && needed <= parts && parts <= PARTS_MAX
}

/// Returns the key's file and `parts` recovery shares, any `needed` of which unlock it.
///
/// # Errors
/// [`RecoveryError::BadSplit`].
pub fn split<R: CryptoRng>(
    private: &PrivateKey,
    needed: u8,
    parts: u8,
    rng: &mut R,
) -> Result<(RecoveryKey, Vec<Part>), RecoveryError> {
    if !is_split(needed, parts) {
        return Err(RecoveryError::BadSplit { needed, parts });
    }
    let mut key = private.public().clone();
    let coefficients = Zeroizing::new((0..needed).map(|_| Scalar::random(&mut *rng)).collect::<Vec<_>>());
    let at = |x: u8| bytes(&coefficients.iter().fold(Scalar::ZERO, |sum, next| sum * scalar(x) + next));
    let parts: Vec<_> = (1..=parts).map(|number| Part { key: short(key.id()), number, value: at(number) }).collect();
    let ciphertext = cipher::encrypt(&*at(0), &key.id().0, private.to_pkcs8()?.expose())?;
    key.lock = Some(Lock { needed, parts: parts.iter().map(Part::digest).collect(), ciphertext });
    Ok((key, parts))
}

impl RecoveryKey {
    /// Checks that `part` is one of this key's recovery shares, and is not already in `earlier`.
    ///
    /// # Errors
    /// [`RecoveryError::PartOfOtherKey`], `PartForged`, `PartTwice`, `NotSplit`.
    pub fn check_part(&self, part: &Part, earlier: &[Part]) -> Result<(), RecoveryError> {
        let (lock, number) = (self.lock.as_ref().ok_or(RecoveryError::NotSplit)?, part.number);
        if !part.is_of(self.id()) {
            Err(RecoveryError::PartOfOtherKey { number, theirs: part.key, ours: short(self.id()) })
        } else if !lock.parts.contains(&part.digest()) {
            Err(RecoveryError::PartForged { number })
        } else if earlier.iter().any(|other| other.number == number) {
            Err(RecoveryError::PartTwice { number })
        } else {
            Ok(())
        }
    }
}

/// Recovers the private half of `key` from recovery shares.
///
/// # Errors
/// As [`RecoveryKey::check_part`]; [`RecoveryError::TooFewParts`], `LockDamaged`.
pub fn unlock(key: &RecoveryKey, parts: &[Part]) -> Result<PrivateKey, RecoveryError> {
    let lock = key.lock.as_ref().ok_or(RecoveryError::NotSplit)?;
    for (at, part) in parts.iter().enumerate() {
        key.check_part(part, parts.get(..at).unwrap_or_default())?;
    }
    if parts.len() < usize::from(lock.needed) {
        return Err(RecoveryError::TooFewParts { given: parts.len(), needed: lock.needed });
    }
    let der = at_zero(parts).and_then(|secret| cipher::decrypt(&*secret, &key.id().0, &lock.ciphertext));
    let private = der.and_then(|der| PrivateKey::from_pkcs8(&der).ok());
    private.filter(|private| private.public().id() == key.id()).ok_or(RecoveryError::LockDamaged)
}

/// Lagrange interpolation.
fn at_zero(parts: &[Part]) -> Option<Zeroizing<[u8; 32]>> {
    let mut sum = Zeroizing::new(Scalar::ZERO);
    for part in parts {
        let mut term = Zeroizing::new(Option::<Scalar>::from(Scalar::from_repr(FieldBytes::from(*part.value)))?);
        for other in parts.iter().map(Part::number).filter(|other| *other != part.number) {
            *term *= scalar(other) * Option::<Scalar>::from((scalar(other) - scalar(part.number)).invert())?;
        }
        *sum += *term;
    }
    Some(bytes(&sum))
}

fn scalar(x: u8) -> Scalar {
    Scalar::from(u64::from(x))
}

fn bytes(scalar: &Scalar) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(scalar.to_repr().into())
}
