//! Reads the children of an XML element in a payment file. The caller takes each child that it supports by name, and
//! any child left over is an error.

use super::fault::{BadPayment, Fault};
use super::tree::Element;

/// The children of an element that have not been read yet.
pub(super) struct Fields<'a> {
    name: &'a str,
    line: usize,
    unread: Vec<Element<'a>>,
}

impl<'a> Fields<'a> {
    /// Passes an element's children to `read`. Fails if the element has text or attributes, or if `read` leaves a child
    /// unread.
    pub(super) fn read<T>(
        element: Element<'a>,
        read: impl FnOnce(&mut Self) -> Result<T, BadPayment>,
    ) -> Result<T, BadPayment> {
        reject_attributes(&element)?;
        if element.has_text() {
            return Err(element.fault(Fault::Text { element: element.name.to_owned() }));
        }
        let mut fields = Self { name: element.name, line: element.line, unread: element.children().collect() };
        let value = read(&mut fields)?;
        match fields.unread.first() {
            Some(unknown) => {
                Err(unknown.fault(Fault::Unknown { element: unknown.name.to_owned(), within: fields.name.to_owned() }))
            }
            None => Ok(value),
        }
    }

    /// A fault of the element as a whole.
    pub(super) fn fault(&self, fault: Fault) -> BadPayment {
        fault.at(self.line)
    }

    /// The element's own name.
    pub(super) fn name(&self) -> String {
        self.name.to_owned()
    }

    pub(super) fn line(&self) -> usize {
        self.line
    }

    /// Takes a child that must occur exactly once.
    pub(super) fn required(&mut self, name: &'static str) -> Result<Element<'a>, BadPayment> {
        self.optional(name)?.ok_or_else(|| self.missing(name))
    }

    /// Takes a child that may occur at most once.
    pub(super) fn optional(&mut self, name: &str) -> Result<Option<Element<'a>>, BadPayment> {
        let mut found = self.take(name).into_iter();
        let first = found.next();
        match found.next() {
            Some(second) => {
                Err(second.fault(Fault::Duplicate { element: second.name.to_owned(), within: self.name.to_owned() }))
            }
            None => Ok(first),
        }
    }

    /// The children of this name, however many there are.
    pub(super) fn zero_or_more(&mut self, name: &str) -> Vec<Element<'a>> {
        self.take(name)
    }

    /// Takes all children with this name, and fails if there are none.
    pub(super) fn one_or_more(&mut self, name: &'static str) -> Result<Vec<Element<'a>>, BadPayment> {
        let found = self.take(name);
        if found.is_empty() { Err(self.missing(name)) } else { Ok(found) }
    }

    /// Accepts informational children, whose content does not affect the facts.
    pub(super) fn skip_informational(&mut self, names: &[&str]) -> Result<(), BadPayment> {
        names.iter().flat_map(|name| self.take(name)).try_for_each(check_informational)
    }

    fn take(&mut self, name: &str) -> Vec<Element<'a>> {
        self.unread.extract_if(.., |element| element.name == name).collect()
    }

    /// The fault that a child is missing.
    pub(super) fn missing(&self, element: &'static str) -> BadPayment {
        self.fault(Fault::Missing { element, within: self.name.to_owned() })
    }
}

/// Refuses any attribute.
pub(super) fn reject_attributes(element: &Element<'_>) -> Result<(), BadPayment> {
    match element.attributes.first() {
        Some((attribute, _)) => Err(unsupported_attribute(element, attribute)),
        None => Ok(()),
    }
}

/// The fault of an attribute that is not read.
pub(super) fn unsupported_attribute(element: &Element<'_>, attribute: &str) -> BadPayment {
    let attribute = super::fault::excerpt(attribute);
    element.fault(Fault::Attribute { attribute, element: element.name.to_owned() })
}

/// Checks an informational element. It may contain text, elements of the standard's namespace, and amounts with their
/// currency. Recursion is bounded by [`super::DEPTH_MAX`].
fn check_informational(element: Element<'_>) -> Result<(), BadPayment> {
    match element.attributes.iter().find(|(name, _)| name != "Ccy") {
        Some((attribute, _)) => Err(unsupported_attribute(&element, attribute)),
        None => element.children().try_for_each(check_informational),
    }
}
