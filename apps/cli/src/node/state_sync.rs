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

/// Explains why the node does not vote yet, if it is in state sync.
pub fn problem(node: &NodeInfo) -> Option<String> {
    let sync = node.learning.as_ref()?;
    let unfinished: Vec<_> = sync.tellers.iter().filter(|t| !t.done).map(|t| t.node.as_str()).collect();
    let why = if sync.tellers.len() < sync.needed as usize {
        "too few sync sources remain, so it cannot finish state sync and must be replaced; see \
         docs/operate/state-sync.md"
            .into()
    } else if unfinished.is_empty() {
        "it is storing the keys that it received".into()
    } else {
        format!("it is waiting for state sync from {}", unfinished.join(", "))
    };
    Some(format!("{} is a new machine and does not vote yet: {why}", node.node))
}
