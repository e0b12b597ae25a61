//! Reads a `Stmt` element: its account, its balances, and its place in a paginated statement.

use super::entry::BookedEntry;
use super::value::{self, Day, Money, fingerprint, has_code, printable};
use super::xml::{self, Element};
use super::{BadStatement, account};
use serde::{Deserialize, Serialize};

/// One `Stmt` element. Most statements have a single page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The account's IBAN or other name.
    pub account: String,
    /// The currency of the balances and entries.
    pub currency: String,
    /// The bank's ID of the statement.
    pub id: String,
    /// The statement's sequence number.
    pub sequence: Option<u64>,
    /// The page's number, from 1.
    pub number: u32,
    pub(super) is_last: bool,
    /// Whether the number counts the pages of a message, which can hold the statements of several accounts.
    pub(super) counts_messages: bool,
    pub(super) created: String,
    /// The start of the period, if the bank states it.
    pub(super) from: Option<Day>,
    pub(super) opening: Option<Balance>,
    pub(super) closing: Option<Balance>,
    /// The booked entries, sorted.
    pub(super) entries: Vec<BookedEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Balance {
    pub(super) amount: Money,
    pub(super) day: Day,
    pub(super) is_interim: bool,
}

impl Page {
    /// Identifies the page by what the bank calls it. It includes the date, because some banks reuse their IDs.
    pub fn name(&self) -> String {
        let day = self.closing.as_ref().or(self.opening.as_ref()).map(|balance| balance.day);
        fingerprint(&(&self.account, &self.currency, &self.id, self.sequence, self.number, day))
    }

    /// Identifies the page by its name and content. A second download has the same digest.
    pub fn digest(&self) -> String {
        let amounts = [&self.opening, &self.closing].map(|balance| balance.as_ref().map(|balance| &balance.amount));
        let mut entries: Vec<_> = self.entries.iter().map(BookedEntry::fingerprint).collect();
        entries.sort();
        fingerprint(&(self.name(), amounts, entries))
    }
}

/// Reads every page in a file.
///
/// # Errors
/// [`BadStatement`] if the file is not a camt.053, exceeds a limit, or has an invalid value that matching needs.
pub fn read(content: &[u8]) -> Result<Vec<Page>, BadStatement> {
    let mut pages = Vec::new();
    for message in xml::messages(content)? {
        message.required("Stmt")?;
        let pagination = message.at("GrpHdr/MsgPgntn");
        let created = message.text_at("GrpHdr/CreDtTm");
        for statement in message.all("Stmt") {
            pages.push(page(statement, pagination, created)?);
        }
    }
    Ok(pages)
}

fn page(statement: &Element, of_message: Option<&Element>, created: Option<&str>) -> Result<Page, BadStatement> {
    let account = statement.required("Acct")?;
    let name = account::read(account).ok_or_else(|| account.fault("`Acct` has no `IBAN` or other `Id`".into()))?;
    // `StmtPgntn` exists from version 03 on.
    let own = statement.at("StmtPgntn");
    let (number, is_last) = own.or(of_message).map_or(Ok((1, true)), pagination)?;
    let (opening, closing) = balances(statement)?;
    if is_last && closing.is_none() {
        return Err(statement.fault("the statement has no closing booked balance (`CLBD`)".into()));
    }
    let mut currency = closing.as_ref().or(opening.as_ref()).map(|balance| balance.amount.currency.clone());
    let mut check_currency = |element: &Element, amount: &Money| {
        let expected = currency.get_or_insert_with(|| amount.currency.clone());
        if *expected == amount.currency {
            return Ok(());
        }
        Err(element.fault(format!("the statement is in {expected}, but has an amount in {}", amount.currency)))
    };
    opening.iter().try_for_each(|balance| check_currency(statement, &balance.amount))?;
    let mut entries = Vec::new();
    for element in statement.all("Ntry") {
        if let Some(entry) = BookedEntry::read(element)? {
            check_currency(element, &entry.amount)?;
            entries.push(entry);
        }
    }
    entries.sort();
    let sequence = statement.text_at("ElctrncSeqNb").or_else(|| statement.text_at("LglSeqNb"));
    Ok(Page {
        account: name,
        currency: currency.unwrap_or_else(|| printable(account.text_at("Ccy").unwrap_or_default())),
        id: printable(statement.required("Id")?.text()),
        sequence: sequence.and_then(|text| text.parse().ok()),
        number,
        is_last,
        counts_messages: own.is_none(),
        created: printable(statement.text_at("CreDtTm").or(created).unwrap_or_default()),
        from: statement.at("FrToDt/FrDtTm").map(Day::read).transpose()?,
        opening,
        closing,
        entries,
    })
}

fn pagination(element: &Element) -> Result<(u32, bool), BadStatement> {
    let number = element.required("PgNb")?;
    let number: u32 = number.text().parse().map_err(|_| number.invalid("a page number"))?;
    Ok((number.max(1), value::flag(element, "LastPgInd")?.unwrap_or(true)))
}

/// The opening and the closing booked balance. An interim balance stands in for one that is missing.
fn balances(statement: &Element) -> Result<(Option<Balance>, Option<Balance>), BadStatement> {
    let of_type = |code: &str| {
        let elements = statement.all("Bal").filter(|balance| has_code(balance, "Tp/CdOrPrtry/Cd", code));
        let mut all = elements.map(|element| balance(element, code)).collect::<Result<Vec<_>, _>>()?;
        all.sort_by_key(|balance| balance.day);
        Ok::<_, BadStatement>(all.into_iter())
    };
    let mut interim = of_type("ITBD")?;
    let closing = of_type("CLBD")?.next_back().or_else(|| interim.next_back());
    // `PRCD` is the closing balance of the previous statement, and has that statement's date.
    let previous = of_type("PRCD")?.next().map(|balance| Balance { day: balance.day.next(), ..balance });
    let opening = of_type("OPBD")?.next().or(previous).or_else(|| interim.next());
    Ok((opening, closing))
}

fn balance(element: &Element, code: &str) -> Result<Balance, BadStatement> {
    let mut amount = Money::read(element.required("Amt")?)?;
    amount.units *= value::sign(element.required("CdtDbtInd")?)?;
    let is_interim = code == "ITBD" || has_code(element, "Tp/SubTp/Cd", "INTM");
    Ok(Balance { amount, day: Day::read(element.required("Dt")?)?, is_interim })
}
