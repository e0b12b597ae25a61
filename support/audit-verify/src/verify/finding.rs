//! Findings: the faults that verification reports for a log.

mod approval;
mod bundle;
mod entry_ref;
mod freeze;
mod home;
mod kek;
mod problem;
mod restore;
mod retirement;
mod token;

pub use approval::ApprovalProblem;
pub use bundle::BundleProblem;
pub use entry_ref::EntryRef;
pub use freeze::FreezeProblem;
pub use home::HomeProblem;
pub use kek::KekProblem;
pub use problem::Problem;
pub use restore::RestoreProblem;
pub use retirement::RetirementProblem;
pub use token::TokenProblem;

use super::state::codec;
use std::fmt;
use tally_domain::NodeName;

/// A fault and its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The node that owns the log.
    pub node: NodeName,
    /// Index of the audit log entry, or `None` for the log as a whole.
    pub entry_index: Option<u64>,
    pub problem: Problem,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.entry_index {
            Some(entry_index) => write!(f, "log of {}, entry {entry_index}: {}", self.node, self.problem),
            None => write!(f, "log of {}: {}", self.node, self.problem),
        }
    }
}

codec!(struct Finding { node, entry_index, problem });
codec!(Problem as String, ToString::to_string, |text| Some(Self::Saved(text)));
