//! `tally request watch`: selects the node to watch, and resumes after it has been unreachable.
//!
//! A cursor, such as `node-1/17`, is a position in one node's sequence of request changes. It is valid only at that
//! node.

use super::{line, to_json};
use futures_util::future::join_all;
use serde_json::json;
use std::ops::ControlFlow;
use std::time::Duration;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_client::{Client, ClientError, Exit, RequestUpdate};

/// The delay before retrying an unreachable node.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Watches a node. Cursors stay valid across outages, so the watch resumes when the node returns.
pub async fn run(client: &Client, out: Printer, mut from: String, count: Option<u64>) -> anyhow::Result<CommandOutput> {
    let mut outage = OutageNotice::new(out, true);
    let node_client = find_node(client, &from, &mut outage).await?;
    let mut remaining_count = count.unwrap_or(u64::MAX);
    loop {
        let cursor = from.clone();
        let result = node_client.watch_requests(&cursor, |update: RequestUpdate| {
            from = update.cursor;
            outage.reset();
            match update.request {
                None => out.print_line(&format!("watching from {from}")),
                Some(request) => {
                    out.print_line(&line(&request));
                    out.json_line(&json!({ "cursor": from, "request": to_json(&request) }));
                    remaining_count = remaining_count.saturating_sub(1);
                }
            }
            if remaining_count == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        match result.await {
            Ok(()) if remaining_count == 0 => return Ok(CommandOutput::empty(Exit::Done)),
            Err(error) if !error.is_transient() => return Err(error.into()),
            Err(error) => outage.note(&error.to_string()),
            Ok(()) => {}
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Prints one note per outage, saying that the command is waiting for the node.
pub struct OutageNotice {
    out: Printer,
    /// Whether to wait for a node at all.
    should_wait: bool,
    printed: bool,
}

impl OutageNotice {
    pub fn new(out: Printer, should_wait: bool) -> Self {
        Self { out, should_wait, printed: false }
    }

    pub fn reset(&mut self) {
        self.printed = false;
    }

    pub fn note(&mut self, why: &str) {
        if !std::mem::replace(&mut self.printed, true) {
            self.out.note(&format!("{why}; retrying every second until interrupted"));
        }
    }
}

/// An endpoint and the node name that it reports.
type NodeResponse = (String, Result<String, ClientError>);

/// The result of matching a cursor to an endpoint.
#[derive(Debug, PartialEq, Eq)]
enum CursorMatch {
    At(usize),
    /// The cursor's node may be one of the endpoints that did not respond.
    Wait(String),
    /// The cursor is malformed, or all endpoints responded and none is its node.
    None(String),
}

/// Returns a client for the node that the cursor names or, without a cursor, for the first node that responds.
pub async fn find_node(client: &Client, cursor: &str, outage: &mut OutageNotice) -> anyhow::Result<Client> {
    loop {
        let endpoints: Vec<_> = client.endpoints().map(str::to_owned).collect();
        let all = (0..endpoints.len()).filter_map(|index| client.only(index));
        let names = all.map(async |node_client| node_client.once().node().await.map(|node| node.node.to_string()));
        let responses: Vec<NodeResponse> = endpoints.into_iter().zip(join_all(names).await).collect();
        match match_cursor(cursor, &responses) {
            CursorMatch::At(index) => return Ok(client.only(index).unwrap_or_else(|| client.clone())),
            CursorMatch::None(why) => return Err(UsageError(why).into()),
            CursorMatch::Wait(why) => match responses.into_iter().find_map(|(_, response)| response.err()) {
                Some(error) if !error.is_transient() || !outage.should_wait => return Err(error.into()),
                _ => outage.note(&why),
            },
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

fn match_cursor(cursor: &str, responses: &[NodeResponse]) -> CursorMatch {
    let cursor_node = cursor.rsplit_once('/').map(|(name, _)| name);
    let is_match =
        |response: &NodeResponse| response.1.as_ref().is_ok_and(|node| cursor_node.is_none_or(|name| name == node));
    if !cursor.is_empty() && cursor_node.is_none() {
        return CursorMatch::None("a cursor is a node's name, / and a number, such as node-1/0".into());
    }
    if let Some(index) = responses.iter().position(is_match) {
        return CursorMatch::At(index);
    }
    let down: Vec<_> =
        responses.iter().filter_map(|(_, response)| Some(response.as_ref().err()?.to_string())).collect();
    let names: Vec<_> = responses.iter().filter_map(|(_, response)| response.as_deref().ok()).collect();
    match cursor_node {
        _ if !down.is_empty() && names.is_empty() => CursorMatch::Wait(down.join("; ")),
        Some(name) if !down.is_empty() => {
            CursorMatch::Wait(format!("{name} is not among the endpoints that respond ({})", down.join("; ")))
        }
        cursor_node => CursorMatch::None(format!(
            "{} is not in the profile, whose endpoints are {}; use a profile with that node, or watch another one: \
             its cursors begin at {}/0",
            cursor_node.unwrap_or_default(),
            names.join(", "),
            names.first().unwrap_or(&"node-1"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn up(node: &str) -> NodeResponse {
        (format!("https://{node}"), Ok(node.to_owned()))
    }

    fn down(node: &str) -> NodeResponse {
        let message = "connection refused".to_owned();
        let endpoint = format!("https://{node}");
        (endpoint.clone(), Err(ClientError::Unreachable { endpoint, what: message }))
    }

    #[test]
    fn watch_uses_the_node_in_the_cursor_regardless_of_profile_order() {
        assert_eq!(match_cursor("node-2/0", &[down("node-1"), up("node-2")]), CursorMatch::At(1));
        assert_eq!(match_cursor("node-2/17", &[up("node-1"), up("node-2")]), CursorMatch::At(1));
        assert_eq!(
            match_cursor("", &[down("node-1"), up("node-2"), up("node-3")]),
            CursorMatch::At(1),
            "the first that answers"
        );
    }

    #[test]
    fn watch_names_the_unreachable_node_it_waits_for_and_rejects_an_unknown_node() {
        let describe = |cursor, responses: &[NodeResponse]| format!("{:?}", match_cursor(cursor, responses));
        let should_wait = describe("node-1/0", &[down("node-1"), up("node-2")]);
        assert!(
            should_wait.starts_with("Wait") && should_wait.contains("https://node-1 cannot be reached"),
            "{should_wait}"
        );
        assert!(describe("", &[down("node-1")]).starts_with("Wait(\"https://node-1 cannot be reached"));
        let nowhere = describe("node-9/0", &[up("node-1"), up("node-2")]);
        assert!(nowhere.starts_with("None") && nowhere.contains("are node-1, node-2;"), "{nowhere}");
        assert!(describe("node-9", &[up("node-1")]).contains("such as node-1/0"));
    }
}
