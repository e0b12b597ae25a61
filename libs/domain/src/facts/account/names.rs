//! Canonical account names: the IBAN if it can be derived, or else the account number with the bank's clearing number.
//!
//! A "name" is a textual identifier of the account, such as `other:DEBLZ:37040044/532013000`, not the name of its
//! holder. As in ISO 20022, a "member" is a bank's number in a clearing system. Bankgirot and Plusgirot are the Swedish
//! giro systems.

use super::clearing::{self, BANKGIRO, PLUSGIRO, SYSTEMS};
use super::{NON_IBAN_PREFIX, iban};

/// Countries whose BBAN is the clearing number followed by the account number, with the length of each.
const BBAN_LAYOUTS: [(&str, usize, usize); 4] = [("AT", 5, 11), ("DE", 8, 10), ("DK", 4, 10), ("PL", 8, 16)];

/// How many characters at the end of an account number are compared first.
const SUFFIX_LEN: usize = 4;

/// Start of Plusgirot's Swedish IBANs, after country and check digits.
const PLUSGIRO_IN_IBANS: &str = "95";

/// Digits of British and Irish sort codes.
const SORT_CODE_DIGITS: usize = 6;

/// The parts of an account without an IBAN.
struct DomesticAccount<'a> {
    bic: Option<&'a str>,
    /// Clearing system, empty where the file does not name it, and the bank's number there.
    clearing: Option<(&'a str, String)>,
    number: &'a str,
}

/// The canonical name of an account, from any of its names.
pub(super) fn canonical(text: &str) -> String {
    let Some(account) = DomesticAccount::read(text) else { return text.to_owned() };
    if let Some(iban) = account.iban() {
        return iban;
    }
    let bank = match (&account.clearing, account.bic) {
        (Some((system, member)), _) => format!("{system}:{member}"),
        (None, Some(bic)) => bic.to_owned(),
        (None, None) => return text.to_owned(),
    };
    format!("{NON_IBAN_PREFIX}{bank}/{}", account.digits())
}

/// Whether two canonical names may belong to one account.
pub(super) fn may_be_same(a: &str, b: &str) -> bool {
    match (DomesticAccount::read(a), DomesticAccount::read(b)) {
        _ if a == b => true,
        (Some(a), Some(b)) => a.may_match(&b),
        (Some(domestic), None) => domestic.may_have_iban(b),
        (None, Some(domestic)) => domestic.may_have_iban(a),
        // Ignore the four-letter bank code of a British or Irish IBAN, which can change for the same account.
        (None, None) => uses_sort_codes(a.get(..2)) && a.get(..2) == b.get(..2) && a.get(8..) == b.get(8..),
    }
}

/// Whether two names certainly belong to one account. A British or Irish IBAN is the bank's letters, the sort code and
/// the number.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    a == b || by_sort_code(a).is_some_and(|account| by_sort_code(b) == Some(account))
}

/// The country, the sort code and the number of a British or Irish account.
pub(super) fn by_sort_code(text: &str) -> Option<String> {
    match DomesticAccount::read(text) {
        Some(account) => account.by_sort_code(),
        None => Some(format!("{}{}", text.get(..2)?, text.get(8..)?)).filter(|_| uses_sort_codes(text.get(..2))),
    }
}

/// The end of the account's number, which is the same for all names that [`may_be_same`] accepts.
pub(super) fn suffix(text: &str) -> String {
    let number = DomesticAccount::read(text).map_or_else(|| text.to_owned(), |account| account.padded());
    number.chars().skip(number.chars().count().saturating_sub(SUFFIX_LEN)).collect()
}

/// The form to write instead of this name, if the account may have others.
pub(super) fn naming_hint(text: &str) -> Option<&'static str> {
    let account = DomesticAccount::read(text)?;
    match (account.country(), &account.clearing) {
        _ if account.is_giro() => None,
        (Some(country), _) if iban::is_iban_country(country) => Some("write its IBAN"),
        (_, Some(("", _))) => Some("name the clearing system (`ClrSysId`) of its bank"),
        (_, Some(_)) => None,
        (_, None) => Some("name its bank by the clearing number (`ClrSysMmbId`)"),
    }
}

/// The one clearing system of the country whose numbers have this length.
pub(super) fn system_by_length(country: &str, member: &str) -> Option<&'static str> {
    let mut candidates =
        SYSTEMS.iter().filter(|system| system.code.starts_with(country) && system.length == member.len());
    candidates.next().map(|system| system.code).filter(|_| candidates.next().is_none())
}

