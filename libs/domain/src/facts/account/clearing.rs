//! Normalizes bank numbers in national clearing systems.
//!
//! As in ISO 20022 (`MmbId`), a "member" is a bank's number in a clearing system.

use super::names::normalize;
use crate::base::coded_text::{Phrase, phrase};

/// A clearing system whose numbers all have the same form.
pub(super) struct ClearingSystem {
    /// ISO 20022's code (`ExternalClearingSystemIdentification1Code`).
    pub(super) code: &'static str,
    /// Prefix of the number in SWIFT's MT messages (MT 103, field 57A), which many programs write too.
    prefix: &'static str,
    /// How many characters a number has.
    pub(super) length: usize,
    /// Whether numbers may begin with zeros, which spreadsheets remove.
    zero_padded: bool,
    /// Longest account number at a bank of the system.
    pub(super) account_max_len: usize,
    /// A description of the format, for error messages.
    format_hint: Phrase,
}

#[rustfmt::skip]
pub(super) const SYSTEMS: [ClearingSystem; 15] = [
    ClearingSystem { code: "ATBLZ", prefix: "AT", length: 5, zero_padded: false, account_max_len: 11, format_hint: phrase!("clearing.ATBLZ", "an Austrian bank code has 5 digits, such as `19043`") },
    ClearingSystem { code: "AUBSB", prefix: "AU", length: 6, zero_padded: true, account_max_len: 9, format_hint: phrase!("clearing.AUBSB", "an Australian BSB has 6 digits, such as `062000`") },
    ClearingSystem { code: "CACPA", prefix: "CC", length: 9, zero_padded: false, account_max_len: 12, format_hint: phrase!("clearing.CACPA", "a Canadian routing number has 9 digits: 0, 3 of the institution and 5 of the branch, such as `000300123`; \
         or it is written as on cheques, `00123-003`") },
    ClearingSystem { code: "CHBCC", prefix: "SW", length: 5, zero_padded: false, account_max_len: 12, format_hint: phrase!("clearing.CHBCC", "a Swiss bank's number has 3 to 5 digits, such as `00762`") },
    ClearingSystem { code: "CHSIC", prefix: "SW", length: 6, zero_padded: true, account_max_len: 12, format_hint: phrase!("clearing.CHSIC", "a SIC number has 6 digits, such as `001008`") },
    ClearingSystem { code: "DEBLZ", prefix: "BL", length: 8, zero_padded: false, account_max_len: 10, format_hint: phrase!("clearing.DEBLZ", "a German bank code has 8 digits, such as `37040044`") },
    ClearingSystem { code: "GBDSC", prefix: "SC", length: 6, zero_padded: true, account_max_len: 8, format_hint: phrase!("clearing.GBDSC", "a British sort code has 6 digits, such as `601613`") },
    ClearingSystem { code: "IENCC", prefix: "IE", length: 6, zero_padded: false, account_max_len: 8, format_hint: phrase!("clearing.IENCC", "an Irish sort code has 6 digits, such as `931152`") },
    ClearingSystem { code: "INFSC", prefix: "IN", length: 11, zero_padded: false, account_max_len: 18, format_hint: phrase!("clearing.INFSC", "an Indian IFSC has 4 letters, 0, and 6 letters or digits, such as `HDFC0000123`") },
    ClearingSystem { code: "NZNCC", prefix: "NZ", length: 6, zero_padded: true, account_max_len: 10, format_hint: phrase!("clearing.NZNCC", "a New Zealand bank and branch have 6 digits, such as `010102`") },
    ClearingSystem { code: "PLKNR", prefix: "PL", length: 8, zero_padded: false, account_max_len: 16, format_hint: phrase!("clearing.PLKNR", "a Polish bank code has 8 digits, such as `10901014`") },
    ClearingSystem { code: "SESBA", prefix: "SE", length: 4, zero_padded: false, account_max_len: 10, format_hint: phrase!("clearing.SESBA", "a Swedish clearing number has 4 digits, such as `5839`; one that begins with 8 may have its check digit, \
         such as `8327-9`") },
    ClearingSystem { code: "USABA", prefix: "FW", length: 9, zero_padded: true, account_max_len: 17, format_hint: phrase!("clearing.USABA", "an American routing number (ABA) has 9 digits, such as `021000021`") },
    ClearingSystem { code: "USPID", prefix: "CP", length: 4, zero_padded: true, account_max_len: 17, format_hint: phrase!("clearing.USPID", "a CHIPS participant number has 4 digits, such as `0002`") },
    ClearingSystem { code: "ZANCC", prefix: "ZA", length: 6, zero_padded: true, account_max_len: 13, format_hint: phrase!("clearing.ZANCC", "a South African branch code has 6 digits, such as `051001`") },
];

