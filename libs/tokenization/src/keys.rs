//! Rules for the versions of a domain's keys: when one has to be rotated, and when one may be destroyed.
//!
//! A data key encrypts card numbers, and a "seal" is one such encryption. The domain's KEK wraps its data keys.

use tally_domain::token::{DataKeyNumber, VersionState};

pub use tally_domain::token::DATA_KEY_SEALS_MAX as SEALS_MAX;

/// Percent of [`SEALS_MAX`] from which a rotation is due.
const ROTATE_PERCENT: u64 = 75;

/// A version of a data key, with what depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataKeyVersion {
    pub number: DataKeyNumber,
    pub state: VersionState,
    /// How often it has encrypted, including rows that are gone.
    pub seal_count: u64,
    /// How many tokens have their card number under it.
    pub tokens: u64,
}

/// The objects that still depend on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Dependents {
    /// Tokens under a data key.
    pub tokens: u64,
    /// Data keys under a KEK.
    pub data_keys: u64,
}

/// Proof that a key may be destroyed, because nothing depends on it. Only [`Dependents::require_none`] creates one.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Retirable(());

/// Why a key is not destroyed, or not used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyRefusal {
    #[error("{tokens} card tokens and {data_keys} data keys still depend on the key; finish the rotation first", tokens = .0.tokens, data_keys = .0.data_keys)]
    StillNeeded(Dependents),
    #[error("the key is the current one; rotate first, because only a previous key version can be retired")]
    Current,
    /// The key has reached its maximum number of encryptions.
    #[error("the data key has been used as often as is safe; rotate it")]
    Spent,
    #[error("the data key is not the current one; encrypt under the current one")]
    Previous,
    #[error("the key is destroyed")]
    Destroyed,
}

impl Dependents {
    /// Checks that nothing depends on the key.
    ///
    /// # Errors
    /// [`KeyRefusal::StillNeeded`].
    pub fn require_none(self) -> Result<Retirable, KeyRefusal> {
        if self == Self::default() { Ok(Retirable(())) } else { Err(KeyRefusal::StillNeeded(self)) }
    }
}

impl DataKeyVersion {
    /// Checks that the key may be destroyed.
    ///
    /// # Errors
    /// [`KeyRefusal`].
    pub fn retire(self) -> Result<Retirable, KeyRefusal> {
        match self.state {
            VersionState::Current | VersionState::Backfilling => Err(KeyRefusal::Current),
            VersionState::Destroyed => Err(KeyRefusal::Destroyed),
            VersionState::Previous => Dependents { tokens: self.tokens, data_keys: 0 }.require_none(),
        }
    }

    /// Checks that the key may encrypt `rows` more rows.
    ///
    /// # Errors
    /// [`KeyRefusal`].
    pub fn check_seal(self, rows: u64) -> Result<(), KeyRefusal> {
        match self.state {
            VersionState::Current if self.seal_count.saturating_add(rows) <= SEALS_MAX => Ok(()),
            VersionState::Current => Err(KeyRefusal::Spent),
            VersionState::Previous | VersionState::Backfilling => Err(KeyRefusal::Previous),
            VersionState::Destroyed => Err(KeyRefusal::Destroyed),
        }
    }

    /// Whether the key should be rotated soon.
    pub fn is_rotation_due(self) -> bool {
        self.seal_count >= SEALS_MAX / 100 * ROTATE_PERCENT
    }
}
