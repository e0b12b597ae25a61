//! Errors of the activity index.

use tally_domain::{Reason, Refusal};

/// The reason that an index operation failed.
#[derive(Debug, thiserror::Error)]
pub enum ActivityError {
    #[error("the search index database failed: {0}")]
    Database(#[from] rusqlite::Error),
    /// The index file could not be accessed.
    #[error("cannot access the search index file: {0}")]
    File(#[from] std::io::Error),
    /// The audit log could not be read.
    #[error("cannot read the audit log: {0}")]
    Log(Refusal),
    /// A stored payment has an amount that is not a decimal number.
    #[error(
        "the search index has an invalid amount; stop the node and delete console/activity.db, which is then rebuilt"
    )]
    InvalidAmount,
    /// A search field is invalid.
    #[error("`{field}` must be {expected}")]
    Filter {
        field: &'static str,
        /// A description of the valid values.
        expected: &'static str,
    },
}

impl From<Refusal> for ActivityError {
    fn from(refusal: Refusal) -> Self {
        Self::Log(refusal)
    }
}

impl From<ActivityError> for Refusal {
    fn from(error: ActivityError) -> Self {
        match error {
            ActivityError::Log(refusal) => refusal,
            ActivityError::Filter { .. } => Self::new(Reason::ParameterRange).with("detail", error.to_string()),
            ActivityError::Database(_) | ActivityError::File(_) | ActivityError::InvalidAmount => {
                Self::new(Reason::Storage).with("detail", error.to_string())
            }
        }
    }
}
