//! The one value that all members of a new cluster compare.

use tally_cli_support::output::UsageError;
use tally_domain::Digest;

/// It is never shortened, because a coordinator could search for two files with the same short value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub(super) Digest);

impl std::fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let groups: Vec<_> = self.0.as_bytes().chunks(2).map(hex::encode).collect();
        f.write_str(&groups.join("-"))
    }
}

impl std::str::FromStr for Fingerprint {
    type Err = UsageError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits: String = text.chars().filter(|c| c.is_alphanumeric()).collect();
        let digest = hex::decode(digits).ok().and_then(|bytes| Digest::from_slice(&bytes));
        digest.map(Self).ok_or_else(|| UsageError("a fingerprint is 16 groups of 4 hex digits".into()))
    }
}
