//! Signs a request with HMAC-SHA-256. Processors disagree on what is signed, so the operator writes the signed text and
//! the headers as templates, with placeholders for parts of the request (docs/operate/processors.md).

use crate::auth::{header_name, sensitive};
use anyhow::{Context as _, bail, ensure};
use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use http::request::Parts;
use http::{HeaderName, HeaderValue, header};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};
use tally_domain::{SecretBytes, UnixMillis};
use tally_routes::Redactor;
use zeroize::Zeroizing;

#[derive(PartialEq, Eq)]
enum Part {
    Text(String),
    Method,
    Path,
    Header(HeaderName),
    Body,
    BodyDigest(Encoding),
    UnixTime,
    UnixTimeMs,
    HttpDate,
    IsoDate,
    Signature(Encoding),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Hex,
    Base64,
}

/// The templates and the key of one processor.
pub(crate) struct Signer {
    key: hmac::Key,
    message: Vec<Part>,
    headers: Vec<(HeaderName, Vec<Part>)>,
}

/// The values of the placeholders for one request.
struct Values<'a> {
    head: &'a Parts,
    body: &'a [u8],
    now: SystemTime,
    signature: &'a [u8],
}

impl Signer {
    pub(crate) fn new(message: &str, headers: &BTreeMap<String, String>, key: &SecretBytes) -> anyhow::Result<Self> {
        let is_signature = |part: &Part| matches!(part, Part::Signature(_));
        let message = parse(message).context("`message`")?;
        ensure!(!message.iter().any(is_signature), "`message` cannot contain its own signature");
        ensure!(message.iter().any(|part| !matches!(part, Part::Text(_))), "`message` has no placeholder");
        let parse_header = |(name, template): (&String, &String)| {
            ensure!(HeaderValue::from_str(template).is_ok(), "`headers`: `{name}` contains a control character");
            let parts = parse(template).with_context(|| format!("`headers`: `{name}`"))?;
            ensure!(!parts.contains(&Part::Body), "`headers`: `{name}` must not contain the body, which has the card");
            Ok((header_name(name)?, parts))
        };
        let headers = headers.iter().map(parse_header).collect::<anyhow::Result<Vec<_>>>()?;
        ensure!(
            headers.iter().flat_map(|(_, parts)| parts).any(is_signature),
            "`headers` must contain {{{{signature_hex}}}} or {{{{signature_base64}}}}"
        );
        let signer = Self { key: hmac::Key::new(hmac::HMAC_SHA256, key.expose()), message, headers };
        let is_replaced = |needed: &&str| signer.headers.iter().any(|(name, _)| name == needed);
        if let Some(name) = signer.needed_headers().into_iter().find(is_replaced) {
            bail!("{{{{header:{name}}}}} names one of `headers`: write that header's template in its place");
        }
        Ok(signer)
    }

    /// The headers that the templates read, except those that every request has.
    pub(crate) fn needed_headers(&self) -> Vec<&str> {
        let parts = self.message.iter().chain(self.headers.iter().flat_map(|(_, parts)| parts));
        let names = parts.filter_map(|part| if let Part::Header(name) = part { Some(name) } else { None });
        let always_set = [header::HOST, header::CONTENT_TYPE, header::CONTENT_LENGTH];
        names.filter(|name| !always_set.contains(name)).map(HeaderName::as_str).collect()
    }

    /// Adds the headers. Returns `None` if the request lacks a header that a template reads.
    pub(crate) fn sign(&self, head: &mut Parts, body: &[u8], redactor: &mut Redactor) -> Option<()> {
        let values = Values { head, body, now: SystemTime::now(), signature: &[] };
        let signature = hmac::sign(&self.key, &values.render(&self.message)?);
        withhold_digest(signature.as_ref(), redactor);
        let values = Values { signature: signature.as_ref(), ..values };
        let rendered = self.headers.iter().map(|(name, parts)| Some((name, sensitive(&values.render(parts)?)?)));
        for (name, value) in rendered.collect::<Option<Vec<_>>>()? {
            head.headers.insert(name, value);
        }
        Some(())
    }
}

impl Values<'_> {
    /// `concat` allocates once, and so leaves no partial copy of the body in freed memory.
    fn render(&self, parts: &[Part]) -> Option<Zeroizing<Vec<u8>>> {
        let pieces = parts.iter().map(|part| self.value(part).map(Zeroizing::new)).collect::<Option<Vec<_>>>()?;
        Some(Zeroizing::new(pieces.iter().map(|piece| piece.as_slice()).collect::<Vec<_>>().concat()))
    }

    fn value(&self, part: &Part) -> Option<Vec<u8>> {
        let since_epoch = self.now.duration_since(UNIX_EPOCH).ok()?;
        Some(match part {
            Part::Text(text) => text.clone().into(),
            Part::Method => self.head.method.as_str().into(),
            Part::Path => self.head.uri.path_and_query()?.as_str().into(),
            Part::Header(name) => self.head.headers.get(name)?.as_bytes().into(),
            Part::Body => self.body.into(),
            Part::BodyDigest(encoding) => encoding.encode(digest::digest(&digest::SHA256, self.body).as_ref()).into(),
            Part::UnixTime => since_epoch.as_secs().to_string().into(),
            Part::UnixTimeMs => since_epoch.as_millis().to_string().into(),
            Part::HttpDate => httpdate::fmt_http_date(self.now).into(),
            Part::IsoDate => UnixMillis(since_epoch.as_millis().try_into().ok()?).to_string().into(),
            Part::Signature(encoding) => encoding.encode(self.signature).into(),
        })
    }
}

impl Encoding {
    fn encode(self, bytes: &[u8]) -> String {
        match self {
            Self::Hex => hex::encode(bytes),
            Self::Base64 => STANDARD.encode(bytes),
        }
    }
}

/// Keeps a digest or signature of the body out of the response. A caller knows the rest of the body, and could use the
/// digest to test guesses of the card number.
pub(crate) fn withhold_digest(bytes: &[u8], redactor: &mut Redactor) {
    let forms =
        [hex::encode(bytes), hex::encode_upper(bytes), STANDARD_NO_PAD.encode(bytes), URL_SAFE_NO_PAD.encode(bytes)];
    forms.map(Zeroizing::new).iter().for_each(|form| redactor.add_secret(form.as_bytes()));
}

fn parse(template: &str) -> anyhow::Result<Vec<Part>> {
    let mut parts = Vec::new();
    let mut rest = template;
    while let Some((text, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").context("a placeholder has no closing braces")?;
        parts.extend([Part::Text(text.into()), placeholder(name.trim())?]);
        rest = after;
    }
    parts.push(Part::Text(rest.into()));
    Ok(parts)
}

fn placeholder(name: &str) -> anyhow::Result<Part> {
    Ok(match name {
        "method" => Part::Method,
        "host" => Part::Header(header::HOST),
        "path" => Part::Path,
        "body" => Part::Body,
        "body_sha256_hex" => Part::BodyDigest(Encoding::Hex),
        "body_sha256_base64" => Part::BodyDigest(Encoding::Base64),
        "unix_time" => Part::UnixTime,
        "unix_time_ms" => Part::UnixTimeMs,
        "http_date" => Part::HttpDate,
        "iso_date" => Part::IsoDate,
        "signature_hex" => Part::Signature(Encoding::Hex),
        "signature_base64" => Part::Signature(Encoding::Base64),
        _ => {
            Part::Header(name.strip_prefix("header:").and_then(|name| name.parse().ok()).with_context(|| {
                format!("{{{{{name}}}}} is not a placeholder; docs/operate/processors.md lists them")
            })?)
        }
    })
}
