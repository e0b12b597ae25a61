//! Fuzzes bank statements (camt.053), from the file to the state of a payment file.

use crate::target::Verdict;
use tally_chains::iso20022::payment;
use tally_settlement::camt::{self, Day, Key, Statement};

pub const DICTIONARY: &[&str] = &[
    "<Ntry>",
    "</Ntry>",
    "<TxDtls></TxDtls>",
    "<Btch><NbOfTxs>9</NbOfTxs><TtlAmt Ccy=\"EUR\">1</TtlAmt></Btch>",
    "<Chrgs><Amt Ccy=\"EUR\">999999999999999999.99999</Amt></Chrgs>",
    "<RvslInd>true</RvslInd>",
    "<RtrInf/>",
    "NOTPROVIDED",
    "CRDT",
    "DBIT",
    "ITBD",
    "9999-12-31",
    "&#27;",
    "<![CDATA[",
    "<!DOCTYPE a>",
    "\u{feff}",
];

/// Reads a file, and matches its bookings against a payment file.
pub fn file(content: &[u8]) -> Verdict {
    let pages = match camt::read(content) {
        Ok(pages) => pages,
        Err(error) => {
            assert_printable(&error.to_string().replace(['\n', '\r', '\t'], " "));
            return Verdict::from_message(&error.to_string());
        }
    };
    let statements: Vec<_> = pages.chunks(1).filter_map(Statement::assemble).collect();
    let entries: Vec<_> = statements.iter().flat_map(|statement| &statement.entries).collect();
    let spans: Vec<_> = statements.iter().map(|statement| statement.span.clone()).collect();
    let total = entries.iter().map(|(entry, _)| entry.amount.units).sum();
    camt::continuity(&spans, total).iter().flat_map(|found| &found.doubts).for_each(|doubt| assert_printable(doubt));

    let bookings = entries.iter().flat_map(|(entry, bookings)| bookings.iter().map(|b| (entry.clone(), b.clone())));
    let bookings: Vec<_> = bookings.collect();
    let signed = payment(PAYMENT.as_bytes()).unwrap();
    let mut tallies = Vec::new();
    for (key, order) in camt::orders(&signed) {
        let mut own: Vec<_> = bookings.iter().filter(|(_, b)| Key::of(b).as_ref() == Some(&key)).cloned().collect();
        let orders = [(1, Day(0), order.clone())];
        let matched = camt::match_bookings(&orders, &own);
        matched.alerts.iter().for_each(|(_, _, detail)| assert_printable(detail));
        let tally = matched.tallies[0].clone();
        own.reverse();
        assert_eq!(camt::match_bookings(&orders, &own).tallies[0], tally, "the order of bookings matters");
        tallies.push((order, tally));
    }
    Verdict::Accepted(format!("{} bookings, {:?}", bookings.len().min(9), camt::progress(&tallies).state))
}

fn assert_printable(text: &str) {
    assert!(!text.contains(char::is_control), "{text:?} has a control character");
}

/// The payroll that the samples book and return.
const PAYMENT: &str = "<Document xmlns='urn:iso:std:iso:20022:tech:xsd:pain.001.001.09'><CstmrCdtTrfInitn><GrpHdr>
    <MsgId>M</MsgId><CreDtTm>2030-03-01T09:00:00</CreDtTm><NbOfTxs>1</NbOfTxs><InitgPty><Nm>Payer</Nm></InitgPty>
    </GrpHdr><PmtInf><PmtInfId>WAGES</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt><Dt>2030-03-01</Dt></ReqdExctnDt>
    <Dbtr><Nm>Payer</Nm></Dbtr><DbtrAcct><Id><IBAN>DE89370400440532013000</IBAN></Id></DbtrAcct>
    <CdtTrfTxInf><PmtId><EndToEndId>WAGE-1</EndToEndId></PmtId><Amt><InstdAmt Ccy='EUR'>250</InstdAmt></Amt>
    <Cdtr><Nm>Anna</Nm></Cdtr><CdtrAcct><Id><IBAN>NL91ABNA0417164300</IBAN></Id></CdtrAcct></CdtTrfTxInf>
    </PmtInf></CstmrCdtTrfInitn></Document>";

/// One with the elements of version 02, and one with those of later versions.
pub fn files() -> Vec<Vec<u8>> {
    let all = [
        include_str!("../../../tools/settlement/tests/samples/camt.053.001.02.xml"),
        include_str!("../../../tools/settlement/tests/samples/camt.053.001.08.xml"),
    ];
    all.map(|text| text.as_bytes().to_vec()).into()
}
