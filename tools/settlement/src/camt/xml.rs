//! Reads a file into trees of the elements that matching needs, and says what a file in another format is.
//!
//! The reader of payment files refuses everything that it does not know, because it decides what is signed. This one
//! skips it, and ignores namespaces, because banks add wrappers and extensions, and the versions share their names.

use super::BadStatement;
use super::value::printable;
use quick_xml::Reader;
use quick_xml::events::{BytesRef, BytesStart, Event};
use tally_chains::iso20022::{Fault, read_text};
use tally_domain::text::strip_bom;

/// Maximum file size. It holds the details of the largest payment file, 25,000 transfers, at 2.5 KiB each.
pub const FILE_MAX_BYTES: usize = 64 << 20;

/// Deepest nesting. Statements reach about 15 levels, and wrappers add a few.
pub const DEPTH_MAX: usize = 64;

/// Maximum number of elements that are kept, which bounds the memory. A transfer has about 20.
pub const ELEMENTS_MAX: usize = 1_000_000;

/// The element that contains the statements.
const MESSAGE: &str = "BkToCstmrStmt";

/// Other messages that users may mistake for a statement, by the element that contains them.
const OTHER_MESSAGES: [(&str, &str); 6] = [
    ("BkToCstmrAcctRpt", "an intraday account report (camt.052)"),
    ("BkToCstmrDbtCdtNtfctn", "a debit or credit notification (camt.054)"),
    ("CstmrPmtStsRpt", "a payment status report (pain.002)"),
    ("CstmrCdtTrfInitn", "a payment file (pain.001)"),
    ("BkToCstmrStmtV01", "a camt.053 of version 01"),
    ("OFX", "an OFX statement"),
];

/// An element with the children that are kept.
#[derive(Default)]
pub(super) struct Element {
    pub(super) name: Box<str>,
    line: usize,
    text: String,
    /// The attribute `Ccy`.
    pub(super) currency: Option<Box<str>>,
    children: Vec<Element>,
}

impl Element {
    /// The children with this name.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| &*child.name == name)
    }

    /// The first descendant at a path such as `Acct/Id`.
    pub(super) fn at(&self, path: &str) -> Option<&Self> {
        path.split('/').try_fold(self, |parent, name| parent.children.iter().find(|child| &*child.name == name))
    }

    pub(super) fn required(&self, path: &str) -> Result<&Self, BadStatement> {
        self.at(path).ok_or_else(|| self.fault(format!("`{}` has no `{path}`", self.name)))
    }

    pub(super) fn text(&self) -> &str {
        self.text.trim()
    }

    /// The text at a path, unless it is missing or empty.
    pub(super) fn text_at(&self, path: &str) -> Option<&str> {
        self.at(path).map(Self::text).filter(|text| !text.is_empty())
    }

    pub(super) fn fault(&self, fault: String) -> BadStatement {
        BadStatement::Invalid { line: self.line, fault }
    }

    /// The error for a text that does not have the expected form.
    pub(super) fn invalid(&self, expected: &str) -> BadStatement {
        self.fault(format!("`{}` is `{}`, but must be {expected}", self.name, printable(self.text())))
    }
}

/// Whether an element is read. The others are skipped with everything in them.
#[rustfmt::skip]
fn is_kept(name: &str) -> bool {
    matches!(
        name,
        "GrpHdr" | "MsgPgntn" | "StmtPgntn" | "PgNb" | "LastPgInd" | "CreDtTm" | "Stmt" | "Id" | "ElctrncSeqNb"
            | "LglSeqNb" | "FrToDt" | "FrDtTm" | "Acct" | "IBAN" | "Othr" | "Ccy" | "Svcr" | "FinInstnId" | "BIC"
            | "BICFI" | "ClrSysMmbId" | "ClrSysId" | "MmbId" | "Bal" | "Tp" | "CdOrPrtry" | "SubTp" | "Cd" | "Amt"
            | "CdtDbtInd" | "Dt" | "DtTm" | "Ntry" | "RvslInd" | "Sts" | "BookgDt" | "ValDt" | "AcctSvcrRef"
            | "BkTxCd" | "Domn" | "Fmly" | "SubFmlyCd" | "AmtDtls" | "InstdAmt" | "TxAmt" | "Chrgs" | "Rcrd"
            | "TtlChrgsAndTaxAmt" | "ChrgInclInd" | "NtryDtls" | "Btch" | "MsgId" | "PmtInfId" | "NbOfTxs" | "TtlAmt"
            | "TxDtls" | "Refs" | "EndToEndId" | "RltdPties" | "CdtrAcct" | "RtrInf" | "Rsn"
    )
}

