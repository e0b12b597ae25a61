//! The bundle header, the canonical encoding of a whole bundle, and the digest that identifies it.

use super::durations::{self, DAY_MS, HOUR_MS};
use super::parse::{self, Source};
use super::{BUNDLE, Files, LimitDecimals};
use crate::error::{BundleError, Problem};
use prost::Message as _;
use tally_domain::digest::TaggedHash;
use tally_domain::dsse::{Envelope, content_digest};
use tally_domain::{ClusterId, Digest, EcdsaEngine, Edition, EditionRule, LimitId, UnixMillis};
use tally_formats::{BundleBody, BundleFileBody, LimitUnitBody};

/// DSSE payload type of a bundle.
pub const BUNDLE_TYPE: &str = "application/vnd.tally.bundle.v1+protobuf";

/// The maximum validity period of a bundle that does not set `max_validity` (S-2.4). A node that never hears of a
/// revocation obeys the old bundle for at most this long.
pub const VALIDITY_MAX_MS: u64 = 30 * DAY_MS;

/// The range of `max_validity`. Admins cannot be expected to renew more than daily. The upper end allows a yearly
/// renewal with five weeks to spare.
const MAX_VALIDITY_RANGE_MS: std::ops::RangeInclusive<u64> = DAY_MS..=400 * DAY_MS;

/// The maximum time lock. Shortening a time lock is itself time-locked, so a mistake must not last for a year.
const TIME_LOCK_MAX_MS: u64 = 30 * DAY_MS;

/// The default time lock on a permissive change (S-2.3).
pub const TIME_LOCK_DEFAULT_MS: u64 = 24 * HOUR_MS;

/// The minimum time lock. With less, no operator would see a permissive change in time to veto it.
pub const TIME_LOCK_MIN_MS: u64 = HOUR_MS;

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
    /// The units that limits inherit from the previous bundle.
    pub limit_decimals: LimitDecimals,
}

/// A bundle's validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The start, inclusive.
    pub not_before: UnixMillis,
    /// The end, exclusive.
    pub not_after: UnixMillis,
}

impl Validity {
    /// The longest validity period from `not_before` that these files allow. If `bundle.toml` is invalid, the default
    /// applies, and packing the files reports the error.
    pub fn longest(files: &Files, not_before: UnixMillis) -> Self {
        let max_ms = BundleSettings::of(files).map_or(VALIDITY_MAX_MS, |settings| settings.max_validity_ms);
        Self { not_before, not_after: not_before.plus(max_ms) }
    }
}

/// A digest of every path and byte except the version number. A bundle and its renewal have the same one.
pub(super) fn files_digest(files: &Files) -> Digest {
    let version = BundleSettings::of(files).map(|settings| settings.version_span).unwrap_or_default();
    let hash = files.iter().fold(TaggedHash::new("tally/bundle-files/v1"), |hash, (path, content)| {
        let skipped = if path == BUNDLE { version.clone() } else { 0..0 };
        let before = content.get(..skipped.start);
        let after = content.get(skipped.end..);
        hash.field(path.as_bytes()).field(before.unwrap_or(content)).field(after.unwrap_or_default())
    });
    hash.finish()
}

/// The contents of `bundle.toml`.
pub(super) struct BundleSettings {
    pub(super) version: u64,
    pub(super) edition: Edition,
    pub(super) time_lock_ms: u64,
    pub(super) max_validity_ms: u64,
    pub(super) ecdsa_engine: EcdsaEngine,
    /// The position of the version number in the file.
    version_span: std::ops::Range<usize>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct BundleToml {
    version: toml::Spanned<u64>,
    edition: Option<toml::Spanned<u32>>,
    time_lock: Option<toml::Spanned<String>>,
    /// The name of `time_lock` that all editions accept.
    loosening_delay: Option<toml::Spanned<String>>,
    max_validity: Option<toml::Spanned<String>>,
    ecdsa_engine: Option<toml::Spanned<String>>,
}

impl BundleSettings {
    fn of(files: &Files) -> Result<Self, BundleError> {
        Self::load(parse::text(files, BUNDLE)?)
    }

