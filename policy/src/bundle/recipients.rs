//! `recipients.toml`: the OpenPGP keys to which the cards of a token domain may be exported.

use super::parse::{self, NAME_FORM, Source, valid_name};
use super::{Bundle, Files, RECIPIENTS};
use crate::error::{BundleError, Problem};
use alloy_primitives::hex;
use bitcoin::hashes::{Hash as _, sha1};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tally_domain::{Coded, Edition, EditionRule, RecipientName, Text, UnixMillis, coded};
use toml::{Spanned, Value};

/// The sizes of RSA keys. An export stays sensitive for years, and the encryption library supports no larger key.
const MODULUS_BITS: RangeInclusive<usize> = 3_072..=8_192;

/// The smallest public exponent that FIPS 186 allows.
const EXPONENT_MIN: u32 = 65_537;

const TIME_FORM: &str = "a UTC timestamp such as 2026-11-21T12:00:00Z";

pub(crate) type Recipients = BTreeMap<RecipientName, Recipient>;

/// A party to which cards may be exported, with its RSA encryption key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipient {
    /// The name, which is unique in a bundle.
    pub name: RecipientName,
    /// The token domain whose cards it may receive.
    pub domain: String,
    /// The version 4 fingerprint of the encryption key, which is usually a subkey. Loading checks it against the key.
    pub fingerprint: [u8; 20],
    /// The modulus, big-endian and without leading zeros.
    pub modulus: Vec<u8>,
    /// The public exponent, in the same form.
    pub exponent: Vec<u8>,
    /// When the key expires.
    pub expires: Option<UnixMillis>,
}

impl Recipient {
    /// The fingerprint as gpg shows it.
    pub fn fingerprint_hex(&self) -> String {
        hex::encode_upper(self.fingerprint)
    }
}

impl std::fmt::Display for Recipient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text())
    }
}

impl Coded for Recipient {
    fn text(&self) -> Text {
        let Self { domain, expires, .. } = self;
        let until = expires.map(|time| coded!("recipient.until", ", until {time}")).unwrap_or_default();
        coded!("recipient.key", "OpenPGP key {key} for token domain {domain}{until}", key = self.fingerprint_hex())
    }
}

impl Bundle {
    pub fn recipient(&self, name: &RecipientName) -> Option<&Recipient> {
        self.recipients.get(name)
    }

    /// All export recipients, sorted by name.
    pub fn recipients(&self) -> impl Iterator<Item = &Recipient> {
        self.recipients.values()
    }
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RecipientsToml {
    #[serde(default)]
    recipient: Vec<RecipientToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct RecipientToml {
    name: Spanned<String>,
    domain: Spanned<String>,
    fingerprint: Spanned<String>,
    created: Spanned<Value>,
    rsa_modulus: Spanned<String>,
    rsa_exponent: Spanned<u32>,
    expires: Option<Spanned<Value>>,
}

pub(super) fn load(files: &Files, edition: Edition) -> Result<Recipients, BundleError> {
    let mut recipients = Recipients::new();
    if !files.contains_key(RECIPIENTS) {
        return Ok(recipients);
    }
    if edition.lacks(EditionRule::CardExports) {
        return Err(BundleError::in_file(RECIPIENTS, Problem::NeedsEditionThree { what: "this file" }));
    }
    let source = Source { file: RECIPIENTS, text: parse::text(files, RECIPIENTS)? };
    for row in &parse::toml::<RecipientsToml>(source.file, source.text)?.recipient {
        let recipient = read(&source, row)?;
        if let Some(other) = recipients.insert(recipient.name.clone(), recipient) {
            return Err(
                source.error(&row.name, Problem::Duplicate { what: "recipient", value: other.name.to_string() })
            );
        }
    }
    Ok(recipients)
}

fn read(source: &Source<'_>, row: &RecipientToml) -> Result<Recipient, BundleError> {
    let bytes = |text: &str| hex::decode(text.split_ascii_whitespace().collect::<String>()).ok();
    let modulus =
        source.value(&row.rsa_modulus, "RSA modulus", "hex digits of an odd 3072- to 8192-bit number", |text| {
            let modulus = without_leading_zeros(&bytes(text)?);
            (MODULUS_BITS.contains(&bits(&modulus)) && modulus.last()? % 2 == 1).then_some(modulus)
        })?;
    let exponent = *row.rsa_exponent.get_ref();
    if exponent < EXPONENT_MIN || exponent.is_multiple_of(2) {
        let given = exponent.to_string();
        let want = "an odd number from 65537";
        return Err(source.error(&row.rsa_exponent, Problem::Value { what: "RSA exponent", given, want }));
    }
    let exponent = without_leading_zeros(&exponent.to_be_bytes());
    let given: [u8; 20] =
        source.value(&row.fingerprint, "fingerprint", "40 hex digits", |text| bytes(text)?.try_into().ok())?;
    // Admins and approvers compare the fingerprint with the recipient's, so it must not label another key.
    let actual = fingerprint(time(source, &row.created)?, &modulus, &exponent);
    if actual != Some(given) {
        let actual = actual.map(hex::encode_upper).unwrap_or_default();
        return Err(source.error(&row.fingerprint, Problem::WrongFingerprint { actual }));
    }
    Ok(Recipient {
        name: source.value(&row.name, "recipient name", NAME_FORM, |text| RecipientName::parse(text).ok())?,
        domain: source.value(&row.domain, "token domain name", NAME_FORM, valid_name)?,
        fingerprint: given,
        modulus,
        exponent,
        expires: row.expires.as_ref().map(|expires| time(source, expires)).transpose()?,
    })
}

/// Reads a timestamp, with or without quotes.
fn time(source: &Source<'_>, given: &Spanned<Value>) -> Result<UnixMillis, BundleError> {
    let text = match given.get_ref() {
        Value::String(text) => text.clone(),
        Value::Datetime(time) => time.to_string(),
        other => other.to_string(),
    };
    source.value(&Spanned::new(given.span(), text), "time", TIME_FORM, UnixMillis::parse_utc)
}

/// Computes the fingerprint of a version 4 RSA key (RFC 9580, section 5.5.4.2).
fn fingerprint(created: UnixMillis, modulus: &[u8], exponent: &[u8]) -> Option<[u8; 20]> {
    const VERSION: u8 = 4;
    const RSA: u8 = 1;
    const KEY_PREFIX: u8 = 0x99;
    let mut key = [&[VERSION][..], &u32::try_from(created.0 / 1_000).ok()?.to_be_bytes(), &[RSA]].concat();
    for number in [modulus, exponent] {
        key.extend(u16::try_from(bits(number)).ok()?.to_be_bytes());
        key.extend(number);
    }
    let packet = [&[KEY_PREFIX][..], &u16::try_from(key.len()).ok()?.to_be_bytes(), &key].concat();
    Some(sha1::Hash::hash(&packet).to_byte_array())
}

fn without_leading_zeros(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn bits(number: &[u8]) -> usize {
    number.first().map_or(0, |first| number.len() * 8 - first.leading_zeros() as usize)
}
