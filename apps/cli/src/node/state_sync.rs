//! The progress of a new machine's state sync, for each sync source.
//!
//! In the node's status, `learning` is the state sync, `tellers` are its sync sources, and `claims` are the limit
//! reservations that a source has sent.

use tally_cli_support::output::field;
use tally_client::{NodeInfo, SyncSourceInfo};
use tally_domain::Reason;

/// Formats the progress as text.
pub fn lines(node: &NodeInfo) -> Vec<String> {
    let Some(sync) = &node.learning else { return Vec::new() };
    let head = format!("can vote after state sync from {} nodes, including all signers", sync.needed);
    let sources = sync.tellers.iter().map(|t| {
        field(
            "",
            format!(
                "{} ({}): {} request IDs, {} reservations, {} key names",
                t.node,
                state(t),
                t.ids,
                t.claims,
                t.names
            ),
        )
    });
    std::iter::once(field("SYNCING", head)).chain(sources).collect()
}

fn state(source: &SyncSourceInfo) -> &str {
    match source.trouble.as_deref() {
        _ if source.done => "done",
        None => "sending",
        Some(code) => match Reason::parse(code) {
            Some(Reason::Signers | Reason::UnknownNode) => "unreachable, or its bundle does not list this machine yet",
            Some(Reason::Learning) => "still in state sync itself",
            _ => code,
        },
    }
}
