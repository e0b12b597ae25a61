//! Looks into the Base64 of a long field. Most of it is random data, in which any three digits occur by chance.

use zeroize::Zeroizing;

/// Base64 has groups of four characters, so encoded data can start at four alignments.
const GROUP_CHARS: usize = 4;

/// A run of this many Base64 characters is data, and not words.
const RUN_MIN_CHARS: usize = 32;

/// The endings of processors' names for the CVV, without `_` and spaces.
const CVV_LABELS: [&str; 11] =
    ["cv2", "cvc", "cvv", "cvn", "cvd", "csc", "cvc2", "cvv2", "cardcode", "securitycode", "verificationvalue"];

const CVV_MIN_DIGITS: usize = 3;

/// Decodes the Base64 characters of a text at each alignment, and skips all others. Whatever precedes or wraps an
/// encoded part, one result contains its data. A library's decoder would refuse such a text.
pub(crate) fn decodings(text: &[u8]) -> impl Iterator<Item = Zeroizing<Vec<u8>>> {
    (0..GROUP_CHARS).map(move |skipped| {
        let mut decoded = Zeroizing::new(Vec::with_capacity(text.len()));
        let mut bits = 0_u16;
        let mut count = 0;
        for value in text.iter().filter_map(sextet).skip(skipped) {
            bits = (bits << 6) | u16::from(value);
            count += 6;
            if count >= 8 {
                count -= 8;
                decoded.push((bits >> count) as u8);
            }
        }
        decoded
    })
}

/// The value of a character in either alphabet of RFC 4648.
fn sextet(character: &u8) -> Option<u8> {
    match character {
        b'A'..=b'Z' => Some(character - b'A'),
        b'a'..=b'z' => Some(character - b'a' + 26),
        b'0'..=b'9' => Some(character - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

/// Whether an offset is inside a run of Base64, which may have several lines.
pub(crate) fn is_in_base64(text: &[u8], offset: usize) -> bool {
    let is_base64 = |byte: &&u8| sextet(byte).is_some() || b"\r\n".contains(byte);
    let (before, after) = text.split_at(offset);
    let run = before.iter().rev().take_while(is_base64).chain(after.iter().take_while(is_base64));
    run.take(RUN_MIN_CHARS).count() == RUN_MIN_CHARS
}

/// Whether a text has digits that are labelled as a CVV, as in `"cvc": "123"`. They are not compared with the card's,
/// so the result cannot confirm a guess, however the caller has encoded it.
pub(crate) fn has_labelled_cvv(text: &[u8]) -> bool {
    let mut numbers = text.windows(CVV_MIN_DIGITS).enumerate().filter(|(_, part)| part.iter().all(u8::is_ascii_digit));
    numbers.any(|(start, _)| {
        let before = text.split_at(start).0.iter().rev();
        let gap = before.clone().take_while(|byte| b"\"':=]> ".contains(byte)).count();
        let name = before.skip(gap).filter(|byte| !b"_ ".contains(byte)).map(u8::to_ascii_lowercase);
        gap > 0 && CVV_LABELS.iter().any(|label| name.clone().take(label.len()).eq(label.bytes().rev()))
    })
}
