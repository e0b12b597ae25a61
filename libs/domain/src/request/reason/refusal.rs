//! The error that a caller receives: a reason, a typed cause for programs, and human-readable details.

use super::Reason;
use crate::base::coded_text::Text;
use crate::base::freeze_name::{FreezeName, Scope};
use crate::base::ids::{ApproverName, LimitId};
use std::collections::BTreeMap;

/// A denial or other error that is returned to the caller, with its details. It never contains secrets or the text of
/// an underlying error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", .reason.as_str(), self.sentence())]
pub struct Refusal {
    /// The reason.
    pub reason: Reason,
    /// The details that code acts on. Boxed, because most errors have none and they would enlarge every `Result`.
    pub cause: Option<Box<Cause>>,
    /// Human-readable details such as `rule`, `condition`, `node`, `ours` and `theirs`. Code displays them and never
    /// acts on them.
    pub metadata: BTreeMap<String, String>,
    /// The entry `detail` with its code and values. It is neither sent nor stored.
    pub coded_detail: Option<Box<Text>>,
}

/// The details of an error that control retries and delays. On the wire they are metadata entries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// `VELOCITY_LIMIT`: a limit does not allow the request.
    Limit {
        /// The limit.
        id: LimitId,
        /// Seconds until the limit has enough budget for the request, if known.
        available_in_s: Option<u64>,
    },
    /// `VOTERS`: a voter has answered, but cannot vote for this reason.
    Voter(Reason),
    /// Too few nodes take part.
    TooFew {
        /// The number of nodes required.
        needed: usize,
        /// The number of nodes available.
        available: usize,
    },
}

impl Refusal {
    /// The metadata entry with which a denial warns that the request may have been signed, or may still be.
    pub const MAY_BE_SIGNED_KEY: &'static str = "may_be_signed";

    /// The metadata entry of a denial by a limit that skips requests that ask for approval.
    pub const UNLESS_APPROVAL_ASKED_KEY: &'static str = "unless_approval_asked";

    /// Creates an error without details.
    pub fn new(reason: Reason) -> Self {
        Self { reason, cause: None, metadata: BTreeMap::new(), coded_detail: None }
    }

    /// `MALFORMED`, with the field that is at fault.
    pub fn malformed(field: &str) -> Self {
        Self::new(Reason::Malformed).with("field", field)
    }

    /// `VELOCITY_LIMIT`, with the limit and, if known, the seconds until it has enough budget.
    pub fn over_limit(id: LimitId, available_in_s: Option<u64>) -> Self {
        Self::new(Reason::VelocityLimit).with_cause(Cause::Limit { id, available_in_s })
    }

    /// `REJECTED`, with the approver.
    pub fn rejected_by(approver: &ApproverName) -> Self {
        Self::new(Reason::Rejected).with("rejected_by", approver.as_str())
    }

    /// `FROZEN`, with the freeze.
    pub fn frozen(name: &FreezeName, scope: &Scope) -> Self {
        // Not `node`, which names the refusing node.
        let refusal = Self::new(Reason::Frozen)
            .with("scope", scope.as_str())
            .with("frozen_by", name.by.as_str())
            .with("freeze", name.id.to_string());
        match scope.key() {
            Some(key) => refusal.with("key", key.as_str()),
            None => refusal,
        }
    }

