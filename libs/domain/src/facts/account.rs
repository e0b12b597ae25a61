//! Identifiers of bank accounts and banks, in the canonical form that policy facts, rules and lists share.
//!
//! As in ISO 20022, an "agent" is a bank, and a "member" is a bank's number in a clearing system. An account's "name"
//! is a textual identifier of the account, not the name of its holder.

mod banks;
mod clearing;
mod country;
mod iban;
mod names;

pub use iban::{BadIban, HiddenChar};

use crate::base::coded_text::{Phrase, Text, phrase};
use std::fmt;

/// Shortest and longest IBAN: Norway has 15 characters, ISO 13616 allows 34.
const IBAN_CHARS: std::ops::RangeInclusive<usize> = 15..=34;

/// Longest account number other than an IBAN (ISO 20022 `Max34Text`).
const OTHER_ID_MAX_CHARS: usize = 34;

/// Longest code of a clearing system (ISO 20022 `ExternalClearingSystemIdentification1Code`).
const CLEARING_SYSTEM_MAX_CHARS: usize = 5;

/// Longest number of a bank in a clearing system (ISO 20022 `Max35Text`).
const CLEARING_MEMBER_MAX_CHARS: usize = 35;

/// Prefix in the text of an account without an IBAN. No IBAN begins like this: it has no lower case.
const NON_IBAN_PREFIX: &str = "other:";

/// A bank account as text: an IBAN in its electronic form (`DE89370400440532013000`), or an account number with its
/// bank (`other:USABA:021000021/12345678`). The number alone would name accounts at many banks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Account(String);

impl Account {
    /// Reads an IBAN: upper case, no spaces, check digits right (ISO 13616, mod 97). It checks neither the country nor
    /// that country's length, because edition 1 does not.
    pub fn iban(text: &str) -> Option<Self> {
        is_iban(text).then(|| Self(text.to_owned()))
    }

    /// Reads an IBAN that the registry of ISO 13616 allows: the country has IBANs, and length and structure are that
    /// country's.
    ///
    /// # Errors
    /// [`BadIban`] says what is wrong with it.
    pub fn registered_iban(text: &str) -> Result<Self, BadIban> {
        iban::check(text).map(|()| Self(text.to_owned()))
    }