/// Prefixes in MT messages for systems whose numbers are not checked.
const OTHER_PREFIXES: [(&str, &str); 7] = [
    ("CNAPS", "CN"),
    ("ESNCC", "ES"),
    ("GRBIC", "GR"),
    ("HKNCC", "HK"),
    ("ITNCC", "IT"),
    ("PTNCC", "PT"),
    ("RUCBC", "RU"),
];

/// Bankgirot's clearing number.
pub(super) const BANKGIRO: &str = "9900";

/// The clearing number used for all those of Plusgirot (9500 to 9549, 9960 to 9969).
pub(super) const PLUSGIRO: &str = "9960";

pub(super) fn system(code: &str) -> Option<&'static ClearingSystem> {
    SYSTEMS.iter().find(|system| system.code == code)
}

/// The codes of all known systems.
pub(super) fn codes() -> impl Iterator<Item = &'static str> {
    SYSTEMS.iter().map(|system| system.code).chain(OTHER_PREFIXES.map(|(code, _)| code))
}

/// The system's code for a given code, which may also be its prefix in MT messages.
pub(super) fn code(input: &str) -> &str {
    let system_prefixes = SYSTEMS.iter().map(|system| (system.code, system.prefix)).chain(OTHER_PREFIXES);
    system_prefixes.into_iter().find(|(_, prefix)| *prefix == input).map_or(input, |(code, _)| code)
}

/// Normalizes a clearing number: removes the prefix and separators, and restores missing leading zeros.
pub(super) fn member(code: &str, input: &str) -> Result<String, Phrase> {
    let number = normalize(input);
    let Some(system) = system(code) else {
        let prefix = OTHER_PREFIXES.into_iter().find(|(other, _)| *other == code).map_or(code, |(_, prefix)| prefix);
        let candidate_prefix = [code, prefix]
            .into_iter()
            .filter(|candidate_prefix| !candidate_prefix.is_empty())
            .find_map(|candidate_prefix| number.strip_prefix(candidate_prefix));
        return Ok(candidate_prefix.filter(|rest| is_digits(rest)).map_or_else(|| number.clone(), str::to_owned));
    };
    let mut forms = [system.code, system.prefix]
        .into_iter()
        .filter_map(|candidate_prefix| number.strip_prefix(candidate_prefix))
        .collect::<Vec<_>>();
    forms.insert(0, &number);
    let exact = forms.iter().find_map(|number| system.parse_full_length(input, number));
    exact.or_else(|| forms.iter().find_map(|number| system.restore_leading_zeros(number))).ok_or(system.format_hint)
}

/// Infers the clearing system when the file does not name it, and returns it with the normalized number. Uses the
/// number's prefix, or else the country if exactly one of its systems fits.
pub(super) fn infer_system(country: Option<&str>, input: &str) -> Option<(&'static str, String)> {
    let number = normalize(input);
    let prefixed = |code: &'static str, prefix: &str| {
        let rest = [code, prefix].into_iter().find_map(|candidate_prefix| number.strip_prefix(candidate_prefix))?;
        match system(code) {
            Some(system) => system.parse_full_length(input, rest).map(|member| (code, member)),
            None => is_digits(rest).then(|| (code, rest.to_owned())),
        }
    };
    let system_prefixes = SYSTEMS.iter().map(|system| (system.code, system.prefix)).chain(OTHER_PREFIXES);
    // Only Canadian numbers on cheques are split like this.
    let cheque = input.split_once('-').is_some_and(|(branch, institution)| (branch.len(), institution.len()) == (5, 3));
    let country = country.or(cheque.then_some("CA"));
    system_prefixes.into_iter().find_map(|(code, prefix)| prefixed(code, prefix)).or_else(|| {
        let country_systems = || {
            SYSTEMS
                .iter()
                .filter(|system| country.is_some_and(|candidate_prefix| system.code.starts_with(candidate_prefix)))
        };
        let exact =
            country_systems().filter_map(|system| Some((system.code, system.parse_full_length(input, &number)?)));
        let padded = country_systems().filter_map(|system| Some((system.code, system.restore_leading_zeros(&number)?)));
        exactly_one(exact).or_else(|| exactly_one(padded))
    })
}

