//! Finds parts of a payment inside elements whose content does not affect the facts. A program that searches a file for
//! an element by its name would act on them, although no rule has seen them.

use super::fault::{BadPayment, Fault};
use super::tree::Element;
use std::collections::BTreeSet;

/// The elements that say what is paid, from where, to where and how. The schemas of versions 03, 09 and 11 allow none
/// of them inside an informational element. They do allow `Amt`, `Dbtr` and `Cdtr` there, in remittance information.
const PAYMENT_PARTS: &str = "Document CstmrCdtTrfInitn GrpHdr MsgId NbOfTxs CtrlSum FwdgAgt \
    PmtInf PmtInfId PmtMtd PmtTpInf InstrPrty ReqdExctnDt ChrgBr ChrgsAcct ChrgsAcctAgt \
    DbtrAcct DbtrAgt DbtrAgtAcct InstrForDbtrAgt CdtrAcct CdtrAgt CdtrAgtAcct InstrForCdtrAgt \
    CdtTrfTxInf PmtId EndToEndId InstdAmt EqvtAmt XchgRateInf ChqInstr SplmtryData \
    IntrmyAgt1 IntrmyAgt1Acct IntrmyAgt2 IntrmyAgt2Acct IntrmyAgt3 IntrmyAgt3Acct \
    IBAN Prxy FinInstnId BrnchId BIC BICFI ClrSysMmbId MmbId";

/// The only other elements that contain parts of a payment: a transfer's amount, and an account's identifier.
const WRAPPERS: [&str; 2] = ["Amt", "Id"];

/// Refuses a part of a payment that is inside anything but such parts and their wrappers. Recursion is bounded by
/// [`super::DEPTH_MAX`].
pub(super) fn check(document: Element<'_>) -> Result<(), BadPayment> {
    check_part(&PAYMENT_PARTS.split(' ').collect(), document)
}

fn check_part(parts: &BTreeSet<&str>, part: Element<'_>) -> Result<(), BadPayment> {
    part.children().try_for_each(|child| {
        if parts.contains(child.name) || WRAPPERS.contains(&child.name) {
            check_part(parts, child)
        } else {
            reject_parts(parts, child)
        }
    })
}

fn reject_parts(parts: &BTreeSet<&str>, element: Element<'_>) -> Result<(), BadPayment> {
    element.children().try_for_each(|child| {
        if parts.contains(child.name) {
            Err(child.fault(Fault::Unknown { element: child.name.to_owned(), within: element.name.to_owned() }))
        } else {
            reject_parts(parts, child)
        }
    })
}
