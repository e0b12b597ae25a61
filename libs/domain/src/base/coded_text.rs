//! English messages that keep a code and their values, so that the console can translate them without parsing.
//!
//! [`coded!`], [`phrase!`] and `#[derive(Coded)]` make them. Each code needs a translation in
//! `apps/console/src/text/coded`. Codes are never stored, signed or shown to clients.

pub use tally_text_macros::{Coded, coded, phrase};

use std::borrow::{Borrow, Cow};
use std::fmt;

/// A message. It displays and compares as its English, but serializes with its code and values.
#[derive(Debug, Clone, Default, Eq, serde::Serialize, serde::Deserialize)]
pub struct Text {
    /// The key of its translations. It is empty for a name, a number, or any other text that is not translated.
    pub code: Cow<'static, str>,
    /// The whole message.
    pub english: Cow<'static, str>,
    /// The variable parts, with their names.
    pub values: Vec<(Cow<'static, str>, Text)>,
}

/// A constant message without values.
pub type Phrase = &'static Text;

impl Text {
    /// A message without values. Use the macros instead, because the console's tests find the codes by them.
    pub const fn new(code: &'static str, english: &'static str) -> Self {
        Self { code: Cow::Borrowed(code), english: Cow::Borrowed(english), values: Vec::new() }
    }

    /// Appends a value and the words that follow it.
    #[must_use]
    pub fn append(mut self, name: &'static str, value: Self, words: &str) -> Self {
        self.english.to_mut().extend([value.as_str(), words]);
        self.values.push((name.into(), value));
        self
    }

    /// Joins the items with commas.
    pub fn list(items: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        let items: Vec<Self> = items.into_iter().map(Into::into).collect();
        let english = items.join(", ").into();
        Self { code: "list".into(), english, values: items.into_iter().map(|item| ("".into(), item)).collect() }
    }

    /// The English.
    pub fn as_str(&self) -> &str {
        &self.english
    }
}

/// A type whose message has a code.
pub trait Coded {
    /// The message. If the type implements `Display`, that writes the same English.
    fn text(&self) -> Text;
}

impl Coded for Text {
    fn text(&self) -> Text {
        self.clone()
    }
}

impl<T: Coded> Coded for &T {
    fn text(&self) -> Text {
        T::text(self)
    }
}

impl<T: Coded> Coded for Box<T> {
    fn text(&self) -> Text {
        T::text(self)
    }
}

/// A value in a macro. Rust prefers an inherent method to a trait's, so `to_text` keeps the code if there is one.
#[doc(hidden)]
pub struct Value<'a, T>(pub &'a T);

impl<T: Coded> Value<'_, T> {
    pub fn to_text(&self) -> Text {
        T::text(self.0)
    }
}

#[doc(hidden)]
pub trait PlainValue {
    fn to_text(&self) -> Text;
}

impl<T: fmt::Display> PlainValue for Value<'_, T> {
    fn to_text(&self) -> Text {
        self.0.to_string().into()
    }
}

impl From<String> for Text {
    fn from(english: String) -> Self {
        Self { english: english.into(), ..Self::default() }
    }
}

impl From<&str> for Text {
    fn from(english: &str) -> Self {
        english.to_owned().into()
    }
}

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.english.into_owned()
    }
}

impl std::ops::Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl<T: Borrow<str>> PartialEq<T> for Text {
    fn eq(&self, other: &T) -> bool {
        self.as_str() == T::borrow(other)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
