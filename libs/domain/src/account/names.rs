//! Canonical account names: the IBAN if it can be derived, or else the account number with the bank's clearing number.

use super::clearing::{self, BANKGIRO, PLUSGIRO, SYSTEMS};
use super::{OTHER, iban};

/// Countries whose BBAN is the clearing number followed by the account number, with the length of each.
const AFTER_CLEARING: [(&str, usize, usize); 4] = [("AT", 5, 11), ("DE", 8, 10), ("DK", 4, 10), ("PL", 8, 16)];

/// How many characters at the end of an account number are compared first.
const ENDING: usize = 4;

/// Start of Plusgirot's Swedish IBANs, after country and check digits.
const PLUSGIRO_IN_IBANS: &str = "95";

/// Digits of British and Irish sort codes.
const SORT_CODE: usize = 6;

/// The parts of an account without an IBAN.
struct Numbered<'a> {
    bic: Option<&'a str>,
    /// Clearing system, empty where the file does not name it, and the bank's number there.
    clearing: Option<(&'a str, String)>,
    /// The account number as written.
    number: &'a str,
}

/// The canonical name of an account, from any of its names.
pub(super) fn one(text: &str) -> String {
    let Some(account) = Numbered::read(text) else { return text.to_owned() };
    if let Some(iban) = account.iban() {
        return iban;
    }
    let bank = match (&account.clearing, account.bic) {
        (Some((system, member)), _) => format!("{system}:{member}"),
        (None, Some(bic)) => bic.to_owned(),
        (None, None) => return text.to_owned(),
    };
    format!("{OTHER}{bank}/{}", account.digits())
}

/// Whether two canonical names may belong to one account.
pub(super) fn may_be_one(a: &str, b: &str) -> bool {
    match (Numbered::read(a), Numbered::read(b)) {
        _ if a == b => true,
        (Some(a), Some(b)) => a.may_be(&b),
        (Some(numbered), None) => numbered.may_have(b),
        (None, Some(numbered)) => numbered.may_have(a),
        // The letters name the bank, and that name may change; sort code and number stay.
        (None, None) => is_by_sort_code(a.get(..2)) && a.get(..2) == b.get(..2) && a.get(8..) == b.get(8..),
    }
}

/// Whether two names certainly belong to one account. A British or Irish IBAN is the bank's letters, the sort code and
/// the number.
pub(super) fn is_one(a: &str, b: &str) -> bool {
    let by_sort_code = |text: &str| match Numbered::read(text) {
        Some(account) => account.by_sort_code(),
        None => Some(format!("{}{}", text.get(..2)?, text.get(8..)?)).filter(|_| is_by_sort_code(text.get(..2))),
    };
    a == b || by_sort_code(a).is_some_and(|account| by_sort_code(b) == Some(account))
}

/// The end of the account's number, which is the same for all names that [`may_be_one`] accepts.
pub(super) fn ending(text: &str) -> String {
    let number = Numbered::read(text).map_or_else(|| text.to_owned(), |account| account.padded());
    number.chars().skip(number.chars().count().saturating_sub(ENDING)).collect()
}

/// The form to write instead of this name, if the account may have others.
pub(super) fn unsure(text: &str) -> Option<&'static str> {
    let account = Numbered::read(text)?;
    match (account.country(), &account.clearing) {
        _ if account.is_giro() => None,
        (Some(country), _) if iban::has(country) => Some("write its IBAN"),
        (_, Some(("", _))) => Some("name the clearing system (`ClrSysId`) of its bank"),
        (_, Some(_)) => None,
        (_, None) => Some("name its bank by the clearing number (`ClrSysMmbId`)"),
    }
}

/// The one clearing system of the country whose numbers have this length.
pub(super) fn system_of(country: &str, member: &str) -> Option<&'static str> {
    let mut fitting = SYSTEMS.iter().filter(|system| system.code.starts_with(country) && system.length == member.len());
    fitting.next().map(|system| system.code).filter(|_| fitting.next().is_none())
}

