//! Tells the user of a read-only command that the policy bundle has expired. Such a command still succeeds, so its
//! output would suggest that the cluster works. Requests need no notice, because they are refused.

use crate::Command;
use crate::domain::Domain;
use crate::key::Key;
use crate::policy::Policy;
use crate::request::Request;
use crate::wrap::Wrap;
use std::time::Duration;
use tally_cli_support::clock::now;
use tally_cli_support::profile::ProfileArg;
use tally_domain::health::{Finding, bundle_expiry};

/// As long as any other read of one node may take. After that the command's output appears without a notice.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Whether a command shows the current state of the cluster, and does not report the expiry itself.
pub fn applies_to(command: &Command) -> bool {
    matches!(
        command,
        Command::Approvals(_)
            | Command::Key(Key::List | Key::Show { .. })
            | Command::Request(Request::List(_) | Request::Show { .. })
            | Command::Policy(Policy::Limits | Policy::History { .. })
            | Command::Domain(Domain::List | Domain::Show { .. })
            | Command::Wrap(Wrap::List | Wrap::Show { .. })
    )
}

/// Returns the finding if the active bundle has expired. The command itself reports any failure to reach the nodes.
pub async fn fetch(profile: &ProfileArg) -> Option<Finding> {
    let policy = tokio::time::timeout(WAIT_MAX, profile.client().ok()?.policy()).await.ok()?.ok()?;
    bundle_expiry(policy.not_after?, now(), None).filter(Finding::is_critical)
}
