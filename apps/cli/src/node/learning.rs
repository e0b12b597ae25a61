//! The progress of a new machine's state sync, for each sync source.

use crate::output::field;
use serde_json::{Value, json};
use tally_client::{NodeInfo, TellerInfo};
use tally_domain::Reason;

/// Formats the progress as text.
pub fn lines(node: &NodeInfo) -> Vec<String> {
    let Some(learning) = &node.learning else { return Vec::new() };
    let head = format!("can vote after state sync from {} nodes, including all signers", learning.needed);
    let told = learning.tellers.iter().map(|t| {
        field("", format!("{} ({}): {} request IDs, {} reservations, {} key names", t.node, state(t), t.ids, t.claims, t.names))
    });
    std::iter::once(field("SYNCING", head)).chain(told).collect()
}

fn state(teller: &TellerInfo) -> &str {
    match teller.trouble.as_deref() {
        _ if teller.done => "done",
        None => "sending",
        Some(word) => match Reason::parse(word) {
            Some(Reason::Signers | Reason::UnknownNode) => "unreachable, or its bundle does not list this machine yet",
            Some(Reason::Learning) => "still in state sync itself",
            _ => word,
        },
    }
}

/// Explains why the node does not vote yet, if it is in state sync.
pub fn trouble(node: &NodeInfo) -> Option<String> {
    let learning = node.learning.as_ref()?;
    let open: Vec<_> = learning.tellers.iter().filter(|t| !t.done).map(|t| t.node.as_str()).collect();
    let why = if learning.tellers.len() < learning.needed as usize {
        "too few sync sources remain, so it cannot finish state sync and must be replaced; see docs/operate/state-sync.md".into()
    } else if open.is_empty() {
        "it is storing the keys that it received".into()
    } else {
        format!("it is waiting for state sync from {}", open.join(", "))
    };
    Some(format!("{} is a new machine and does not vote yet: {why}", node.node))
}

/// Formats the progress as JSON, or null if the node is not in state sync.
pub fn to_json(node: &NodeInfo) -> Value {
    let teller = |t: &TellerInfo| {
        json!({
            "node": t.node.as_str(), "done": t.done, "ids": t.ids, "claims": t.claims, "names": t.names,
            "trouble": t.trouble,
        })
    };
    let Some(learning) = &node.learning else { return Value::Null };
    json!({ "needed": learning.needed, "tellers": learning.tellers.iter().map(teller).collect::<Vec<_>>() })
}
