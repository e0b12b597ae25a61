//! Reads an `Ntry` element, and splits it into the transfers and batches that it books.

use super::charges::Charges;
use super::value::{self, Day, Money, fingerprint, has_code, printable, reference};
use super::xml::Element;
use super::{BadStatement, account};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Which way money has moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Direction {
    /// It has left the account.
    Debit,
    /// It has come back, and the bank marks that as a return or a reversal.
    Return,
    /// It has arrived, without such a mark.
    Credit,
}

/// The part of an entry that concerns one transfer or one batch. References are in upper case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Booking {
    pub(super) direction: Direction,
    pub(super) end_to_end_id: Option<String>,
    pub(super) block_id: Option<String>,
    pub(super) message_id: Option<String>,
    pub(super) creditor: Option<String>,
    /// The amounts that the payment file may have stated, the most likely first. There is at least one.
    pub(super) amounts: Vec<Money>,
    /// The code of a return's reason.
    pub(super) reason: Option<String>,
    /// The creditors in a batch's details, if those lack amounts or transfers. Release 0.3.0 did not store them.
    #[serde(default)]
    pub(super) batch_creditors: BTreeSet<String>,
}

impl Booking {
    /// The IBANs that a debit has paid, as far as the statement names them. In a return, banks may swap the parties.
    pub fn paid_ibans(&self) -> impl Iterator<Item = &str> {
        let named = self.creditor.iter().chain(&self.batch_creditors).map(String::as_str);
        named.filter(|name| self.direction == Direction::Debit && account::is_iban(name))
    }
}

/// An entry with the status `BOOK`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct BookedEntry {
    pub(super) day: Option<Day>,
    /// Negative for a debit.
    pub(super) amount: Money,
    /// `AcctSvcrRef`. `NtryRef` is not used, because many banks number it anew in each statement.
    pub(super) reference: Option<String>,
    pub(super) bookings: Vec<Booking>,
}

/// A booking, with the charges that its own element lists.
struct Part {
    booking: Booking,
    charges: Charges,
}

impl BookedEntry {
    /// Returns `None` for an entry that is pending or only informative.
    pub(super) fn read(entry: &Element) -> Result<Option<Self>, BadStatement> {
        // The status is text up to version 06, and `Cd` or `Prtry` from version 07 on.
        let status = entry.required("Sts")?;
        if !status.at("Cd").unwrap_or(status).text().eq_ignore_ascii_case("BOOK") {
            return Ok(None);
        }
        let amount = Money::read(entry.required("Amt")?)?;
        // The indicator of a reversal is that of the reversal itself, and not of the original entry.
        let sign = value::sign(entry.required("CdtDbtInd")?)?;
        let is_return = value::flag(entry, "RvslInd")? == Some(true) || has_return_code(entry);
        let charges = Charges::read(entry, &amount.currency)?;
        let reader = Reader { entry, amount: &amount, sign, is_return, charges };
        let mut bookings = reader.bookings()?;
        bookings.sort();
        let own_reference = |path| entry.text_at(path).and_then(reference);
        Ok(Some(Self {
            day: entry.at("BookgDt").or_else(|| entry.at("ValDt")).map(Day::read).transpose()?,
            reference: own_reference("AcctSvcrRef").or_else(|| own_reference("NtryDtls/TxDtls/Refs/AcctSvcrRef")),
            amount: Money { units: sign * amount.units, ..amount },
            bookings,
        }))
    }

    /// What two statements have in common if both contain this entry, even in different versions of the format.
    pub(super) fn fingerprint(&self) -> String {
        let ids = self.bookings.iter().filter_map(|b| b.end_to_end_id.as_ref().or(b.block_id.as_ref()));
        fingerprint(&(self.day, &self.amount, &self.reference, ids.collect::<Vec<_>>()))
    }
}

struct Reader<'a> {
    entry: &'a Element,
    amount: &'a Money,
    sign: i128,
    is_return: bool,
    charges: Charges,
}

