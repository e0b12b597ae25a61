//! Bundle errors, each with a location, a cause and a remedy.

mod coverage;
mod lockout;
mod problem;
mod verify;

pub use coverage::CoverageGap;
pub use lockout::Lockout;
pub use problem::Problem;
pub use verify::BundleVerifyError;

use std::fmt;
use tally_domain::{Coded, Text, coded};

/// An error in a bundle. The author can fix every kind except [`Problem::Internal`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BundleError {
    pub file: String,
    /// Where in the file; none when it is about the file as a whole.
    pub location: Option<SourceLocation>,
    pub problem: Problem,
}

/// A position in a text file, both counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceLocation {
    pub line: usize,
    /// Column, in characters.
    pub column: usize,
}

impl fmt::Display for BundleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for BundleError {
    fn text(&self) -> Text {
        let Self { file, location, problem } = self;
        match location {
            Some(SourceLocation { line, column }) => coded!("bundle.at", "{file}:{line}:{column}: {problem}"),
            None => coded!("bundle.in_file", "{file}: {problem}"),
        }
    }
}

impl std::error::Error for BundleError {}

impl BundleError {
    /// An error about the file as a whole.
    pub fn in_file(file: &str, problem: Problem) -> Self {
        Self { file: file.into(), location: None, problem }
    }

    /// An error at a byte offset in the file's text.
    pub fn at(file: &str, text: &str, byte: usize, problem: Problem) -> Self {
        Self { file: file.into(), location: Some(SourceLocation::from_offset(text, byte)), problem }
    }
}

impl SourceLocation {
    /// The line and column of a byte offset.
    pub fn from_offset(text: &str, byte: usize) -> Self {
        // An offset inside a multi-byte character refers to that character.
        let end = (0..=byte.min(text.len())).rev().find(|b| text.is_char_boundary(*b)).unwrap_or(0);
        let before = text.get(..end).unwrap_or_default();
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let column = before.get(line_start..).unwrap_or_default().chars().count() + 1;
        Self { line: before.matches('\n').count() + 1, column }
    }
}