fn exactly_one<T>(mut found: impl Iterator<Item = T>) -> Option<T> {
    found.next().filter(|_| found.next().is_none())
}

/// Returns the forms in which a clearing number may be prefixed to an account number.
pub(super) fn account_prefixes(code: &str, member: &str) -> Vec<String> {
    let mut forms = match (code, member.split_at_checked(4)) {
        ("SESBA", _) => swedbank_digit(member).map(|digit| format!("{member}{digit}")).into_iter().collect(),
        // 0, institution, branch.
        ("CACPA", Some((institution, branch))) => vec![format!("{branch}{}", institution.get(1..).unwrap_or_default())],
        _ => Vec::new(),
    };
    forms.push(member.to_owned());
    let short = member.trim_start_matches('0');
    if !short.is_empty() && short != member {
        forms.push(short.to_owned());
    }
    forms
}

/// The fifth digit that Swedbank shows with its clearing numbers from 8000 on: a check digit (mod 10), which payments
/// leave out.
pub(super) fn swedbank_digit(member: &str) -> Option<char> {
    if member.len() != 4 || !member.starts_with('8') || !is_digits(member) {
        return None;
    }
    let digits = member.chars().rev().filter_map(|c| c.to_digit(10)).enumerate();
    let sum: u32 = digits.map(|(position, d)| if position % 2 == 0 { d * 2 / 10 + d * 2 % 10 } else { d }).sum();
    char::from_digit((10 - sum % 10) % 10, 10)
}

impl ClearingSystem {
    /// The number, if it has the system's form. `input` still has its separators.
    fn parse_full_length(&self, input: &str, number: &str) -> Option<String> {
        let well_formed = match self.code {
            "INFSC" => {
                let (bank, branch) = number.split_at_checked(4)?;
                bank.bytes().all(|b| b.is_ascii_uppercase()) && branch.starts_with('0')
            }
            _ => is_digits(number),
        };
        match (self.code, number.len()) {
            _ if !well_formed => None,
            ("SESBA", 5) => {
                let (member, digit) = number.split_at_checked(4)?;
                swedbank_digit(member)
                    .filter(|check_digit| digit.starts_with(*check_digit))
                    .map(|_| canonical_giro_number(member))
            }
            // On cheques the branch comes first. Only the dash tells the two orders apart.
            ("CACPA", 8) => {
                let (first, second) = input.rsplit_once('-')?;
                match second.len() {
                    3 => Some(format!("0{second}{}", number.get(..5)?)),
                    5 => Some(format!("0{number}")).filter(|_| first.len() >= 3),
                    _ => None,
                }
            }
            ("SESBA", 4) => Some(canonical_giro_number(number)),
            ("CHBCC", 3..=5) => Some(format!("{number:0>5}")),
            (_, length) => (length == self.length).then(|| number.to_owned()),
        }
    }

    /// Restores the leading zeros of a number that lost them. If it still begins with a zero, another digit is missing.
    fn restore_leading_zeros(&self, number: &str) -> Option<String> {
        let may_lack_zeros = self.zero_padded && is_digits(number) && (1..self.length).contains(&number.len());
        let padded = (may_lack_zeros && !number.starts_with('0'))
            .then(|| format!("{number:0>length$}", length = self.length))?;
        (self.code != "USABA" || has_valid_aba_digit(&padded)).then_some(padded)
    }
}

fn canonical_giro_number(member: &str) -> String {
    let is_plusgiro = matches!(member.parse(), Ok(9500..=9549 | 9960..=9969));
    if is_plusgiro { PLUSGIRO.into() } else { member.to_owned() }
}

/// The check digit of routing numbers: weights 3, 7 and 1 (ANSI X9).
fn has_valid_aba_digit(number: &str) -> bool {
    let weighted = number.chars().filter_map(|c| c.to_digit(10)).zip([3, 7, 1].into_iter().cycle());
    weighted.map(|(digit, weight)| digit * weight).sum::<u32>().is_multiple_of(10)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit())
}
