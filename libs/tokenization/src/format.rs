//! Card token formats, their capacities, and the check that a format has enough possible values.
//!
//! Some formats preserve the first and last digits of the card number. A format's capacity is the number of different
//! card tokens that are possible for one set of preserved digits.

mod capacity;
mod generate;

pub use capacity::{Bucket, CAPACITY_MIN, Capacity, Load};
pub use generate::GenerateError;

/// Format of a domain's tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Format {
    /// `tok_`, four characters of the domain, 128 random bits, two check characters.
    Opaque,
    /// A UUID of version 4 (RFC 9562). Version 7 would reveal when the token was made.
    Uuid,
    /// Nineteen digits that start with 9 and fail the check digit.
    Num19,
    /// The card's first six and last four digits, with letters and digits between, at least one of them a letter.
    Bin6Last4Alnum,
    /// The card's first six and last four digits, with digits between that make the check digit wrong.
    Bin6Last4LuhnInvalid,
    /// The card's first eight and last four digits, with letters and digits between, at least one of them a letter.
    Bin8Last4Alnum,
}

/// Why a format is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadFormat {
    /// There is no format of that name.
    #[error(
        "there is no such card token format; use opaque, uuid, num19, bin6-last4-alnum, bin6-last4-luhn-invalid or \
         bin8-last4-alnum"
    )]
    Unknown,
    /// The format has too few tokens: they would run out, or could be guessed.
    #[error(
        "the format {format} leaves {capacity} for a card number of {digits} digits with the same preserved digits, \
         fewer than the {CAPACITY_MIN} that are safe; use opaque, or preserve fewer digits, or allow letters"
    )]
    TooSmall {
        /// The format.
        format: &'static str,
        /// Digits of the card number.
        digits: u8,
        /// How many tokens there are.
        capacity: Capacity,
    },
    /// A card token could be mistaken for a card number.
    #[error(
        "card tokens of the format {format} could be valid card numbers, which is not allowed; use \
         bin6-last4-luhn-invalid"
    )]
    MayBePan {
        /// The format.
        format: &'static str,
    },
}

/// Formats of other products that this one refuses: name, how many first digits they keep, and whether the check digit
/// is right.
const REFUSED_FORMATS: [(&str, u32, bool); 4] = [
    ("bin6-last4-luhn-valid", 6, true),
    ("bin8-last4-luhn-valid", 8, true),
    ("bin6-last4-digits", 6, true),
    ("bin8-last4-luhn-invalid", 8, false),
];

/// Length of the usual card number. The error for a refused format uses it in its arithmetic.
const USUAL_DIGITS: u8 = 16;

impl Format {
    /// Every format.
    pub const ALL: [Self; 6] =
        [Self::Opaque, Self::Uuid, Self::Num19, Self::Bin6Last4Alnum, Self::Bin6Last4LuhnInvalid, Self::Bin8Last4Alnum];

    /// The name used in requests and rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Opaque => "opaque",
            Self::Uuid => "uuid",
            Self::Num19 => "num19",
            Self::Bin6Last4Alnum => "bin6-last4-alnum",
            Self::Bin6Last4LuhnInvalid => "bin6-last4-luhn-invalid",
            Self::Bin8Last4Alnum => "bin8-last4-alnum",
        }
    }

    /// Parses a format's name.
    ///
    /// # Errors
    /// [`BadFormat`]. If a known format is too small, the error shows the capacity calculation.
    pub fn parse(text: &str) -> Result<Self, BadFormat> {
        if let Some(format) = Self::ALL.into_iter().find(|format| format.as_str() == text) {
            return Ok(format);
        }
        match REFUSED_FORMATS.into_iter().find(|(name, ..)| *name == text) {
            None => Err(BadFormat::Unknown),
            Some((format, _, true)) => Err(BadFormat::MayBePan { format }),
            Some((format, preserved_digits, false)) => {
                let capacity = Capacity::luhn_invalid(u32::from(USUAL_DIGITS).saturating_sub(preserved_digits + 4));
                Err(BadFormat::TooSmall { format, digits: USUAL_DIGITS, capacity })
            }
        }
    }

    /// The number on the wire.
    pub fn number(self) -> u32 {
        match self {
            Self::Opaque => 1,
            Self::Uuid => 2,
            Self::Num19 => 3,
            Self::Bin6Last4Alnum => 4,
            Self::Bin6Last4LuhnInvalid => 5,
            Self::Bin8Last4Alnum => 6,
        }
    }

    /// The format of that number.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.number() == number)
    }

    /// How many tokens there are for card numbers of one length that share the kept digits. If the format keeps no
    /// digits: how many there are in a domain.
    pub fn capacity(self, digits: u8) -> Capacity {
        let free_digits = u32::from(digits).saturating_sub(self.preserved_digits());
        match self {
            Self::Opaque => Capacity::all(2, 128),
            Self::Uuid => Capacity::all(2, 122),
            Self::Num19 => Capacity::luhn_invalid(18),
            Self::Bin6Last4Alnum | Self::Bin8Last4Alnum => Capacity::with_a_letter(free_digits),
            Self::Bin6Last4LuhnInvalid => Capacity::luhn_invalid(free_digits),
        }
    }

    /// Checks that there are enough tokens for a card number of that length.
    ///
    /// # Errors
    /// [`BadFormat::TooSmall`].
    pub fn fits(self, digits: u8) -> Result<Capacity, BadFormat> {
        let capacity = self.capacity(digits);
        if capacity.tokens() >= CAPACITY_MIN {
            Ok(capacity)
        } else {
            Err(BadFormat::TooSmall { format: self.as_str(), digits, capacity })
        }
    }

    /// How many digits of the card number a token repeats; the last four of them are at its end.
    fn preserved_digits(self) -> u32 {
        match self {
            Self::Opaque | Self::Uuid | Self::Num19 => 0,
            Self::Bin6Last4Alnum | Self::Bin6Last4LuhnInvalid => 10,
            Self::Bin8Last4Alnum => 12,
        }
    }

    /// How many digits of the card number a token starts with.
    fn preserved_prefix_len(self) -> usize {
        self.preserved_digits().saturating_sub(4) as usize
    }
}
