//! Searches for leaked secrets, as raw bytes and in the encodings that programs commonly use.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use std::collections::HashSet;

/// The length of a search window in bytes. Shorter ones would match by chance.
pub const WINDOW: usize = 24;

/// Windows with this many consecutive public bytes are ignored. Public values appear in many places, and one or two
/// adjacent bytes can match those in a share by chance.
const PUBLIC: usize = 12;

/// A window with fewer different bytes is padding or a length, not a secret.
const DISTINCT_BYTES_MIN: usize = 14;

/// The size of the excerpt used to confirm that the search works on given data.
const SAMPLE_BYTES: usize = 4 * 1024;

/// The search set: windows of secrets, public values stored next to them, and the encodings of secrets too short for a
/// window.
pub struct Secrets {
    windows: HashSet<Vec<u8>>,
    /// Whether any window begins with a given pair of bytes. This prefilter rules out most positions.
    prefixes: Vec<bool>,
    public: HashSet<Vec<u8>>,
    texts: Vec<(&'static str, Vec<Vec<u8>>)>,
    /// As `firsts`, for texts.
    text_prefixes: Vec<bool>,
    /// One of the secrets, used as a positive control.
    sample: Vec<u8>,
}

fn prefix_index(window: &[u8]) -> usize {
    usize::from(window[0]) << 8 | usize::from(window[1])
}

impl Default for Secrets {
    fn default() -> Self {
        let windows = HashSet::new();
        let public = HashSet::new();
        let none = vec![false; 1 << 16];
        Self { windows, prefixes: none.clone(), public, texts: Vec::new(), text_prefixes: none, sample: Vec::new() }
    }
}

impl Secrets {
    /// Registers a secret, which must contain at least one high-entropy window.
    pub fn register(&mut self, bytes: &[u8]) {
        let random = |w: &&[u8]| w.iter().collect::<HashSet<_>>().len() >= DISTINCT_BYTES_MIN;
        let mut windows = bytes.windows(WINDOW).filter(random).peekable();
        assert!(windows.peek().is_some(), "this is no secret: {bytes:?}");
        for window in windows {
            self.prefixes[prefix_index(window)] = true;
            self.windows.insert(window.to_vec());
        }
        if self.sample.is_empty() {
            self.sample = bytes.to_vec();
        }
    }

    /// Registers a secret number in both byte orders.
    pub fn register_number(&mut self, bytes: &[u8]) {
        self.register(bytes);
        self.register(&bytes.iter().rev().copied().collect::<Vec<_>>());
    }

    /// Registers a text, which is searched for as a whole.
    pub fn register_text(&mut self, name: &'static str, text: &str) {
        let mut forms = encodings(text.as_bytes());
        // Inside a longer base64 string, the first and last characters depend on the neighbouring bytes.
        for skip in 1..3 {
            let padded = [&vec![0; skip], text.as_bytes()].concat();
            let inner = STANDARD_NO_PAD.encode(padded);
            forms.push(inner.as_bytes()[4..inner.len() - 2].to_vec());
        }
        forms.iter().for_each(|form| self.text_prefixes[prefix_index(form)] = true);
        self.texts.push((name, forms));
    }

    pub fn mark_public(&mut self, bytes: &[u8]) {
        self.public.extend(bytes.windows(PUBLIC).map(<[u8]>::to_vec));
    }

    /// Whether the bytes contain an unencoded secret.
    pub fn contains_secret(&self, bytes: &[u8]) -> bool {
        let is_public = |w: &[u8]| w.windows(PUBLIC).any(|piece| self.public.contains(piece));
        bytes.windows(WINDOW).any(|w| self.prefixes[prefix_index(w)] && self.windows.contains(w) && !is_public(w))
    }

    fn text_in(&self, haystack: &[u8]) -> Option<&'static str> {
        let likely = haystack.windows(2).enumerate().filter(|(_, two)| self.text_prefixes[prefix_index(two)]);
        let begins = |at: usize| {
            let here = |(_, forms): &&(_, Vec<Vec<u8>>)| forms.iter().any(|form| haystack[at..].starts_with(form));
            self.texts.iter().find(here).map(|(name, _)| *name)
        };
        likely.map(|(at, _)| at).find_map(begins)
    }

