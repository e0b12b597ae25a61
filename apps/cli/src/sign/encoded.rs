//! Reads PSBTs and Solana transactions in binary, Base64, hex or Base58. The text may be on one line, wrapped, or
//! inside a wallet's JSON response.

use base64::Engine as _;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::Value;
use std::path::Path;
use tally_chains::bitcoin::PSBT_MAX_BYTES;
use tally_chains::solana;
use tally_cli_support::input;
use tally_cli_support::output::UsageError;
use tally_domain::text;

/// The maximum file size. It fits the largest PSBT as line-wrapped hex in UTF-16.
const FILE_MAX_BYTES: u64 = 5 * PSBT_MAX_BYTES as u64;

/// The maximum size of a file with a Solana transaction (at most 4,096 bytes). It is small because Base58 decoding
/// takes quadratic time.
const SOLANA_FILE_MAX_BYTES: u64 = 16 * 1024;

const PSBT_MAGIC: &[u8] = b"psbt\xff";

/// The JSON members in which wallets and RPC servers return a transaction.
const TRANSACTION_MEMBERS: [&str; 6] = ["psbt", "transaction", "serializedTransaction", "base64", "message", "result"];

/// A Base64 codec that also accepts missing padding, because chat programs and URLs drop it.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// How bytes are written in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    Binary,
    Base64,
    Hex,
    Base58,
}

impl Encoding {
    /// Encodes bytes as file content.
    pub fn write(self, bytes: &[u8]) -> Vec<u8> {
        let text = match self {
            Self::Binary => return bytes.to_vec(),
            Self::Base64 => BASE64.encode(bytes),
            Self::Hex => hex::encode(bytes),
            Self::Base58 => bs58::encode(bytes).into_string(),
        };
        format!("{text}\n").into_bytes()
    }

    fn read(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Binary => None,
            Self::Base64 => BASE64.decode(text).ok(),
            Self::Hex => hex::decode(text.to_ascii_lowercase().trim_start_matches("0x")).ok(),
            Self::Base58 => bs58::decode(text).into_vec().ok(),
        }
    }
}

/// Reads the file of `--psbt`.
pub(super) fn psbt(path: &Path) -> anyhow::Result<(Vec<u8>, Encoding)> {
    let file = input::read_limited(path, FILE_MAX_BYTES)?;
    Ok(parse_psbt(file).map_err(|why| UsageError(format!("{}: {why}", path.display())))?)
}

/// Reads the file of `--solana-tx`.
pub(super) fn solana(path: &Path) -> anyhow::Result<(Vec<u8>, Encoding)> {
    let file = input::read_limited(path, SOLANA_FILE_MAX_BYTES)?;
    Ok(parse_solana(file).map_err(|why| UsageError(format!("{}: {why}", path.display())))?)
}

fn parse_psbt(file: Vec<u8>) -> Result<(Vec<u8>, Encoding), String> {
    let (bytes, encoding) = if file.starts_with(PSBT_MAGIC) {
        (file, Encoding::Binary)
    } else if text::strip_bom(&file).starts_with(b"psbt") && !file.is_ascii() {
        return Err("this binary PSBT was corrupted by a program that treated it as text; export it again".into());
    } else {
        parse_psbt_text(&words(&file)?)?
    };
    if bytes.len() > PSBT_MAX_BYTES {
        return Err(format!("the PSBT is larger than {} MiB; spend fewer coins at once", PSBT_MAX_BYTES >> 20));
    }
    Ok((bytes, encoding))
}

/// Text before the PSBT is treated as a title. Everything after its start must be part of it.
fn parse_psbt_text(words: &[String]) -> Result<(Vec<u8>, Encoding), String> {
    let detect_encoding = |word: &String| {
        let start = word.chars().take(12).collect::<String>().to_ascii_lowercase();
        let is_hex = start.trim_start_matches("0x").starts_with("70736274ff");
        if word.starts_with("cHNidP") { Some(Encoding::Base64) } else { is_hex.then_some(Encoding::Hex) }
    };
    let starts: Vec<_> =
        words.iter().enumerate().filter_map(|(word_index, word)| Some((word_index, detect_encoding(word)?))).collect();
    let has_word_starting_with = |start: &str| words.iter().any(|word| word.to_ascii_lowercase().starts_with(start));
    let (word_index, encoding) = match starts.as_slice() {
        [one] => *one,
        [] if has_word_starting_with("chnidp") => {
            return Err("the letter case of this Base64 text was changed; export the PSBT again".into());
        }
        [] if has_word_starting_with("01000000") || has_word_starting_with("02000000") => {
            return Err("this is a raw transaction, which does not include its input amounts; export a PSBT".into());
        }
        [] => {
            return Err(
                "the file contains no PSBT: a PSBT begins with `psbt`, as Base64 with cHNidP, as hex with 70736274ff"
                    .into(),
            );
        }
        _ => return Err("the file contains several PSBTs; sign one at a time".into()),
    };
    let bytes = encoding.read(&words.get(word_index..).unwrap_or_default().concat());
    Ok((bytes.ok_or(format!("the PSBT's {encoding:?} is truncated, or has other text inside or after it"))?, encoding))
}

