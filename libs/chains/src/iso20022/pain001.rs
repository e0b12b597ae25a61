//! Turns the tree of elements into the facts of a payment file. The names are those of the standard.
//!
//! A *block* is a `PmtInf` element: the transfers that share a debtor account and an execution date. An *agent* is a
//! bank.

use super::fault::{BadPayment, Fault, excerpt};
use super::fields::{Fields, unsupported_attribute};
use super::parties::{PARTY_INFORMATIONAL, account, agent, agent_in_words, party};
use super::terms::Terms;
use super::tree::Element;
use super::value::{self, Decimal};
use tally_domain::facts::{Amount, CreditTransfer, PaymentBlock, PaymentFacts};
use tally_domain::{Currency, Edition, EditionRule, phrase};

/// Maximum number of transfers in a file. The approval text has one line per transfer, and should fit the default gRPC
/// client limit of 4 MiB.
pub const TRANSFERS_MAX: usize = 25_000;

/// Maximum number of transfers in edition 1.
pub(super) const FIRST_EDITION_TRANSFERS_MAX: u64 = 256;

/// The common prefix of the standard's namespaces.
const NAMESPACE: &str = "urn:iso:std:iso:20022:tech:xsd:pain.001.";

/// The namespace of the Swiss banks' subset of version 03.
const SWISS_NAMESPACE: &str = "http://www.six-interbank-clearing.com/de/pain.001.001.03.ch.02.xsd";

/// Other attributes that the root may have: they say where a schema is.
const SCHEMA_HINTS: [&str; 2] = ["xsi:schemaLocation", "xsi:noNamespaceSchemaLocation"];

/// The supported versions of pain.001, grouped by the element names that they use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Version {
    /// 03: `BIC`, and a date of execution.
    V03,
    /// 09 and 11: `BICFI`, and a date or a time of execution.
    V09OrV11,
}

impl Version {
    pub(super) fn bic_element(self) -> &'static str {
        match self {
            Self::V03 => "BIC",
            Self::V09OrV11 => "BICFI",
        }
    }

    /// The name of the same element in the other versions.
    pub(super) fn other_bic_element(self) -> &'static str {
        match self {
            Self::V03 => Self::V09OrV11.bic_element(),
            Self::V09OrV11 => Self::V03.bic_element(),
        }
    }
}

/// Reads `Document`.
pub(super) fn facts(edition: Edition, mut document: Element<'_>) -> Result<PaymentFacts, BadPayment> {
    let version = version(&document)?;
    document.attributes = &[];
    let initiation = Fields::read(document, |document| document.required("CstmrCdtTrfInitn"))?;
    Fields::read(initiation, |initiation| {
        let header = header(initiation.required("GrpHdr")?)?;
        let mut reader = Reader { edition, version, running: RunningTotals::default() };
        let blocks = initiation.one_or_more("PmtInf")?.into_iter().map(|block| reader.block(block));
        let blocks = blocks.collect::<Result<Vec<_>, _>>()?;
        let RunningTotals { currency: Some(currency), count, sum } = reader.running else {
            return Err(initiation.missing("CdtTrfTxInf"));
        };
        header.totals.check(currency, count, sum)?;
        let Header { message_id, created, initiator, .. } = header;
        Ok(PaymentFacts { message_id, created, initiator, currency, total: Amount::from(sum), blocks })
    })
}

fn version(document: &Element<'_>) -> Result<Version, BadPayment> {
    let namespace_error = |found: &str| document.fault(Fault::Namespace { found: excerpt(found) });
    if document.name != "Document" {
        return Err(namespace_error(document.name));
    }
    let mut version = None;
    for (name, value) in document.attributes {
        if name == "xmlns" {
            version = match value.strip_prefix(NAMESPACE) {
                // 002.03 and 003.03 are the German banks' subsets.
                Some("001.03" | "002.03" | "003.03") => Some(Version::V03),
                Some("001.09" | "001.11") => Some(Version::V09OrV11),
                _ if value == SWISS_NAMESPACE => Some(Version::V03),
                _ => return Err(namespace_error(value)),
            };
        } else if !SCHEMA_HINTS.contains(&name.as_str()) {
            return Err(unsupported_attribute(document, name));
        }
    }
    version.ok_or_else(|| namespace_error("no namespace"))
}

