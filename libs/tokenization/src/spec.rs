//! Specification of a token domain, which a client signs and the vault stores. It never changes, because tokens that
//! were issued under one format cannot be read under another.

use crate::brand;
use crate::format::{BadFormat, Format};
use crate::pan;
use prost::Message as _;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use tally_domain::intent::{BadIntent, decode_canonical};
use tally_domain::token::{Brand, Reuse, TokenDomain};
use tally_domain::{DomainName, NodeName, Tenant, UnixMillis};
use tally_formats::TokenDomainBody;

/// Deprecated name of [`Reversibility`].
pub use self::Reversibility as Keeping;

/// Minimum lifetime of a card token. With a shorter one, it could expire before its payment completes.
pub const LIFETIME_MIN_S: u32 = 60;

/// Maximum finite lifetime of a card token: ten years, longer than any card's.
pub const LIFETIME_MAX_S: u32 = 10 * 366 * 86_400;

/// The highest use limit that a card token can have.
pub const USES_MAX: u32 = 1_000_000;

/// Specification of a token domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DomainSpec {
    /// Tenant and name of the domain.
    pub domain: TokenDomain,
    /// The node whose HSM has its keys.
    pub home: NodeName,
    /// Format of its tokens.
    pub format: Format,
    /// Whether tokenizing a card number again returns the same card token.
    pub reuse: Reuse,
    /// Whether and how card numbers can be revealed.
    pub keeping: Reversibility,
    /// A card token's lifetime in seconds, or `None` for no expiry.
    pub life_s: Option<NonZeroU32>,
    /// Brands that the domain accepts. If empty, any brand, unknown ones included.
    pub brands: BTreeSet<Brand>,
}

/// Whether card numbers can be revealed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reversibility {
    /// Card numbers can be revealed. They are stored encrypted with the domain's data key.
    Reversible {
        /// Where they are encrypted.
        mode: Mode,
        /// How often each card token may be revealed, or `None` for no limit.
        uses: Option<NonZeroU32>,
    },
    /// Card numbers cannot be revealed. Only their fingerprints are stored.
    OneWay,
}

/// Where card numbers are encrypted. The domain's KEK enforces the mode: a strict domain's KEK unwraps data keys only
/// inside the HSM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// In the HSM. The data key never leaves it.
    Strict,
    /// In the node's locked memory, which holds the data key for a short time.
    Hybrid,
}

/// Why a specification is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadSpec {
    /// Not the canonical bytes of a specification.
    #[error(transparent)]
    Encoding(#[from] BadIntent),
    /// The format has too few tokens for cards of a brand that the domain names.
    #[error("{}: {format}", brand.as_str())]
    Format {
        /// The brand.
        brand: Brand,
        /// The format's error, with its arithmetic.
        format: BadFormat,
    },
    /// The card token lifetime is too short or too long.
    #[error("a card token's lifetime must be {LIFETIME_MIN_S} seconds to ten years, or unlimited")]
    Life,
    /// The number of uses is too high.
    #[error("a card token's use limit must be 1 to {USES_MAX}, or unlimited")]
    Uses,
    /// Uses are counted, but tokens are reused.
    #[error(
        "a domain that reuses card tokens cannot count their uses, because two callers would share the count; set \
         reuse to `random`"
    )]
    UsesOfReused,
}

/// A checked specification. A domain can only be made from one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct Checked(DomainSpec);

