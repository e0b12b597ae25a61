//! A node's event sinks in `tally node status`.
//!
//! A sink is a destination, such as a webhook, to which the node delivers the events of its audit log. Its cursor is
//! its position in that log, and `behind_leaves` is the number of log entries from that position onward.

use tally_cli_support::output::field;
use tally_client::{NodeInfo, SinkInfo};

pub fn lines(node: &NodeInfo) -> Vec<String> {
    let line = |sink: &SinkInfo| {
        let lag_text = match sink.oldest {
            Some(oldest) => format!("{} entries behind, since {oldest}", sink.behind_leaves),
            None if sink.behind_leaves > 0 => format!("{} entries behind", sink.behind_leaves),
            None => "up to date".into(),
        };
        let state = match (&sink.failing, sink.next_try) {
            (None, _) => lag_text,
            (Some((since, fault)), Some(next_try)) => {
                format!("FAILING since {since}: {fault}; {lag_text}; next try {next_try}")
            }
            (Some((since, fault)), None) => format!("PAUSED, failing since {since}: {fault}; {lag_text}"),
        };
        field("sink", format!("{} ({}) at {}: {state}", sink.name, sink.kind, sink.cursor))
    };
    node.sinks.iter().map(line).collect()
}
