//! The states of a request, and the transitions that events cause.

use crate::event::IndexEvent;
use rusqlite::types::{FromSql, FromSqlError, FromSqlResult, ValueRef};
use serde::Deserialize;
use serde_json::{Map, Value};
use tally_domain::outcome::Progress;
use tally_events::Kind;

/// The state of a request. Clients report the three states after `Signed`. A forward or an export goes
/// straight to `Sent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Submitted,
    Permitted,
    PendingApproval,
    Refused,
    Failed,
    Rejected,
    Cancelled,
    Expired,
    Signed,
    Sent,
    Final,
    Unpaid,
}

impl State {
    pub(crate) const ALL: [Self; 12] = [
        Self::Submitted,
        Self::Permitted,
        Self::PendingApproval,
        Self::Refused,
        Self::Failed,
        Self::Rejected,
        Self::Cancelled,
        Self::Expired,
        Self::Signed,
        Self::Sent,
        Self::Final,
        Self::Unpaid,
    ];

    /// The name that the index stores and that searches use.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Submitted => "asked",
            Self::Permitted => "permitted",
            Self::PendingApproval => "waiting",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Signed => "signed",
            Self::Sent => "sent",
            Self::Final => "final",
            Self::Unpaid => "unpaid",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }

    /// Ranks states by finality. A request never moves to a lower rank, because a node may receive events late, or
    /// report `expired` for a request that other nodes signed.
    pub(crate) fn finality(self) -> u8 {
        match self {
            Self::Sent | Self::Final | Self::Unpaid => 4,
            Self::Signed => 3,
            Self::Rejected | Self::Cancelled => 2,
            Self::Expired => 1,
            Self::Submitted | Self::Permitted | Self::PendingApproval | Self::Refused | Self::Failed => 0,
        }
    }
}

impl FromSql for State {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        Self::parse(value.as_str()?).ok_or(FromSqlError::InvalidType)
    }
}

/// A request's change of state. Texts that the event lacks are empty.
pub(crate) struct Transition<'a> {
    pub state: State,
    /// The approver groups that the request waits for.
    pub groups: Vec<String>,
    pub rule: String,
    /// For a forward that was sent, its outcome.
    pub reason: String,
    pub transaction_id: &'a str,
    /// The time of a client's report, as text that sorts chronologically.
    pub reported_at: &'a str,
}

/// One way to satisfy an approval requirement.
#[derive(Deserialize)]
struct ApprovalPath {
    rule: Option<String>,
    groups: Map<String, Value>,
}

impl<'a> Transition<'a> {
    /// Returns `None` if the event does not change a request's state.
    pub(crate) fn from_event(event: &'a IndexEvent) -> Option<Self> {
        let state = match event.kind {
            Kind::Permitted => State::Permitted,
            Kind::PendingApproval => State::PendingApproval,
            Kind::Refused => State::Refused,
            Kind::Failed => State::Failed,
            Kind::Rejected => State::Rejected,
            Kind::Cancelled => State::Cancelled,
            Kind::Expired => State::Expired,
            Kind::Signed => State::Signed,
            Kind::ForwardSent | Kind::ForwardAnswered | Kind::ForwardInDoubt | Kind::ExportStarted => State::Sent,
            Kind::Reported => match Progress::parse(event.text("progress"))? {
                Progress::Sent => State::Sent,
                Progress::Final => State::Final,
                Progress::Failed => State::Unpaid,
            },
            _ => return None,
        };
        let needs = event.data.get("needs").and_then(|needs| Vec::<Vec<ApprovalPath>>::deserialize(needs).ok());
        let paths: Vec<ApprovalPath> = needs.into_iter().flatten().flatten().collect();
        Some(Self {
            state,
            groups: paths.iter().flat_map(|path| path.groups.keys().cloned()).collect(),
            rule: paths.into_iter().find_map(|path| path.rule).unwrap_or_else(|| event.text("rule").to_owned()),
            reason: match event.kind {
                Kind::Rejected => event.reason.clone(),
                Kind::ForwardSent => "NO_RESPONSE".into(),
                Kind::ForwardAnswered => format!("HTTP {}", event.display("status")),
                Kind::ForwardInDoubt => "FORWARD_IN_DOUBT".into(),
                _ => event.text("reason").into(),
            },
            transaction_id: event.text("transaction_id"),
            reported_at: event.text("at"),
        })
    }
}