/// A Solana transaction has no magic bytes, so this uses whichever decoding yields a well-formed transaction.
fn parse_solana(file: Vec<u8>) -> Result<(Vec<u8>, Encoding), String> {
    if solana::has_wire_format(&file) {
        return Ok((file, Encoding::Binary));
    }
    if file.starts_with(PSBT_MAGIC) || file.starts_with(b"cHNidP") {
        return Err("this is a Bitcoin PSBT; pass it with --psbt".into());
    }
    let not_found = "the file contains no Solana transaction: expected binary, Base64, Base58 or hex, of at most \
         1,232 bytes or 4,096 in version 1, with nothing after it";
    let words = words(&file).map_err(|why| format!("{not_found} ({why})"))?;
    // The transaction may follow a short title, so try each of the first 32 words as its start.
    let texts = (0..words.len().min(32)).map(|title_words| words.get(title_words..).unwrap_or_default().concat());
    let mut found = texts.flat_map(|text| {
        [Encoding::Hex, Encoding::Base64, Encoding::Base58].map(|encoding| Some((encoding.read(&text)?, encoding)))
    });
    let read = found.find_map(|read| read.filter(|(bytes, _)| solana::has_wire_format(bytes)));
    let is_transaction = |word: &String| {
        [Encoding::Hex, Encoding::Base64].iter().any(|e| e.read(word).is_some_and(|b| solana::has_wire_format(&b)))
    };
    if words.iter().filter(|word| is_transaction(word)).count() > 1 {
        return Err("the file contains several transactions; sign one at a time".into());
    }
    read.ok_or_else(|| not_found.into())
}

/// Splits a text file into words, dropping quotes. For JSON, returns the string in a known member.
fn words(file: &[u8]) -> Result<Vec<String>, String> {
    let text = text::read(file).map_err(|e| e.to_string())?;
    let looks_like_json = text.lines().any(|line| line.trim_start().starts_with('{'));
    let json = serde_json::from_str::<Value>(&text);
    if let Some(error) = json.as_ref().err().filter(|_| looks_like_json) {
        return Err(format!("the file is not valid JSON ({error}); correct that, or save the transaction alone"));
    }
    if let Ok(mut json) = json {
        while let Some(inner) = TRANSACTION_MEMBERS.iter().find_map(|member| json.get(member)) {
            json = inner.clone();
        }
        if let Value::String(text) = json {
            return Ok(vec![text]);
        }
    }
    let words = text.split(|c: char| c.is_whitespace() || matches!(c, '"' | '\'' | ',' | ';' | ':'));
    Ok(words.filter(|word| !word.is_empty()).map(String::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_variants(text: &str) -> [Vec<u8>; 7] {
        let lines: Vec<_> = text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line)).collect();
        [
            text.into(),
            format!("\u{feff}{text}\r\n").into(),
            format!("Payment of May:\n\n{}\n", lines.join("\r\n")).into(),
            format!("\"{text}\"").into(),
            format!("{{\"result\": {{\"psbt\": \"{}\", \"fee\": 0.1}}}}", text.replace('/', "\\/")).into(),
            [0xff, 0xfe].into_iter().chain(text.encode_utf16().flat_map(u16::to_le_bytes)).collect(),
            text.trim_end_matches('=').into(),
        ]
    }

    #[test]
    fn psbt_is_read_in_common_encodings_and_returned_in_the_same_one() {
        let psbt = [PSBT_MAGIC, &[0xfb; 200]].concat();
        assert_eq!(parse_psbt(psbt.clone()), Ok((psbt.clone(), Encoding::Binary)));
        for encoding in [Encoding::Base64, Encoding::Hex] {
            for file in file_variants(String::from_utf8(encoding.write(&psbt)).unwrap().trim()) {
                assert_eq!(parse_psbt(file), Ok((psbt.clone(), encoding)));
            }
        }
        let text = BASE64.encode(&psbt);
        for (file, why) in [
            (format!("{text}\n{text}"), "several PSBTs"),
            (format!("{text}\nThank you!"), "other text"),
            (format!("{{\"psbt\": \"{text}\",}}"), "not valid JSON"),
            (text.to_uppercase(), "letter case"),
            ("0200000001ab".into(), "raw transaction"),
            (String::from_utf8_lossy(&psbt).into(), "treated it as text"),
            (String::new(), "no PSBT"),
        ] {
            assert!(parse_psbt(file.into()).unwrap_err().contains(why), "{why}");
        }
    }

    #[test]
    fn solana_transaction_is_read_in_common_encodings() {
        let message = [&[1, 0, 1, 2][..], &[7; 32], &[0; 32], &[9; 32], &[1, 1, 1, 0, 0]].concat();
        for bytes in [[&[1][..], &[0; 64], &message].concat(), message] {
            assert_eq!(parse_solana(bytes.clone()), Ok((bytes.clone(), Encoding::Binary)));
            for encoding in [Encoding::Base64, Encoding::Hex, Encoding::Base58] {
                for file in file_variants(String::from_utf8(encoding.write(&bytes)).unwrap().trim()) {
                    assert_eq!(parse_solana(file), Ok((bytes.clone(), encoding)));
                }
            }
            assert!(parse_solana(Encoding::Base64.write(&bytes).repeat(2)).unwrap_err().contains("several"));
            assert!(parse_solana(Encoding::Base64.write(&bytes[1..])).unwrap_err().contains("no Solana transaction"));
        }
    }
}
