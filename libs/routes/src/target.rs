//! A route's URL and headers, which vary only among values that the route lists.

use crate::error::BadRoute;
use crate::params::{Kind, Params};
use crate::placeholder::inside_braces;
use crate::template::Format;
use std::collections::BTreeMap;
use std::fmt;
use toml::Spanned;

const HTTPS_PORT: u16 = 443;

/// The maximum length of a URL, and of a header's name and value together. Servers commonly accept 8 KiB in total.
const LINE_MAX_BYTES: usize = 512;

/// The maximum number of headers. Processors need an API version, an account and an idempotency key.
const HEADERS_MAX: usize = 12;

pub(crate) const CONTENT_TYPE: &str = "content-type";

/// The only placeholder in a header that is not a parameter.
pub(crate) const KEY_PLACEHOLDER: &str = "{{idempotency_key}}";

/// The header that carries the idempotency key, unless the route sends the key elsewhere.
pub(crate) const KEY_HEADER: &str = "idempotency-key";

/// Headers that the node sets, or that change how a request or response is framed or encoded.
const RESERVED_HEADERS: [&str; 11] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Parts of the names of headers that carry credentials, without `-` and `_`.
const CREDENTIAL_WORDS: [&str; 7] =
    ["authorization", "cookie", "apikey", "secret", "password", "authtoken", "accesstoken"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Url {
    /// A DNS name in lower case, or an IPv4 address.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The path with the query.
    pub(crate) path: String,
}

impl Url {
    /// Accepts only URLs that every parser reads alike. The error is the remedy.
    pub(crate) fn parse(text: &str, params: &Params) -> Result<Self, &'static str> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port)));
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        let is_path_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%".contains(&byte);
        let (segments, query) = path.split_once('?').unwrap_or((path, ""));
        let fixed: String = segments.split('/').filter(|part| listed(part, params).is_none()).chain([query]).collect();
        let mut choices = segments.split('/').filter_map(|part| listed(part, params)).flatten();
        let mistakes = [
            (!scheme.eq_ignore_ascii_case("https"), "it must start with `https://`"),
            (text.len() > LINE_MAX_BYTES, "it is too long"),
            (
                authority.contains(['{', '}']) || fixed.contains(['{', '}']),
                "it cannot have placeholders, except a parameter with a list of values as a whole segment of its path",
            ),
            (!choices.all(|one| is_segment(one)), "the values for its path must be names of letters, digits and `-._`"),
            (text.contains('#'), "remove the fragment, which starts at `#`"),
            (authority.contains('@'), "remove the user name; credentials belong in the home node's node.toml"),
            (!host.split('.').all(is_label), "its host must be a DNS name in ASCII, or an IPv4 address"),
            (!fixed.bytes().all(is_path_byte), "percent-encode the spaces and special characters in its path"),
        ];
        if let Some((_, remedy)) = mistakes.into_iter().find(|(is_mistake, _)| *is_mistake) {
            return Err(remedy);
        }
        let port = port.map_or(Some(HTTPS_PORT), |port| port.parse().ok().filter(|port| *port != 0));
        let path = if path.starts_with('/') { path.into() } else { format!("/{path}") };
        Ok(Self { host: host.to_ascii_lowercase(), port: port.ok_or("its port must be from 1 to 65535")?, path })
    }
}

/// The values for a text that is `{{NAME}}`, if that parameter has a list.
fn listed<'a>(text: &str, params: &'a Params) -> Option<&'a [String]> {
    let Kind::OneOf(all) = params.others.get(inside_braces(text)?)? else { return None };
    Some(all)
}

fn is_segment(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    is_plain && text.len() <= LINE_MAX_BYTES && !matches!(text, "." | "..")
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            HTTPS_PORT => write!(f, "https://{}{}", self.host, self.path),
            port => write!(f, "https://{}:{port}{}", self.host, self.path),
        }
    }
}

/// Checks a route's headers, and returns them by their lower-case names.
pub(crate) fn read_headers(
    table: &BTreeMap<Spanned<String>, String>,
    params: &Params,
    format: Format,
) -> Result<BTreeMap<String, String>, BadRoute> {
    let mut headers = BTreeMap::new();
    for (given, value) in table {
        let name = given.get_ref().to_ascii_lowercase();
        let value = value.trim_matches(' ');
        let is_name = !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
        let choices = listed(value, params).map_or(vec![value], |all| all.iter().map(String::as_str).collect());
        let is_value = !value.is_empty() && choices.concat().bytes().all(|byte| (b' '..=b'~').contains(&byte));
        let is_credential = CREDENTIAL_WORDS.iter().any(|word| name.replace(['-', '_'], "").contains(word));
        let is_key = value == KEY_PLACEHOLDER;
        let mistakes = [
            (!is_name, "must have a name of letters, digits, `-` and `_`"),
            (!is_value, "must have a value of printable ASCII characters"),
            (choices.iter().any(|one| name.len() + one.len() > LINE_MAX_BYTES), "is too long"),
            (headers.len() == HEADERS_MAX, "is one too many; remove some headers"),
            (headers.contains_key(&name), "appears twice; remove one"),
            (RESERVED_HEADERS.contains(&name.as_str()) || name.starts_with("proxy-"), "is up to the node; remove it"),
            (is_credential, "carries a credential, and every client can read the bundle; move it to node.toml"),
            (
                !is_key && choices.iter().any(|one| one.contains("{{")),
                "must be fixed text, exactly `{{idempotency_key}}`, or a parameter with a list of values",
            ),
            (name == CONTENT_TYPE && !format.fits(value), "must be a media type of the template's format, in UTF-8"),
            (!is_key && name == KEY_HEADER, "must differ between requests; write `{{idempotency_key}}`"),
        ];
        if let Some((_, remedy)) = mistakes.into_iter().find(|(is_mistake, _)| *is_mistake) {
            return Err(BadRoute::of(given, format!("the header {:?} {remedy}", given.get_ref())));
        }
        headers.insert(name, value.to_owned());
    }
    Ok(headers)
}
