//! A node's event sinks in `tally node status`.

use serde_json::{Value, json};
use tally_cli_support::output::field;
use tally_client::{NodeInfo, SinkInfo};

pub fn lines(node: &NodeInfo) -> Vec<String> {
    let line = |sink: &SinkInfo| {
        let behind = match sink.oldest {
            Some(oldest) => format!("{} entries behind, since {oldest}", sink.behind_leaves),
            None if sink.behind_leaves > 0 => format!("{} entries behind", sink.behind_leaves),
            None => "up to date".into(),
        };
        let state = match (&sink.failing, sink.next_try) {
            (None, _) => behind,
            (Some((since, fault)), Some(again)) => {
                format!("FAILING since {since}: {fault}; {behind}; next try {again}")
            }
            (Some((since, fault)), None) => format!("PAUSED, failing since {since}: {fault}; {behind}"),
        };
        field("sink", format!("{} ({}) at {}: {state}", sink.name, sink.kind, sink.cursor))
    };
    node.sinks.iter().map(line).collect()
}

/// Lists paused sinks, which need an operator. Other failing sinks are retried automatically.
pub fn problems(node: &NodeInfo) -> impl Iterator<Item = String> {
    let paused = node.sinks.iter().filter(|sink| sink.paused);
    paused.map(|sink| format!("sink {} of {} is paused: fix it, and send the node SIGHUP", sink.name, node.node))
}

pub fn to_json(node: &NodeInfo) -> Value {
    let one = |sink: &SinkInfo| {
        let (since, fault) = sink.failing.as_ref().map(|(since, fault)| (since.0, fault)).unzip();
        json!({
            "name": sink.name, "kind": sink.kind, "cursor": sink.cursor, "behind_leaves": sink.behind_leaves,
            "oldest_ms": sink.oldest.map(|at| at.0), "failing_since_ms": since, "fault": fault,
            "next_try_ms": sink.next_try.map(|at| at.0), "paused": sink.paused,
        })
    };
    node.sinks.iter().map(one).collect()
}
