//! Errors in the settings of an event sink or reader.

/// A setting that is not valid. No variant holds a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EventsError {
    /// A pattern matches no type of event.
    #[error(
        "no event has the type `{given}`: give one such as `request.signed`, a family such as `request`, or `*` \
         (docs/integrate/events.md)"
    )]
    UnknownType {
        /// The pattern.
        given: String,
    },
    /// A tenant's name is not valid.
    #[error(transparent)]
    Tenant(#[from] tally_domain::ids::BadName),
    /// A start position is invalid.
    #[error(
        "`{given}` is not a valid log position: use `beginning`, a UTC timestamp such as 2026-12-01 or \
         2026-12-01T08:00:00Z, or an event's cursor such as node-1/42.1"
    )]
    Since {
        /// The text.
        given: String,
    },
}
