//! `[policy]`: the initial policy bundle.

use serde::Deserialize;
use std::path::PathBuf;
use tally_domain::Digest;
use tally_domain::time::parse_duration;

/// The node's initial policy bundle. The node receives later versions over the network and stores them.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// The digest of the cluster's first signed bundle: `sha256:` and 64 hex digits.
    pub pinned: Pinned,
    /// The file that contains that bundle. The node reads it only at its first start.
    pub bundle: PathBuf,
    /// The maximum time lock for a permissive change, even if the active bundle sets a longer one. For development
    /// only.
    #[serde(default)]
    pub delay_max: Option<Span>,
}

/// A digest in a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Pinned(pub Digest);

impl TryFrom<String> for Pinned {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = text.strip_prefix("sha256:").and_then(|digits| hex::decode(digits).ok());
        let digest = bytes.and_then(|bytes| Digest::from_slice(&bytes));
        digest
            .map(Self)
            .ok_or("`pinned` must be `sha256:` followed by the 64 hex digits that `tally policy show` prints")
    }
}

/// A duration such as `2s` or `24h`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct Span {
    /// In milliseconds.
    pub ms: u64,
}

impl TryFrom<String> for Span {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let seconds = parse_duration(&text)
            .ok_or("a duration must be a number of seconds, minutes, hours or days, such as \"24h\"")?;
        Ok(Self { ms: u64::from(seconds) * 1_000 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pinned_digest_must_be_complete_and_duration_needs_a_unit() {
        let digest = Digest::of(b"first");
        assert_eq!(Pinned::try_from(format!("sha256:{digest}")), Ok(Pinned(digest)));
        for bad in [digest.to_string(), "sha256:".into(), format!("sha256:{digest}00"), "sha256:xyz".into()] {
            assert!(Pinned::try_from(bad).unwrap_err().contains("64 hex digits"));
        }
        assert_eq!(Span::try_from("2s".to_owned()).unwrap().ms, 2_000);
        assert!(Span::try_from("2".to_owned()).is_err());
    }
}
