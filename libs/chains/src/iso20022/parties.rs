//! Parses the parties of an ISO 20022 payment file, their accounts, and their banks (*agents* in the standard).

use super::fault::{BadPayment, Fault};
use super::fields::Fields;
use super::pain001::Version;
use super::tree::Element;
use super::value;
use tally_domain::{Account, Agent, Currency, Edition, EditionRule, phrase};

/// Longest code of a clearing system (`ExternalClearingSystemIdentification1Code`).
const SYSTEM_MAX_CHARS: usize = 5;

/// The codes of that list. A bank may accept others, such as `ABA`, but a rule that says `USABA` would miss them.
/// All nodes must decide alike, so another code needs a new edition.
const STANDARD_SYSTEMS: [&str; 30] = [
    "ATBLZ", "AUBSB", "CACPA", "CHBCC", "CHSIC", "CNAPS", "CNCIP", "DEBLZ", "ESNCC", "GBDSC", "GRBIC", "HKNCC",
    "IENCC", "INFSC", "ITNCC", "JPZGN", "KRBOK", "MZBMO", "NZNCC", "NZRSA", "PLKNR", "PTNCC", "RUCBC", "SESBA",
    "SGIBG", "THCBC", "TWNCC", "USABA", "USPID", "ZANCC",
];

/// The scheme of Bankgirot's numbers at Swedish banks. Its own clearing number is 9900.
const BANKGIRO: &str = "BGNR";

/// The informational elements of a party: address, ids, residence and contacts.
pub(super) const PARTY_INFORMATIONAL: [&str; 4] = ["PstlAdr", "Id", "CtryOfRes", "CtctDtls"];

/// `Nm` of a party, if it has one.
pub(super) fn party(element: Element<'_>) -> Result<Option<String>, BadPayment> {
    Fields::read(element, |party| {
        party.skip_informational(&PARTY_INFORMATIONAL)?;
        party.optional("Nm")?.as_ref().map(value::name).transpose()
    })
}

/// Reads an account and its currency, if stated. The bank converts the amounts if their currency differs.
pub(super) fn account(
    edition: Edition,
    element: Element<'_>,
    bank: Option<&Agent>,
) -> Result<(Account, Option<Currency>), BadPayment> {
    Fields::read(element, |account| {
        let currency = account.optional("Ccy")?.as_ref().map(value::read_currency).transpose()?;
        account.skip_informational(&["Tp", "Nm"])?;
        let parsed = Fields::read(account.required("Id")?, |id| match id.optional("IBAN")? {
            Some(iban) => value::iban(&iban, edition),
            None => other_account(edition, id.required("Othr")?, bank),
        })?;
        let normalise = edition.has(EditionRule::CanonicalBankAccounts);
        Ok((if normalise { parsed.canonical() } else { parsed }, currency))
    })
}

/// Reads a bank's BIC and clearing number. Returns `None` if the file gives neither, for example with `NOTPROVIDED`.
pub(super) fn agent(
    edition: Edition,
    version: Version,
    element: Option<Element<'_>>,
) -> Result<Option<Agent>, BadPayment> {
    let Some(element) = element else { return Ok(None) };
    let institution = Fields::read(element, |agent| agent.required("FinInstnId"))?;
    Fields::read(institution, |institution| {
        if let Some(other) = institution.optional(version.other_bic_element())? {
            return Err(
                other.fault(Fault::OtherVersion { element: version.other_bic_element(), write: version.bic_element() })
            );
        }
        let bic = institution.optional(version.bic_element())?;
        let bic = bic
            .map(|e| value::value(&e, phrase!("payment.bic", "8 or 11 characters (ISO 9362)"), Agent::bic))
            .transpose()?;
        let clearing = institution.optional("ClrSysMmbId")?.map(|e| clearing(edition, e, bic.as_ref())).transpose()?;
        if let Some(other) = institution.optional("Othr")? {
            let hint = phrase!("payment.other_bank", "only `NOTPROVIDED` is supported");
            Fields::read(other, |other| value::one_of(&other.required("Id")?, &["NOTPROVIDED"], hint))?;
        }
        institution.skip_informational(&["Nm", "PstlAdr", "LEI"])?;
        Ok(match (bic, clearing) {
            (Some(bic), Some(clearing)) => Some(Agent::with_bic_and_clearing(&bic, &clearing)),
            (bic, clearing) => bic.or(clearing),
        })
    })
}

