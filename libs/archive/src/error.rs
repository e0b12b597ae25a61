//! The ways in which an archive can fail.

/// Why the archive was not read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    /// The storage gave no usable answer. Nothing is known about its contents.
    #[error("the archive is unavailable: {detail}")]
    Unavailable { detail: String },
    /// The archive is there, but the object is not.
    #[error("{object} is missing from the archive")]
    Missing { object: String },
    /// The object is not what was written under its name.
    #[error("{object} in the archive is damaged, or was changed or replaced with another file")]
    Changed { object: String },
    /// The caller's input cannot be used. Trying again does not help.
    #[error("{detail}")]
    Invalid { detail: String },
}

impl ArchiveError {
    pub fn invalid(detail: impl ToString) -> Self {
        Self::Invalid { detail: detail.to_string() }
    }
}

impl From<aws_lc_rs::error::Unspecified> for ArchiveError {
    fn from(_: aws_lc_rs::error::Unspecified) -> Self {
        Self::Unavailable { detail: "the cryptographic library failed".into() }
    }
}
