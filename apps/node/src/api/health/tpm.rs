//! The finding about a start without the configured TPM quote.

use crate::node::Node;
use crate::state::replicas::Replication;
use tally_audit::event::BootQuote;
use tally_domain::health::{Finding, FindingKind};

pub fn missing_quote(node: &Node) -> Option<Finding> {
    // A follower logs its start only when it takes over.
    if node.config.tpm.is_none() || matches!(node.replication, Replication::Follower { .. }) {
        return None;
    }
    let cause = match &node.quote {
        Some(BootQuote::Output(_)) => return None,
        Some(BootQuote::Failure(cause)) => cause.as_str(),
        None => "the bundle's edition was below 4",
    };
    let message = format!("{} started without a TPM quote ({cause})", node.name());
    let remedy = "remove the cause, and restart the node; see docs/operate/packages.md#attested-start";
    Some(Finding::warning(FindingKind::TpmQuote, node.name().as_str(), message, remedy))
}
