//! What can go wrong with the index.

use tally_domain::{Reason, Refusal};

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum ActivityError {
    /// The index's database.
    #[error("the index of the log: {0}")]
    Database(#[from] rusqlite::Error),
    /// Its file.
    #[error("the file of the log's index: {0}")]
    File(#[from] std::io::Error),
    /// The log itself.
    #[error("the log: {0}")]
    Log(Refusal),
    /// A field of a search.
    #[error("`{field}` must be {want}")]
    Filter {
        /// Its name.
        field: &'static str,
        /// How a valid one looks.
        want: &'static str,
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
            ActivityError::Database(_) | ActivityError::File(_) => {
                Self::new(Reason::Storage).with("detail", error.to_string())
            }
        }
    }
}
