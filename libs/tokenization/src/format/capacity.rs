//! The number of possible tokens, written as a calculation that people can check.

use super::Format;
use crate::pan::Pan;
use std::fmt;

/// Minimum number of possible card tokens for card numbers with the same preserved digits. With fewer, one could be
/// guessed in an afternoon, and a popular BIN would run out.
pub const CAPACITY_MIN: u128 = 100_000;

/// The percentage of a bucket's capacity at which an operator should be warned.
const HEAVY_PERCENT: u128 = 25;

/// The maximum percentage of a bucket's capacity that is issued. At half, every second draw collides and every second
/// guess succeeds.
const FULL_PERCENT: u128 = 50;

/// Buckets with this many possible tokens or more are not counted: no one has so many cards with one BIN and last four.
const COUNTING_THRESHOLD: u128 = 1_000_000_000;

/// The number of possible card tokens: `base^places`, minus the `base^places` of `excluded`, which are never issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capacity {
    base: u128,
    places: u32,
    excluded: Option<(u128, u32)>,
}

/// A bucket: the tokens that share their kept digits and length.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket {
    /// Name to count by: the kept digits and the length.
    pub name: String,
    /// The maximum number of card tokens that may ever be issued in it.
    pub tokens_max: u64,
}

/// How full a bucket is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Load {
    /// Less than a quarter of its tokens are drawn.
    Light,
    /// At least a quarter is drawn: an operator should be told.
    Heavy,
    /// Half is issued, and no more will be.
    Full,
}

impl Capacity {
    pub(super) fn all(base: u128, places: u32) -> Self {
        Self { base, places, excluded: None }
    }

    /// The number of digit strings that fail the Luhn check. Whatever the other digits are, one in ten values of these
    /// `places` digits passes, because each of a digit's ten values adds a different amount to the sum.
    pub(super) fn luhn_invalid(places: u32) -> Self {
        Self { base: 10, places, excluded: Some((10, places.saturating_sub(1))) }
    }

    /// Letters and digits, with at least one letter.
    pub(super) fn with_a_letter(places: u32) -> Self {
        Self { base: 36, places, excluded: Some((10, places)) }
    }

    /// The number of tokens; at most `u128::MAX`.
    pub fn tokens(self) -> u128 {
        let excluded = self.excluded.map_or(0, |(base, places)| base.saturating_pow(places));
        self.base.saturating_pow(self.places).saturating_sub(excluded)
    }

    /// Returns a bucket's load after `issued` card tokens have been issued.
    pub fn load(self, issued: u64) -> Load {
        let percent = u128::from(issued).saturating_mul(100) / self.tokens().max(1);
        match percent {
            FULL_PERCENT.. => Load::Full,
            HEAVY_PERCENT.. => Load::Heavy,
            _ => Load::Light,
        }
    }
}

impl fmt::Display for Capacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}^{}", self.base, self.places)?;
        if let Some((base, places)) = self.excluded {
            write!(f, " - {base}^{places}")?;
        }
        if self.tokens() < u128::MAX { write!(f, " = {} tokens", self.tokens()) } else { f.write_str(" tokens") }
    }
}

impl Format {
    /// The load of the bucket with this [name](Bucket::name), after `issued` card tokens. None if it is no such name.
    pub fn bucket_load(self, name: &str, issued: u64) -> Option<Load> {
        let (_, digits) = name.rsplit_once('-')?;
        Some(self.capacity(digits.parse().ok()?).load(issued))
    }

    /// The bucket for a card number's token. None if the format's buckets are too large to fill.
    pub fn bucket(self, pan: &Pan) -> Option<Bucket> {
        let tokens = self.capacity(pan.digits()).tokens();
        let name =
            || format!("{}-{}-{}", pan.first_digits(self.preserved_prefix_len()), pan.last_four_digits(), pan.digits());
        let tokens_max = u64::try_from(tokens.saturating_mul(FULL_PERCENT) / 100).ok()?;
        (self.preserved_digits() > 0 && tokens < COUNTING_THRESHOLD).then(|| Bucket { name: name(), tokens_max })
    }
}
