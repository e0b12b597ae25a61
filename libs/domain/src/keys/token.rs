//! Types shared by the card vault and its policy rules. None of them holds a card number.
//!
//! The card vault is the part of a node that stores the card numbers of its token domains. In this file, "token" always
//! means a card token. A domain's data key encrypts card numbers, and its blind-index key computes the HMAC
//! fingerprints by which they are looked up.

mod cursor;
mod facts;

pub use cursor::*;
pub use facts::*;

use crate::base::ids::{DomainName, Tenant};
use std::fmt;

/// Deprecated name of [`BadCardToken`].
pub use self::BadCardToken as BadToken;
/// Deprecated name of [`CardToken`].
pub use self::CardToken as Token;

/// Maximum length of a card token. The longest format has 36 characters, but a token issued elsewhere may be longer.
pub const TOKEN_MAX_BYTES: usize = 64;

/// A token domain. A token has a meaning only within its domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenDomain {
    /// The tenant that owns it.
    pub tenant: Tenant,
    /// Name within the tenant.
    pub name: DomainName,
}

impl fmt::Display for TokenDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.tenant, self.name)
    }
}

/// A card token, which stands for a card number (PAN) outside the vault. It is not a secret, because it cannot be
/// resolved without the vault.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CardToken(String);

/// Not a token: empty, too long, or with a character outside `a-z A-Z 0-9 _ -`. The error does not repeat the text,
/// which may be a card number that was sent by mistake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the value is not a valid card token: a card token has 1 to 64 characters out of a-z, A-Z, 0-9, `_`, `-`")]
pub struct BadCardToken;

impl CardToken {
    /// Reads a token.
    ///
    /// # Errors
    /// [`BadCardToken`].
    pub fn parse(text: &str) -> Result<Self, BadCardToken> {
        let has_valid_form = (1..=TOKEN_MAX_BYTES).contains(&text.len());
        let has_valid_chars = text.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-'));
        if has_valid_form && has_valid_chars { Ok(Self(text.to_owned())) } else { Err(BadCardToken) }
    }

    /// Its text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for CardToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::str::FromStr for CardToken {
    type Err = BadCardToken;
    fn from_str(text: &str) -> Result<Self, BadCardToken> {
        Self::parse(text)
    }
}

/// The first digits of a card number, as many as may be shown and stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bin(String);

/// Maximum number of digits in a BIN (ISO/IEC 7812-1:2017).
pub const BIN_MAX_DIGITS: usize = 8;

impl Bin {
    /// Reads 1 to 8 digits.
    pub fn parse(text: &str) -> Option<Self> {
        let has_valid_form = (1..=BIN_MAX_DIGITS).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_digit());
        has_valid_form.then(|| Self(text.to_owned()))
    }

    /// Its digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The last four digits of a card number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Last4(String);

impl Last4 {
    /// Reads exactly four digits.
    pub fn parse(text: &str) -> Option<Self> {
        (text.len() == 4 && text.bytes().all(|b| b.is_ascii_digit())).then(|| Self(text.to_owned()))
    }

    /// Its digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Number of a domain's data key, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DataKeyNumber(pub u32);

/// Number of a domain's blind-index key, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IndexKeyNumber(pub u32);

/// A card number's fingerprint: an HMAC that the HSM computes with a blind-index key. It reveals whether two card
/// numbers are equal, so it is kept separate from the BIN and last four digits, and is never logged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 32]);

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fingerprint(..)")
    }
}

macro_rules! words {
    ($(#[$doc:meta])* $t:ident { $($(#[$vdoc:meta])* $v:ident = $n:literal $word:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $t { $($(#[$vdoc])* $v),+ }

        impl $t {
            /// All variants.
            pub const ALL: &'static [Self] = &[$(Self::$v),+];

            /// The number on the wire and in the store; it never changes.
            pub fn number(self) -> u8 {
                match self { $(Self::$v => $n),+ }
            }

            /// The value with that number.
            pub fn from_number(number: u8) -> Option<Self> {
                match number { $($n => Some(Self::$v),)+ _ => None }
            }

            /// The name used in responses, rules and commands.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$v => $word),+ }
            }

            /// Parses the name.
            pub fn parse(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$v),)+ _ => None }
            }
        }
    };
}

