//! Checks of the text that people write: scripts, lists of participants, and typed values.

use crate::{Invalid, require};
use serde::de::DeserializeOwned;

/// The maximum size of a script or a list of participants. The shipped scripts have less than a fifth of this.
pub const SOURCE_MAX_BYTES: usize = 32 * 1024;

/// The maximum length of a typed value: a few lines of the printed record.
pub const TYPED_MAX_CHARS: usize = 500;

/// The length of the shortest BIP-39 phrase.
const PHRASE_MIN_WORDS: usize = 12;

/// Whether a character could move a terminal's cursor, or hide or reorder text.
pub(crate) fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{e0000}'..='\u{e0fff}')
}

/// Checks that a text is one visible line of bounded length.
pub(crate) fn check_line(what: &str, text: &str) -> Result<(), Invalid> {
    require!(!text.trim().is_empty(), "{what} is empty");
    require!(text.chars().count() <= TYPED_MAX_CHARS, "{what} is longer than {TYPED_MAX_CHARS} characters");
    match text.chars().find(|c| is_hidden(*c)) {
        Some(c) => Err(Invalid(format!("{what} has a line break or an invisible character (U+{:04X})", u32::from(c)))),
        None => Ok(()),
    }
}

/// Checks that a text has no invisible characters other than tabs and line feeds.
pub(crate) fn check_lines(what: &str, text: &str) -> Result<(), Invalid> {
    for (number, line) in (1_usize..).zip(text.split('\n')) {
        if let Some(c) = line.chars().find(|c| is_hidden(*c) && *c != '\t') {
            let code = u32::from(c);
            return Err(Invalid(format!(
                "line {number} of {what} has an invisible character (U+{code:04X}); delete it"
            )));
        }
    }
    Ok(())
}

/// Checks a value that a participant typed, before it is signed. `what` names it in the error, which never quotes it.
///
/// # Errors
/// [`Invalid`] unless it is one short, visible line that looks like no secret.
pub fn check_typed(what: &str, text: &str) -> Result<(), Invalid> {
    match secret_in(text) {
        Some(kind) => Err(Invalid(format!(
            "{what} looks like {kind}, and a transcript must contain no secret; nothing was written, but the value \
             may be in your shell's history"
        ))),
        None => check_line(what, text),
    }
}

/// Names the kind of secret that a text seems to contain. A bare key in hex cannot be told from a digest.
fn secret_in(text: &str) -> Option<&'static str> {
    let lower = text.to_lowercase();
    let tokens: Vec<_> = lower.split(|c: char| !c.is_alphanumeric()).filter(|token| !token.is_empty()).collect();
    let is_number = |token: &&str| token.bytes().all(|byte| byte.is_ascii_digit());
    let is_word = |token: &&str| bip39::Language::English.find_word(token).is_some();
    let is_byte = |token: &&str| token.parse::<u8>().is_ok();
    let words: Vec<_> = tokens.iter().copied().filter(|token| !is_number(token)).collect();
    let is_pin = |pair: &[&str]| matches!(pair, ["pin", value] if value.len() >= 4 && is_number(value));
    let kinds = [
        (tokens.concat().contains("tallypart"), "a recovery share"),
        (text.split(|c: char| !c.is_ascii_alphanumeric()).any(is_base58_secret), "a private key"),
        (lower.contains("private key-----"), "a private key"),
        (["ed25519:", "p256:"].iter().any(|prefix| lower.contains(prefix)), "the content of a key file"),
        (tokens.windows(32).any(|run| run.iter().all(is_byte)), "the bytes of a key"),
        (words.windows(PHRASE_MIN_WORDS).any(|run| run.iter().all(is_word)), "a recovery phrase"),
        (tokens.windows(2).any(is_pin), "a PIN"),
    ];
    kinds.into_iter().find(|(is_found, _)| *is_found).map(|(_, kind)| kind)
}

/// Whether a word has the form of an extended private key, a WIF key or a Solana key pair.
fn is_base58_secret(word: &str) -> bool {
    let is_base58 = !word.contains(['0', 'O', 'I', 'l']) && !word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_extended = word.get(1..4).is_some_and(|kind| kind.eq_ignore_ascii_case("prv")) && word.len() > 20;
    let is_wif = matches!(word.len(), 51 | 52) && word.starts_with(['5', '9', 'K', 'L', 'c']);
    is_extended || is_base58 && (is_wif || matches!(word.len(), 87 | 88))
}

/// Decodes a file that a person has saved. The result has line feeds only, and ends with exactly one.
pub(crate) fn normalize(file: &[u8]) -> Result<String, Invalid> {
    // UTF-32 takes four bytes for each character.
    require!(file.len() <= 4 * SOURCE_MAX_BYTES, "the file is larger than {SOURCE_MAX_BYTES} bytes");
    let text = tally_domain::text::read(file).map_err(|error| Invalid(error.to_string()))?;
    let text = format!("{}\n", text.replace("\r\n", "\n").replace('\r', "\n").trim_end());
    require!(text.len() <= SOURCE_MAX_BYTES, "the file is larger than {SOURCE_MAX_BYTES} bytes");
    require!(text != "\n", "the file is empty");
    check_lines("the file", &text)?;
    Ok(text)
}

/// Parses TOML. An error has the line's number but not its text, because the file may be a key given by mistake.
pub(crate) fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T, Invalid> {
    toml::from_str(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
        let message = error.message().replace(char::is_control, " ");
        Invalid(tally_domain::text::describe_lookalike(text, at).unwrap_or_else(|| format!("line {line}: {message}")))
    })
}
