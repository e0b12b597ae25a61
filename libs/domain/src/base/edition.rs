//! Editions. An edition fixes how content is decoded into policy facts, limit charges and approval text, and which
//! fields signed bodies may have.
//!
//! The policy bundle selects the edition, independently of the software version. Otherwise nodes of two versions could
//! show different texts for one request, or charge different amounts. A released edition never changes. A change gets
//! an [`EditionRule`] under the unreleased edition, and the code asks for that rule with [`Edition::has`].

mod rules;

use std::fmt;

pub use rules::EditionRule;

/// A set of rules by which nodes read content, charge it and show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Edition {
    /// The default for bundles and nodes that do not state an edition.
    One,
    /// The edition of release 0.2.0.
    Two,
    /// The edition of release 0.3.0.
    Three,
    /// The edition of release 0.4.0.
    Four,
    /// The edition of release 0.5.0.
    Five,
}

impl Edition {
    /// The newest edition that this program reads. It reads all earlier ones too.
    pub const NEWEST: Self = Self::Five;

    /// The newest edition that the previous release reads. Its rules, and those of earlier editions, never change.
    pub const RELEASED: Self = Self::Four;

    /// Whether the rule applies under this edition.
    pub const fn has(self, rule: EditionRule) -> bool {
        self.number() >= rule.since().number()
    }

    /// Whether this edition is older than the rule.
    pub const fn lacks(self, rule: EditionRule) -> bool {
        !self.has(rule)
    }

    /// Its number.
    pub const fn number(self) -> u32 {
        match self {
            Self::One => 1,
            Self::Two => 2,
            Self::Three => 3,
            Self::Four => 4,
            Self::Five => 5,
        }
    }

    /// The edition with this number; none when this program does not read it.
    pub const fn from_number(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::One),
            2 => Some(Self::Two),
            3 => Some(Self::Three),
            4 => Some(Self::Four),
            5 => Some(Self::Five),
            _ => None,
        }
    }
}

impl EditionRule {
    /// The newest edition that lacks this rule.
    pub const fn last_without(self) -> Edition {
        match Edition::from_number(self.since().number() - 1) {
            Some(edition) => edition,
            None => Edition::One,
        }
    }

    /// Whether a node has reported an edition with this rule. The number may be above [`Edition::NEWEST`].
    pub fn is_supported_at(self, reported: Option<u32>) -> bool {
        reported.is_some_and(|number| number >= self.since().number())
    }

    /// Whether a node has reported an edition without this rule. A node that has reported none may have the rule.
    pub fn is_missing_at(self, reported: Option<u32>) -> bool {
        reported.is_some_and(|number| number < self.since().number())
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

    #[test]
    fn a_rule_applies_from_its_edition_on() {
        let rule = EditionRule::Tron;
        assert_eq!((rule.last_without(), rule.since()), (Edition::Two, Edition::Three));
        assert!(Edition::Two.lacks(rule) && Edition::Three.has(rule) && Edition::NEWEST.has(rule));
    }

    #[test]
    fn a_silent_node_neither_supports_nor_misses_a_rule() {
        let reports = [None, Some(2), Some(3), Some(u32::MAX)];
        assert_eq!(reports.map(|report| EditionRule::Tron.is_supported_at(report)), [false, false, true, true]);
        assert_eq!(reports.map(|report| EditionRule::Tron.is_missing_at(report)), [false, true, false, false]);
    }
}
