//! The encryption context: key-value pairs that wrapped data is bound to, and that policy rules can read.

use std::collections::BTreeMap;
use tally_formats::ContextPair;

/// Maximum number of pairs. It is enough to describe the data, and small because every pair is logged.
pub const CONTEXT_PAIRS_MAX: usize = 16;
/// Maximum length of a pair's key, which is a name.
pub const CONTEXT_KEY_MAX_BYTES: usize = 128;
/// Maximum length of a pair's value, which is an identifier.
pub const CONTEXT_VALUE_MAX_BYTES: usize = 256;

/// Pairs of key and value, each key once, ordered by bytes. They are not secret: they are in the intent and in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EncryptionContext(BTreeMap<String, String>);

/// Why pairs are not an encryption context.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadContext {
    /// There are too many pairs.
    #[error("an encryption context has at most {CONTEXT_PAIRS_MAX} pairs")]
    TooMany,
    /// A key is empty, is too long, or contains a forbidden character.
    #[error(
        "`{0}` is not a valid encryption context key: use 1 to {CONTEXT_KEY_MAX_BYTES} bytes without `=` or control \
         characters"
    )]
    Key(String),
    /// A value is too long or contains a control character.
    #[error(
        "the value of `{0}` is not valid in an encryption context: use at most {CONTEXT_VALUE_MAX_BYTES} bytes \
         without control characters"
    )]
    Value(String),
    /// A key occurs twice.
    #[error("the encryption context has `{0}` twice")]
    Twice(String),
}

impl EncryptionContext {
    /// Builds a context from pairs in any order.
    ///
    /// # Errors
    /// [`BadContext`].
    pub fn from_pairs(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self, BadContext> {
        let mut all = BTreeMap::new();
        for (key, value) in pairs {
            let is_valid_key =
                (1..=CONTEXT_KEY_MAX_BYTES).contains(&key.len()) && !key.contains('=') && has_no_control_chars(&key);
            if !is_valid_key {
                return Err(BadContext::Key(key.chars().filter(|c| !c.is_control()).collect()));
            }
            if value.len() > CONTEXT_VALUE_MAX_BYTES || !has_no_control_chars(&value) {
                return Err(BadContext::Value(key));
            }
            if all.insert(key.clone(), value).is_some() {
                return Err(BadContext::Twice(key));
            }
            if all.len() > CONTEXT_PAIRS_MAX {
                return Err(BadContext::TooMany);
            }
        }
        Ok(Self(all))
    }

    /// Key and value, in order.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub(super) fn to_pairs(&self) -> Vec<ContextPair> {
        self.pairs().map(|(key, value)| ContextPair { key: key.into(), value: value.into() }).collect()
    }

    /// Reads pairs, but only in their canonical order.
    pub(super) fn from_ordered(pairs: &[ContextPair]) -> Option<Self> {
        let context = Self::from_pairs(pairs.iter().map(|p| (p.key.clone(), p.value.clone()))).ok()?;
        (context.to_pairs() == pairs).then_some(context)
    }
}

/// Writes the pairs as rules do, with commas between them.
impl std::fmt::Display for EncryptionContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (n, (key, value)) in self.pairs().enumerate() {
            write!(f, "{}{key}={value}", if n == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

fn has_no_control_chars(text: &str) -> bool {
    !text.chars().any(char::is_control)
}
