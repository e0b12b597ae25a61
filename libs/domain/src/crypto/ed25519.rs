//! Ed25519 verification that is fast for keys that are used often. It accepts exactly the signatures that
//! `ed25519_dalek::VerifyingKey::verify_strict` accepts.
//!
//! A signature (R, s) is valid under the key A if all of these hold, where B is the base point and k is the challenge,
//! SHA-512(R || A || message) reduced modulo the order of B:
//!
//! - s is less than the order of B;
//! - A is a point of the curve, and does not have small order;
//! - the point `sB - kA` does not have small order, and its canonical encoding is R.
//!
//! Two bounded caches, shared by the whole process, save arithmetic. Neither can change a verdict. One holds tables of
//! multiples for the busiest keys. The other remembers recent valid signatures, because a node sees the same intent and
//! votes in several messages. The running time depends on the inputs, which are all public.

mod busy_keys;
mod table;
#[cfg(test)]
mod tests;

use busy_keys::BusyKeys;
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::{EdwardsPoint, Scalar, constants};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha512};
use std::sync::LazyLock;
use table::Table;

/// The number of valid signatures that are remembered. A repetition comes within a few round trips, so this is enough
/// for some hundreds of concurrent requests. It takes about 256 KiB.
const RECENT_MAX: usize = 2048;

static VERIFIER: LazyLock<Verifier> = LazyLock::new(Verifier::new);

/// Built only when the first key gets a table, so a short-lived program does not pay for it.
static BASE_TABLE: LazyLock<Table> = LazyLock::new(|| Table::new(constants::ED25519_BASEPOINT_POINT));

/// Whether `signature` is a valid signature of `message` under `public_key`.
#[must_use]
pub fn verify(public_key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    VERIFIER.verify(public_key, || CompressedEdwardsY(*public_key).decompress(), message, signature)
}

/// Like [`verify`], for a key that is already decoded and a signature of any length.
pub(crate) fn verify_decoded(key: &ed25519_dalek::VerifyingKey, message: &[u8], signature: &[u8]) -> bool {
    signature
        .try_into()
        .is_ok_and(|signature| VERIFIER.verify(key.as_bytes(), || Some(key.to_edwards()), message, signature))
}

/// The equation `R = sB - kA`. It contains everything that determines a verdict.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Equation {
    key: [u8; 32],
    r: [u8; 32],
    s: Scalar,
    k: Scalar,
}

impl Equation {
    /// Returns `None` if s is not canonical.
    fn new(key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> Option<Self> {
        let r = *signature.first_chunk()?;
        let s = *signature.last_chunk()?;
        let s = Scalar::from_canonical_bytes(s).into_option()?;
        let challenge = Sha512::new_with_prefix(r).chain_update(key).chain_update(message).finalize();
        Some(Self { key: *key, r, s, k: Scalar::from_bytes_mod_order_wide(&challenge.into()) })
    }

    /// Its place among the recent equations. The challenge is a hash, so its low bytes are evenly distributed.
    fn slot(&self) -> usize {
        let [low, high, ..] = self.k.to_bytes();
        usize::from(u16::from_le_bytes([low, high])) % RECENT_MAX
    }

    /// Whether the equation holds, given its right side. R need not be decoded: if the encodings are equal, it is that
    /// point.
    fn holds_for(&self, right_side: EdwardsPoint) -> bool {
        right_side.compress().0 == self.r && !right_side.is_small_order()
    }
}

struct Verifier {
    /// Equations that hold. A new one replaces the one in its slot.
    recent: Mutex<Vec<Option<Equation>>>,
    busy_keys: BusyKeys,
}

impl Verifier {
    fn new() -> Self {
        Self { recent: Mutex::new(vec![None; RECENT_MAX]), busy_keys: BusyKeys::default() }
    }

    /// `decode` returns the point that `key` encodes. It is called only if neither cache can answer.
    fn verify(
        &self,
        key: &[u8; 32],
        decode: impl FnOnce() -> Option<EdwardsPoint>,
        message: &[u8],
        signature: &[u8; 64],
    ) -> bool {
        let Some(equation) = Equation::new(key, message, signature) else { return false };

        // The whole equation is compared, so another signature in the same slot cannot vouch for this one.
        if self.recent.lock().get(equation.slot()) == Some(&Some(equation)) {
            return true;
        }

        let Some(point) = self.solve(&equation, decode) else { return false };

        // Only a valid signature reaches the caches. An invalid one can neither displace an entry nor earn a table.
        if let Some(slot) = self.recent.lock().get_mut(equation.slot()) {
            *slot = Some(equation);
        }
        self.busy_keys.count_use(key, point);
        true
    }

    /// Does the arithmetic. Returns the key's point if the signature is valid.
    fn solve(&self, equation: &Equation, decode: impl FnOnce() -> Option<EdwardsPoint>) -> Option<EdwardsPoint> {
        let Equation { key, s, k, .. } = equation;

        // INVARIANT: only a key with a valid signature gets a table, so it has passed the check of its order below.
        let (point, right_side) = if let Some(table) = self.busy_keys.table(key) {
            (table.point(), BASE_TABLE.multiply(s)? - table.multiply(k)?)
        } else {
            let point = decode().filter(|point| !point.is_small_order())?;
            (point, EdwardsPoint::vartime_double_scalar_mul_basepoint(k, &-point, s))
        };

        equation.holds_for(right_side).then_some(point)
    }
}