/// The texts of a bank's name, address and LEI. A bank may route a transfer by them if it has nothing else.
pub(super) fn agent_in_words(agent: &Element<'_>) -> String {
    let mut words = Vec::new();
    let mut pending = vec![*agent];
    while let Some(element) = pending.pop() {
        words.push(element.text.trim());
        let children: Vec<_> = element.children().filter(|child| child.name != "Othr").collect();
        pending.extend(children.into_iter().rev());
    }
    words.retain(|text| !text.is_empty());
    words.join(", ")
}

/// Reads a bank's member number in a clearing system. The file may omit the name of the system.
fn clearing(edition: Edition, element: Element<'_>, bic: Option<&Agent>) -> Result<Agent, BadPayment> {
    Fields::read(element, |clearing| {
        let code = |system: &mut Fields<'_>| match system.optional("Prtry")? {
            Some(proprietary) => system_code(edition, &proprietary),
            None => system_code(edition, &system.required("Cd")?),
        };
        let system = clearing.optional("ClrSysId")?.map(|e| Fields::read(e, code)).transpose()?;
        let member = clearing.required("MmbId")?;
        if edition.has(EditionRule::CanonicalBankAccounts) {
            let read = |given: &str| Agent::normalized_clearing(system.as_deref(), bic, &without_spaces(given));
            return read(value::text_only(&member)?).map_err(|form| value::invalid(&member, form));
        }
        let want = phrase!("clearing.member", "1 to 35 letters, digits and `-`");
        value::value(&member, want, |member| match &system {
            Some(system) => Agent::clearing(system, &without_spaces(member)),
            None => Agent::unnamed_clearing(bic, &without_spaces(member)),
        })
    })
}

fn system_code(edition: Edition, element: &Element<'_>) -> Result<String, BadPayment> {
    if edition.lacks(EditionRule::StrictPaymentFiles) {
        return value::code(element, SYSTEM_MAX_CHARS);
    }
    value::one_of(
        element,
        &STANDARD_SYSTEMS,
        phrase!("payment.clearing_system", "ISO 20022's code of a clearing system, such as `USABA` or `GBDSC`"),
    )
}

/// Removes the spaces that separate groups of digits in a clearing number or account number.
fn without_spaces(number: &str) -> String {
    number.replace(' ', "")
}

/// Reads a non-IBAN account. It is either a bank's own account number, optionally marked as BBAN, or a Swedish
/// Bankgirot number, which can point to an account at any bank.
fn other_account(edition: Edition, element: Element<'_>, bank: Option<&Agent>) -> Result<Account, BadPayment> {
    Fields::read(element, |other| {
        let scheme = other.optional("SchmeNm")?.map(|scheme| {
            Fields::read(scheme, |scheme| match scheme.optional("Prtry")? {
                Some(proprietary) => value::one_of(
                    &proprietary,
                    &[BANKGIRO],
                    phrase!("payment.bankgiro", "only `BGNR`, a bankgiro number, is supported"),
                ),
                None => value::one_of(
                    &scheme.required("Cd")?,
                    &["BBAN"],
                    phrase!("payment.bban", "only `BBAN` is supported"),
                ),
            })
        });
        let id = other.required("Id")?;
        if edition.has(EditionRule::CanonicalBankAccounts)
            && let Some(iban) = value::iban_in_other_id(&id)?
        {
            return Ok(iban);
        }
        let is_bankgiro = scheme.transpose()?.is_some_and(|scheme| scheme == BANKGIRO);
        let bankgirot = Agent::clearing("SESBA", "9900").filter(|_| is_bankgiro);
        let bank = bankgirot.as_ref().or(bank).ok_or_else(|| other.fault(Fault::AccountWithoutBank))?;
        let want = phrase!("payment.account", "1 to 34 letters, digits, `-`, `.` and `/`");
        value::value(&id, want, |id| Account::other(bank, &without_spaces(id)))
    })
}
