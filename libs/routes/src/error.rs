//! The errors of this crate.

use tally_domain::EditionRule;
use toml::Spanned;

/// A mistake in `routes.toml` or in a template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BadRoute {
    /// The path of the template that has the mistake, or `None` for `routes.toml`.
    pub template: Option<String>,
    /// The offset of the mistake in that file.
    pub byte: usize,
    /// The cause and the remedy.
    pub message: String,
}

impl BadRoute {
    pub(crate) fn at(byte: usize, message: impl Into<String>) -> Self {
        Self { template: None, byte, message: message.into() }
    }

    pub(crate) fn of<T>(given: &Spanned<T>, message: impl Into<String>) -> Self {
        Self::at(given.span().start, message)
    }
}

/// The message for something that nodes of version 0.3 refuse.
pub(crate) fn needs_edition_four(what: &str) -> String {
    needs_edition(what, EditionRule::MoreRouteFeatures)
}

/// The message for something that nodes without this rule refuse.
pub(crate) fn needs_edition(what: &str, rule: EditionRule) -> String {
    let first = rule.since();
    format!(
        "{what} requires bundle edition {first}; write `edition = {first}` in bundle.toml once every node supports it"
    )
}

/// A caller's value that does not fit the route. The error never repeats the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {detail}")]
pub struct BadValue {
    pub field: String,
    /// The problem, worded to follow the name of the parameter, such as "must be `true` or `false`".
    pub detail: String,
}

impl BadValue {
    pub(crate) fn new(field: &str, detail: impl Into<String>) -> Self {
        Self { field: field.into(), detail: detail.into() }
    }
}

/// Why a route's request cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenderError {
    /// The amount or a value does not fit the route.
    #[error(transparent)]
    Value(#[from] BadValue),
    /// The route needs a detail that the card lacks, such as `expiry`.
    #[error("the route needs the card's `{0}`")]
    CardLacks(&'static str),
    /// The route needs the CVV, and there is none.
    #[error("the route needs the card's CVV")]
    CvvMissing,
}