    pub(super) fn load(text: &str) -> Result<Self, BundleError> {
        let file: BundleToml = parse::toml(BUNDLE, text)?;
        let source = Source { file: BUNDLE, text };
        let version = *file.version.get_ref();
        if version == 0 {
            let problem = Problem::Value { what: "version", given: "0".into(), want: "a whole number from 1" };
            return Err(source.error(&file.version, problem));
        }
        let edition = file.edition.map_or(Ok(Edition::One), |number| edition(&source, &number))?;
        let invalid = |value: &toml::Spanned<String>, what, want| {
            Err(source.error(value, Problem::Value { what, given: value.get_ref().clone(), want }))
        };
        for (field, value) in
            [("time_lock", &file.time_lock), ("max_validity", &file.max_validity), ("ecdsa_engine", &file.ecdsa_engine)]
        {
            if let Some(value) = value.as_ref().filter(|_| edition.lacks(EditionRule::BundleSettings)) {
                return Err(source.error(value, Problem::SettingNeedsEditionThree { field }));
            }
        }
        if let (Some(_), Some(second)) = (&file.time_lock, &file.loosening_delay) {
            return invalid(second, "time lock", "only one of `time_lock` and its other name, `loosening_delay`");
        }
        let range = TIME_LOCK_MIN_MS..=TIME_LOCK_MAX_MS;
        let time_lock_ms = match file.time_lock.as_ref().or(file.loosening_delay.as_ref()) {
            Some(delay) => durations::read(&source, delay, "time lock", range, "1h to 30d")?,
            None => TIME_LOCK_DEFAULT_MS,
        };
        let mut max_validity_ms = VALIDITY_MAX_MS;
        if let Some(given) = &file.max_validity {
            max_validity_ms = durations::read(&source, given, "maximum validity", MAX_VALIDITY_RANGE_MS, "1d to 400d")?;
            // Otherwise every permissive change would expire during its time lock.
            if max_validity_ms <= time_lock_ms {
                return invalid(given, "maximum validity", "a period that is longer than the time lock");
            }
        }
        let ecdsa_engine = match file.ecdsa_engine.as_ref().map(|given| (given, EcdsaEngine::parse(given.get_ref()))) {
            None => EcdsaEngine::Legacy,
            Some((_, Ok(engine))) => engine,
            Some((given, Err(_))) => return invalid(given, "ECDSA engine", "`native` or `legacy`"),
        };
        Ok(Self { version, edition, time_lock_ms, max_validity_ms, ecdsa_engine, version_span: file.version.span() })
    }
}

/// Reads the edition. Nodes that predate editions reject a bundle that names one, so an edition 1 bundle omits the key.
fn edition(source: &Source<'_>, number: &toml::Spanned<u32>) -> Result<Edition, BundleError> {
    let given = *number.get_ref();
    match Edition::from_number(given) {
        None if given > Edition::NEWEST.number() => {
            Err(source.error(number, Problem::NewerEdition { edition: given, known: Edition::NEWEST }))
        }
        Some(edition) if edition.has(EditionRule::StatedEdition) => Ok(edition),
        _ => {
            let want = "a whole number from 2; for bundle edition 1, omit this setting";
            Err(source.error(number, Problem::Value { what: "bundle edition", given: given.to_string(), want }))
        }
    }
}

impl Header {
    /// The unsigned envelope of a bundle with these files.
    pub(super) fn pack(&self, files: &Files) -> Envelope {
        let file =
            |(path, content): (&String, &Vec<u8>)| BundleFileBody { path: path.clone(), content: content.clone() };
        let unit =
            |(id, decimals): (&LimitId, &u8)| LimitUnitBody { limit: id.to_string(), decimals: (*decimals).into() };
        let body = BundleBody {
            format: FORMAT,
            cluster: self.cluster.as_str().into(),
            version: self.version,
            previous: self.previous.map(|d| d.0.to_vec()).unwrap_or_default(),
            not_before_ms: self.validity.map_or(0, |v| v.not_before.0),
            not_after_ms: self.validity.map_or(0, |v| v.not_after.0),
            loosening_delay_ms: self.time_lock_ms,
            files: files.iter().map(file).collect(),
            limit_units: self.limit_decimals.iter().map(unit).collect(),
        };
        Envelope { payload: body.encode_to_vec(), payload_type: BUNDLE_TYPE.into(), signatures: Vec::new() }
    }

    /// The digest that names the bundle with these files. It covers the header, every path and every byte.
    pub(super) fn digest(&self, files: &Files) -> Digest {
        content_digest(&self.pack(files))
    }
}
