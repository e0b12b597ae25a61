//! The lifecycle of a card token. The current state is computed from the stored one, so expiry needs no background job.

use std::num::NonZeroU32;
use tally_domain::UnixMillis;
use tally_domain::token::StoredState;

/// The stored part of a token's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredLifecycle {
    pub state: StoredState,
    /// The moment from which the token is expired.
    pub expires_at: Option<UnixMillis>,
    /// The number of times that the card number may still be revealed, or `None` for no limit.
    pub uses_left: Option<u32>,
}

/// State of a token at a moment.
#[derive(Debug, PartialEq, Eq)]
pub enum TokenLifecycle {
    /// It may be revealed.
    Active(Active),
    /// It is suspended until resumed.
    Suspended(Suspended),
    /// The card token has no reveals left.
    UsedUp(UsedUp),
    Expired(Expired),
    /// Its card number was destroyed.
    Shredded(Shredded),
}

/// A card token that may be revealed. A reveal requires this type, which only [`TokenLifecycle::at`] and
/// [`Suspended::resume`] create.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Active {
    expires_at: Option<UnixMillis>,
    uses_left: Option<NonZeroU32>,
}

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Suspended {
    stored: StoredLifecycle,
}

/// A token without uses left.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct UsedUp(());

#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Expired {
    pub since: UnixMillis,
}

/// A token whose card number was destroyed.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct Shredded(());

/// Why a token cannot be revealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotUsable {
    #[error("the card token is suspended; resume it first")]
    Suspended,
    /// The card token has no reveals left.
    #[error("the card token has been used as often as its domain allows; tokenize the card again")]
    UsedUp,
    #[error("the card token has expired; tokenize the card again")]
    Expired,
    /// Its card number was destroyed.
    #[error("the card token was shredded; its card number cannot be recovered")]
    Shredded,
}

impl TokenLifecycle {
    /// Returns a card token's state at `now`. If several apply, the order of precedence is shredded, expired, used up,
    /// suspended. A permanent state thus wins over one that can be undone.
    pub fn at(stored: StoredLifecycle, now: UnixMillis) -> Self {
        match stored {
            StoredLifecycle { state: StoredState::Shredded, .. } => Self::Shredded(Shredded(())),
            StoredLifecycle { expires_at: Some(since), .. } if now >= since => Self::Expired(Expired { since }),
            StoredLifecycle { uses_left: Some(0), .. } => Self::UsedUp(UsedUp(())),
            StoredLifecycle { state: StoredState::Suspended, .. } => Self::Suspended(Suspended { stored }),
            StoredLifecycle { state: StoredState::Active, expires_at, uses_left } => {
                Self::Active(Active { expires_at, uses_left: uses_left.and_then(NonZeroU32::new) })
            }
        }
    }

    /// The token, if it may be revealed.
    ///
    /// # Errors
    /// [`NotUsable`].
    pub fn usable(self) -> Result<Active, NotUsable> {
        match self {
            Self::Active(active) => Ok(active),
            Self::Suspended(_) => Err(NotUsable::Suspended),
            Self::UsedUp(_) => Err(NotUsable::UsedUp),
            Self::Expired(_) => Err(NotUsable::Expired),
            Self::Shredded(_) => Err(NotUsable::Shredded),
        }
    }

    /// Destroys the card number. This is idempotent and allowed in any state.
    pub fn shred(self) -> Shredded {
        Shredded(())
    }

    /// The name used in responses.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Active(_) => "active",
            Self::Suspended(_) => "suspended",
            Self::UsedUp(_) => "used-up",
            Self::Expired(_) => "expired",
            Self::Shredded(_) => "shredded",
        }
    }
}

impl Active {
    /// Counts one reveal and returns the card token's new state.
    pub fn reveal(self) -> TokenLifecycle {
        match self.uses_left.map(|uses| NonZeroU32::new(uses.get() - 1)) {
            Some(None) => TokenLifecycle::UsedUp(UsedUp(())),
            Some(uses_left @ Some(_)) => TokenLifecycle::Active(Self { uses_left, ..self }),
            None => TokenLifecycle::Active(self),
        }
    }

    pub fn suspend(self) -> Suspended {
        Suspended {
            stored: StoredLifecycle {
                state: StoredState::Suspended,
                expires_at: self.expires_at,
                uses_left: self.uses_left.map(NonZeroU32::get),
            },
        }
    }

    pub fn stored(&self) -> StoredLifecycle {
        let uses_left = self.uses_left.map(NonZeroU32::get);
        StoredLifecycle { state: StoredState::Active, expires_at: self.expires_at, uses_left }
    }
}

impl Suspended {
    /// Resumes the token, which may have expired meanwhile.
    pub fn resume(self, now: UnixMillis) -> TokenLifecycle {
        TokenLifecycle::at(StoredLifecycle { state: StoredState::Active, ..self.stored }, now)
    }

    pub fn stored(&self) -> StoredLifecycle {
        self.stored
    }
}