    /// Adds a human-readable detail.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.metadata.insert(name.into(), value.into());
        self
    }

    /// Sets the cause.
    #[must_use]
    pub fn with_cause(self, cause: Cause) -> Self {
        Self { cause: Some(Box::new(cause)), ..self }
    }

    /// Adds the entry `detail`, and keeps its code.
    #[must_use]
    pub fn with_detail(self, detail: Text) -> Self {
        let refusal = self.with("detail", detail.as_str());
        Self { coded_detail: Some(Box::new(detail)), ..refusal }
    }

    /// The entry `detail`, with its code if it has one.
    pub fn detail(&self) -> Option<Text> {
        let english = self.metadata.get("detail")?.as_str();
        let coded = self.coded_detail.as_deref().filter(|text| text.as_str() == english);
        Some(coded.cloned().unwrap_or_else(|| english.into()))
    }

    /// The limit that does not allow the request.
    pub fn limit(&self) -> Option<&LimitId> {
        if let Cause::Limit { id, .. } = self.cause.as_deref()? { Some(id) } else { None }
    }

    /// Seconds until the exceeded limit has enough budget for the request.
    pub fn available_in_s(&self) -> Option<u64> {
        if let Cause::Limit { available_in_s, .. } = self.cause.as_deref()? { *available_in_s } else { None }
    }

    /// Deprecated name of [`Self::available_in_s`].
    pub fn room_in_s(&self) -> Option<u64> {
        self.available_in_s()
    }

    /// Deprecated name of [`Self::with_cause`].
    #[must_use]
    pub fn because(self, cause: Cause) -> Self {
        self.with_cause(cause)
    }

    /// Why a voter that has answered cannot vote.
    pub fn voter_reason(&self) -> Option<Reason> {
        if let Cause::Voter(reason) = self.cause.as_deref()? { Some(*reason) } else { None }
    }

    /// Returns all details as strings, including the cause, for the wire and the operator's log.
    pub fn to_metadata(&self) -> BTreeMap<String, String> {
        let mut all = self.metadata.clone();
        let mut add = |name: &str, value: &dyn ToString| drop(all.insert(name.into(), value.to_string()));
        match self.cause.as_deref() {
            None => {}
            Some(Cause::Limit { id, available_in_s }) => {
                add("limit", id);
                available_in_s.inspect(|seconds| add("room_in_s", seconds));
            }
            Some(Cause::Voter(reason)) => add("detail", &reason.as_str()),
            Some(Cause::TooFew { needed, available }) => {
                add("needed", needed);
                add("available", available);
            }
        }
        all
    }

    /// Decodes an error from the wire. Entries that do not parse produce no cause.
    pub fn from_metadata(reason: Reason, metadata: BTreeMap<String, String>) -> Self {
        let limit = || {
            let available_in_s = metadata.get("room_in_s").and_then(|seconds| seconds.parse().ok());
            Some(Cause::Limit { id: LimitId::parse(metadata.get("limit")?).ok()?, available_in_s })
        };
        let count = |name: &str| metadata.get(name)?.parse().ok();
        let too_few = || Some(Cause::TooFew { needed: count("needed")?, available: count("available")? });
        let voter = || Reason::parse(metadata.get("detail")?).map(Cause::Voter);
        let cause = match reason {
            Reason::VelocityLimit => limit(),
            Reason::Voters => voter().or_else(too_few),
            _ => too_few(),
        };
        Self { reason, cause: cause.map(Box::new), metadata, coded_detail: None }
    }
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self::new(reason)
    }
}

impl From<crate::request::intent::BadIntent> for Refusal {
    fn from(e: crate::request::intent::BadIntent) -> Self {
        use crate::request::intent::BadIntent;
        match e {
            BadIntent::Oversized => Reason::Oversized.into(),
            BadIntent::Signature => Reason::IntentSignature.into(),
            BadIntent::NotCanonical => Reason::Malformed.into(),
            BadIntent::Field { field } => Self::malformed(field),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    #[test]
    fn cause_round_trips_in_the_released_metadata_format() {
        let limit = |available_in_s| Cause::Limit { id: LimitId::parse("hot-day").unwrap(), available_in_s };
        let too_few = Cause::TooFew { needed: 3, available: 1 };
        for (reason, cause, wire) in [
            (Reason::VelocityLimit, limit(None), texts(&[("limit", "hot-day")])),
            (Reason::VelocityLimit, limit(Some(7)), texts(&[("limit", "hot-day"), ("room_in_s", "7")])),
            (Reason::Voters, Cause::Voter(Reason::Overloaded), texts(&[("detail", "OVERLOADED")])),
            (Reason::Participants, too_few, texts(&[("needed", "3"), ("available", "1")])),
        ] {
            assert_eq!(Refusal::new(reason).with_cause(cause.clone()).to_metadata(), wire);
            let read = Refusal::from_metadata(reason, wire.clone());
            assert_eq!((read.cause.as_deref(), read.to_metadata()), (Some(&cause), wire));
        }
    }

    #[test]
    fn metadata_resembling_a_cause_is_passed_through_without_effect() {
        for (reason, wire) in [
            (Reason::Oversized, texts(&[("limit", "hot-day")])),
            (Reason::SessionAborted, texts(&[("detail", "OVERLOADED")])),
            (Reason::Participants, texts(&[("needed", "3"), ("available", "-1")])),
        ] {
            let read = Refusal::from_metadata(reason, wire.clone());
            assert_eq!((read.cause.as_deref(), read.to_metadata()), (None, wire));
        }
    }
}
