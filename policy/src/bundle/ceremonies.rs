//! `ceremonies.toml`: the keys that sign nothing but their trial message until their key ceremony is closed.

use super::keys::KeyNames;
use super::parse::{self, NAME_FORM, Source};
use super::warnings::Warnings;
use super::{Bundle, CEREMONIES, Files};
use crate::error::{BundleError, Problem};
use alloy_primitives::hex;
use std::collections::BTreeMap;
use std::fmt;
use tally_domain::{Digest, EditionRule, KeyName};
use toml::Spanned;

/// The ceremony that a key must go through.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ceremony {
    pub script: Digest,
    /// The outcome, once the admins have accepted it.
    pub closed: Option<ClosedCeremony>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosedCeremony {
    /// The digest of the transcript's closing record.
    pub transcript: Digest,
    /// The identity of the key that the ceremony made.
    pub identity: Digest,
}

/// The state of a key that `ceremonies.toml` names. Only a key in the state `Closed` may sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CeremonyState {
    /// The entry has no transcript yet.
    Open,
    /// The entry is complete, and is for this key.
    Closed,
    /// The entry is complete, but the ceremony made another key of this name.
    OtherKey,
}

impl CeremonyState {
    /// The name in responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Closed => "closed",
            Self::OtherKey => "other-key",
        }
    }
}

impl Ceremony {
    /// The state of the key with this identity. A key in an HSM has no identity, so no ceremony is ever closed for it.
    pub fn state(&self, identity: Option<Digest>) -> CeremonyState {
        match self.closed {
            None => CeremonyState::Open,
            Some(closed) if Some(closed.identity) == identity => CeremonyState::Closed,
            Some(_) => CeremonyState::OtherKey,
        }
    }
}

impl fmt::Display for Ceremony {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.closed {
            None => write!(f, "open, script {}", self.script),
            Some(ClosedCeremony { transcript, identity }) => {
                write!(f, "closed, script {}, transcript {transcript}, identity {identity}", self.script)
            }
        }
    }
}

impl Bundle {
    pub fn ceremony(&self, key: &KeyName) -> Option<&Ceremony> {
        self.ceremonies.get(key)
    }

    /// All ceremonies, sorted by key name.
    pub fn ceremonies(&self) -> impl Iterator<Item = (&KeyName, &Ceremony)> {
        self.ceremonies.iter()
    }
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct CeremoniesToml {
    #[serde(default)]
    key: Vec<KeyToml>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyToml {
    name: Spanned<String>,
    script: Spanned<String>,
    transcript: Option<Spanned<String>>,
    identity: Option<Spanned<String>>,
}

/// Reads the file. `key_names` holds the key names in rules and limits, to detect typos: a key whose name is mistyped
/// here could sign without its ceremony.
pub(super) fn load(
    files: &Files,
    key_names: &KeyNames,
    warnings: &Warnings,
) -> Result<BTreeMap<KeyName, Ceremony>, BundleError> {
    let mut ceremonies = BTreeMap::new();
    if !files.contains_key(CEREMONIES) {
        return Ok(ceremonies);
    }
    if warnings.edition().lacks(EditionRule::Ceremonies) {
        return Err(BundleError::in_file(CEREMONIES, Problem::NeedsEditionThree { what: "this file" }));
    }
    let source = Source { file: CEREMONIES, text: parse::text(files, CEREMONIES)? };
    let rows = parse::toml::<CeremoniesToml>(source.file, source.text)?.key;
    let key_names = key_names.with_names(rows.iter().map(|row| row.name.get_ref().as_str()));
    for row in &rows {
        let name = source.value(&row.name, "key name", NAME_FORM, |text| KeyName::parse(text).ok())?;
        if let Some(other) = key_names.case_variant(name.as_str()) {
            let problem = Problem::KeyCaseConflict { given: name.to_string(), other: other.into() };
            return Err(source.error(&row.name, problem));
        }
        if let Some(problem) = key_names.likely_typo(name.as_str()) {
            warnings.warn(source.error(&row.name, problem));
        }
        if ceremonies.insert(name.clone(), read(&source, row)?).is_some() {
            return Err(source.error(&row.name, Problem::Duplicate { what: "key", value: name.to_string() }));
        }
    }
    Ok(ceremonies)
}

fn read(source: &Source<'_>, row: &KeyToml) -> Result<Ceremony, BundleError> {
    let digest = |given: &Spanned<String>| {
        source.value(given, "digest", "64 hex digits", |text| hex::decode_to_array::<_, 32>(text).ok().map(Digest))
    };
    let closed = match (&row.transcript, &row.identity) {
        (None, None) => None,
        (Some(transcript), Some(identity)) => {
            Some(ClosedCeremony { transcript: digest(transcript)?, identity: digest(identity)? })
        }
        (Some(_), None) | (None, Some(_)) => {
            let want = "it must have both `transcript` and `identity`, or neither";
            let problem = Problem::Value { what: "ceremony entry", given: row.name.get_ref().clone(), want };
            return Err(source.error(&row.name, problem));
        }
    };
    Ok(Ceremony { script: digest(&row.script)?, closed })
}
