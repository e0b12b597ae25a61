//! Makes text from outside safe to display. Servers echo URLs and headers in their errors.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

/// Enough for the longest known error that ends in a suggested block range.
const MAX_SHOWN_BYTES: usize = 400;

/// Bounds the work on an endpoint's text.
const MAX_READ_BYTES: usize = 4096;

/// A shorter part of a URL is a word such as `v3` or `mainnet`, not an API key.
const MIN_KEY_BYTES: usize = 8;

/// The strings that no message may contain, in lower case and with the longest first.
#[derive(Default)]
pub(crate) struct Secrets(Vec<Zeroizing<String>>);

impl Secrets {
    pub(crate) fn add_url(&mut self, url: &str) {
        self.add(url);
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if let Some((credentials, _)) = authority.rsplit_once('@') {
            self.add_credentials(credentials);
            self.add_credentials(&percent_decoded(credentials));
        }
        let parts = rest.split(['/', '?', '&', '=', '@', ':']);
        let words = rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
        parts.chain(words).filter(|part| part.len() >= MIN_KEY_BYTES).for_each(|part| self.add(part));
        if path.len() > 1 {
            self.add(path);
        }
    }

    /// Adds `USER:PASSWORD`.
    pub(crate) fn add_credentials(&mut self, credentials: &str) {
        self.add(&Zeroizing::new(STANDARD.encode(credentials)));
        self.add(credentials.split_once(':').map_or(credentials, |(_, password)| password));
    }

    fn add(&mut self, secret: &str) {
        if !secret.is_empty() {
            self.0.push(Zeroizing::new(printable(secret).to_ascii_lowercase()));
            self.0.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        }
    }

    /// One short line of printable ASCII without the secrets.
    pub(crate) fn redact(&self, text: &str) -> String {
        let text = printable(bounded(text));
        let lower = text.to_ascii_lowercase();
        let mut shown = String::new();
        let mut hidden_until = 0;
        for (at, c) in text.char_indices() {
            let rest = lower.get(at..).unwrap_or_default();
            if let Some(secret) = self.0.iter().find(|secret| rest.starts_with(secret.as_str())) {
                if at >= hidden_until {
                    shown.push_str("[hidden]");
                }
                hidden_until = hidden_until.max(at + secret.len());
            } else if at >= hidden_until {
                shown.push(c);
            }
        }
        let mut shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        if shown.len() > MAX_SHOWN_BYTES {
            shown.truncate(MAX_SHOWN_BYTES);
            shown.push_str("...");
        }
        shown
    }
}

/// The HTTP client decodes a URL's credentials before it sends them.
fn percent_decoded(text: &str) -> Zeroizing<String> {
    let mut parts = text.split('%');
    let mut bytes = Zeroizing::new(parts.next().unwrap_or_default().as_bytes().to_vec());
    for part in parts {
        match part.split_at_checked(2).and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 16).ok()?, rest))) {
            Some((byte, rest)) => bytes.extend([byte].into_iter().chain(rest.bytes())),
            None => bytes.extend([b'%'].into_iter().chain(part.bytes())),
        }
    }
    Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned())
}

fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect()
}

/// The start of a long text. It ends between words, because half of a secret would not be recognised.
pub(crate) fn bounded(text: &str) -> &str {
    if text.len() <= MAX_READ_BYTES {
        return text;
    }
    let start = text.get(..text.floor_char_boundary(MAX_READ_BYTES)).unwrap_or_default();
    start.trim_end_matches(|c: char| !c.is_whitespace())
}
