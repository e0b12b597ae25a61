//! Reads bytes into a tree of elements. Accepts only the subset of XML that all parsers interpret alike, with limits on
//! size and depth.

use super::encoding;
use super::fault::{BadPayment, EXCERPT_MAX_CHARS, Fault, excerpt};
use super::tree::{Element, Tree};
use quick_xml::Reader;
use quick_xml::errors::SyntaxError;
use quick_xml::events::{BytesDecl, BytesRef, BytesStart, Event};
use tally_domain::account::HiddenChar;
use tally_domain::{Phrase, phrase};

/// Maximum file size, which is the limit for detached content.
pub const FILE_MAX_BYTES: usize = tally_domain::detached::CONTENT_MAX_BYTES;

/// Deepest nesting. The deepest element of pain.001, in the lines of a structured remittance, is at 14.
pub const DEPTH_MAX: usize = 24;

/// Maximum number of elements and attributes, which bounds the tree's memory. In real files each takes over 20 bytes on
/// average.
pub const ELEMENTS_MAX: usize = FILE_MAX_BYTES / 16;

/// Longest namespace of the root, which every element is compared with. Those of the standard have under 100 bytes.
const NAMESPACE_MAX_BYTES: usize = 256;

/// Maximum number of namespace bindings in scope. Real files have one or two, and they are searched for every element.
const NAMESPACES_MAX: usize = 16;

/// The namespace of attributes about schemas (XML Schema, part 1, 2.6).
const SCHEMA_INSTANCE: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// White space of XML.
pub(super) const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

/// An element whose end tag is still to come.
struct OpenElement {
    /// Its index in the tree.
    index: usize,
    name: String,
    text: String,
    /// A construct that makes some parsers split the text.
    split_by: Option<Phrase>,
    /// The start and end offsets of its CDATA section within the text.
    cdata: Option<(usize, usize)>,
}

impl OpenElement {
    /// Rejects text that a comment or CDATA section splits. Some parsers read only the first part, and others join all
    /// parts.
    fn check_text(&self) -> Result<(), Fault> {
        let within = || self.name.clone();
        if let Some(what) = self.split_by.filter(|_| !self.text.trim_matches(SPACE).is_empty()) {
            return Err(Fault::SplitText { what, within: within() });
        }
        let outside = |(start, end): (usize, usize)| [self.text.get(..start), self.text.get(end..)];
        let has_outer_text =
            self.cdata.is_some_and(|span| outside(span).iter().flatten().any(|t| !t.trim_matches(SPACE).is_empty()));
        if has_outer_text {
            Err(Fault::SplitText { what: phrase!("xml.cdata", "CDATA section"), within: within() })
        } else {
            Ok(())
        }
    }
}