impl DomainSpec {
    /// The canonical bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (keeping, uses) = match self.keeping {
            Reversibility::Reversible { mode: Mode::Strict, uses } => (1, uses),
            Reversibility::Reversible { mode: Mode::Hybrid, uses } => (2, uses),
            Reversibility::OneWay => (3, None),
        };
        TokenDomainBody {
            tenant: self.domain.tenant.as_str().into(),
            name: self.domain.name.as_str().into(),
            home: self.home.as_str().into(),
            format: self.format.number(),
            reuse: u32::from(self.reuse.number()),
            keeping,
            uses: uses.map_or(0, NonZeroU32::get),
            life_s: self.life_s.map_or(0, NonZeroU32::get),
            brands: self.brands.iter().map(|brand| u32::from(brand.number())).collect(),
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes.
    ///
    /// # Errors
    /// [`BadSpec::Encoding`]. The specification itself is not checked yet: see [`DomainSpec::check`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadSpec> {
        let b: TokenDomainBody = decode_canonical(bytes)?;
        let invalid_field = |field| BadIntent::Field { field };
        let to_u8 = |n: u32| u8::try_from(n).ok();
        let uses = NonZeroU32::new(b.uses);
        let keeping = match (b.keeping, uses) {
            (1, uses) => Reversibility::Reversible { mode: Mode::Strict, uses },
            (2, uses) => Reversibility::Reversible { mode: Mode::Hybrid, uses },
            (3, None) => Reversibility::OneWay,
            _ => return Err(invalid_field("keeping").into()),
        };
        let brands: Option<BTreeSet<Brand>> = b.brands.iter().map(|n| to_u8(*n).and_then(Brand::from_number)).collect();
        let brands = brands.filter(|_| b.brands.is_sorted_by(|a, b| a < b)).ok_or(invalid_field("brands"))?;
        Ok(Self {
            domain: TokenDomain {
                tenant: Tenant::parse(&b.tenant).map_err(|_| invalid_field("tenant"))?,
                name: DomainName::parse(&b.name).map_err(|_| invalid_field("name"))?,
            },
            home: NodeName::parse(&b.home).map_err(|_| invalid_field("home"))?,
            format: Format::from_number(b.format).ok_or(invalid_field("format"))?,
            reuse: to_u8(b.reuse).and_then(Reuse::from_number).ok_or(invalid_field("reuse"))?,
            keeping,
            life_s: NonZeroU32::new(b.life_s),
            brands,
        })
    }

    /// Checks whether such a domain is possible.
    ///
    /// # Errors
    /// [`BadSpec`].
    pub fn check(self) -> Result<Checked, BadSpec> {
        if self.life_s.is_some_and(|lifetime| !(LIFETIME_MIN_S..=LIFETIME_MAX_S).contains(&lifetime.get())) {
            return Err(BadSpec::Life);
        }
        if let Reversibility::Reversible { uses: Some(uses), .. } = self.keeping {
            if uses.get() > USES_MAX {
                return Err(BadSpec::Uses);
            }
            if self.reuse != Reuse::Random {
                return Err(BadSpec::UsesOfReused);
            }
        }
        for brand in &self.brands {
            // If a brand issues several lengths, the longest must fit. A card number that is too short for the format
            // is refused when it is tokenized.
            let fits = self.format.fits(*brand::lengths(*brand).end());
            fits.map_err(|format| BadSpec::Format { brand: *brand, format })?;
        }
        Ok(Checked(self))
    }
}

impl Checked {
    /// The specification.
    pub fn spec(&self) -> &DomainSpec {
        &self.0
    }

    /// Whether the domain accepts cards of this brand.
    pub fn accepts(&self, brand: Brand) -> bool {
        self.0.brands.is_empty() || self.0.brands.contains(&brand)
    }

    /// The minimum length of a card number that can be tokenized.
    pub fn digits_min(&self) -> u8 {
        (*self.lengths().start()..=pan::DIGITS_MAX)
            .find(|digits| self.0.format.fits(*digits).is_ok())
            .unwrap_or(u8::MAX)
    }

    /// Returns the error for the longest accepted card length that is too short for the format, or `None` if all
    /// lengths fit.
    pub fn too_small(&self) -> Option<BadFormat> {
        self.lengths().rev().find_map(|digits| self.0.format.fits(digits).err())
    }

    /// The lengths of the card numbers that the accepted brands issue.
    fn lengths(&self) -> RangeInclusive<u8> {
        let brand_lengths = |brand: &Brand| brand::lengths(*brand);
        let brands = || self.0.brands.iter().map(brand_lengths);
        match (brands().map(|l| *l.start()).min(), brands().map(|l| *l.end()).max()) {
            (Some(min), Some(max)) => min..=max,
            _ => brand::lengths(Brand::Unknown),
        }
    }

    /// Expiry of a token that is made now.
    pub fn expiry(&self, now: UnixMillis) -> Option<UnixMillis> {
        self.0.life_s.map(|lifetime| now.plus(u64::from(lifetime.get()) * 1_000))
    }

    /// Number of reveals of a token that is made now, if they are counted.
    pub fn uses(&self) -> Option<u32> {
        match self.0.keeping {
            Reversibility::Reversible { uses, .. } => uses.map(NonZeroU32::get),
            Reversibility::OneWay => None,
        }
    }
}