impl<'a> Numbered<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let (bank, number) = text.strip_prefix(OTHER)?.split_once('/')?;
        let (bic, clearing) = match bank.split_once('+') {
            Some((bic, clearing)) => (Some(bic), Some(clearing)),
            None if bank.contains(':') => (None, Some(bank)),
            None => (Some(bank), None),
        };
        let clearing = clearing.and_then(|c| c.split_once(':')).map(|(system, given)| {
            let system = clearing::code(system);
            (system, clearing::member(system, given).unwrap_or_else(|_| plain(given)))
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
    fn own(&self) -> String {
        let number = plain(self.number);
        let Some((code, member)) = &self.clearing else { return number };
        let Some(longest) = clearing::system(code).map(|system| system.account) else { return number };
        let fits = |rest: &&str| (1..=longest).contains(&rest.len());
        let forms = clearing::before_accounts(code, member);
        let rest = forms.iter().find_map(|bank| number.strip_prefix(bank.as_str()).filter(fits));
        rest.filter(|_| number.len() > longest).map_or_else(|| number.clone(), str::to_owned)
    }

    /// [`Numbered::own`] without leading zeros.
    fn digits(&self) -> String {
        unfilled(&self.own())
    }

    /// Returns all candidate account numbers. A leading clearing number cannot be detected reliably if both numbers are
    /// short, or if the file does not state the clearing number.
    fn numbers(&self) -> Vec<String> {
        let digits = self.digits();
        let mut cut = Vec::new();
        match &self.clearing {
            _ if self.is_giro() => {}
            Some((code, member)) => {
                let mut banks = clearing::before_accounts(code, member);
                // `83279` and nine digits may be `8327` and ten.
                banks.extend(clearing::swedbank_digit(member).filter(|_| *code == "SESBA").map(String::from));
                cut.extend(banks.iter().filter_map(|bank| digits.strip_prefix(bank.as_str())));
            }
            None => {
                let country = self.country();
                let systems = SYSTEMS.iter().filter(|system| country.is_some_and(|own| system.code.starts_with(own)));
                // A lost zero makes the bank's number one digit shorter, and Swedbank's check digit makes it one
                // longer.
                let long = systems.filter(|system| digits.len() > system.account);
                cut.extend(long.flat_map(|s| [s.length - 1, s.length, s.length + 1]).filter_map(|at| digits.get(at..)));
            }
        }
        let cut = cut.into_iter().filter(|rest| rest.len() >= ENDING).map(unfilled).collect::<Vec<_>>();
        std::iter::once(digits).chain(cut).collect()
    }

    /// [`Numbered::digits`], padded with zeros so that a short number differs from the end of a longer one.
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
        let number = plain(self.number);
        if self.is_giro() {
            return None;
        }
        // The number may already be an IBAN, possibly without its country code, as in Polish domestic use.
        let country = self.country().unwrap_or_default();
        let whole = [number.clone(), format!("{country}{number}")].into_iter().find(|text| iban::check(text).is_ok());
        if whole.is_some() {
            return whole;
        }
        let full = iban::of(country, &number);
        if full.is_some() {
            return full;
        }
        let number = self.own();
        let member = self.clearing.as_ref().map(|(_, member)| member.as_str());
        let bank = self.bic.and_then(|bic| bic.get(..4));
        match (country, member, bank) {
            ("GB" | "IE", Some(sort_code), Some(bank)) => {
                iban::of(country, &format!("{bank}{sort_code}{}", filled(&number, 8)?))
            }
            // The number has both sort code and account.
            ("GB" | "IE", None, Some(bank)) => iban::of(country, &format!("{bank}{number}")),
            ("NL", _, Some(bank)) => iban::of(country, &format!("{bank}{}", filled(&number, 10)?)),
            ("CZ" | "SK", member, _) => iban::of(country, &czech(self.number, member)?),
            (_, Some(member), _) => {
                let (_, bank_digits, digits) = AFTER_CLEARING.into_iter().find(|(known, ..)| *known == country)?;
                let bban = format!("{member}{}", filled(&number, digits)?);
                iban::of(country, &bban).filter(|_| member.len() == bank_digits)
            }
            _ => None,
        }
    }

    /// A British or Irish account by its sort code and 8 digits, without the bank's letters.
    fn by_sort_code(&self) -> Option<String> {
        let (code, member) = self.clearing.as_ref()?;
        let known = matches!(*code, "GBDSC" | "IENCC") && member.len() == SORT_CODE;
        Some(format!("{}{member}{}", code.get(..2)?, filled(&self.own(), 8)?)).filter(|_| known)
    }

    fn may_be(&self, other: &Self) -> bool {
        let same_country = match (self.country(), other.country()) {
            (Some(own), Some(others)) => own == others,
            _ => true,
        };
        let same_bank = match (&self.clearing, &other.clearing) {
            (Some((system, member)), Some((others, other))) if system == others => member == other,
            (Some((system, member)), Some((others, other))) if system.is_empty() || others.is_empty() => {
                let is = |system, given, member: &String| clearing::member(system, given).as_ref() == Ok(member);
                is(others, member, other) || is(system, other, member)
            }
            (None, None) => self.bic.and_then(|bic| bic.get(..4)) == other.bic.and_then(|bic| bic.get(..4)),
            _ => true,
        };
        let others = other.numbers();
        same_country && same_bank && self.numbers().iter().any(|number| others.contains(number))
    }

    fn may_have(&self, iban: &str) -> bool {
        let (country, bban) = (iban.get(..2), iban.get(4..).unwrap_or_default());
        // Of the giros, only Plusgirot's accounts have IBANs of their own.
        let is_plusgiro = || bban.starts_with(PLUSGIRO_IN_IBANS) && !self.is_bankgiro();
        let of_bank = |member: &str| !is_by_sort_code(country) || bban.contains(member);
        (!self.is_giro() || is_plusgiro())
            && self.country().is_none_or(|own| Some(own) == country)
            && self.clearing.as_ref().is_none_or(|(_, member)| of_bank(member))
            && self.numbers().iter().any(|number| bban.ends_with(&padded(number)))
    }
}

fn is_by_sort_code(country: Option<&str>) -> bool {
    matches!(country, Some("GB" | "IE"))
}

pub(super) fn plain(text: &str) -> String {
    text.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_uppercase()).collect()
}

/// Pads a number with leading zeros.
fn filled(number: &str, digits: usize) -> Option<String> {
    let fits = (1..=digits).contains(&number.len()) && number.bytes().all(|b| b.is_ascii_digit());
    fits.then(|| format!("{number:0>digits$}"))
}

fn unfilled(number: &str) -> String {
    let digits = number.trim_start_matches('0');
    if digits.is_empty() { "0".into() } else { digits.into() }
}

fn padded(number: &str) -> String {
    format!("{number:0>ENDING$}")
}

/// `19-2000145399/0800`: prefix, number and bank; a BBAN has the bank first.
fn czech(number: &str, member: Option<&str>) -> Option<String> {
    let (account, bank) = number.split_once('/').map_or((number, member), |(account, bank)| (account, Some(bank)));
    let (prefix, account) = account.split_once('-').unwrap_or(("0", account));
    Some(format!("{}{}{}", filled(bank?, 4)?, filled(prefix, 6)?, filled(account, 10)?))
}
