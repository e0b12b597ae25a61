//! Finds mistyped key names in rules and limits. Keys need not exist yet, so a typo can only be found by comparing the
//! names with each other.

use crate::error::Problem;
use std::collections::BTreeMap;

/// The shortest name that is checked for typos. Two-letter names are all too similar.
const TYPO_MIN_BYTES: usize = 3;

/// The key names, and how often each occurs.
#[derive(Default)]
pub(crate) struct KeyNames(BTreeMap<String, usize>);

impl KeyNames {
    /// Returns a copy with more names added.
    pub(crate) fn with_names<'a>(&self, more: impl IntoIterator<Item = &'a str>) -> Self {
        let mut names = self.0.clone();
        for name in more {
            *names.entry(name.to_owned()).or_default() += 1;
        }
        Self(names)
    }

    /// Returns another name that differs only in case.
    pub(crate) fn case_variant(&self, name: &str) -> Option<&str> {
        self.0.keys().map(String::as_str).find(|other| *other != name && other.eq_ignore_ascii_case(name))
    }

    /// Warns about a name that occurs once and is one typo away from another.
    pub(crate) fn likely_typo(&self, name: &str) -> Option<Problem> {
        if self.0.get(name) != Some(&1) {
            return None;
        }
        let near = self.0.iter().filter(|(other, _)| is_typo(name, other));
        let (other, _) = near.max_by_key(|(_, times)| **times)?;
        Some(Problem::MistypedKey { given: name.to_owned(), other: other.clone() })
    }
}

/// Whether one letter is missing, added or changed, or two are swapped. Siblings such as `hot-1` and `hot-2` are taken
/// as intentional.
fn is_typo(name: &str, other: &str) -> bool {
    let (short, long) = if name.len() <= other.len() { (name, other) } else { (other, name) };
    if long.len() < TYPO_MIN_BYTES || long.len() - short.len() > 1 || short.eq_ignore_ascii_case(long) {
        return false;
    }
    let common_prefix = short.bytes().zip(long.bytes()).take_while(|(a, b)| a == b).count();
    let near = match (short.as_bytes().get(common_prefix..), long.as_bytes().get(common_prefix..)) {
        (Some([a, b, rest @ ..]), Some([c, d, others @ ..])) if (a, b) == (d, c) && rest == others => true,
        (Some([_, rest @ ..]), Some([_, others @ ..])) if rest == others => true,
        (Some(rest), Some([_, others @ ..])) => rest == others,
        _ => false,
    };
    near && stem(short) != stem(long)
}

/// Removes digits and standalone letters from a name, so that `vault-a`, `vault-b` and `vault-2` have the same stem.
fn stem(name: &str) -> String {
    let parts = name.split_inclusive(['-', '_', '.']);
    let chars = parts.flat_map(|part| {
        let is_single_letter = part.chars().filter(char::is_ascii_alphabetic).count() == 1;
        part.chars().filter(move |c| !(c.is_ascii_digit() || is_single_letter && c.is_ascii_alphabetic()))
    });
    chars.collect()
}