impl Reader<'_> {
    fn bookings(&self) -> Result<Vec<Booking>, BadStatement> {
        let mut parts = Vec::new();
        for details in self.entry.all("NtryDtls") {
            parts.extend(self.parts(details)?);
        }
        if parts.len() != 1 && (parts.is_empty() || parts.iter().any(|part| part.booking.amounts.is_empty())) {
            parts = vec![Part { booking: self.anonymous(Vec::new()), charges: Charges::default() }];
        }
        // Banks list the same charges on the entry, on its transactions, or on both.
        let of_parts = parts.iter().map(|part| part.charges).fold(Charges::default(), Charges::plus);
        let charges = if self.charges.gross > of_parts.gross { self.charges } else { of_parts };
        let mut bookings: Vec<_> = parts.into_iter().map(|part| part.booking).collect();
        if let [only] = bookings.as_mut_slice() {
            let instructed = self.entry.at("AmtDtls/InstdAmt/Amt").map(Money::read).transpose()?;
            if only.amounts.is_empty() {
                only.amounts.push(self.amount.clone());
            }
            if let Some(instructed) = instructed {
                only.amounts.retain(|amount| amount.currency != instructed.currency);
                only.amounts.insert(0, instructed);
            } else {
                self.add_amount_without(charges, only);
            }
        }
        // The details must explain a debit. Otherwise a signed transfer could hide a larger amount.
        let charged = charges.net.max(0);
        match self.unexplained(&bookings).filter(|_| self.sign < 0) {
            Some(rest) if rest > charged => {
                bookings.push(self.anonymous(vec![Money { units: rest - charged, ..self.amount.clone() }]));
            }
            Some(rest) if rest < -charges.gross => bookings = vec![self.anonymous(vec![self.amount.clone()])],
            _ => {}
        }
        Ok(bookings)
    }

    /// The entry's amount less that of its bookings. `None` if one of them has no amount in the account's currency.
    fn unexplained(&self, bookings: &[Booking]) -> Option<i128> {
        bookings.iter().try_fold(self.amount.units, |rest, booking| {
            let amount = booking.amounts.iter().find(|amount| amount.currency == self.amount.currency)?;
            Some(if booking.direction == Direction::Debit { rest - amount.units } else { rest + amount.units })
        })
    }

    /// The transactions of one `NtryDtls` if it lists all of them with their amounts, and otherwise its batch.
    fn parts(&self, details: &Element) -> Result<Vec<Part>, BadStatement> {
        let batch = details.at("Btch");
        let parts = details.all("TxDtls").map(|transaction| self.transaction(transaction, batch));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        let count = batch.and_then(|batch| batch.text_at("NbOfTxs")?.parse::<usize>().ok());
        let has_amounts = parts.len() == 1 || parts.iter().all(|part| !part.booking.amounts.is_empty());
        if !parts.is_empty() && has_amounts && count.is_none_or(|count| count <= parts.len()) {
            return Ok(parts);
        }
        let shared = |of: fn(&Booking) -> &Option<String>| {
            let first = of(&parts.first()?.booking);
            first.clone().filter(|_| parts.iter().all(|part| of(&part.booking) == first))
        };
        let total = batch.and_then(|batch| batch.at("TtlAmt")).map(Money::read).transpose()?;
        let mut booking = Booking {
            block_id: id(batch, "PmtInfId").or_else(|| shared(|booking| &booking.block_id)),
            message_id: id(batch, "MsgId").or_else(|| shared(|booking| &booking.message_id)),
            batch_creditors: parts.iter().flat_map(|part| part.booking.paid_ibans()).map(String::from).collect(),
            ..self.anonymous(total.map(|total| self.at_most_credited(total)).into_iter().collect())
        };
        if self.sign > 0 && parts.iter().any(|part| part.booking.direction == Direction::Return) {
            booking.direction = Direction::Return;
        }
        Ok(if batch.is_none() && parts.is_empty() {
            Vec::new()
        } else {
            vec![Part { booking, charges: Charges::default() }]
        })
    }

    /// The return of one transfer may quote the total of its batch. That must not count as the return of all of them.
    fn at_most_credited(&self, total: Money) -> Money {
        let credited = self.amount.units + self.charges.gross;
        let is_overstated = self.sign > 0 && total.currency == self.amount.currency && total.units > credited;
        if is_overstated { self.amount.clone() } else { total }
    }

    fn transaction(&self, transaction: &Element, batch: Option<&Element>) -> Result<Part, BadStatement> {
        // A transaction has its own `Amt` and `CdtDbtInd` from version 03 on.
        let sign = transaction.at("CdtDbtInd").map_or(Ok(self.sign), value::sign)?;
        let is_return = self.is_return || transaction.at("RtrInf").is_some() || has_return_code(transaction);
        let mut amounts: Vec<Money> = Vec::new();
        for path in ["AmtDtls/InstdAmt/Amt", "AmtDtls/TxAmt/Amt", "Amt"] {
            // Some banks write zero in place of an amount that they do not report.
            let amount = transaction.at(path).map(Money::read).transpose()?.filter(|amount| amount.units > 0);
            let amount = amount.filter(|amount| amounts.iter().all(|known| known.currency != amount.currency));
            amounts.extend(amount);
        }
        let references = transaction.at("Refs");
        let mut booking = Booking {
            direction: direction(sign, is_return),
            end_to_end_id: id(references, "EndToEndId"),
            block_id: id(references, "PmtInfId").or_else(|| id(batch, "PmtInfId")),
            message_id: id(references, "MsgId").or_else(|| id(batch, "MsgId")),
            creditor: transaction.at("RltdPties/CdtrAcct").and_then(account::read),
            amounts,
            reason: transaction.text_at("RtrInf/Rsn/Cd").map(printable),
            batch_creditors: BTreeSet::new(),
        };
        let charges = Charges::read(transaction, &self.amount.currency)?;
        if sign > 0 || transaction.at("AmtDtls/InstdAmt").is_none() {
            self.add_amount_without(charges, &mut booking);
        }
        Ok(Part { booking, charges })
    }

    /// Adds the amount before charges as another reading. Few statements say whether an amount includes them.
    fn add_amount_without(&self, charges: Charges, booking: &mut Booking) {
        let booked = booking.amounts.iter().find(|amount| amount.currency == self.amount.currency);
        let change = if booking.direction == Direction::Debit { -charges.net } else { charges.net };
        let net = booked.map(|amount| Money { units: amount.units + change, ..amount.clone() });
        let net = net.filter(|net| net.units > 0 && !booking.amounts.contains(net));
        booking.amounts.extend(net);
    }

    fn anonymous(&self, amounts: Vec<Money>) -> Booking {
        let direction = direction(self.sign, self.is_return);
        Booking {
            direction,
            end_to_end_id: None,
            block_id: None,
            message_id: None,
            creditor: None,
            amounts,
            reason: None,
            batch_creditors: BTreeSet::new(),
        }
    }
}

fn direction(sign: i128, is_return: bool) -> Direction {
    match (sign < 0, is_return) {
        (true, _) => Direction::Debit,
        (false, true) => Direction::Return,
        (false, false) => Direction::Credit,
    }
}

/// Whether the bank transaction code is that of a returned (`RRTN`) or cancelled (`RPCR`) payment.
fn has_return_code(element: &Element) -> bool {
    ["RRTN", "RPCR"].iter().any(|code| has_code(element, "BkTxCd/Domn/Fmly/SubFmlyCd", code))
}

fn id(parent: Option<&Element>, name: &str) -> Option<String> {
    reference(&parent?.text_at(name)?.to_uppercase())
}
