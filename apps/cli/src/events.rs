//! `tally events`: prints a node's events as text lines or as CloudEvents.
//!
//! Events are derived from the node's audit log. Each has a cursor, which names the node and a position in that log
//! from which reading can resume.

use crate::request::watch::{OutageNotice, RETRY_DELAY, find_node};
use anyhow::Context as _;
use std::io::Write as _;
use std::ops::ControlFlow;
use tally_cli_support::clock::now;
use tally_cli_support::output::{CommandOutput, Printer, UsageError};
use tally_client::{Client, EventPage, EventQuery, Exit};
use tally_domain::NodeName;
use tally_domain::time::parse_duration;
use tally_event_delivery::notice;
use tally_events::{Filter, Since};

/// How far back to start when neither `--since` nor `--follow` is given.
const DEFAULT_SINCE: &str = "1h";

/// `tally events`
#[derive(Debug, clap::Args)]
pub struct Events {
    /// The position to start from. Defaults to one hour ago, or to now with --follow.
    ///
    /// Pass an event's `cursor`, a duration such as 24h, a UTC time such as 2026-12-01T08:00:00Z, or `beginning`.
    #[arg(long, value_name = "WHERE")]
    since: Option<String>,
    /// Keep printing new events until interrupted. Reconnects if the node becomes unreachable.
    #[arg(long)]
    follow: bool,
    /// Show only events of this type or family, such as request.signed or freeze. May be repeated.
    #[arg(long = "type", value_name = "TYPE")]
    types: Vec<String>,
    /// Show only this tenant's events and cluster-wide events. May be repeated.
    #[arg(long = "tenant", value_name = "TENANT")]
    tenants: Vec<String>,
    /// The node whose audit log is read. Defaults to the cursor's node, or else to the first node that responds.
    #[arg(long)]
    node: Option<NodeName>,
    /// Exit after this number of events.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

impl Events {
    /// Runs the command. With `--json`, each event is one line.
    pub async fn run(self, client: &Client, out: Printer) -> anyhow::Result<CommandOutput> {
        Filter::new(&self.types, &self.tenants).map_err(|error| UsageError(error.to_string()))?;
        let (since, cursor_node) = self.start_position()?;
        let mut outage = OutageNotice::new(out, self.follow);
        let node = self.node.or(cursor_node).map(|node| format!("{node}/0")).unwrap_or_default();
        let node_client = find_node(client, &node, &mut outage).await?;
        let mut query = EventQuery { since, follow: self.follow, types: self.types, tenants: self.tenants };
        let mut remaining_count = self.count.unwrap_or(u64::MAX);
        loop {
            let mut print_result = Ok(());
            let result = node_client.read_events(query.clone(), |EventPage { events, cursor }| {
                query.since = cursor;
                outage.reset();
                let events = events.get(..usize::try_from(remaining_count).unwrap_or(usize::MAX)).unwrap_or(&events);
                remaining_count -= events.len() as u64;
                print_result = print(events, out);
                if remaining_count == 0 || print_result.is_err() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            });
            let result = result.await;
            print_result?;
            match result {
                Ok(()) if remaining_count == 0 || !query.follow => return Ok(CommandOutput::empty(Exit::Done)),
                Ok(()) => {}
                Err(error) if error.is_transient() && query.follow => outage.note(&error.to_string()),
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Converts `--since` to the form that nodes accept. Also returns the cursor's node, if `--since` is a cursor.
    fn start_position(&self) -> Result<(String, Option<NodeName>), UsageError> {
        let Some(text) = self.since.as_deref().or((!self.follow).then_some(DEFAULT_SINCE)) else {
            return Ok((String::new(), None));
        };
        if let Some(seconds) = parse_duration(text) {
            return Ok((now().minus(u64::from(seconds) * 1_000).to_string(), None));
        }
        match text.parse().map_err(|error| UsageError(format!("--since: {error}, or a duration such as 24h")))? {
            Since::Cursor(node, _) => Ok((text.into(), Some(node))),
            Since::Time(_) => Ok((text.into(), None)),
        }
    }
}

/// Prints events. Fails if standard output is closed, because events must not be dropped silently.
fn print(events: &[String], out: Printer) -> anyhow::Result<()> {
    let mut text = String::new();
    for event in events {
        // Parse and re-serialize, so that a node cannot inject a line between two events or move a cursor.
        let event: serde_json::Value =
            serde_json::from_str(event).context("the node sent an event that is not valid JSON")?;
        let line = if out.is_json() { event.to_string() } else { notice::line(&event).replace(char::is_control, " ") };
        text.extend([line.as_str(), "\n"]);
    }
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).context("cannot write to standard output")
}
