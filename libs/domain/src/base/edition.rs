//! Editions. An edition fixes how content is decoded into policy facts, limit charges and approval text, and which
//! fields signed bodies may have.
//!
//! The policy bundle selects the edition, independently of the software version. Otherwise nodes of two versions could
//! show different texts for one request, or charge different amounts. A released edition never changes. A change gets
//! the next number, and a `match` over [`Edition`] where the two differ.

use std::fmt;

/// A set of rules by which nodes read content, charge it and show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Edition {
    /// The default for bundles and nodes that do not state an edition.
    One,
    /// Among other changes, requests of which only one can take effect share their limit reservations. An example is
    /// two EVM transactions with the same account and nonce.
    Two,
    /// Adds renewals and longer validity of bundles, approvals that survive a new bundle, and large address lists.
    Three,
    /// Among other changes, votes on bundles are repeatable, and Bitcoin change must go to a declared treasury path.
    Four,
}

impl Edition {
    /// The newest edition that this program reads. It reads all earlier ones too.
    pub const NEWEST: Self = Self::Four;

    /// Its number.
    pub const fn number(self) -> u32 {
        match self {
            Self::One => 1,
            Self::Two => 2,
            Self::Three => 3,
            Self::Four => 4,
        }
    }

    /// The edition with this number; none when this program does not read it.
    pub const fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::One),
            2 => Some(Self::Two),
            3 => Some(Self::Three),
            4 => Some(Self::Four),
            _ => None,
        }
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn editions_up_to_the_newest_are_accepted_and_later_ones_rejected() {
        for number in 1..=Edition::NEWEST.number() {
            assert_eq!(Edition::from_number(number).map(Edition::number), Some(number));
        }
        assert_eq!((Edition::from_number(0), Edition::from_number(Edition::NEWEST.number() + 1)), (None, None));
    }
}
