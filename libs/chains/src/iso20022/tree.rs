//! The elements of a parsed file. A payroll has hundreds of thousands, so they share three buffers. A separate allocation
//! for each would take eight times the file's size, which the allocator would keep for every thread that has read a file.

use super::fault::{BadPayment, Fault};
use super::xml::SPACE;
use crate::buffer;
use std::ops::Range;

/// All elements of a document, in the order of their start tags.
#[derive(Default)]
pub(super) struct Tree {
    entries: Vec<Entry>,
    /// The names and texts.
    strings: String,
    attributes: Vec<(String, String)>,
}

/// Where the parts of an element are in a [`Tree`].
struct Entry {
    name: Range<usize>,
    text: Range<usize>,
    attributes: Range<usize>,
    line: usize,
    /// How many of the following entries are inside this element.
    descendants: usize,
}

/// An element with its attributes, text and children.
#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    /// The name without its prefix. Every element is in the document's namespace.
    pub(super) name: &'a str,
    pub(super) line: usize,
    /// The attributes, excluding namespace declarations. The root element also gets its resolved namespace as `xmlns`.
    pub(super) attributes: &'a [(String, String)],
    /// All text directly in it.
    pub(super) text: &'a str,
    descendants: &'a [Entry],
    tree: &'a Tree,
}

impl Tree {
    /// Reserves room for this many elements, and for this many bytes of names and texts.
    pub(super) fn with_capacity(elements: usize, bytes: usize) -> Self {
        let strings = String::with_capacity(buffer::capacity_for::<u8>(bytes));
        Self { entries: buffer::with_room(elements), strings, attributes: Vec::new() }
    }

    /// Adds an element, and returns its index for [`Tree::close`].
    pub(super) fn open(&mut self, name: &str, line: usize, attributes: Vec<(String, String)>) -> usize {
        let name = self.add_string(name);
        let first = self.attributes.len();
        self.attributes.extend(attributes);
        self.entries.push(Entry { name, text: 0..0, attributes: first..self.attributes.len(), line, descendants: 0 });
        self.entries.len() - 1
    }

    /// Completes an element. It contains all elements that were added after it.
    pub(super) fn close(&mut self, index: usize, text: &str) {
        let text = self.add_string(text);
        if let Some([entry, descendants @ ..]) = self.entries.get_mut(index..) {
            entry.text = text;
            entry.descendants = descendants.len();
        }
    }

    pub(super) fn root(&self) -> Option<Element<'_>> {
        self.outermost(&self.entries).next()
    }

    fn add_string(&mut self, string: &str) -> Range<usize> {
        let start = self.strings.len();
        self.strings.push_str(string);
        start..self.strings.len()
    }

    /// The elements among `entries` that are not inside another of them. Every range is valid, because the buffers
    /// only grow.
    fn outermost<'a>(&'a self, mut entries: &'a [Entry]) -> impl Iterator<Item = Element<'a>> {
        std::iter::from_fn(move || {
            let entry = entries.split_off_first()?;
            Some(Element {
                name: self.strings.get(entry.name.clone())?,
                line: entry.line,
                attributes: self.attributes.get(entry.attributes.clone())?,
                text: self.strings.get(entry.text.clone())?,
                descendants: entries.split_off(..entry.descendants)?,
                tree: self,
            })
        })
    }
}

impl<'a> Element<'a> {
    pub(super) fn children(self) -> impl Iterator<Item = Element<'a>> {
        self.tree.outermost(self.descendants)
    }

    pub(super) fn fault(&self, fault: Fault) -> BadPayment {
        fault.at(self.line)
    }

    /// Whether there is anything but white space in its text.
    pub(super) fn has_text(&self) -> bool {
        !self.text.trim_matches(SPACE).is_empty()
    }
}