    /// Returns the name of a secret found in `haystack`, raw or encoded as text.
    pub fn find_in(&self, haystack: &[u8]) -> Option<&'static str> {
        if let Some(name) = self.text_in(haystack) {
            return Some(name);
        }
        let hex = runs(haystack, WINDOW * 2, |b| b.is_ascii_hexdigit());
        let hex = hex.flat_map(|run| [run, &run[1..]]).filter_map(|run| hex::decode(&run[..run.len() / 2 * 2]).ok());
        let base64 = |engine: &'static base64::engine::GeneralPurpose, more: [u8; 2]| {
            let runs = runs(haystack, WINDOW * 4 / 3, move |b| b.is_ascii_alphanumeric() || more.contains(&b));
            let runs = runs.flat_map(|run| (0..4).map(move |skip| &run[skip..]));
            runs.filter_map(|run| engine.decode(&run[..run.len() / 4 * 4]).ok())
        };
        let letters = hex.chain(base64(&STANDARD_NO_PAD, *b"+/")).chain(base64(&URL_SAFE_NO_PAD, *b"-_"));
        let found = self.contains_secret(haystack)
            || letters.chain(numbers(haystack)).any(|bytes| self.contains_secret(&bytes))
            || self.contains_secret(&unescaped(haystack));
        found.then_some("a secret")
    }

    /// A positive control: inserts secrets into the middle of `haystack` in every encoding, and asserts that they are
    /// found.
    pub fn assert_detectable_in(&self, description: &str, haystack: &[u8]) {
        let middle = haystack.len() / 2;
        let half = SAMPLE_BYTES / 2;
        let before = &haystack[middle.saturating_sub(half)..middle];
        let behind = &haystack[middle..haystack.len().min(middle + half)];
        for form in encodings(&self.sample) {
            let planted = [before, b" ", form.as_slice(), b" ", behind].concat();
            assert!(self.find_in(&planted).is_some(), "a secret in {description} would not be found");
        }
        for (name, forms) in &self.texts {
            let planted = |form: &Vec<u8>| [before, form.as_slice(), behind].concat();
            assert!(
                forms.iter().all(|form| self.text_in(&planted(form)) == Some(name)),
                "{name} in {description} is not found"
            );
        }
    }

    /// One of the secrets.
    pub fn sample(&self) -> &[u8] {
        &self.sample
    }
}

/// Bytes as programs write them: as they are, in hex of either case, in base64 of either alphabet, as lists of numbers
/// (Rust's `Debug` and JSON), and escaped.
pub fn encodings(bytes: &[u8]) -> Vec<Vec<u8>> {
    let json = bytes.iter().map(u8::to_string).collect::<Vec<_>>().join(",");
    vec![
        bytes.to_vec(),
        hex::encode(bytes).into(),
        hex::encode_upper(bytes).into(),
        STANDARD_NO_PAD.encode(bytes).into(),
        URL_SAFE_NO_PAD.encode(bytes).into(),
        format!("{bytes:?}").into(),
        format!("{bytes:#?}").into(),
        format!("[{json}]").into(),
        bytes.escape_ascii().to_string().into(),
    ]
}

/// The maximal runs of bytes that satisfy `of` and are longer than `min`.
fn runs(bytes: &[u8], min: usize, of: impl Fn(u8) -> bool + 'static) -> impl Iterator<Item = &[u8]> {
    bytes.split(move |b| !of(*b)).filter(move |run| run.len() > min)
}

/// Decodes lists of decimal byte values.
fn numbers(haystack: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let lists = runs(haystack, WINDOW * 2, |b| b.is_ascii_digit() || b", \n".contains(&b));
    lists.map(|list| {
        let args = list.split(|b| !b.is_ascii_digit()).filter(|word| !word.is_empty());
        args.filter_map(|word| std::str::from_utf8(word).ok()?.parse().ok()).collect()
    })
}

fn unescaped(haystack: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(haystack.len());
    let mut rest = haystack;
    while let Some((byte, behind)) = rest.split_first() {
        let (byte, behind) = match (byte, behind) {
            (b'\\', [b'x', high, low, behind @ ..]) => match hex::decode([*high, *low]).as_deref() {
                Ok([byte]) => (*byte, behind),
                _ => (b'\\', &rest[1..]),
            },
            (b'\\', [letter, behind @ ..]) => match letter {
                b'n' => (b'\n', behind),
                b'r' => (b'\r', behind),
                b't' => (b'\t', behind),
                b'0' => (0, behind),
                other => (*other, behind),
            },
            _ => (*byte, behind),
        };
        out.push(byte);
        rest = behind;
    }
    out
}

#[test]
fn secret_scanner_finds_every_encoding_without_false_positives() {
    let secret: Vec<u8> = (0..40_u8).map(|i| i.wrapping_mul(89) ^ 0x5c).collect();
    let other: Vec<u8> = (0..40_u8).map(|i| i.wrapping_mul(61) ^ 0xa3).collect();
    let mut secrets = Secrets::default();
    secrets.register(&secret);
    secrets.register_text("the word", "tally-throw-away");
    for form in encodings(&secret) {
        assert_eq!(secrets.find_in(&[b"before ", form.as_slice(), b" behind"].concat()), Some("a secret"), "{form:?}");
        assert_eq!(secrets.find_in(&[b"f", form.as_slice()].concat()), Some("a secret"), "at an odd place: {form:?}");
    }
    assert!(
        encodings(&other).iter().chain(&encodings(b"tally-throw-awry")).all(|form| secrets.find_in(form).is_none())
    );
    for haystack in [&b"plain text of no interest, 1, 2, 3"[..], &other.repeat(3)] {
        secrets.assert_detectable_in("a place", haystack);
        assert_eq!(secrets.find_in(haystack), None);
    }
    // Bytes registered as public are ignored.
    secrets.mark_public(&secret);
    assert_eq!(secrets.find_in(&secret), None);
}
