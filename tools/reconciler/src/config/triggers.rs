//! The section `[triggers]`.

use crate::model::FindingKind;
use serde::Deserialize;
use std::time::Duration;

/// What a trigger does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    Alert,
    Freeze,
}

impl Action {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Alert => "alert",
            Self::Freeze => "freeze",
        }
    }
}

/// The action of each trigger.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Triggers {
    pub(crate) unexplained_transaction: Action,
    pub(crate) unexplained_permit: Action,
    pub(crate) token_outflow: Action,
    pub(crate) audit_finding: Action,
    pub(crate) denials: Denials,
}

/// The trigger for `count` denials of one client within `window`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(
    deny_unknown_fields,
    default,
    expecting = "a table such as { action = \"alert\", count = 20, window = \"5m\" }"
)]
pub(crate) struct Denials {
    pub(crate) action: Action,
    pub(crate) count: usize,
    #[serde(deserialize_with = "super::duration")]
    pub(crate) window: Duration,
}

impl Default for Triggers {
    /// Only a signature by the key freezes, because anyone who can cause a freeze can stop the business.
    fn default() -> Self {
        Self {
            unexplained_transaction: Action::Freeze,
            unexplained_permit: Action::Alert,
            token_outflow: Action::Alert,
            audit_finding: Action::Alert,
            denials: Denials::default(),
        }
    }
}

impl Default for Denials {
    fn default() -> Self {
        Self { action: Action::Alert, count: 20, window: Duration::from_secs(300) }
    }
}

impl Triggers {
    pub(crate) fn action(&self, kind: FindingKind) -> Action {
        match kind {
            FindingKind::UnexplainedTransaction => self.unexplained_transaction,
            FindingKind::UnexplainedPermit => self.unexplained_permit,
            FindingKind::TokenOutflow => self.token_outflow,
            FindingKind::Audit => self.audit_finding,
            FindingKind::Denials => self.denials.action,
            FindingKind::UnverifiedActivity
            | FindingKind::Bank
            | FindingKind::BalanceShortfall
            | FindingKind::RemovedDeposit
            | FindingKind::UncertainDeposits
            | FindingKind::SharedTransaction => Action::Alert,
        }
    }

    pub(crate) fn can_freeze(&self) -> bool {
        [
            self.unexplained_transaction,
            self.unexplained_permit,
            self.token_outflow,
            self.audit_finding,
            self.denials.action,
        ]
        .contains(&Action::Freeze)
    }
}