struct Header {
    message_id: String,
    created: String,
    initiator: String,
    totals: Totals,
}

fn header(element: Element<'_>) -> Result<Header, BadPayment> {
    Fields::read(element, |header| {
        let message_id = value::id(&header.required("MsgId")?)?;
        let created = value::date_time(&header.required("CreDtTm")?)?;
        let count = value::count(&header.required("NbOfTxs")?)?;
        let totals = Totals::read(header, Some(count))?;
        let initiator = party(header.required("InitgPty")?)?.unwrap_or_default();
        // InitnSrc is which program made the file, Authstn how its sender's own people have approved it.
        header.skip_informational(&["InitnSrc", "Authstn"])?;
        Ok(Header { message_id, created, initiator, totals })
    })
}

/// The totals that the file states for the transfers of a group or block.
struct Totals {
    within: String,
    line: usize,
    count: Option<u64>,
    sum: Option<Decimal>,
}

impl Totals {
    fn read(fields: &mut Fields<'_>, count: Option<u64>) -> Result<Self, BadPayment> {
        let sum = fields.optional("CtrlSum")?.as_ref().map(value::sum).transpose()?;
        Ok(Self { within: fields.name(), line: fields.line(), count, sum })
    }

    fn check(&self, currency: Currency, counted: u64, added: u128) -> Result<(), BadPayment> {
        let within = || self.within.clone();
        if let Some(stated) = self.count.filter(|stated| *stated != counted) {
            return Err(Fault::Count { within: within(), stated, counted }.at(self.line));
        }
        match &self.sum {
            Some(sum) if sum.minor_units(currency.decimals()) != Some(added) => {
                let stated = sum.source_text.clone();
                let added = currency.format_amount(&Amount::from(added));
                Err(Fault::Sum { within: within(), stated, added }.at(self.line))
            }
            _ => Ok(()),
        }
    }
}

/// Running totals of the transfers read so far.
#[derive(Default)]
struct RunningTotals {
    currency: Option<Currency>,
    count: u64,
    sum: u128,
}

impl RunningTotals {
    /// Checks that the currency equals that of the file's first transfer.
    fn check_currency(&mut self, currency: Currency, element: &Element<'_>) -> Result<(), BadPayment> {
        let first = *self.currency.get_or_insert(currency);
        if first == currency {
            return Ok(());
        }
        Err(element.fault(Fault::TwoCurrencies { first: first.code(), other: currency.code() }))
    }
}

struct Reader {
    edition: Edition,
    version: Version,
    running: RunningTotals,
}

impl Reader {
    fn block(&mut self, element: Element<'_>) -> Result<PaymentBlock, BadPayment> {
        Fields::read(element, |block| {
            let id = value::id(&block.required("PmtInfId")?)?;
            let transfer = phrase!("payment.method", "only transfers (`TRF` and `TRA`) are supported; cheques are not");
            value::one_of(&block.required("PmtMtd")?, &["TRF", "TRA"], transfer)?;
            let count = block.optional("NbOfTxs")?.as_ref().map(value::count).transpose()?;
            let totals = Totals::read(block, count)?;
            let terms = Terms::read(block, self.version)?;
            let execution = self.execution(block.required("ReqdExctnDt")?)?;
            let debtor_name = party(block.required("Dbtr")?)?.unwrap_or_default();
            let debtor_account = block.required("DbtrAcct")?;
            let bank = agent(self.edition, self.version, block.optional("DbtrAgt")?)?;
            let (debtor, debtor_currency) = account(self.edition, debtor_account, bank.as_ref())?;
            // Whether the debits are booked as one, and for whom the debtor pays.
            block.skip_informational(&["BtchBookg", "UltmtDbtr"])?;
            let RunningTotals { count, sum, .. } = self.running;
            let elements = block.one_or_more("CdtTrfTxInf")?;
            let mut transfers = crate::buffer::with_room(elements.len().min(TRANSFERS_MAX));
            for element in elements {
                transfers.push(self.transfer(element, &terms)?);
            }
            if let Some(currency) = self.running.currency {
                totals.check(currency, self.running.count - count, self.running.sum - sum)?;
            }
            Ok(PaymentBlock { id, debtor_name, debtor, debtor_currency, execution_date: execution, transfers })
        })
    }