/// Parses a document, and passes its root element to `read_root`.
pub(super) fn read<T>(
    content: &[u8],
    read_root: impl FnOnce(Element<'_>) -> Result<T, BadPayment>,
) -> Result<T, BadPayment> {
    if content.len() > FILE_MAX_BYTES {
        return Err(Fault::Oversized.at(1));
    }
    let text = encoding::read(content)?;
    if let Some((offset, character)) = text.char_indices().find(|(_, c)| !is_xml_char(*c)) {
        return Err(Fault::Control { character: HiddenChar(character) }.at(1 + newlines(text.as_bytes().get(..offset))));
    }
    let mut reader = Reader::from_str(&text);
    let tree = Tree::with_capacity(ELEMENTS_MAX.min(text.len() / "<a/>".len()), text.len());
    let mut builder = TreeBuilder { tree, ..TreeBuilder::default() };
    let mut line = 1;
    let mut previous_offset = 0;
    loop {
        let offset = usize::try_from(reader.buffer_position()).unwrap_or(text.len());
        line += newlines(text.as_bytes().get(previous_offset..offset));
        previous_offset = offset;
        let done =
            reader.read_event().map_err(|e| syntax_fault(&e)).and_then(|event| builder.handle_event(event, line));
        match done.map_err(|fault| fault.at(line))? {
            Step::More => {}
            Step::End => break,
        }
    }
    read_root(builder.tree.root().ok_or_else(|| malformed(phrase!("xml.empty", "there is no element")).at(line))?)
}

/// The tree so far, and the elements that are open.
#[derive(Default)]
struct TreeBuilder {
    open: Vec<OpenElement>,
    tree: Tree,
    elements: usize,
    /// Whether anything has been read: a declaration may only come first.
    has_started: bool,
    /// The (prefix, namespace) bindings in scope, innermost last. The default namespace has an empty prefix.
    bindings: Vec<(String, String)>,
    /// For each open element, the number of namespace bindings that were in scope before it opened.
    binding_counts: Vec<usize>,
    /// The namespace of the root.
    namespace: Option<String>,
}

enum Step {
    More,
    End,
}

impl TreeBuilder {
    fn handle_event(&mut self, event: Event<'_>, line: usize) -> Result<Step, Fault> {
        let first = !std::mem::replace(&mut self.has_started, true);
        match event {
            Event::Start(tag) => self.open(&tag, line)?,
            Event::Empty(tag) => {
                self.open(&tag, line)?;
                self.close()?;
            }
            Event::End(_) => self.close()?,
            Event::Text(text) => self.text(&text.xml10_content())?,
            Event::GeneralRef(reference) => self.text(&character(&reference)?)?,
            Event::Decl(declaration) if first => check_declaration(&declaration)?,
            Event::Decl(_) => {
                return Err(malformed(phrase!("xml.late_declaration", "the XML declaration is not at the start")));
            }
            Event::DocType(_) => return Err(Fault::Doctype),
            Event::PI(_) => return Err(Fault::Instruction),
            Event::Comment(_) => {
                self.open.last_mut().into_iter().for_each(|e| e.split_by = Some(phrase!("xml.comment", "comment")))
            }
            Event::CData(data) => self.cdata(&data.xml10_content())?,
            Event::Eof if !self.open.is_empty() => return Err(Fault::Truncated),
            Event::Eof => return Ok(Step::End),
        }
        Ok(Step::More)
    }

    fn open(&mut self, tag: &BytesStart<'_>, line: usize) -> Result<(), Fault> {
        if self.open.is_empty() && self.tree.root().is_some() {
            return Err(malformed(phrase!("xml.two_roots", "there is more than one root element")));
        }
        self.count()?;
        if self.open.len() >= DEPTH_MAX {
            return Err(Fault::TooDeep);
        }
        self.binding_counts.push(self.bindings.len());
        let mut attributes = self.attributes(tag)?;
        let name = tag.name().into_inner();
        let (prefix, name) = name.split_once(':').unwrap_or(("", name));
        if name.is_empty() || !name.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(malformed(phrase!("xml.element_name", "an element has a name that is not in the standard")));
        }
        let namespace = self.namespace(prefix)?;
        // Truncate the name, because errors quote it. No ISO 20022 element name is long enough to be affected.
        let name = name.get(..EXCERPT_MAX_CHARS).unwrap_or(name).to_owned();
        if self.open.is_empty() {
            if let Some(long) = namespace.filter(|namespace| namespace.len() > NAMESPACE_MAX_BYTES) {
                return Err(Fault::Namespace { found: excerpt(long) });
            }
            let namespace = namespace.map(str::to_owned);
            attributes.extend(namespace.clone().map(|namespace| ("xmlns".into(), namespace)));
            self.namespace = namespace;
        } else if self.namespace.as_deref() != namespace {
            return Err(Fault::Foreign { element: name });
        }
        let index = self.tree.open(&name, line, attributes);
        self.open.push(OpenElement { index, name, text: String::new(), split_by: None, cdata: None });
        Ok(())
    }

    /// Counts an element or an attribute.
    fn count(&mut self) -> Result<(), Fault> {
        self.elements += 1;
        if self.elements > ELEMENTS_MAX { Err(Fault::TooManyElements) } else { Ok(()) }
    }

    /// Binds the namespaces of a tag, and reads its other attributes.
    fn attributes(&mut self, tag: &BytesStart<'_>) -> Result<Vec<(String, String)>, Fault> {
        let mut others = Vec::new();
        for attribute in tag.attributes() {
            self.count()?;
            let attribute = attribute.map_err(|e| Fault::NotXml { message: e.to_string().into() })?;
            if attribute.value.contains('<') {
                return Err(malformed(phrase!("xml.attribute", "there is a `<` in an attribute")));
            }
            let value = quick_xml::escape::unescape(&attribute.value);
            let value = value.map_err(|_| Fault::Entity { name: excerpt(attribute.value.trim_matches(['&', ';'])) })?;
            let name = attribute.key.into_inner();
            match name.split_once(':') {
                None if name == "xmlns" => self.bindings.push((String::new(), value.into_owned())),
                Some(("xmlns", prefix)) => self.bindings.push((prefix.to_owned(), value.into_owned())),
                _ => others.push((name.to_owned(), value.into_owned())),
            }
        }
        if self.bindings.len() > NAMESPACES_MAX {
            return Err(Fault::TooManyNamespaces);
        }
        for (name, _) in &mut others {
            if let Some((prefix, local)) = name.split_once(':').filter(|(prefix, _)| *prefix != "xml")
                && self.namespace(prefix).is_ok_and(|bound| bound == Some(SCHEMA_INSTANCE))
            {
                *name = format!("xsi:{local}");
            }
        }
        Ok(others)
    }

    /// Resolves a prefix in the current scope (Namespaces in XML 1.0, 6).
    fn namespace(&self, prefix: &str) -> Result<Option<&str>, Fault> {
        match self.bindings.iter().rev().find(|(bound, _)| bound == prefix) {
            Some((_, namespace)) => Ok(Some(namespace)),
            None if prefix.is_empty() => Ok(None),
            None => Err(Fault::Unbound { prefix: excerpt(prefix) }),
        }
    }

    /// Closes the innermost open element. `quick_xml` has already checked that the end tag matches it.
    fn close(&mut self) -> Result<(), Fault> {
        let Some(element) = self.open.pop() else { return Ok(()) };
        self.bindings.truncate(self.binding_counts.pop().unwrap_or_default());
        element.check_text()?;
        self.tree.close(element.index, &element.text);
        Ok(())
    }

    fn text(&mut self, text: &str) -> Result<(), Fault> {
        match self.open.last_mut() {
            Some(_) if text.contains("]]>") => Err(malformed(phrase!("xml.cdata_end", "`]]>` in text"))),
            Some(element) => {
                element.text.push_str(text);
                Ok(())
            }
            None if text.trim_matches(SPACE).is_empty() => Ok(()),
            None => Err(malformed(phrase!("xml.outer_text", "there is text outside of the elements"))),
        }
    }

    fn cdata(&mut self, text: &str) -> Result<(), Fault> {
        let Some(element) = self.open.last_mut() else {
            return Err(malformed(phrase!("xml.outer_text", "there is text outside of the elements")));
        };
        let start = element.text.len();
        element.text.push_str(text);
        if element.cdata.replace((start, element.text.len())).is_some() {
            element.split_by = Some(phrase!("xml.second_cdata", "second CDATA section"));
        }
        Ok(())
    }
}