    /// Builds an account from a bank and a non-IBAN account number.
    pub fn other(agent: &Agent, id: &str) -> Option<Self> {
        let has_valid_chars = id.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'/'));
        ((1..=OTHER_ID_MAX_CHARS).contains(&id.len()) && has_valid_chars)
            .then(|| Self(format!("{NON_IBAN_PREFIX}{agent}/{id}")))
    }

    /// Reads either form, as [`Account::as_str`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        let Some(rest) = text.strip_prefix(NON_IBAN_PREFIX) else { return Self::iban(text) };
        let (agent, id) = rest.split_once('/')?;
        Self::other(&Agent::parse(agent)?, id).filter(|a| a.0 == text)
    }

    /// Returns the account under its canonical name, which facts, lists and limits use from edition 2 on.
    ///
    /// This is the IBAN if it can be derived: `other:DEBLZ:37040044/532013000` is `DE89370400440532013000`. Otherwise
    /// it is the account number without separators and leading zeros, with the bank's clearing number. A BIC beside the
    /// clearing number is dropped.
    #[must_use]
    pub fn canonical(&self) -> Self {
        Self(names::canonical(&self.0))
    }

    /// Whether both may name the same account. Each must be under its [canonical name](Self::canonical). Equality is
    /// not enough: a BIC does not determine a clearing number, and not every account number determines an IBAN.
    pub fn may_match(&self, other: &Self) -> bool {
        names::may_be_same(&self.0, &other.0)
    }

    /// Whether both certainly name the same account, though neither can be converted into the other.
    pub fn is_same_account(&self, other: &Self) -> bool {
        names::is_same(&self.0, &other.0)
    }

    /// Whether the name contains a British or Irish sort code, so that another name can certainly be the same account.
    pub fn has_sort_code(&self) -> bool {
        names::by_sort_code(&self.0).is_some()
    }

    /// Describes the expected format if the account has an invalid clearing number.
    pub fn clearing_error(&self) -> Option<&'static str> {
        let (bank, _) = self.0.strip_prefix(NON_IBAN_PREFIX)?.split_once('/')?;
        let (system, member) = bank.split_once('+').map_or(bank, |(_, clearing)| clearing).split_once(':')?;
        clearing::member(clearing::code(system), member).err().map(Text::as_str)
    }

    /// The last four characters of the account number, which all names of one account share.
    pub fn suffix(&self) -> String {
        names::suffix(&self.0)
    }

    /// The form to write instead, if the account may have another name that cannot be matched with this one.
    pub fn naming_hint(&self) -> Option<&'static str> {
        names::naming_hint(&self.0)
    }

    /// Whether its name is an IBAN.
    pub fn is_iban(&self) -> bool {
        !self.0.starts_with(NON_IBAN_PREFIX)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A bank as text, by its BIC, its number in a clearing system, or both: `DEUTDEFF`, `USABA:021000021`,
/// `CHASUS33+USABA:021000021`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Agent(String);

impl Agent {
    /// Identifies a bank by its BIC (ISO 9362). The branch code `XXX` means the bank itself, so it is dropped.
    pub fn bic(text: &str) -> Option<Self> {
        let upper = |s: &str| s.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
        let country = text.get(4..6)?.bytes().all(|b| b.is_ascii_uppercase());
        (matches!(text.len(), 8 | 11) && upper(text) && country).then(|| {
            Self(text.get(..8).filter(|_| text.ends_with("XXX") && text.len() == 11).unwrap_or(text).to_owned())
        })
    }

    /// Identifies a bank by clearing system and member number, such as `USABA` and `021000021`.
    pub fn clearing(system: &str, member: &str) -> Option<Self> {
        let is_valid_system = (1..=CLEARING_SYSTEM_MAX_CHARS).contains(&system.len())
            && system.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
        let is_valid_member = (1..=CLEARING_MEMBER_MAX_CHARS).contains(&member.len())
            && member.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        (is_valid_system && is_valid_member).then(|| Self(format!("{system}:{member}")))
    }

    /// Identifies a bank by a clearing number whose system is not named. The system is inferred from the BIC's country
    /// and the number's length. If that fails, the result has the form `:021000021`, which matches no list entry.
    pub fn unnamed_clearing(bic: Option<&Self>, member: &str) -> Option<Self> {
        let country = bic.and_then(|bic| bic.0.get(4..6)).unwrap_or("?");
        let digits: String = member.chars().filter(char::is_ascii_alphanumeric).collect();
        match names::system_by_length(country, &digits) {
            Some(system) => Self::clearing(system, member),
            None => Self::clearing("X", member).map(|placeholder| Self(placeholder.0.replacen('X', "", 1))),
        }
    }

    /// Identifies a bank by its normalized clearing number, as facts do from edition 2 on. Prefixes and separators
    /// (`FW021000021`, `60-16-13`) are removed. The system may be unnamed, as for
    /// [`unnamed_clearing`](Self::unnamed_clearing).
    ///
    /// # Errors
    /// A description of the expected format, if the number does not match it.
    pub fn normalized_clearing(system: Option<&str>, bic: Option<&Self>, member: &str) -> Result<Self, Phrase> {
        const FORMAT_HINT: Phrase = phrase!("clearing.member", "1 to 35 letters, digits and `-`");
        let Some(system) = system.map(clearing::code) else {
            return match clearing::infer_system(bic.and_then(|bic| bic.0.get(4..6)), member) {
                Some((system, member)) => Ok(Self(format!("{system}:{member}"))),
                None => Self::clearing("X", member)
                    .map(|_| Self(format!(":{}", names::normalize(member))))
                    .ok_or(FORMAT_HINT),
            };
        };
        Self::clearing(system, member).ok_or(FORMAT_HINT)?;
        clearing::member(system, member).map(|member| Self(format!("{system}:{member}")))
    }

    /// Identifies a bank by both its BIC and its clearing number.
    pub fn with_bic_and_clearing(bic: &Self, clearing: &Self) -> Self {
        Self(format!("{bic}+{clearing}"))
    }

    /// Reads a BIC, a clearing number, or both.
    fn parse(text: &str) -> Option<Self> {
        let clearing = |text: &str| text.split_once(':').and_then(|(system, member)| Self::clearing(system, member));
        match text.split_once('+') {
            Some((bic, rest)) => Some(Self::with_bic_and_clearing(&Self::bic(bic)?, &clearing(rest)?)),
            None => clearing(text).or_else(|| Self::bic(text)),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Checks the general IBAN format and the check digits, without country-specific rules.
fn is_iban(text: &str) -> bool {
    let Some((head, account)) = text.split_at_checked(4) else { return false };
    let Some((country, check)) = head.split_at_checked(2) else { return false };
    let has_iban_format = IBAN_CHARS.contains(&text.len())
        && country.bytes().all(|b| b.is_ascii_uppercase())
        && check.bytes().all(|b| b.is_ascii_digit())
        && account.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
    has_iban_format && iban::has_valid_check_digits(text)
}

#[cfg(test)]
mod tests;
