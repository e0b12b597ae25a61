//! Reads JSON (RFC 8259) without copying it. A response may quote a card number, so no part of it may end up in a
//! buffer that is not wiped. Numbers stay text, so that long IDs keep every digit.

/// The maximum nesting of objects and arrays, which bounds the recursion of callers. Processors use fewer than ten
/// levels.
const DEPTH_MAX: usize = 64;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Syntax {
    pub(crate) byte: usize,
    pub(crate) expected: &'static str,
}

/// The start of a value.
pub(crate) enum Token<'a> {
    /// Its members follow: call [`Reader::member`] until it returns `None`.
    Object,
    /// Its items follow: call [`Reader::item`] until it returns `false`.
    Array,
    Text(Escaped<'a>),
    /// A number, `true`, `false` or `null`, as written.
    Literal(&'a str),
}

/// The content of a string, with its escape sequences, which are known to be valid.
#[derive(Clone, Copy)]
pub(crate) struct Escaped<'a>(&'a str);

impl Escaped<'_> {
    /// The decoded characters. An unpaired surrogate becomes U+FFFD.
    pub(crate) fn chars(self) -> impl Iterator<Item = char> {
        let mut rest = self.0.chars();
        let units = std::iter::from_fn(move || {
            let mut pair = [0; 2];
            let character = match rest.next()? {
                '\\' => match rest.next()? {
                    'u' => {
                        let unit = rest.by_ref().take(4).fold(0, |unit, c| unit * 16 + c.to_digit(16).unwrap_or(0));
                        return Some([u16::try_from(unit).ok(), None]);
                    }
                    'b' => '\u{8}',
                    'f' => '\u{c}',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                },
                plain => plain,
            };
            let pair = character.encode_utf16(&mut pair);
            Some([pair.first().copied(), pair.get(1).copied()])
        });
        char::decode_utf16(units.flatten().flatten()).map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER))
    }
}

/// A position in a JSON text.
pub(crate) struct Reader<'a> {
    length: usize,
    rest: &'a str,
    depth: usize,
    /// Whether an object or array has just been opened, so that no comma comes next.
    is_first: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { length: text.len(), rest: text.trim_start_matches('\u{feff}'), depth: 0, is_first: false }
    }

    /// Skips white space, and returns the offset of what follows.
    pub(crate) fn position(&mut self) -> usize {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
        self.length - self.rest.len()
    }

    /// Reads a scalar, or opens an object or array.
    pub(crate) fn value(&mut self) -> Result<Token<'a>, Syntax> {
        for (bracket, token) in [('{', Token::Object), ('[', Token::Array)] {
            if self.take(bracket) {
                self.depth += 1;
                self.is_first = true;
                return if self.depth > DEPTH_MAX { Err(self.error("fewer levels of nesting")) } else { Ok(token) };
            }
        }
        if self.take('"') {
            return self.string().map(Token::Text);
        }
        let end = self.rest.find(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '-' | '.'));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if !matches!(word, "true" | "false" | "null") && !is_number(word) {
            return Err(self.error("a value"));
        }
        self.rest = rest;
        Ok(Token::Literal(word))
    }

    /// Reads the name of the next member, or closes the object.
    pub(crate) fn member(&mut self) -> Result<Option<Escaped<'a>>, Syntax> {
        if !self.has_more('}', "`,` or `}`")? {
            return Ok(None);
        }
        self.require('"', "a member's name in double quotes (a placeholder also needs quotes around it)")?;
        let name = self.string()?;
        self.require(':', "`:`").map(|()| Some(name))
    }

    /// Moves to the next item, or closes the array.
    pub(crate) fn item(&mut self) -> Result<bool, Syntax> {
        self.has_more(']', "`,` or `]`")
    }

    /// Checks that nothing follows the value.
    pub(crate) fn end(mut self) -> Result<(), Syntax> {
        if self.position() == self.length { Ok(()) } else { Err(self.error("the end of the text")) }
    }

    fn has_more(&mut self, closing: char, expected: &'static str) -> Result<bool, Syntax> {
        let is_first = std::mem::take(&mut self.is_first);
        if self.take(closing) {
            self.depth = self.depth.saturating_sub(1);
            return Ok(false);
        }
        if is_first { Ok(true) } else { self.require(',', expected).map(|()| true) }
    }

    /// Reads a string after its opening quote.
    fn string(&mut self) -> Result<Escaped<'a>, Syntax> {
        let mut bytes = self.rest.bytes().enumerate();
        while let Some((index, byte)) = bytes.next() {
            let is_valid = match byte {
                b'"' => {
                    let (content, rest) = self.rest.split_at(index);
                    self.rest = rest.strip_prefix('"').unwrap_or(rest);
                    return Ok(Escaped(content));
                }
                b'\\' => match bytes.next() {
                    Some((_, b'u')) => (0..4).all(|_| bytes.next().is_some_and(|(_, b)| b.is_ascii_hexdigit())),
                    escape => escape.is_some_and(|(_, escape)| br#""\/bfnrt"#.contains(&escape)),
                },
                _ => byte >= b' ',
            };
            if !is_valid {
                break;
            }
        }
        Err(self.error("a string that ends on its line and has only valid escapes"))
    }

    fn take(&mut self, character: char) -> bool {
        self.position();
        self.rest.strip_prefix(character).map(|rest| self.rest = rest).is_some()
    }

    fn require(&mut self, character: char, expected: &'static str) -> Result<(), Syntax> {
        if self.take(character) { Ok(()) } else { Err(self.error(expected)) }
    }

    fn error(&self, expected: &'static str) -> Syntax {
        Syntax { byte: self.length - self.rest.len(), expected }
    }
}

fn is_number(word: &str) -> bool {
    let (number, exponent) = word.split_once(['e', 'E']).unwrap_or((word, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    is_integer(whole) && is_digits(fraction) && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent))
}

/// Whether the text is a whole number as JSON writes it: without a plus sign or leading zeros.
pub(crate) fn is_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    is_digits(digits) && (digits == "0" || !digits.starts_with('0'))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