/// The `BkToCstmrStmt` elements of a file, wherever they are. There is at least one.
pub(super) fn messages(content: &[u8]) -> Result<Vec<Element>, BadStatement> {
    if content.len() > FILE_MAX_BYTES {
        return Err(BadStatement::TooLarge);
    }
    refuse_binary(content)?;
    let text = match read_text(content) {
        // An editor has saved the file as UTF-8, and has left the declaration. The bytes are valid.
        Err(e) if matches!(e.fault, Fault::Misdeclared { .. }) => String::from_utf8_lossy(strip_bom(content)),
        Err(_) if !content.contains(&b'<') => String::from_utf8_lossy(content),
        other => other.map_err(BadStatement::Encoding)?,
    };
    let text = text.trim_start_matches('\u{feff}');
    if !text.trim_start().starts_with('<') && !text.contains(MESSAGE) {
        return Err(BadStatement::OtherFormat(describe_text(text)));
    }
    let mut reader = Reader::from_str(text);
    let mut trees = Trees { line: 1, ..Trees::default() };
    let mut counted = 0;
    loop {
        let offset = usize::try_from(reader.buffer_position()).unwrap_or(text.len());
        trees.line += text.as_bytes().get(counted..offset).unwrap_or_default().iter().filter(|b| **b == b'\n').count();
        counted = offset;
        match reader.read_event().map_err(|e| trees.malformed(&e.to_string()))? {
            Event::Start(tag) => trees.open(&tag)?,
            Event::Empty(tag) => {
                trees.open(&tag)?;
                trees.close();
            }
            Event::End(_) => trees.close(),
            Event::Text(text) => trees.append(&text.xml10_content()),
            Event::CData(text) => trees.append(&text.xml10_content()),
            Event::GeneralRef(reference) => trees.append_reference(&reference)?,
            Event::DocType(name) if name.xml10_content().to_ascii_lowercase().starts_with("html") => {
                return Err(BadStatement::OtherFormat("a web page"));
            }
            Event::DocType(_) => return Err(BadStatement::Doctype),
            Event::Decl(_) | Event::PI(_) | Event::Comment(_) => {}
            Event::Eof => return trees.finish(),
        }
    }
}

fn refuse_binary(content: &[u8]) -> Result<(), BadStatement> {
    match content {
        [b'P', b'K', 3 | 5, ..] => Err(BadStatement::Archive("ZIP")),
        [0x1f, 0x8b, ..] => Err(BadStatement::Archive("gzip")),
        [b'%', b'P', b'D', b'F', ..] => Err(BadStatement::OtherFormat("a PDF document")),
        _ => Ok(()),
    }
}

fn describe_text(text: &str) -> &'static str {
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    if text.trim().is_empty() {
        "empty"
    } else if has_line(":25:") || has_line(":60F:") {
        "a SWIFT MT940 statement"
    } else if text.trim_start().starts_with(['{', '[']) {
        "JSON"
    } else if text.contains([',', ';', '\t']) {
        "CSV or other text, and not XML"
    } else {
        "not XML"
    }
}

#[derive(Default)]
struct Trees {
    line: usize,
    /// The open elements that are kept, starting with a message.
    open: Vec<Element>,
    /// The number of open elements around the message.
    wrappers: usize,
    /// The number of open elements that are being skipped within the message.
    skipped: usize,
    kept: usize,
    messages: Vec<Element>,
    other_message: Option<&'static str>,
}

impl Trees {
    fn open(&mut self, tag: &BytesStart<'_>) -> Result<(), BadStatement> {
        if self.wrappers + self.open.len() + self.skipped >= DEPTH_MAX {
            return Err(BadStatement::TooDeep);
        }
        let name = tag.name().into_inner();
        let name = name.split_once(':').map_or(name, |(_, local)| local);
        if self.open.is_empty() && name != MESSAGE {
            self.wrappers += 1;
            let other = OTHER_MESSAGES.into_iter().find(|(element, _)| *element == name);
            self.other_message = self.other_message.or(other.map(|(_, description)| description));
        } else if !self.open.is_empty() && (self.skipped > 0 || !is_kept(name)) {
            self.skipped += 1;
        } else {
            self.kept += 1;
            if self.kept > ELEMENTS_MAX {
                return Err(BadStatement::TooLarge);
            }
            // The check for repeated attributes is left out, because its cost need not be linear.
            let currency =
                tag.attributes().with_checks(false).map_while(Result::ok).find(|a| a.key.into_inner() == "Ccy");
            let currency = currency.map(|attribute| attribute.value.trim().into());
            self.open.push(Element { name: name.into(), line: self.line, currency, ..Element::default() });
        }
        Ok(())
    }

    fn close(&mut self) {
        if self.skipped > 0 {
            self.skipped -= 1;
        } else if let Some(mut element) = self.open.pop() {
            element.children.shrink_to_fit();
            self.open.last_mut().map_or(&mut self.messages, |parent| &mut parent.children).push(element);
        } else {
            self.wrappers = self.wrappers.saturating_sub(1);
        }
    }

    fn append(&mut self, text: &str) {
        if let Some(element) = self.open.last_mut().filter(|_| self.skipped == 0) {
            element.text.push_str(if element.text.is_empty() { text.trim_start() } else { text });
        }
    }

    /// Resolves a predefined entity or a numeric character reference. No other entity can exist without a DTD.
    fn append_reference(&mut self, reference: &BytesRef<'_>) -> Result<(), BadStatement> {
        let name = reference.borrow().into_inner();
        match (quick_xml::escape::resolve_xml_entity(&name), reference.resolve_char_ref()) {
            (Some(text), _) => self.append(text),
            (None, Ok(Some(character))) => self.append(character.encode_utf8(&mut [0; 4])),
            _ if self.skipped > 0 => {}
            _ => return Err(self.malformed(&format!("`&{name};` is not defined"))),
        }
        Ok(())
    }

    fn finish(self) -> Result<Vec<Element>, BadStatement> {
        if self.wrappers + self.open.len() > 0 {
            let fault = "the file ends inside an element, so it is truncated".into();
            return Err(BadStatement::Invalid { line: self.line, fault });
        }
        if self.messages.is_empty() {
            return Err(BadStatement::OtherFormat(self.other_message.unwrap_or("XML without a `BkToCstmrStmt`")));
        }
        Ok(self.messages)
    }

    fn malformed(&self, message: &str) -> BadStatement {
        let fault = format!("the XML is damaged or truncated ({})", printable(message));
        BadStatement::Invalid { line: self.line, fault }
    }
}