/// Resolves a predefined entity (XML 1.0, 4.6) or a numeric character reference (4.1). Every parser supports these,
/// with or without a DTD.
fn character(reference: &BytesRef<'_>) -> Result<String, Fault> {
    let name = reference.borrow().into_inner();
    let entity = || Fault::Entity { name: excerpt(&name) };
    if let Some(text) = quick_xml::escape::resolve_xml_entity(&name) {
        return Ok(text.to_owned());
    }
    match reference.resolve_char_ref() {
        Ok(Some(c)) if is_xml_char(c) => Ok(c.to_string()),
        _ => Err(entity()),
    }
}

/// Checks the XML declaration. Its encoding has been read by then.
fn check_declaration(declaration: &BytesDecl<'_>) -> Result<(), Fault> {
    let version = declaration.version().map_err(|_| Fault::Declaration)?;
    declaration.encoding().transpose().map_err(|_| Fault::Declaration)?;
    if version == "1.0" { Ok(()) } else { Err(Fault::Declaration) }
}

/// Converts a parser error. Every `quick_xml` syntax error except `InvalidBangMarkup` means that the file ends too
/// early.
fn syntax_fault(e: &quick_xml::Error) -> Fault {
    match e {
        quick_xml::Error::Syntax(s) if *s != SyntaxError::InvalidBangMarkup => Fault::Truncated,
        other => Fault::NotXml { message: excerpt(&other.to_string()).into() },
    }
}

fn malformed(message: Phrase) -> Fault {
    Fault::NotXml { message: message.clone() }
}

/// XML 1.0, 2.2.
fn is_xml_char(c: char) -> bool {
    SPACE.contains(&c) || (c >= ' ' && !matches!(c, '\u{fffe}' | '\u{ffff}'))
}

fn newlines(bytes: Option<&[u8]>) -> usize {
    bytes.unwrap_or_default().iter().filter(|b| **b == b'\n').count()
}