    fn execution(&self, element: Element<'_>) -> Result<String, BadPayment> {
        match self.version {
            Version::V03 if element.children().any(|e| matches!(e.name, "Dt" | "DtTm")) => {
                Err(element.fault(Fault::DateInElement))
            }
            Version::V03 => value::date(&element),
            Version::V09OrV11 if element.has_text() && element.children().next().is_none() => {
                Err(element.fault(Fault::BareDate { given: excerpt(element.text.trim()) }))
            }
            Version::V09OrV11 => Fields::read(element, |choice| match choice.optional("DtTm")? {
                Some(time) => value::date_time(&time),
                None => value::date(&choice.required("Dt")?),
            }),
        }
    }

    fn transfer(&mut self, element: Element<'_>, block: &Terms) -> Result<CreditTransfer, BadPayment> {
        Fields::read(element, |transfer| {
            let end_to_end_id = Fields::read(transfer.required("PmtId")?, |ids| {
                ids.skip_informational(&["InstrId", "UETR"])?;
                value::id(&ids.required("EndToEndId")?)
            })?;
            let terms = Terms::read(transfer, self.version)?.inherit_from(block)?;
            // EqvtAmt, an amount in another currency than that of the transfer, is not read.
            let amount = Fields::read(transfer.required("Amt")?, |amount| amount.required("InstdAmt"))?;
            let amount = self.add(&amount)?;
            let bank_element = transfer.optional("CdtrAgt")?;
            let words = bank_element.as_ref().map(agent_in_words);
            let bank = agent(self.edition, self.version, bank_element)?;
            let bank_in_words = words.filter(|words| bank.is_none() && !words.is_empty());
            let creditor_name = Fields::read(transfer.required("Cdtr")?, |creditor| {
                let name = value::name(&creditor.required("Nm")?)?;
                creditor.skip_informational(&PARTY_INFORMATIONAL)?;
                Ok(name)
            })?;
            let (creditor, creditor_currency) = account(self.edition, transfer.required("CdtrAcct")?, bank.as_ref())?;
            transfer.skip_informational(&["UltmtDbtr", "UltmtCdtr", "Purp", "RgltryRptg", "RltdRmtInf", "RmtInf"])?;
            Ok(CreditTransfer {
                end_to_end_id,
                amount,
                creditor_name,
                creditor,
                bank,
                bank_in_words,
                creditor_currency,
                terms,
            })
        })
    }

    fn add(&mut self, element: &Element<'_>) -> Result<Amount, BadPayment> {
        let (currency, amount) = value::amount(element)?;
        self.running.check_currency(currency, element)?;
        self.running.count += 1;
        if self.edition.lacks(EditionRule::DetachedFiles) && self.running.count > FIRST_EDITION_TRANSFERS_MAX {
            return Err(element.fault(Fault::TransfersNeedEdition));
        }
        if self.running.count > TRANSFERS_MAX as u64 {
            return Err(element.fault(Fault::TooManyTransfers));
        }
        // This never saturates. An amount has at most 21 digits in minor units, so 25,000 of them sum to at most 26
        // digits, and a `u128` holds 38.
        self.running.sum = self.running.sum.saturating_add(amount);
        Ok(Amount::from(amount))
    }
}
