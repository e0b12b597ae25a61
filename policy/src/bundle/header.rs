//! The bundle header, the canonical encoding of a whole bundle, and the digest that identifies it.

use super::durations::{self, DAY_MS, HOUR_MS};
use super::parse::{self, Source};
use super::{BUNDLE, Files};
use crate::error::{BundleError, Problem};
use prost::Message as _;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{ClusterId, Digest, Edition, UnixMillis};
use tally_formats::{BundleBody, BundleFileBody};

/// DSSE payload type of a bundle.
pub const BUNDLE_TYPE: &str = "application/vnd.tally.bundle.v1+protobuf";

/// The maximum validity period (S-2.4). Admins who have lost control of a bundle wait at most this long for it to
/// expire.
pub const VALIDITY_MAX_MS: u64 = 30 * DAY_MS;

/// The default time lock on a permissive change (S-2.3).
pub const TIME_LOCK_DEFAULT_MS: u64 = 24 * HOUR_MS;

/// The minimum time lock. With less, no operator would see a permissive change in time to veto it.
pub const TIME_LOCK_MIN_MS: u64 = HOUR_MS;

/// The maximum version increase from one bundle to the next. Each vetoed or superseded proposal uses up a number, but a
/// typo must not exhaust them all.
pub const VERSION_STEP_MAX: u64 = 16;

/// The format number of the encoded `BundleBody`. This software reads no other format.
pub(super) const FORMAT: u32 = 1;

/// A bundle's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The cluster that the bundle governs.
    pub cluster: ClusterId,
    /// The version, which is higher than the previous bundle's. The versions of vetoed bundles are skipped.
    pub version: u64,
    /// The digest of the previous bundle. `None` for the cluster's first bundle.
    pub previous: Option<Digest>,
    /// The validity period. `None` for an unsigned bundle, which is loaded from a directory during development.
    pub validity: Option<Validity>,
    /// The time lock on a permissive change to this bundle.
    pub time_lock_ms: u64,
}

/// A bundle's validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The start, inclusive.
    pub not_before: UnixMillis,
    /// The end, exclusive.
    pub not_after: UnixMillis,
}

/// The contents of `bundle.toml`.
pub(super) struct BundleSettings {
    pub(super) version: u64,
    pub(super) edition: Edition,
    pub(super) time_lock_ms: u64,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct BundleToml {
    version: toml::Spanned<u64>,
    edition: Option<toml::Spanned<u32>>,
    loosening_delay: Option<toml::Spanned<String>>,
}

impl BundleSettings {
    pub(super) fn load(text: &str) -> Result<Self, BundleError> {
        let file: BundleToml = parse::toml(BUNDLE, text)?;
        let source = Source { file: BUNDLE, text };
        let version = *file.version.get_ref();
        if version == 0 {
            let problem = Problem::Value { what: "version", given: "0".into(), want: "a whole number from 1" };
            return Err(source.error(&file.version, problem));
        }
        let edition = file.edition.map_or(Ok(Edition::One), |number| edition(&source, &number))?;
        let range = TIME_LOCK_MIN_MS..=VALIDITY_MAX_MS;
        let time_lock_ms = match &file.loosening_delay {
            Some(delay) => durations::read(&source, delay, "time lock", range, "1h to 30d")?,
            None => TIME_LOCK_DEFAULT_MS,
        };
        Ok(Self { version, edition, time_lock_ms })
    }
}

/// Reads the edition. Nodes that predate editions reject a bundle that names one, so an edition 1 bundle omits the key.
fn edition(source: &Source<'_>, number: &toml::Spanned<u32>) -> Result<Edition, BundleError> {
    let given = *number.get_ref();
    match Edition::from_number(given) {
        None if given > Edition::NEWEST.number() => {
            Err(source.error(number, Problem::NewerEdition { edition: given, known: Edition::NEWEST }))
        }
        None | Some(Edition::One) => {
            let want = "a whole number from 2; for bundle edition 1, omit this setting";
            Err(source.error(number, Problem::Value { what: "bundle edition", given: given.to_string(), want }))
        }
        Some(edition) => Ok(edition),
    }
}

impl Header {
    /// The unsigned envelope of a bundle with these files.
    pub(super) fn pack(&self, files: &Files) -> Envelope {
        let file =
            |(path, content): (&String, &Vec<u8>)| BundleFileBody { path: path.clone(), content: content.clone() };
        let body = BundleBody {
            format: FORMAT,
            cluster: self.cluster.as_str().into(),
            version: self.version,
            previous: self.previous.map(|d| d.0.to_vec()).unwrap_or_default(),
            not_before_ms: self.validity.map_or(0, |v| v.not_before.0),
            not_after_ms: self.validity.map_or(0, |v| v.not_after.0),
            loosening_delay_ms: self.time_lock_ms,
            files: files.iter().map(file).collect(),
        };
        Envelope { payload: body.encode_to_vec(), payload_type: BUNDLE_TYPE.into(), signatures: Vec::new() }
    }

    /// The digest that names the bundle with these files. It covers the header, every path and every byte.
    pub(super) fn digest(&self, files: &Files) -> Digest {
        content_digest(&self.pack(files))
    }
}
