//! Splits a recovery key among custodians. An RSA key is too long to write on paper, so it is encrypted ("locked")
//! under 32 random bytes. Those are split with Shamir's scheme, modulo the order of secp256k1 like key shares.

use crate::key::short_id;
use crate::{PrivateKey, RecoveryError, RecoveryKey, RecoveryShare, cipher};
use k256::elliptic_curve::{Field as _, PrimeField as _};
use k256::{FieldBytes, Scalar};
use rand_core::CryptoRng;
use tally_domain::Digest;
use zeroize::Zeroizing;

/// The maximum number of custodians per key, which is more than fit in one room for a ceremony.
pub const RECOVERY_SHARES_MAX: u8 = 16;

/// The format version, which is the first byte of an encoded [`LockedKey`].
const VERSION: u8 = 1;

/// The maximum size of the encrypted private half. RSA-8192 needs under 5 KB. The bound ensures that a parsed key fits
/// the file size limit when it is written back.
const LOCKED_MAX_BYTES: usize = 16 * 1024;

/// The encrypted private half, and the digest of each recovery share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LockedKey {
    pub(crate) threshold: u8,
    share_digests: Vec<Digest>,
    ciphertext: Vec<u8>,
}

impl LockedKey {
    /// Encodes the locked key. The encoding ends with a checksum that covers the public half too: a node must notice a
    /// damaged file before it encrypts to it.
    pub(crate) fn to_bytes(&self, key: Digest) -> Vec<u8> {
        let mut bytes = vec![VERSION, self.threshold, u8::try_from(self.share_digests.len()).unwrap_or(u8::MAX)];
        bytes.extend(self.share_digests.iter().flat_map(|digest| digest.0));
        bytes.extend(&self.ciphertext);
        bytes.extend(Digest::of(&[&key.0[..], &bytes].concat()).0);
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8], key: Digest) -> Option<Self> {
        let ([VERSION, needed, count, rest @ ..], _) = bytes.split_last_chunk::<32>()? else { return None };
        let (shares, ciphertext) = rest.split_at_checked(usize::from(*count) * 32)?;
        if ciphertext.len() > LOCKED_MAX_BYTES {
            return None;
        }
        let shares = shares.chunks(32).filter_map(Digest::from_slice).collect();
        let locked_key = Self { threshold: *needed, share_digests: shares, ciphertext: ciphertext.to_vec() };
        (is_valid_split(*needed, *count) && locked_key.to_bytes(key) == bytes).then_some(locked_key)
    }
}

fn is_valid_split(needed: u8, shares: u8) -> bool {
    2 <= needed && needed <= shares && shares <= RECOVERY_SHARES_MAX
}

/// Returns the key's file and `shares` recovery shares, any `needed` of which unlock it.
///
/// # Errors
/// [`RecoveryError::BadSplit`].
pub fn split<R: CryptoRng>(
    private: &PrivateKey,
    needed: u8,
    shares: u8,
    rng: &mut R,
) -> Result<(RecoveryKey, Vec<RecoveryShare>), RecoveryError> {
    if !is_valid_split(needed, shares) {
        return Err(RecoveryError::BadSplit { needed, parts: shares });
    }
    let mut key = private.public().clone();
    let coefficients = Zeroizing::new((0..needed).map(|_| Scalar::random(&mut *rng)).collect::<Vec<_>>());
    let evaluate_at = |x: u8| bytes(&coefficients.iter().fold(Scalar::ZERO, |sum, next| sum * scalar(x) + next));
    let shares: Vec<_> = (1..=shares)
        .map(|number| RecoveryShare { short_key_id: short_id(key.id()), number, value: evaluate_at(number) })
        .collect();
    let ciphertext = cipher::encrypt(&*evaluate_at(0), &key.id().0, private.to_pkcs8()?.expose())?;
    key.locked_key = Some(LockedKey {
        threshold: needed,
        share_digests: shares.iter().map(RecoveryShare::digest).collect(),
        ciphertext,
    });
    Ok((key, shares))
}

impl RecoveryKey {
    /// Checks that `share` is one of this key's recovery shares, and is not already in `earlier`.
    ///
    /// # Errors
    /// [`RecoveryError::RecoveryShareOfOtherKey`], `RecoveryShareForged`, `DuplicateRecoveryShare`, `NotSplit`.
    pub fn check_recovery_share(&self, share: &RecoveryShare, earlier: &[RecoveryShare]) -> Result<(), RecoveryError> {
        let locked_key = self.locked_key.as_ref().ok_or(RecoveryError::NotSplit)?;
        let number = share.number;
        if !share.belongs_to(self.id()) {
            Err(RecoveryError::RecoveryShareOfOtherKey {
                number,
                share_key_id: share.short_key_id,
                expected_key_id: short_id(self.id()),
            })
        } else if !locked_key.share_digests.contains(&share.digest()) {
            Err(RecoveryError::RecoveryShareForged { number })
        } else if earlier.iter().any(|other| other.number == number) {
            Err(RecoveryError::DuplicateRecoveryShare { number })
        } else {
            Ok(())
        }
    }
}

/// Recovers the private half of `key` from recovery shares.
///
/// # Errors
/// As [`RecoveryKey::check_recovery_share`]; [`RecoveryError::TooFewRecoveryShares`], `LockDamaged`.
pub fn unlock(key: &RecoveryKey, shares: &[RecoveryShare]) -> Result<PrivateKey, RecoveryError> {
    let locked_key = key.locked_key.as_ref().ok_or(RecoveryError::NotSplit)?;
    for (index, share) in shares.iter().enumerate() {
        key.check_recovery_share(share, shares.get(..index).unwrap_or_default())?;
    }
    if shares.len() < usize::from(locked_key.threshold) {
        return Err(RecoveryError::TooFewRecoveryShares { given: shares.len(), needed: locked_key.threshold });
    }
    let der =
        interpolate_at_zero(shares).and_then(|secret| cipher::decrypt(&*secret, &key.id().0, &locked_key.ciphertext));
    let private = der.and_then(|der| PrivateKey::from_pkcs8(&der).ok());
    private.filter(|private| private.public().id() == key.id()).ok_or(RecoveryError::LockDamaged)
}

/// Lagrange interpolation.
fn interpolate_at_zero(shares: &[RecoveryShare]) -> Option<Zeroizing<[u8; 32]>> {
    let mut sum = Zeroizing::new(Scalar::ZERO);
    for share in shares {
        let mut term = Zeroizing::new(Option::<Scalar>::from(Scalar::from_repr(FieldBytes::from(*share.value)))?);
        for other in shares.iter().map(RecoveryShare::number).filter(|other| *other != share.number) {
            *term *= scalar(other) * Option::<Scalar>::from((scalar(other) - scalar(share.number)).invert())?;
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
