//! Key ceremonies. A *script* names roles and steps. A *run* is one performance of a script. Its *transcript* is a
//! folder of signed records (`docs/reference/ceremony-format.md`).
//!
//! Does: reads scripts and records, computes the state of a run from its files alone, drafts the next record, verifies
//! a transcript against audit logs, and renders the printed record.
//!
//! Does not: read or write files, contact nodes, or audit a log. The caller audits the logs first.

pub mod carried;
pub mod cast;
pub mod evidence;
pub mod file;
pub mod print;
pub mod record;
pub mod run;
pub mod script;
pub mod text;
pub mod verify;

pub use run::Run;
pub use script::Script;
pub use verify::Report;

/// Why a script, a record or a proposed action is refused. The message never quotes a value that may be secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// Returns [`Invalid`] with a formatted message unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if $condition {} else {
            return Err($crate::Invalid(format!($($message)+)));
        }
    };
}
pub(crate) use require;
