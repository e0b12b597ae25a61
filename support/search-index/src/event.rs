//! An event as the index reads it.

use serde_json::Value;
use tally_domain::UnixMillis;
use tally_events::Kind;

#[derive(Debug, Clone)]
pub struct IndexEvent {
    pub kind: Kind,
    /// Position of its audit log entry.
    pub entry: u64,
    /// The time when the entry was written.
    pub time: UnixMillis,
    /// Its `data`, as `docs/events.schema.json` has it.
    pub data: Value,
    /// The approver's reason, if the event is a rejection.
    pub reason: String,
}

impl IndexEvent {
    /// A field as text; empty if there is none.
    pub(crate) fn text(&self, field: &str) -> &str {
        self.data.get(field).and_then(Value::as_str).unwrap_or_default()
    }

    pub(crate) fn display(&self, field: &str) -> String {
        self.data
            .get(field)
            .map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
            .unwrap_or_default()
    }

    /// Returns the values of the `who` and `detail` columns, which histories and reports display.
    pub(crate) fn actor_and_detail(&self) -> (String, String) {
        let (actor, detail) = match self.kind {
            Kind::Rejected => return (self.display("person"), self.reason.clone()),
            Kind::Approved => ("person", ""),
            Kind::Submitted => ("client", ""),
            Kind::Permitted => ("rule", ""),
            Kind::PendingApproval => ("", "until"),
            Kind::Refused | Kind::Failed => ("rule", "reason"),
            Kind::Signed => ("", "transaction_id"),
            Kind::Reported => ("by", "progress"),
            Kind::ForwardSent => ("", "route"),
            Kind::ForwardAnswered => ("", "status"),
            Kind::ForwardInDoubt => ("", "cause"),
            Kind::ExportStarted => ("", "recipient"),
            Kind::ExportFinished => ("", "rows"),
            Kind::LimitNearlyUsed | Kind::LimitReached => ("limit", "used_percent"),
            Kind::BundleProposed | Kind::BundleActivated | Kind::BundleVetoed | Kind::BundleForked => ("by", "version"),
            Kind::KeyReshared | Kind::BackupWritten => ("", "epoch"),
            Kind::KekChanged | Kind::DomainChanged => ("", "change"),
            _ => ("by", "scheme"),
        };
        (self.display(actor), self.display(detail))
    }
}