words!(
    /// The card network, derived from a card number's first digits.
    Brand {
        /// No known network.
        Unknown = 0 "unknown",
        /// Visa.
        Visa = 1 "visa",
        /// Mastercard.
        Mastercard = 2 "mastercard",
        /// American Express.
        Amex = 3 "amex",
        /// Discover.
        Discover = 4 "discover",
        /// Diners Club.
        Diners = 5 "diners",
        /// JCB.
        Jcb = 6 "jcb",
        /// UnionPay.
        UnionPay = 7 "unionpay",
        /// Maestro.
        Maestro = 8 "maestro",
        /// Mir.
        Mir = 9 "mir",
        /// RuPay.
        RuPay = 10 "rupay",
        /// Elo.
        Elo = 11 "elo",
        /// Hipercard.
        Hipercard = 12 "hipercard",
        /// Verve.
        Verve = 13 "verve",
        /// UATP.
        Uatp = 14 "uatp",
    }
);

words!(
    /// Whether a repeated card number gets the same card token.
    Reuse {
        /// A card number gets a new card token every time.
        Random = 1 "random",
        /// A card number gets the same card token, whichever subject (customer) it belongs to.
        PerDomain = 2 "per-domain",
        /// A card number gets the same card token only for the same subject (customer).
        PerSubject = 3 "per-subject",
    }
);

words!(
    /// Stored state of a token. Whether it is used up or expired is computed, not stored.
    StoredState {
        /// It may be used, within its uses and its lifetime.
        Active = 1 "active",
        /// It cannot be used until it is resumed.
        Suspended = 2 "suspended",
        /// Its card number is gone. The token stays stored, so that it is never issued again.
        Shredded = 3 "shredded",
    }
);

words!(
    /// State of a domain.
    DomainState {
        /// All operations are allowed.
        Active = 1 "active",
        /// No card token is issued or revealed until the domain is resumed. It can still be deleted.
        Suspended = 2 "suspended",
        /// Its keys are destroyed. Its name stays taken.
        Deleted = 3 "deleted",
    }
);

words!(
    /// State of a key version of a domain.
    VersionState {
        /// An index key whose fingerprints are not complete yet.
        Backfilling = 1 "filling",
        /// In use for new data.
        Current = 2 "current",
        /// In use for old data.
        Previous = 3 "previous",
        /// Its key is gone.
        Destroyed = 4 "destroyed",
    }
);

/// Lifetime limit on encryptions under one data key: half of what NIST SP 800-38D allows with random 96-bit nonces.
pub const DATA_KEY_SEALS_MAX: u64 = 1 << 31;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn card_tokens_unsafe_for_logs_are_rejected_without_being_echoed() {
        for bad in ["", "a b", "a/b", "ä", "a.b", &"x".repeat(65)] {
            assert_eq!(CardToken::parse(bad), Err(BadCardToken), "{bad:?}");
        }
        assert!(!BadCardToken.to_string().contains("a/b"));
        assert_eq!(CardToken::parse("tok_a-1").unwrap().as_str(), "tok_a-1");
    }

    #[test]
    fn fingerprint_is_redacted_when_printed() {
        assert_eq!(format!("{:?}", Fingerprint([7; 32])), "Fingerprint(..)");
    }

    #[test]
    fn brand_names_and_numbers_round_trip() {
        for brand in Brand::ALL {
            assert_eq!(Brand::from_number(brand.number()), Some(*brand));
            assert_eq!(Brand::parse(brand.as_str()), Some(*brand));
        }
        assert_eq!((Brand::from_number(200), Brand::parse("Visa")), (None, None));
    }
}