impl<'a> DomesticAccount<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let (bank, number) = text.strip_prefix(NON_IBAN_PREFIX)?.split_once('/')?;
        let (bic, clearing) = match bank.split_once('+') {
            Some((bic, clearing)) => (Some(bic), Some(clearing)),
            None if bank.contains(':') => (None, Some(bank)),
            None => (Some(bank), None),
        };
        let clearing = clearing.and_then(|c| c.split_once(':')).map(|(system, given)| {
            let system = clearing::code(system);
            (system, clearing::member(system, given).unwrap_or_else(|_| normalize(given)))
        });
        Some(Self { bic, clearing, number })
    }

    /// The clearing system's country; without a clearing number, the BIC's.
    fn country(&self) -> Option<&'a str> {
        let system = self.clearing.as_ref().and_then(|(system, _)| system.get(..2));
        system.or_else(|| self.bic?.get(4..6))
    }

    /// Returns the account number without separators or a leading clearing number. The clearing number is removed only
    /// if the whole is too long to be an account number.
    fn bare_number(&self) -> String {
        let number = normalize(self.number);
        let Some((code, member)) = &self.clearing else { return number };
        let Some(longest) = clearing::system(code).map(|system| system.account_max_len) else { return number };
        let has_account_length = |rest: &&str| (1..=longest).contains(&rest.len());
        let forms = clearing::account_prefixes(code, member);
        let rest = forms.iter().find_map(|bank| number.strip_prefix(bank.as_str()).filter(has_account_length));
        rest.filter(|_| number.len() > longest).map_or_else(|| number.clone(), str::to_owned)
    }

    /// [`DomesticAccount::bare_number`] without leading zeros.
    fn digits(&self) -> String {
        strip_zeros(&self.bare_number())
    }

    /// Returns all candidate account numbers. A leading clearing number cannot be detected reliably if both numbers are
    /// short, or if the file does not state the clearing number.
    fn candidate_numbers(&self) -> Vec<String> {
        let digits = self.digits();
        let mut without_bank_prefix = Vec::new();
        match &self.clearing {
            _ if self.is_giro() => {}
            Some((code, member)) => {
                let mut banks = clearing::account_prefixes(code, member);
                // A leading digit may be Swedbank's check digit (the 9 of `8327-9`) or part of the account number.
                banks.extend(clearing::swedbank_digit(member).filter(|_| *code == "SESBA").map(String::from));
                without_bank_prefix.extend(banks.iter().filter_map(|bank| digits.strip_prefix(bank.as_str())));
            }
            None => {
                let country = self.country();
                let systems = SYSTEMS
                    .iter()
                    .filter(|system| country.is_some_and(|own_country| system.code.starts_with(own_country)));
                // A lost zero makes the bank's number one digit shorter, and Swedbank's check digit makes it one
                // longer.
                let long = systems.filter(|system| digits.len() > system.account_max_len);
                without_bank_prefix.extend(
                    long.flat_map(|s| [s.length - 1, s.length, s.length + 1])
                        .filter_map(|prefix_len| digits.get(prefix_len..)),
                );
            }
        }
        let without_bank_prefix = without_bank_prefix
            .into_iter()
            .filter(|rest| rest.len() >= SUFFIX_LEN)
            .map(strip_zeros)
            .collect::<Vec<_>>();
        std::iter::once(digits).chain(without_bank_prefix).collect()
    }

    /// [`DomesticAccount::digits`], padded with zeros so that a short number differs from the end of a longer one.
    fn padded(&self) -> String {
        padded(&self.digits())
    }

    fn is_giro(&self) -> bool {
        self.is_bankgiro() || matches!(&self.clearing, Some(("SESBA", member)) if member == PLUSGIRO)
    }

    fn is_bankgiro(&self) -> bool {
        matches!(&self.clearing, Some(("SESBA", member)) if member == BANKGIRO)
    }

    /// The IBAN, if the country's structure consists of parts that are known here. Parts of a BBAN that a bank computes
    /// by its own rules are not guessed.
    fn iban(&self) -> Option<String> {
        let number = normalize(self.number);
        if self.is_giro() {
            return None;
        }
        // The number may already be an IBAN, possibly without its country code, as in Polish domestic use.
        let country = self.country().unwrap_or_default();
        let given_iban =
            [number.clone(), format!("{country}{number}")].into_iter().find(|text| iban::check(text).is_ok());
        if given_iban.is_some() {
            return given_iban;
        }
        let iban_from_bban = iban::from_bban(country, &number);
        if iban_from_bban.is_some() {
            return iban_from_bban;
        }
        let number = self.bare_number();
        let member = self.clearing.as_ref().map(|(_, member)| member.as_str());
        let bank = self.bic.and_then(|bic| bic.get(..4));
        match (country, member, bank) {
            ("GB" | "IE", Some(sort_code), Some(bank)) => {
                iban::from_bban(country, &format!("{bank}{sort_code}{}", zero_pad(&number, 8)?))
            }
            // The number has both sort code and account.
            ("GB" | "IE", None, Some(bank)) => iban::from_bban(country, &format!("{bank}{number}")),
            ("NL", _, Some(bank)) => iban::from_bban(country, &format!("{bank}{}", zero_pad(&number, 10)?)),
            ("CZ" | "SK", member, _) => iban::from_bban(country, &czech_bban(self.number, member)?),
            (_, Some(member), _) => {
                let (_, bank_digits, digits) =
                    BBAN_LAYOUTS.into_iter().find(|(listed_country, ..)| *listed_country == country)?;
                let bban = format!("{member}{}", zero_pad(&number, digits)?);
                iban::from_bban(country, &bban).filter(|_| member.len() == bank_digits)
            }
            _ => None,
        }
    }

    /// A British or Irish account by its sort code and 8 digits, without the bank's letters.
    fn by_sort_code(&self) -> Option<String> {
        let (code, member) = self.clearing.as_ref()?;
        let has_sort_code = matches!(*code, "GBDSC" | "IENCC") && member.len() == SORT_CODE_DIGITS;
        Some(format!("{}{member}{}", code.get(..2)?, zero_pad(&self.bare_number(), 8)?)).filter(|_| has_sort_code)
    }

    fn may_match(&self, other: &Self) -> bool {
        let same_country = match (self.country(), other.country()) {
            (Some(own_country), Some(others)) => own_country == others,
            _ => true,
        };
        let same_bank = match (&self.clearing, &other.clearing) {
            (Some((system, member)), Some((others, other))) if system == others => member == other,
            (Some((system, member)), Some((others, other))) if system.is_empty() || others.is_empty() => {
                let normalizes_to =
                    |system, given, member: &String| clearing::member(system, given).as_ref() == Ok(member);
                normalizes_to(others, member, other) || normalizes_to(system, other, member)
            }
            (None, None) => self.bic.and_then(|bic| bic.get(..4)) == other.bic.and_then(|bic| bic.get(..4)),
            _ => true,
        };
        let others = other.candidate_numbers();
        same_country && same_bank && self.candidate_numbers().iter().any(|number| others.contains(number))
    }

    fn may_have_iban(&self, iban: &str) -> bool {
        let country = iban.get(..2);
        let bban = iban.get(4..).unwrap_or_default();
        // Of the giros, only Plusgirot's accounts have IBANs of their own.
        let is_plusgiro = || bban.starts_with(PLUSGIRO_IN_IBANS) && !self.is_bankgiro();
        let matches_bank = |member: &str| !uses_sort_codes(country) || bban.contains(member);
        (!self.is_giro() || is_plusgiro())
            && self.country().is_none_or(|own_country| Some(own_country) == country)
            && self.clearing.as_ref().is_none_or(|(_, member)| matches_bank(member))
            && self.candidate_numbers().iter().any(|number| bban.ends_with(&padded(number)))
    }
}

fn uses_sort_codes(country: Option<&str>) -> bool {
    matches!(country, Some("GB" | "IE"))
}

pub(super) fn normalize(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_uppercase()).collect()
}

/// Pads a number with leading zeros.
fn zero_pad(number: &str, digits: usize) -> Option<String> {
    let has_account_length = (1..=digits).contains(&number.len()) && number.bytes().all(|b| b.is_ascii_digit());
    has_account_length.then(|| format!("{number:0>digits$}"))
}

fn strip_zeros(number: &str) -> String {
    let digits = number.trim_start_matches('0');
    if digits.is_empty() { "0".into() } else { digits.into() }
}

fn padded(number: &str) -> String {
    format!("{number:0>SUFFIX_LEN$}")
}

/// `19-2000145399/0800`: prefix, number and bank; a BBAN has the bank first.
fn czech_bban(number: &str, member: Option<&str>) -> Option<String> {
    let (account, bank) = number.split_once('/').map_or((number, member), |(account, bank)| (account, Some(bank)));
    let (prefix, account) = account.split_once('-').unwrap_or(("0", account));
    Some(format!("{}{}{}", zero_pad(bank?, 4)?, zero_pad(prefix, 6)?, zero_pad(account, 10)?))
}
